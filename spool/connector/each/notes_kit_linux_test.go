package each

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

const tagAttribute = "user.bucket-relay.hops"

func mustSucceed(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// PutTracked publishes a file as an inbox does that acknowledges processed files. The file contains seed,
// from which its tracking id is derived. moreTag follows the tracking id in the tag.
func PutTracked(t testing.TB, inbox, path, seed, moreTag string) Tracked {
	t.Helper()
	f, staged, to := Tracked{path, spool.NewTrackingID([]byte(seed))}, filepath.Join(inbox, "..", "staged"), filepath.Join(inbox, path)
	mustSucceed(t, os.MkdirAll(filepath.Dir(to), 0o755), os.WriteFile(staged, []byte(seed), 0o644))
	err := unix.Setxattr(staged, tagAttribute, []byte("hop"+spool.TrackingTag+string(f.ID)+moreTag), 0)
	if errors.Is(err, unix.ENOTSUP) {
		t.Skip("the file system has no extended attributes")
	}
	mustSucceed(t, err, os.Rename(staged, to))
	return f
}

// Query returns the state of a file as an inbox determines it, or the text of an error.
func Query(inbox string, f Tracked) string {
	root, err := disk.Open(inbox)
	if err != nil {
		return err.Error()
	}
	defer func() { _ = root.Close() }()
	if tag, err := readTag(disk.NewTree(root), f.Path); err == nil && spool.TrackingIDOf(tag) == f.ID {
		return "pending"
	}
	states, err := States(root, []Tracked{f})
	if err != nil {
		return err.Error()
	}
	if states[0].State == spool.ProcessingDone {
		unrecorded, err := new(DoneLog).Unrecorded(root, []Absent{{Path: f.Path, ID: f.ID}}, false)
		if err != nil {
			return err.Error()
		}
		if len(unrecorded) > 0 {
			return "unrecorded"
		}
	}
	return states[0].String()
}

// newTrackingFixture returns a fixture whose script runs in the parent of the inbox and gets the input as $1.
func newTrackingFixture(t *testing.T, script string) *fixture {
	t.Helper()
	w := newFixture(t, "")
	w.cfg.Command = []string{"sh", "-c", `cd "$0" || exit; ` + script, filepath.Dir(w.in), "{}"}
	return w
}

// track publishes a tracked file that contains its name.
func (w *fixture) track(name string) Tracked { return PutTracked(w.t, w.in, name, name, "") }

// beside returns a path in the directory of the script.
func (w *fixture) beside(name string) string { return filepath.Join(filepath.Dir(w.in), name) }

func (w *fixture) inJournal(elem ...string) string {
	return filepath.Join(append([]string{w.in, relayDir, journalDir}, elem...)...)
}

func (w *fixture) wantState(f Tracked, want string) {
	w.t.Helper()
	if got := Query(w.in, f); got != want {
		w.t.Errorf("state of %.20s: got %q, want %q", f.Path, got, want)
	}
}

func (w *fixture) awaitState(f Tracked, want string) {
	w.t.Helper()
	nodetest.Eventually(w.t, "the state "+want, func() (bool, string) {
		got := Query(w.in, f)
		return got == want, fmt.Sprint(got, w.outcomes(), w.errorLog())
	})
}

// glob returns the paths that match a pattern.
func glob(pattern ...string) []string {
	found, _ := filepath.Glob(filepath.Join(pattern...)) // the patterns are valid
	return found
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// awaitNoNotes waits until no note and no link to an output is left.
func (w *fixture) awaitNoNotes() {
	w.t.Helper()
	nodetest.Eventually(w.t, "the removal of all notes", func() (bool, string) {
		left := append(glob(w.inJournal(notesDir, "[^.]*")), glob(w.out, stageDir, "*", "[^.]*")...)
		return len(left) == 0, fmt.Sprint(left, w.errorLog())
	})
}

func (w *fixture) counts() Counts {
	w.t.Helper()
	c, err := (&Watch{Inbox: w.in}).Count()
	mustSucceed(w.t, err)
	return c
}

func allDead(Dead) bool { return true }
