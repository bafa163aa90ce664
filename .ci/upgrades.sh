# The part of .ci/packages that upgrades the deb and rpm packages of the previous release.

# upgrades DIR tests the packages in DIR/old, which are built from this checkout.
upgrades() {
  local format previous=$1/previous
  package_release "$previous"
  for format in deb rpm; do
    unshare --mount --net --pid --fork --kill-child "$0" in_copy "$previous/$format" \
      keeps_configuration "$format" "$previous"/*."$format" "$1"/old/*."$format"
  done
  echo "packages: upgraded and removed the deb and rpm of $(.ci/released --version) in ${SECONDS}s"
}

# package_release DIR packages the previous release's program, units, sample and scripts with its own
# definition. The documents are the current ones.
package_release() {
  local arch format nfpm
  arch=$(go env GOHOSTARCH)
  nfpm=$(go tool -modfile=deploy/packages/tools.mod -n nfpm)
  cp -r "dist/packages/$arch" "$1"
  git archive "$(.ci/released --commit)" deploy/packages 'deploy/*.service' | tar -x -C "$1" --transform 's,.*/,,'
  cp "$(.ci/released)" "$1/bucket-relay"
  sed -i 's,/usr/local/bin/,/usr/bin/,' "$1"/*.service
  printf '%s\n' 'deb: { compression: none }' 'rpm: { compression: "gzip:1" }' >>"$1/nfpm.yaml" # saves time
  for format in deb rpm; do
    env -C "$1" PACKAGE_ARCH="$arch" PACKAGE_VERSION="$(.ci/released --version)" "$nfpm" package --packager "$format"
  done
}

in_copy() { # in_copy DIR FUNCTION ARGUMENT…
  copy_system "$1"
  PATH=/usr/sbin:/usr/bin:/sbin:/bin chroot "$1/root" "$PWD/.ci/packages" "${@:2}"
}

# A question must fail, as in an unattended upgrade, even if dpkg.cfg has a default answer.
install_deb() { dpkg --no-triggers --refuse-confold,confnew,confdef -i "$1" </dev/null; }
remove_deb() { dpkg --no-triggers -r bucket-relay; }
install_rpm() { rpm --upgrade --nodeps "$1"; }
remove_rpm() { rpm --erase bucket-relay; }

configuration_state() {
  stat -c '%n %U:%G %a' /etc/bucket-relay/{relay.yaml,network.key}
  sha256sum /etc/bucket-relay/{relay.yaml,network.key}
}

# keeps_configuration FORMAT PREVIOUS CURRENT checks the files that the previous release's init has written.
keeps_configuration() {
  local want
  "install_$1" "$2"
  bucket-relay init hub --advertise 127.0.0.1 --collect files >/dev/null
  want=$(configuration_state)
  "install_$1" "$3" || fail "the upgrade from $2 has failed"
  [[ $(bucket-relay version) == "bucket-relay $(<cmd/bucket-relay/VERSION) "* ]] || fail "$2 was not upgraded"
  [[ $(configuration_state) == "$want" ]] || fail "the upgrade from $2 has changed the configuration"
  bucket-relay check --config /etc/bucket-relay/relay.yaml >/dev/null
  "remove_$1"
  [[ $(configuration_state) == "$want" ]] || fail "the removal of $3 has changed the configuration"
  "install_$1" "$3"
  [[ $(configuration_state) == "$want" ]] || fail "installing $3 again has changed the configuration"
}
