package systemtest

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/releasetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// release is the version of a release, such as 0.12.0.
type release string

// releases has every release, oldest first. The tests open the stored data of each.
var releases = func() (all []release) {
	for _, r := range releasetest.All() {
		all = append(all, release(r.Version))
	}
	return all
}()

// previousRelease is the only release whose program the tests run.
var previousRelease = releases[len(releases)-1]

// previousBinary returns the program of the previous release. It skips the test outside a full run, or if there is none.
func previousBinary(t testing.TB) string {
	t.Helper()
	tier.Full(t)
	bin := os.Getenv("BUCKET_RELAY_RELEASED")
	if bin == "" {
		t.Skip("needs the previous release: BUCKET_RELAY_RELEASED=$(.ci/released)")
	}
	return bin
}

// index returns the release's position in releases. It panics for an unknown version.
func (r release) index() int {
	i := slices.Index(releases, r)
	if i < 0 {
		panic("releases.txt does not list version " + r)
	}
	return i
}

// isBefore reports whether r is older than other.
func (r release) isBefore(other release) bool { return r.index() < other.index() }

// commit returns the short commit ID of the release.
func (r release) commit() string { return releasetest.All()[r.index()].Commit }

// archive returns the path of the data that the release stored.
func (r release) archive() string { return filepath.Join("testdata", "released", r.commit()+".tar.gz") }

// sampleReleases returns all releases in a full run, and otherwise the oldest and the latest.
func sampleReleases(t *testing.T) []release {
	return tier.Sample(t, []release{releases[0], previousRelease}, releases)
}

// forEachRelease runs the test in parallel with others, with one parallel subtest per release.
func forEachRelease(t *testing.T, test func(*testing.T, release)) {
	forReleases(t, releases, test)
}

// forEachReleaseBefore is like forEachRelease, for data that the given release has changed.
func forEachReleaseBefore(t *testing.T, changed release, test func(*testing.T, release)) {
	forReleases(t, releases[:changed.index()], test)
}

// forEachReleaseSince is like forEachRelease, for data that the given release has introduced.
func forEachReleaseSince(t *testing.T, introduced release, test func(*testing.T, release)) {
	forReleases(t, releases[introduced.index():], test)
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
