#!/usr/bin/env bash
# Writes LICENSE and THIRD-PARTY-NOTICES into a directory. The second file has the licences and notices of Go
# and of every module that is linked into the binaries. The script fails if a module has no licence.
#
#   deploy/licenses.sh DIRECTORY BINARY…
set -euo pipefail
export LC_ALL=C # the order must not depend on the machine
(($# >= 2)) || { echo "usage: $0 DIRECTORY BINARY…" >&2 && exit 2; }
root=$(dirname "$0")/..
target=$1
shift

# notices NAME DIRECTORY [OPTION OF FIND…] includes subdirectories, where a module may have code of other authors.
notices() {
  local files file
  files=$(find -H "$2" "${@:3}" -name testdata -prune -o -type f ! -name '*.go' -print |
    { grep -iE '/((un)?licen[cs]e|copying|copyright|notice|patents)[^/]*$' || true; } | sort)
  if ! grep -qiE '/((un)?licen[cs]e|copying)[^/]*$' <<<"$files"; then
    echo "licenses: $1 has no licence file in $2, so it cannot be distributed" >&2
    return 1
  fi
  while read -r file; do
    printf '\n======== %s: %s\n\n' "$1" "${file#"$2"/}"
    cat "$file"
  done <<<"$files"
}

linked=$(go version -m "$@" | awk '$1 == "dep" { print $2 }' | sort -u)
[[ -n $linked ]] || { echo "licenses: found no Go modules in $*" >&2 && exit 1; }
modules=$(xargs go -C "$root" list -m -f '{{.Path}}@{{.Version}} {{.Dir}}' <<<"$linked")
go_dir=$(go env GOROOT)
# Some distributions move Go's licence. The Go project's vendored modules have the same text.
[[ -e $go_dir/LICENSE ]] || go_dir+=/src/vendor/golang.org/x/net

mkdir -p "$target"
cp "$root/LICENSE" "$target/"
{
  echo "Bucket-Relay contains Go's runtime and standard library, and the Go modules below, all unmodified."
  echo "To obtain the source code of a module, run: go mod download -json MODULE@VERSION"
  notices Go "$go_dir" -maxdepth 1
  while read -r module dir; do notices "$module" "$dir"; done <<<"$modules"
} >"$target/THIRD-PARTY-NOTICES"
