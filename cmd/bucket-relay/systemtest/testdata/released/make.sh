#!/usr/bin/env bash
# Writes an archive of the data that a release stores. Nodes of that release run on loopback, and their directories are
# packed. Without arguments, it writes the main archive of the previous release. Run that when a release is added:
#
#   cmd/bucket-relay/systemtest/testdata/released/make.sh
#
# With a version and the name of a part, it builds that release and writes only this part:
#
#   cmd/bucket-relay/systemtest/testdata/released/make.sh VERSION PART
set -euo pipefail
cd "$(dirname "$0")/../../../../.."
version=${1:-$(.ci/released --version)}
if (($# > 0)); then
  test="^TestReleasedPartIsComplete\$/^${2:?name a part from released_parts_linux_test.go}\$"
else
  test='^TestReleasedFixtureIsComplete$'
  BUCKET_RELAY_RELEASED_CRASHING=$(.ci/released "$version" crashpoints)
fi
BUCKET_RELAY_RELEASED=$(.ci/released "$version")
export BUCKET_RELAY_RELEASED BUCKET_RELAY_RELEASED_CRASHING
BUCKET_RELAY_FULL=1 go test -count=1 -v -run "$test/^$version\$" ./cmd/bucket-relay/systemtest -update
ls -l cmd/bucket-relay/systemtest/testdata/released
