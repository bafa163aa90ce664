//go:build unix

package disk_test

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

var longName = strings.Repeat("注", 400)

// openViews opens the directories a and b below root as views with long names.
func openViews(t *testing.T, open func(string) (disk.Dir, error), root string) (views [2]disk.Dir) {
	t.Helper()
	for i, name := range []string{"a", "b"} {
		if err := os.MkdirAll(filepath.Join(root, name), 0o750); err != nil {
			t.Fatal(err)
		}
		d, err := open(filepath.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}
		views[i] = disk.WithLongNames(d)
		t.Cleanup(func() { _ = d.Close() })
	}
	return views
}

func mustListNames(t *testing.T, d disk.Dir) (names []string) {
	t.Helper()
	if err := disk.Each(d, func(e disk.Entry) error { names = append(names, e.Name); return nil }); err != nil {
		t.Fatal(err)
	}
	return names
}

// moveLongName creates a file, moves it and removes it, and stops at the first error.
func moveLongName(a, b disk.Dir) error {
	for _, step := range []func() error{
		func() error { return disk.CreateFile(a, longName, []byte("text"), 0o600) }, a.Sync,
		func() error { return a.Rename(longName, b, longName) }, b.Sync, a.Sync,
		func() error { return b.Remove(longName) }, b.Sync,
	} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func TestPowerCutNeverSeparatesAFileFromItsLongName(t *testing.T) {
	t.Parallel()
	errCut := errors.New("power cut")
	for cutAt, finished := 1, false; !finished; cutAt++ {
		for seed := range uint64(8) {
			root, faulty, steps := disktest.MemDir(t), disktest.New(t), 0
			views := openViews(t, faulty.Open, root)
			faulty.FailWhen(func(disktest.Op) error {
				if steps++; steps >= cutAt {
					return errCut
				}
				return nil
			})
			finished = moveLongName(views[0], views[1]) == nil && steps < cutAt
			faulty.CutPower()
			faulty.Restore(rand.New(rand.NewPCG(seed, uint64(cutAt))), root)

			for _, view := range openViews(t, disk.Open, root) {
				names := mustListNames(t, view)
				if len(names) > 0 && !slices.Equal(names, []string{longName}) {
					t.Fatalf("cut at step %d, seed %d: entries %q", cutAt, seed, names)
				}
				if err := view.Sync(); err != nil {
					t.Fatal(err)
				}
				if stored, _ := os.ReadDir(view.Path()); len(stored) != 2*len(names) {
					t.Fatalf("cut at step %d, seed %d: orphan records in %v", cutAt, seed, stored)
				}
			}
		}
	}
}

func TestFileWithoutItsNameRecordIsListedAsStored(t *testing.T) {
	t.Parallel()
	d := openViews(t, disk.Open, t.TempDir())[0]
	if err := disk.CreateFile(d, longName, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	records, _ := filepath.Glob(filepath.Join(d.Path(), ".long~*"))
	if len(records) != 1 || os.Remove(records[0]) != nil {
		t.Fatalf("records: %q", records)
	}
	if names := mustListNames(t, d); len(names) != 1 || !strings.HasPrefix(names[0], "long~") {
		t.Errorf("entries: %q", names)
	}
}
