package systemtest

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/releasetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// release is the short commit ID of a released version.
type release string

// releases has the supported releases, oldest first.
var releases = func() (all []release) {
	for _, r := range releasetest.All() {
		all = append(all, release(r.Commit))
	}
	return all
}()

// The releases that a test names, because they have introduced or changed a feature.
var (
	firstRelease   = releaseOf("0.2.0") // no network key or tokens; claims are in .relay/claimed
	secondRelease  = releaseOf("0.3.0")
	thirdRelease   = releaseOf("0.4.0")
	fourthRelease  = releaseOf("0.5.0")
	fifthRelease   = releaseOf("0.6.0")
	sixthRelease   = releaseOf("0.7.0")
	seventhRelease = releaseOf("0.8.0")
	eighthRelease  = releaseOf("0.9.0")
	ninthRelease   = releaseOf("0.10.0")
	tenthRelease   = releaseOf("0.11.0")
)

func releaseOf(version string) release { return release(releasetest.Since(version)[0].Commit) }

// latestRelease is for tests that are too slow to run with each release. A test of a missing feature names its release.
var latestRelease = releases[len(releases)-1]

// binary returns the path of the release's binary. It skips the test outside a full run, or if there is no binary.
// BUCKET_RELAY_RELEASED is the path of the binary of the previous release. The others are in the same directory.
func (r release) binary(t testing.TB) string {
	t.Helper()
	tier.Full(t)
	first := os.Getenv("BUCKET_RELAY_RELEASED")
	if first == "" {
		t.Skip("needs the released versions: BUCKET_RELAY_RELEASED=$(.ci/released)")
	}
	if r == latestRelease {
		return first
	}
	return filepath.Join(filepath.Dir(first), "released-"+string(r))
}

// isBefore reports whether r is older than other.
func (r release) isBefore(other release) bool {
	return slices.Index(releases, r) < slices.Index(releases, other)
}

// archive returns the path of the data that the release stored.
func (r release) archive() string { return filepath.Join("testdata", "released", string(r)+".tar.gz") }

// releasedBinary returns the binary of 0.2.0, for tests of a peer that lacks a feature.
func releasedBinary(t testing.TB) string {
	t.Helper()
	return firstRelease.binary(t)
}

// sampleReleases returns all releases in a full run, and otherwise the oldest and the latest.
func sampleReleases(t *testing.T) []release {
	return tier.Sample(t, []release{firstRelease, latestRelease}, releases)
}

// forEachRelease runs the test in parallel with others, with one parallel subtest per release.
func forEachRelease(t *testing.T, test func(*testing.T, release)) {
	forReleases(t, releases, test)
}

// forEachReleaseBefore is like forEachRelease, for behavior that the given release has changed.
func forEachReleaseBefore(t *testing.T, changed release, test func(*testing.T, release)) {
	forReleases(t, releases[:slices.Index(releases, changed)], test)
}

// forEachReleaseSince is like forEachRelease, for a feature that the given release has introduced.
func forEachReleaseSince(t *testing.T, introduced release, test func(*testing.T, release)) {
	forReleases(t, releases[slices.Index(releases, introduced):], test)
}

// releaseSlots limits how many tests of a release run at the same time. The gate's -parallel 256 would start them all at
// once, and their nodes would then be too slow to respond to a request.
var releaseSlots = make(chan struct{}, 12)

func forReleases(t *testing.T, some []release, test func(*testing.T, release)) {
	t.Parallel()
	for _, r := range some {
		t.Run(string(r), func(t *testing.T) {
			t.Parallel()
			releaseSlots <- struct{}{}
			defer func() { <-releaseSlots }() // before any parallel subtest, which could otherwise wait forever
			test(t, r)
		})
	}
}
