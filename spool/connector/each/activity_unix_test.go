//go:build unix

package each

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func (w *fixture) awaitCounts(what string, holds func(Counts) bool) {
	w.t.Helper()
	nodetest.Eventually(w.t, what, func() (bool, string) {
		c, err := (&Watch{Inbox: w.in}).Count()
		return err == nil && holds(c), fmt.Sprintf("%+v; %v", c, err)
	})
}

func TestNodeSeesARunningCommandAndItsTimeout(t *testing.T) {
	w := newFixture(t, "sleep 600")
	w.cfg.Timeout, w.cfg.Grace = 2*time.Hour, time.Millisecond
	w.put("a")
	stop := w.start()
	watch := &Watch{Inbox: w.in}
	nodetest.Eventually(t, "the attempt", func() (bool, string) {
		a, err := watch.Activity()
		return a.Oldest == "a" && time.Until(a.Since) > time.Hour, fmt.Sprintf("%+v; %v", a, err)
	})
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	if a, err := watch.Activity(); !a.Started.IsZero() || err != nil {
		t.Errorf("after the stop: got %+v, %v", a, err)
	}
}

func TestNodeSeesAFailedCommandAcrossARestart(t *testing.T) {
	w := newFixture(t, "echo secret >&2; exit 75")
	w.cfg.seams.backoff = func(int) time.Duration { return time.Hour }
	w.put("a")
	stop := w.start()
	w.awaitCounts("the retry", func(c Counts) bool {
		r := c.Retries
		return r.Files == 1 && r.Oldest == "a" && r.IsCommand && strings.Contains(r.Reason, "75") && !strings.Contains(r.Reason, "secret")
	})
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	w.start()
	w.awaitCounts("the retry after a restart", func(c Counts) bool { return c.Retries.Files == 1 && c.Retries.IsCommand })
}

// scriptedDestination is a destination whose uploads call deliver.
type scriptedDestination struct {
	remote.Destination
	deliver func(*remote.File) error
}

func (scriptedDestination) Check(context.Context) error { return nil }

func (d scriptedDestination) Deliver(_ context.Context, f *remote.File) (string, error) {
	return f.Name, d.deliver(f)
}

func TestUploadAgesOnlyWithoutProgress(t *testing.T) {
	w := newFixture(t, "")
	w.put("slow")
	synctest.Test(t, func(t *testing.T) {
		s, err := openStore(w.in, disk.Open)
		if err != nil {
			t.Fatal(err)
		}
		wantAfter := func(pause time.Duration, want spool.Status) {
			<-time.After(pause)
			synctest.Wait()
			if a, err := connector.ReadActivity(s.each); err != nil || a.Oldest != "slow" || connector.StatusByAge(a.Since) != want {
				t.Errorf("got %+v, %v; want %s", a, err, want)
			}
		}
		r := &runner{store: s, failed: newFailedFiles(), status: &status{}}
		r.finder = intake.New(intake.Config{}.Defaults(), s.root, slog.New(slog.DiscardHandler))
		r.cfg.To = scriptedDestination{deliver: func(f *remote.File) error {
			for offset := range f.Size {
				if _, err := f.Content.ReadAt(make([]byte, 1), offset); err != nil {
					return err
				}
				wantAfter(connector.StuckAfter*2/3, spool.StatusOK)
			}
			wantAfter(connector.StuckAfter*2/3, spool.StatusWaiting)
			wantAfter(connector.StuckAfter, spool.StatusStuck)
			return nil
		}}
		r.ctx, r.kill = t.Context(), t.Context()
		sent, sentErr := connector.DurableSub(s.each, sentDir)
		in, claimErr := s.claim(s.root, "slow", "slow", 1, 0)
		r.tracker, err = connector.Track(s.each)
		if err := errors.Join(err, sentErr, claimErr, s.sent.open(sent)); err != nil {
			t.Fatal(err)
		}
		r.claimJob(in)
		res := r.attempt(in)
		r.tracker.Close()
		if err := s.close(); err != nil || res.Outcome != Done {
			t.Errorf("got %+v, %v", res, err)
		}
	})
}
