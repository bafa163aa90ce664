//go:build root && linux

package history

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

// The latest events are kept, each once.
func TestFullDiskDropsTheOldestEvents(t *testing.T) {
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=1m"); err != nil {
		t.Skip("needs root: ", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	})
	l, _ := mustOpen(t, filepath.Join(dir, "history"), 1<<20)
	t.Cleanup(func() { mustClose(t, l) }) // before the unmount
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

func mustCreate(t *testing.T, path string) *os.File {
	t.Helper()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return f
}
