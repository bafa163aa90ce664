# The suites of .ci/run. The function suite_NAME runs the suite NAME.

gate=(lint test standard api system quick-start race-core alerts)
# The gate's suites system, quick-start and race-core are parts of root, full, packages and race.
all=(lint test standard api alerts measured root full packages programs workers containers recipes wine shares race arm-vet fuzz)

declare -A about=(
  [lint]="the linters and the house rules"
  [test]="make test as an ordinary user"
  [standard]="make test-standard as an ordinary user"
  [api]="the stable Go API against the previous release"
  [system]="power cuts, full disks, the data of every release, a mixed network, and the compose demo"
  [quick-start]="the README and the tutorials of the pipeline and the admin API on hosts with systemd, and a user's links"
  [race-core]="the race detector on the concurrent core, with a sample of the tests of whole nodes"
  [alerts]="the alerting rules for Prometheus"
  [measured]="the tests with a limit on real time or cost; needs an idle machine"
  [root]="all tests that need root, such as mounts, partitions and emulated links"
  [full]="slow tests, long sweeps, further seeds, the previous release and real servers"
  [packages]="all package scenarios: upgrades, removal, services and the manual's commands"
  [programs]="ffmpeg, tesseract, pdfseparate and unzip as services of each --results; two-pass ffmpeg and OCR under work"
  [workers]="work --start and --stop on hosts with systemd, with a reboot and a crash in the middle of a job"
  [containers]="the manual's set-up for Kubernetes, in Docker"
  [recipes]="the manual's recipes for Compose, Python and HTTP, and its Go client"
  [wine]="a Windows site under Wine"
  [shares]="Samba, NFS, FAT, btrfs, casefold and a worker's memory limit in a virtual machine"
  [race]="the race detector on all packages"
  [arm-vet]="vet for 32-bit ARM"
  [fuzz]="every fuzz target"
)

suite_lint() { make lint; }
suite_api() { make api; }
suite_alerts() { .ci/alerts; }
suite_quick-start() { .ci/packages quick_start; }
suite_packages() { .ci/packages; }
suite_programs() { .ci/packages real_programs; }
suite_workers() { .ci/packages workers; }
suite_containers() { .ci/containers; }
suite_recipes() { .ci/recipes/run; }
suite_race-core() { go run ./.ci/tests race-core; }
suite_race() { make race; }
suite_root() { make root; }
suite_wine() { make windows; }
suite_shares() { make shares; }
suite_arm-vet() { GOARCH=arm GOARM=6 go vet ./...; }
suite_fuzz() { make fuzz FUZZRUNS=20000x; }

user_home=/var/cache/bucket-relay-ci

suite_test() { as_user 'go clean -testcache && make test'; }

# After the suite test, Go does not repeat a package that has just passed in the same form.
suite_standard() {
  local status=0
  rm -rf dist/tests # the results of the other suites describe older sources
  as_user 'make test-standard' || status=$?
  install -D -m 644 "$user_home/work/dist/tests/standard.json" dist/tests/standard.json
  return "$status"
}

# as_user COMMAND runs a shell command as an ordinary user, in a copy of the work tree. Root would bypass
# the permission checks that some tests provoke. The user keeps its own build cache between runs.
as_user() {
  local home=$user_home modules
  modules=$(go env GOMODCACHE)
  install -d -m 755 "$home" "$home/modules"
  rm -rf "$home/work"
  install -d -o nobody -g nogroup "$home/cache" "$home/work"
  git ls-files -z --cached --others --exclude-standard | tar --null --files-from - --ignore-failed-read -c |
    setpriv --reuid nobody --regid nogroup --clear-groups tar -x -C "$home/work"
  # The user cannot enter root's home directory, so a private mount provides the downloaded modules.
  unshare --mount sh -c 'mount --bind -o ro "$0" "$1" && shift && exec "$@"' "$modules" "$home/modules" \
    setpriv --reuid nobody --regid nogroup --clear-groups \
    env -i -C "$home/work" PATH="$(go env GOROOT)/bin:/usr/bin:/bin" HOME="$home/cache" GOMODCACHE="$home/modules" GOPROXY=off \
    sh -c "$1"
}

suite_system() {
  BUCKET_RELAY_RELEASED=$(.ci/released)
  export BUCKET_RELAY_RELEASED
  with_containers go run ./.ci/tests gate
}

suite_measured() {
  need_standard_results
  .ci/with-programs go run ./.ci/tests measured
}

suite_full() {
  need_standard_results
  with_containers .ci/with-programs go run ./.ci/tests full
}

# need_standard_results runs the suite standard unless its results are current. They say which tests remain.
need_standard_results() {
  local results=dist/tests/standard.json
  if [[ ! -e $results || $(find . -name '*_test.go' -newer $results -print -quit) ]]; then
    suite_standard
  fi
}

# with_containers COMMAND… lets the tests of the demo use containers and save their screenshots.
with_containers() {
  mkdir -p dist/shots
  BUCKET_DEMO_CONTAINERS=1 BUCKET_DEMO_SHOTS=$PWD/dist/shots "$@"
}

# compile_ahead fills the build cache for the last suites of the full run.
compile_ahead() {
  export GOGC=400 # compilers spend much of their time collecting garbage
  CGO_ENABLED=1 go list -race -test -export ./...
  suite_arm-vet
  .ci/fuzz --build
}
