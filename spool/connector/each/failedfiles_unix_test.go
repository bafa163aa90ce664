//go:build unix

package each_test

// These tests use a scripted destination to show how the runner acts on each kind of Failure.

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/remotetest"
)

// scripted is a destination whose responses come from functions. A nil function succeeds.
type scripted struct {
	remote.Destination
	check   func() error
	deliver func(ctx context.Context, name string) error
}

func (s scripted) Check(context.Context) error {
	if s.check == nil {
		return nil
	}
	return s.check()
}

func (s scripted) Deliver(ctx context.Context, f *remote.File) (string, error) {
	if s.deliver == nil {
		return f.Name, nil
	}
	return f.Name, s.deliver(ctx, f.Name)
}

// probed is a destination that implements remote.Prober.
type probed struct {
	remote.Destination
	probe func() error
}

func (p probed) Probe(context.Context) error { return p.probe() }

var errDenied = &remote.Failure{Cause: remote.Denied, Reason: "permission denied", Remedy: "ask", MayConcernFile: true}

func rejectPrograms(_ context.Context, name string) error {
	if strings.HasSuffix(name, ".exe") {
		return errDenied
	}
	return nil
}

// newScripted returns a delivery in which the first counted attempt makes a dead letter.
func newScripted(t *testing.T, to remote.Destination) *delivery {
	t.Parallel()
	d := newDelivery(t, &remotetest.Server{})
	d.cfg.To, d.cfg.Tries = to, 1
	return d
}

func (d *delivery) await(what string, holds func(each.Counts) bool) {
	d.t.Helper()
	nodetest.Eventually(d.t, what, func() (bool, string) {
		c := d.counts()
		return holds(c), fmt.Sprintf("%+v", c)
	})
}

func TestRejectedFileUsesAnAttemptOnlyAfterAnotherIsAccepted(t *testing.T) {
	d := newScripted(t, scripted{deliver: rejectPrograms})
	each.SetBackoff(&d.cfg, time.Second)
	d.put("a.exe", "")
	d.start()
	d.awaitBlocker(remote.Denied, "permission denied")
	if c := d.counts(); c.Dead != 0 {
		t.Fatalf("without evidence: %+v", c)
	}
	d.put("b", "")
	d.awaitDead(remote.Rejected)
	d.await("an end of the other conditions", func(c each.Counts) bool { return c == each.Counts{Dead: 1} })
}

func TestProbeDecidesAboutALoneRejectedFile(t *testing.T) {
	d := newScripted(t, probed{scripted{deliver: rejectPrograms}, func() error { return nil }})
	d.put("a.exe", "")
	d.start()
	d.awaitDead(remote.Rejected)
}

func TestRejectedFilesPauseNothingAndStayVisible(t *testing.T) {
	d := newScripted(t, scripted{deliver: rejectPrograms})
	each.SetBackoff(&d.cfg, 25*time.Second)
	d.cfg.Tries = 100
	d.putNumbered(20, "%d.exe")
	stop := d.start()
	d.await("the rejections", func(c each.Counts) bool { return c.Retries.Files == 20 && c.Retries.Reason == "permission denied" })
	d.put("good", "")
	if d.awaitDone(1); d.log.Has("all files wait") {
		t.Error("all files were paused")
	}
	stop()
	d.start()
	d.await("the files after a restart", func(c each.Counts) bool { return c.Retries.Files == 20 && c.Taken == 20 })
}

func (d *delivery) putNumbered(n int, format string) {
	for i := range n {
		d.put(fmt.Sprintf(format, i), "x")
	}
}

func TestServerThatRejectsEverythingMakesNoDeadLetters(t *testing.T) {
	var repaired atomic.Bool
	var calls, callsAtSecondCheck, checks atomic.Int32
	respond := func() error {
		if repaired.Load() {
			return nil
		}
		return errDenied
	}
	d := newScripted(t, probed{scripted{
		deliver: func(context.Context, string) error { calls.Add(1); return respond() },
		check: func() error {
			if checks.Add(1) == 2 {
				callsAtSecondCheck.Store(calls.Load())
			}
			return nil
		},
	}, respond})
	d.cfg.Parallel = 4
	d.putNumbered(200, "%d")
	d.start()
	nodetest.Eventually(t, "several pauses", func() (bool, string) { return checks.Load() > 4, fmt.Sprint(calls.Load()) })
	d.awaitBlocker(remote.Denied, "permission denied")
	if n := callsAtSecondCheck.Load(); n > 100 || !d.log.Has("rejected 32 files in a row") {
		t.Errorf("the first pause began after %d uploads", n)
	}
	repaired.Store(true)
	d.awaitDone(200)
	d.await("a clean status", func(c each.Counts) bool { return c == each.Counts{} })
}

// The server begins to reject everything while an upload is running, and finishes that upload.
func TestUploadThatBeganBeforeARejectionIsNoEvidence(t *testing.T) {
	began, finish := make(chan struct{}), make(chan struct{})
	var rejections atomic.Int32
	d := newScripted(t, scripted{deliver: func(ctx context.Context, name string) error {
		if name != "slow" {
			rejections.Add(1)
			return errDenied
		}
		close(began)
		select {
		case <-finish:
		case <-ctx.Done():
		}
		return nil
	}})
	d.cfg.Parallel = 2
	d.put("slow", "")
	d.start()
	<-began
	d.put("a", "")
	d.awaitBlocker(remote.Denied, "")
	close(finish)
	d.awaitDone(1)
	seen := rejections.Load()
	d.await("further attempts", func(c each.Counts) bool { return c.Dead > 0 || rejections.Load() > seen+2 })
	if c := d.counts(); c.Dead > 0 {
		t.Errorf("got %+v", c)
	}
}

// The connection breaks for one file only, so each other file ends the pause.
func TestFileThatKeepsBlockingStaysVisible(t *testing.T) {
	d := newScripted(t, scripted{deliver: func(_ context.Context, name string) error {
		if name == "a" {
			return &remote.Failure{Cause: remote.Unreachable, Reason: "reset"}
		}
		return nil
	}})
	each.SetBackoff(&d.cfg, 25*time.Second)
	d.put("a", "")
	d.start()
	d.awaitBlocker(remote.Unreachable, "reset")
	d.put("b", "")
	d.awaitDone(1)
	d.await("the failing file", func(c each.Counts) bool { return c.Retries.Oldest == "a" && c.Retries.Reason == "reset" })
}

func TestBusyFileUsesNoAttemptAndBlocksNothing(t *testing.T) {
	var calls atomic.Int32
	d := newScripted(t, scripted{deliver: func(context.Context, string) error {
		if calls.Add(1) < 10 {
			return &remote.Failure{Cause: remote.Busy}
		}
		return nil
	}})
	d.put("a", "")
	d.start()
	if d.awaitDone(1); d.log.Has("all files wait") {
		t.Error("all files were paused")
	}
}

func TestFileInDoubtIsNotRepeatedAfterATimeout(t *testing.T) {
	d := newScripted(t, scripted{deliver: func(ctx context.Context, _ string) error {
		<-ctx.Done()
		return &remote.Failure{Cause: remote.InDoubt}
	}})
	d.cfg.Timeout = 200 * time.Millisecond
	d.put("a", "")
	d.cfg.Tries = 100 // the timeout may also end an attempt before its upload
	d.start()
	d.awaitDead(remote.InDoubt)
}
