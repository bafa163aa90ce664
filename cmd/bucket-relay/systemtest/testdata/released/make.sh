#!/usr/bin/env bash
# Rewrites the archive of one release. Nodes of that release run on loopback and store
# every kind of data, and their directories are packed. Run it when a release is added:
#
#   cmd/bucket-relay/systemtest/testdata/released/make.sh 26495c1
set -euo pipefail
release=${1:?name the short commit ID of a release}
cd "$(dirname "$0")/../../../../.."
BUCKET_RELAY_RELEASED=$(.ci/released)
BUCKET_RELAY_RELEASED_CRASHING=$(.ci/released "$release" crashpoints)
export BUCKET_RELAY_RELEASED BUCKET_RELAY_RELEASED_CRASHING
BUCKET_RELAY_FULL=1 go test -count=1 -v -run "^TestReleasedFixtureIsComplete\$/^$release\$" ./cmd/bucket-relay/systemtest -update
ls -l cmd/bucket-relay/systemtest/testdata/released
