package work

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

func mustOpenDir(t *testing.T, parent, token string) *dir {
	t.Helper()
	d, err := openDir(parent, token)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.release() }) // the test may have released it
	return d
}

func TestOnlyAnUnusedPrivateDirectoryOfTheSameTokenIsResumed(t *testing.T) {
	parent := t.TempDir()
	first := mustOpenDir(t, parent, "a")
	if mustOpenDir(t, parent, "a").isResumed {
		t.Error("two workers share a directory")
	}
	if err := first.release(); err != nil {
		t.Fatal(err)
	}
	if mustOpenDir(t, parent, "b").isResumed {
		t.Error("a worker has resumed the directory of another invitation")
	}
	for _, mode := range []os.FileMode{0o777, 0o700} {
		if err := os.Chmod(first.path, mode); err != nil {
			t.Fatal(err)
		}
		if d := mustOpenDir(t, parent, "a"); (d.path == first.path) != (mode == 0o700) {
			t.Errorf("with mode %o, the directory is %s", mode, d.path)
		}
	}
}

func TestDirectoryOfAnotherUserIsNotResumed(t *testing.T) {
	d := mustOpenDir(t, t.TempDir(), "a")
	if err := d.release(); err != nil {
		t.Fatal(err)
	}
	if resumeDir(d.path, os.Geteuid()+1) != nil {
		t.Fatal("another user has resumed the directory")
	}
	if !mustOpenDir(t, filepath.Dir(d.path), "a").isResumed {
		t.Error("its owner has not resumed the directory")
	}
}

// systemd-tmpfiles skips a directory on which it cannot get an exclusive lock.
func TestNewAndResumedDirectoriesAreLockedAgainstCleaners(t *testing.T) {
	parent := t.TempDir()
	for range 2 {
		d := mustOpenDir(t, parent, "a")
		cleaner, err := os.Open(d.path)
		if err != nil {
			t.Fatal(err)
		}
		if err := syscall.Flock(int(cleaner.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); !errors.Is(err, syscall.EWOULDBLOCK) {
			t.Errorf("resumed: %t; the cleaner's lock: %v", d.isResumed, err)
		}
		if err := errors.Join(cleaner.Close(), d.release()); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDirectoryThatHasLostAPartIsNeitherUsedNorResumed(t *testing.T) {
	parent := t.TempDir()
	d := mustOpenDir(t, parent, "a")
	if err := errors.Join(d.check(), os.Remove(d.inbox())); err != nil {
		t.Fatal(err)
	}
	if d.check() == nil || d.isGone() {
		t.Errorf("check: %v; gone: %t", d.check(), d.isGone())
	}
	if err := d.release(); err != nil {
		t.Fatal(err)
	}
	if mustOpenDir(t, parent, "a").isResumed {
		t.Error("a worker has resumed the directory")
	}
}

func TestOnlyEmptyDirectoriesOfJobsAreRemoved(t *testing.T) {
	d := mustOpenDir(t, t.TempDir(), "a")
	stays := map[string]bool{"jobs/a/b": false, "jobs/.relay/stage": true, "jobs/waiting": true, "results/c": false}
	for path := range stays {
		if err := os.MkdirAll(filepath.Join(d.path, path), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	nodetest.MustWrite(t, filepath.Join(d.inbox(), "waiting", "job"), "")
	d.removeEmptyDirs()
	stays["jobs/a"] = false
	stays["results"] = true
	for path, want := range stays {
		if _, err := os.Stat(filepath.Join(d.path, path)); (err == nil) != want {
			t.Errorf("%s: %v", path, err)
		}
	}
}
