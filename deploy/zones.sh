#!/usr/bin/env bash
# Copies time zone files from the database in $TZDIR, by default /usr/share/zoneinfo.
#
#   deploy/zones.sh image ROOT  fill ROOT/usr/share/zoneinfo, for a container image
#   deploy/zones.sh builtin     replace the database inside the program (needs GNU tar)
#
# Neither command goes back to a release that is older than the one inside the program.
set -euo pipefail
builtin=$(dirname "$0")/../node/config/sendwindow/zones
source=${TZDIR:-/usr/share/zoneinfo}

# Releases are named like 2026f, so they sort as text. macOS has +VERSION, and Linux has tzdata.zi.
version=$(cat "$source/+VERSION" 2>/dev/null || sed -n '1s/^# version //p' "$source/tzdata.zi" 2>/dev/null || true)
oldest=$(<"$builtin.version")
is_current() { [[ $version == [0-9]* && ! $version < $oldest ]]; }

# Writes an archive of the zones. Their names start with a capital letter, unlike the other files.
pack() (
  cd "$source"
  export LC_ALL=C
  tar -ch "$@" -f - [A-Z]*
)

case ${1:-} in
image)
  target=${2:?name the root directory of the image}/usr/share/zoneinfo
  mkdir -p "$target"
  if is_current; then
    pack | tar -xf - -C "$target"
  else
    echo "zones: $source has release ${version:-unknown}, so the image gets the built-in release $oldest; update the package tzdata" >&2
    tar -xzf "$builtin.tar.gz" -C "$target"
  fi
  ;;
builtin)
  if ! is_current; then
    echo "zones: $source has release ${version:-unknown}, and the program already has $oldest; update the package tzdata" >&2
    exit 1
  fi
  pack --format=ustar --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner | gzip -9n >"$builtin.tar.gz"
  echo "$version" >"$builtin.version"
  ;;
*)
  echo "usage: $0 image ROOT | builtin" >&2
  exit 2
  ;;
esac
