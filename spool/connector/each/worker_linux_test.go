package each

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

func (w *fixture) openInbox() disk.Dir {
	root, err := disk.Open(w.in)
	mustSucceed(w.t, err)
	w.t.Cleanup(func() { mustSucceed(w.t, root.Close()) })
	return root
}

func (w *fixture) load() spool.Load {
	load, _, err := (&Watch{Inbox: w.in}).Load()
	mustSucceed(w.t, err)
	return load
}

func TestRunnerForgetsARetryThatTheNodeHasWithdrawn(t *testing.T) {
	w := newTrackingFixture(t, `case $1 in *dead) exit 65; esac; exit 1`)
	w.cfg.Subdirectories = true
	w.cfg.Parallel = 4
	w.cfg.seams.backoff = func(int) time.Duration { return longestBackoff }
	w.cfg.seams.checkInterval = 10 * time.Millisecond
	track := func(name string) Tracked { return PutTracked(t, w.in, name, name, spool.WorkerTag+"work") }
	long := strings.Repeat("x", 220)
	leaving := []Tracked{track("a"), track("sub/b"), track(long), track("sub/" + long)}
	stays := track("sub/stays" + long)
	dead := track("dead")
	stop := w.start()
	defer func() { mustSucceed(t, stop()) }()
	awaitRetries := func(want int) {
		nodetest.Eventually(t, "the retries", func() (bool, string) {
			c := w.counts()
			return c.Retries.Files == want && c.Dead == 1, fmt.Sprintf("%+v", c)
		})
	}
	awaitRetries(5)
	if load := w.load(); load.Slots != 4 || load.Retrying != 5 {
		t.Errorf("got %+v", load)
	}
	root := w.openInbox()
	for _, f := range []Tracked{dead, {Path: "a", ID: stays.ID}} {
		if at := FindRetry(root, f.Path, f.ID); at != "" {
			t.Errorf("%+v is found at %s", f, at)
		}
	}
	for _, f := range leaving {
		at := FindRetry(root, f.Path, f.ID)
		if at == "" {
			t.Fatalf("%s is not found", f.Path)
		}
		mustSucceed(t, os.Remove(filepath.Join(w.in, at)), ForgetRetries(root, []spool.TrackingID{f.ID}))
	}
	awaitRetries(1)
	if got := w.counts().Retries.Oldest; !strings.HasPrefix(got, "sub/stays") {
		t.Errorf("the report names %s", got)
	}
	if notes := glob(w.inJournal(notesDir, "*")); len(notes) != 2 {
		t.Errorf("the notes are %v", notes)
	}
	if load := w.load(); load.Retrying != 1 {
		t.Errorf("afterwards: got %+v", load)
	}

	mustSucceed(t, os.WriteFile(w.inJournal(orderedFile), []byte(orderMagic), 0o600))
	if at := FindRetry(root, stays.Path, stays.ID); at != "" || w.load().Retrying > 0 {
		t.Errorf("an ordered runner offers %q, and states %+v", at, w.load())
	}
}

// A dead letter that an operator has moved into the inbox is no retry before the runner has replaced its note.
func TestFileWithAnotherNoteIsNoRetry(t *testing.T) {
	w := newTrackingFixture(t, "exit 65")
	f := w.track("dead")
	stop := w.start()
	nodetest.Eventually(t, "the dead letter", func() (bool, string) {
		c := w.counts()
		return c.Dead == 1, fmt.Sprintf("%+v", c)
	})
	mustSucceed(t, stop())
	w.track("dead")
	if at := FindRetry(w.openInbox(), f.Path, f.ID); at != "" {
		t.Errorf("the file is found at %s", at)
	}
}

func TestLoadCountsEveryRunningAttempt(t *testing.T) {
	w := newTrackingFixture(t, `case $1 in *retry) mkdir failed && exit 1; touch retried; esac; exec sleep 3600`)
	w.cfg.Parallel = 4
	w.cfg.Grace = 0
	w.cfg.seams.backoff = func(int) time.Duration { return time.Millisecond }
	for _, name := range []string{"a", "b", "retry"} {
		w.track(name)
	}
	stop := w.start()
	defer func() { mustSucceed(t, stop()) }()
	nodetest.Eventually(t, "two first attempts and a retry", func() (bool, string) {
		isRetrying := len(glob(w.beside("retried"))) == 1
		load := w.load()
		return isRetrying && load.Running == 3 && load.Retrying == 0, fmt.Sprintf("%+v", load)
	})
}
