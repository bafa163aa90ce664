package datadir

import (
	"errors"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
)

// hang blocks the writes of f until the returned function is called. That function waits for them.
func hang(f *File) (resume func()) {
	hold, store := make(chan struct{}), f.store
	f.store = func(data []byte) error {
		<-hold
		return store(data)
	}
	return func() {
		close(hold)
		synctest.Wait()
	}
}

func TestIndexOnAHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), PausesFile)
		x, err := OpenIndex[int](path, "pauses")
		if err != nil || x.Put(map[string]int{"a": 1}) != nil {
			t.Fatal(err)
		}
		resume := hang(x.file)
		result := make(chan error)
		go func() { result <- x.Put(map[string]int{"a": 2}) }()
		synctest.Wait()
		if got := x.Get("a"); got != 1 {
			t.Errorf("during the write the entry is %d", got)
		}
		if err := <-result; !errors.Is(err, ErrStalled) {
			t.Errorf("Put: %v", err)
		}
		resume()
		if stored, err := OpenIndex[int](path, "pauses"); err != nil || stored.Get("a") != 1 {
			t.Errorf("the rejected change is on the disk: %v", err)
		}
	})
}

func TestIdentityOnAHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		k := mustOpen(t, dir, "a")
		resume := hang(k.file)
		if err := k.SetLeaving(true); !errors.Is(err, ErrStalled) {
			t.Errorf("SetLeaving: %v", err)
		}
		if err := k.Joined("x"); err != nil || k.Get().NetworkID != "x" || !errors.Is(k.Backlog().Err(), ErrStalled) {
			t.Errorf("Joined: %v; the backlog reports %v", err, k.Backlog().Err())
		}
		resume()
		stored, err := ReadIdentity(filepath.Join(dir, IdentityFile))
		if err != nil || stored != k.Get() || stored.Leaving || k.Backlog().Err() != nil {
			t.Errorf("stored %+v, %v; the backlog reports %v", stored, err, k.Backlog().Err())
		}
	})
}

func TestBacklogDefersOnlyAFullDisk(t *testing.T) {
	var backlog Backlog
	var stored string
	failure := error(syscall.EACCES)
	f := &File{store: func(data []byte) error {
		if failure == nil {
			stored = string(data)
		}
		return failure
	}}
	if err := backlog.Write(f, []byte("one")); !errors.Is(err, syscall.EACCES) {
		t.Errorf("without permission: %v", err)
	}
	failure = syscall.ENOSPC
	err := errors.Join(backlog.Write(f, []byte("two")), backlog.Write(f, []byte("three")))
	if backlog.Retry(); err != nil || !IsFull(backlog.Err()) || f.Written() {
		t.Errorf("on a full disk: %v; the backlog reports %v", err, backlog.Err())
	}
	failure = nil
	if backlog.Retry(); stored != "three" || backlog.Err() != nil || !f.Written() {
		t.Errorf("stored %q; the backlog reports %v", stored, backlog.Err())
	}
}
