//go:build root && linux

package history

import (
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// The latest events are kept, each once.
func TestFullDiskDropsTheOldestEvents(t *testing.T) {
	tier.Gate(t)
	dir := mustMountSmall(t)
	l, _ := mustOpen(t, filepath.Join(dir, "history"), 1<<20)
	add := func(name string) {
		l.Add(slices.Repeat([]Event{event(name)}, 50))
		mustFind(t, l, name)
	}
	for range 100 {
		add("old")
	}
	var err error
	for f, block := mustCreate(t, filepath.Join(dir, "filler")), make([]byte, 4096); err == nil; {
		_, err = f.Write(block)
	}
	for range 20 {
		add("new")
	}
	add("last")
	if got := mustFind(t, l, "last"); len(got.Events) != 50 || l.Missed() != 0 || l.Fault() != "" {
		t.Errorf("%d events, missed %d, %s", len(got.Events), l.Missed(), l.Fault())
	}
}

// Another program takes every block that the history frees, as happens while the blocks that ext4
// reserves for root are in use. Removing further segments would then only erase the history.
func TestFullDiskDoesNotEraseTheHistory(t *testing.T) {
	tier.Gate(t)
	dir := mustMountSmall(t)
	var filler *os.File
	fill := func(c *Config) {
		c.FreeBytes = func() int64 { // called before each new segment
			for err := error(nil); filler != nil && err == nil; {
				_, err = filler.Write(make([]byte, 4096))
			}
			return math.MaxInt64
		}
	}
	l, _ := mustOpen(t, filepath.Join(dir, "history"), 1<<20, fill)
	for range 100 {
		l.Record(slices.Repeat([]Event{event("old")}, 50))
	}
	old := func() int {
		return len(mustList(t, l, Selection{Matches: func(e Event) bool { return e.Name == "old" }}, 1000).Events)
	}
	before := old()
	filler = mustCreate(t, filepath.Join(dir, "filler"))
	for range 3 { // nor may each start remove a segment
		for range 40 {
			l.Record(slices.Repeat([]Event{event("new")}, 50))
		}
		mustClose(t, l)
		l, _ = mustOpen(t, filepath.Join(dir, "history"), 1<<20, fill)
	}
	if after := old(); after < before*3/4 {
		t.Errorf("%d of %d events are left", after, before)
	}
	if gaps := mustList(t, l, Selection{Matches: everything}, 1000).Gaps; len(gaps) == 0 {
		t.Error("the events that earlier runs dropped are not reported")
	}
}

// mustMountSmall returns a directory on a file system of 1 MiB.
func mustMountSmall(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=1m"); err != nil {
		t.Skip("needs root: ", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	return dir
}

func mustCreate(t *testing.T, path string) *os.File {
	t.Helper()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return f
}
