package disk

import (
	"errors"
	"io/fs"
	"testing"
)

// syncCounter is a Dir that counts the syncs of itself, its subdirectories and its new files.
type syncCounter struct {
	Dir
	syncs int
}

type syncCountedFile struct {
	File
	dir *syncCounter
}

func (d *syncCounter) Sub(string, bool) (Dir, error)            { return d, nil }
func (d *syncCounter) Create(string, fs.FileMode) (File, error) { return syncCountedFile{dir: d}, nil }
func (f syncCountedFile) Sync() error                           { return f.dir.Sync() }

func (d *syncCounter) Sync() error {
	d.syncs++
	return nil
}

func TestDeferralOmitsSyncsUntilItHasCaughtUp(t *testing.T) {
	t.Parallel()
	fault := errors.New("the disk has failed")
	deferral, counter := NewDeferral(func() error { return fault }), &syncCounter{}
	top, _ := new(Monitor).Wrap(deferral.Wrap(func(string) (Dir, error) { return counter, nil }))("")
	sub, _ := top.Sub("sub", true)
	file, _ := sub.Create("file", 0o600)
	wantSyncs := func(when string, want int) {
		t.Helper()
		if err := errors.Join(top.Sync(), sub.Sync(), file.Sync()); err != nil || counter.syncs != want {
			t.Errorf("%s: %d syncs and the error %v, want %d", when, counter.syncs, err, want)
		}
	}
	wantSyncs("at first", 0)
	if DeferralOf(sub) != deferral || !errors.Is(deferral.End(), fault) {
		t.Error("the subdirectory lacks the deferral, or End has hidden the error")
	}
	wantSyncs("after an error", 0)
	fault = nil
	if err := deferral.End(); err != nil {
		t.Fatal(err)
	}
	wantSyncs("after the end", 3)
}
