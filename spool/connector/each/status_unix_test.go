//go:build unix

package each

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// awaitBlocker waits until a node would see a blocker whose reason contains want, or none for "".
func (w *fixture) awaitBlocker(want string) {
	w.t.Helper()
	nodetest.Eventually(w.t, "the blocker "+want, func() (bool, string) {
		c, err := (&Watch{Inbox: w.in}).Count()
		if want == "" {
			return err == nil && c.Blocker == connector.Blocker{}, fmt.Sprintf("%+v; %v", c, err)
		}
		return strings.Contains(c.Blocker.Reason, want) && c.Blocker.Remedy != "", fmt.Sprintf("%+v; %v", c, err)
	})
}

func TestBlockerLastsUntilAnAttemptSucceeds(t *testing.T) {
	w := newFixture(t, "")
	installed := filepath.Join(w.out, "installed")
	w.cfg.Command[2] = "test -e " + installed + " || { echo secret >&2; exit 127; }"
	w.put("a")
	w.start()
	w.awaitBlocker("127")
	if text, err := os.ReadFile(filepath.Join(w.in, relayDir, journalDir, statusFile)); len(text) != statusBytes || strings.Contains(string(text), "secret") {
		t.Errorf("status file: %.200q, %v", text, err)
	}
	if err := os.WriteFile(installed, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	w.awaitBlocker("")
}

func TestBlockerEndsWithItsProcess(t *testing.T) {
	w := newFixture(t, "cat")
	w.cfg.Stdout = writerFunc(func([]byte) (int, error) { return 0, syscall.ENOSPC })
	w.put("a")
	stop := w.start()
	w.awaitBlocker("cannot write the command's output")
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	w.awaitBlocker("")
}

func TestBlockerExpiresWhenNoFileWaits(t *testing.T) {
	w := newFixture(t, "exit 127")
	w.cfg.seams.second, w.cfg.seams.checkInterval = 5*time.Millisecond, 10*time.Millisecond
	w.cfg.seams.backoff = func(int) time.Duration { return 20 * time.Second }
	w.put("a")
	w.start()
	w.awaitBlocker("127")
	w.awaitBlocker("")
}

func TestRepeatedDiskErrorIsABlocker(t *testing.T) {
	for _, suffix := range []string{"a", partSuffix, wholeSuffix} { // taking, writing and publishing
		t.Run(suffix, func(t *testing.T) {
			w, d := newFixture(t, "cat"), disktest.New(t)
			w.cfg.Out, w.cfg.seams.open = w.out, d.Open
			d.FailWhen(func(op disktest.Op) error {
				if op.Name == suffix || suffix != "a" && strings.HasSuffix(op.Name, suffix) {
					return syscall.ENOSPC
				}
				return nil
			})
			w.put("a")
			w.start()
			w.awaitBlocker("no space left")
			d.FailWhen(nil)
			w.awaitBlocker("")
		})
	}
}

func TestInboxIsServedUntilItIsRetired(t *testing.T) {
	w := newFixture(t, `case $RELAY_NAME in bad) exit 75;; dead) exit 65;; esac; cat`)
	w.cfg.Out = w.out
	w.cfg.seams.backoff = func(int) time.Duration { return 30 * time.Second } // a longer one would look like a change of the clock
	w.put("bad", "dead", "good")
	dir, err := disk.Open(w.in)
	if err != nil {
		t.Fatal(err)
	}
	bad, err := dir.Stat("bad")
	if err := errors.Join(err, dir.Close()); err != nil {
		t.Fatal(err)
	}
	w.runUntil("bad again", "dead set-aside", "good done")

	stop := w.start()
	w.await("bad again", "bad again", "dead set-aside", "good done")
	if _, err := Retire(w.in); err == nil {
		t.Error("a running process was retired")
	}
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	watch := Watch{Inbox: w.in}
	s, err := watch.Serving()
	if err != nil || !s.IsExpected || s.Finished != 1 || !s.LastFailed || s.Out != w.out || !s.Arrived.Equal(bad.Changed()) {
		t.Errorf("after a restart: %+v, %v; want the arrival %s", s, err, bad.Changed())
	}

	nodetest.Eventually(t, "the retirement", func() (bool, string) { // another test's child may hold the lock
		wasExpected, _ := Retire(w.in)
		return wasExpected, ""
	})
	if s, err := watch.Serving(); err != nil || s != (Serving{}) {
		t.Errorf("after the retirement: %+v, %v", s, err)
	}
	unfinished, dead := 0, 0
	err = VisitInputs(w.in, func(disk.Dir, string) { unfinished++ }, func(disk.Dir, string) { dead++ })
	if err != nil || unfinished != 1 || dead != 1 {
		t.Errorf("got %d unfinished files and %d dead letters, %v", unfinished, dead, err)
	}
}

func TestOnlyARunnerThatIsNoServiceEnds(t *testing.T) {
	for service, wantEnded := range map[Service]bool{{}: true, {RestartCommand: "restart"}: false} {
		w := newFixture(t, `cat`)
		w.cfg.Out = w.out
		w.cfg.Service = service
		w.put("a")
		w.runUntil("a done")
		watch := Watch{Inbox: w.in}
		if s, err := watch.Serving(); err != nil || s.HasEnded != wantEnded {
			t.Errorf("after a run with %+v: %+v, %v", service, s, err)
		}

		w.put("b")
		stop := w.start()
		w.await("a done", "b done")
		if s, err := watch.Serving(); err != nil || s.HasEnded {
			t.Errorf("a crash of the next run would leave %+v, %v", s, err)
		}
		if err := stop(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestFailedStartCountsAsACrash(t *testing.T) {
	w := newFixture(t, `cat`)
	w.cfg.Out = w.out
	w.put("a")
	w.runUntil("a done")
	w.put("not numbered")
	w.cfg.Ordered = true
	if err := Run(t.Context(), t.Context(), w.cfg); err == nil {
		t.Fatal("an ordered runner has started in an inbox without numbers")
	}
	watch := Watch{Inbox: w.in}
	if s, err := watch.Serving(); err != nil || !s.IsExpected || s.HasEnded {
		t.Errorf("got %+v, %v", s, err)
	}
}
