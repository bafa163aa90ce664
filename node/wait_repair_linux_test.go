package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// repairFor returns the last state of a repair that may time out.
func (r *accountRig) repairFor(limit time.Duration, progress func(httpapi.Waited)) httpapi.WaitedDirectory {
	ctx, cancel := context.WithTimeout(r.t.Context(), limit)
	defer cancel()
	state, err := r.sender.adminClient().Wait(ctx, askRepair, progress)
	if ctx.Err() == nil {
		r.must(err)
	}
	return state.Directories[0]
}

func TestNoFileAndNoInboxHoldsUpARepair(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		want    httpapi.WaitOutcome
		disturb func(*accountRig)
	}{
		"open file": {httpapi.WaitPending, func(r *accountRig) {
			f, err := os.Create(r.path("app.log"))
			r.must(err)
			r.t.Cleanup(func() { _ = f.Close() })
		}},
		"invalid name": {httpapi.WaitFailed, func(r *accountRig) { nodetest.MustWrite(r.t, r.path("bad\xff"), "x") }},
		"dead letter": {httpapi.WaitFailed, func(r *accountRig) {
			r.must(os.MkdirAll(r.inboxes[0].inboxPath("taken/inside"), 0o750))
			r.write("taken", 1)
		}},
		"inbox that is off and awaits the same file": {httpapi.WaitPending, func(r *accountRig) {
			r.inboxes[1].stop()
			r.must(os.Remove(r.inboxes[0].inboxPath("lost"))) // after a replacement, the inbox would restore it by itself
			r.write("lost", 20)
			r.inboxes[0].awaitCopy("lost", r.files["lost"])
		}},
	} {
		simnet.Run(t, name, func(t *testing.T) {
			r := newTreeRig(t, "lost", "edited")
			test.disturb(r)
			b := r.inboxes[0]
			r.must(os.Remove(b.inboxPath("lost")))
			b.overwrite("edited")
			d := r.repairFor(2*time.Minute, ignoreProgress)
			isRepaired := func(in httpapi.VerifiedInbox) bool {
				return in.Node == "b" && in.Identical == 2 && fmt.Sprint(in.Repairs) == "[{differs edited} {missing lost}]"
			}
			if d.Outcome != test.want || d.Verification == nil || !slices.ContainsFunc(d.Verification.Inboxes, isRepaired) {
				t.Fatalf("got %+v with %+v", d, d.Verification)
			}
			b.awaitCopy("lost", r.files["lost"])
		})
	}
}

func TestRepairCoversAnInboxThatReturnsDuringTheWait(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := newTreeRig(t, "lost")
		b, c := r.inboxes[0], r.inboxes[1]
		c.stop()
		r.must(errors.Join(os.Remove(b.inboxPath("lost")), os.Remove(c.inboxPath("lost"))))
		r.write("later", 1)
		d := r.repairFor(10*time.Minute, func(state httpapi.Waited) {
			if v := state.Directories[0].Verification; v != nil && len(v.Inboxes) > 0 && c.Node == nil {
				c.start()
			}
		})
		if d.Outcome != httpapi.WaitDelivered || r.countArrived(r.files) != 2 {
			t.Fatalf("got %+v with %+v", d, d.Verification)
		}
		for _, in := range d.Verification.Inboxes {
			if in.Identical != 2 || in.Resent != 1 {
				t.Errorf("got %+v", in)
			}
		}
	})
}

func TestRepairSucceedsBesideABusyLog(t *testing.T) {
	t.Parallel()
	for _, period := range []time.Duration{100 * time.Millisecond, time.Second, 1300 * time.Millisecond} {
		simnet.Run(t, period.String(), func(t *testing.T) {
			r := newTreeRig(t, "lost")
			r.Host("b").SetDelay(200 * time.Millisecond) // so that the log changes during a comparison
			defer r.sender.keepAppending("app.log", period)()
			for range 6 {
				time.Sleep(1700 * time.Millisecond)
				r.must(os.Remove(r.inboxes[0].inboxPath("lost")))
				if d := r.repairFor(time.Minute, ignoreProgress); d.Outcome != httpapi.WaitDelivered {
					t.Fatalf("got %+v with %+v", d, d.Verification)
				}
			}
		})
	}
}

func TestRepairSucceedsWhileModesChange(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		names := []string{"0", "1", "2", "3", "4", "5", "6"}
		r := newTreeRig(t, names...)
		r.Host("b").SetDelay(200 * time.Millisecond)
		ctx, stop := context.WithCancel(t.Context())
		var changing sync.WaitGroup
		defer changing.Wait()
		defer stop()
		changing.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				mode := []os.FileMode{0o755, 0o644}[i/len(names)%2]
				if err := os.Chmod(r.path(names[i%len(names)]), mode); err != nil {
					t.Error(err)
				}
				time.Sleep(300 * time.Millisecond)
			}
		})
		for range 6 {
			time.Sleep(1700 * time.Millisecond)
			if d := r.repairFor(time.Minute, ignoreProgress); d.Outcome != httpapi.WaitDelivered {
				t.Fatalf("got %+v with %+v", d, d.Verification)
			}
		}
	})
}

func TestVerificationCountsTheFilesThatAppearBehindIt(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := newTreeRig(t, "kept", "changed")
		f, err := os.Create(r.path("app.log"))
		r.must(err)
		time.AfterFunc(time.Minute, func() { _ = f.Close() })
		d := r.repairFor(5*time.Minute, func(state httpapi.Waited) {
			if v := state.Directories[0].Verification; v != nil && len(v.Inboxes) > 0 && r.files["new"] == "" {
				r.write("new", 1)
				r.write("changed", 1)
			}
		})
		if d.Outcome != httpapi.WaitDelivered || d.Verification.Uncompared != 2 || d.Verification.Inboxes[0].Identical != 3 {
			t.Errorf("got %+v with %+v", d, d.Verification)
		}
	})
}
