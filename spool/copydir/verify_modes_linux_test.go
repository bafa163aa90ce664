package copydir

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

// chmod also sets the times, because the real clock may not have ticked since the last change.
func (r *rig) chmod(name string, mode os.FileMode) {
	r.must(os.Chmod(r.path(name), mode))
	r.must(os.Chtimes(r.path(name), time.Now(), time.Now()))
}

// respondWith responds for inboxes that replace files, and have the same result for every file.
func respondWith(match spool.Match) AskFunc {
	return func(_ context.Context, _ string, q spool.Takeover) (spool.Matches, error) {
		m := spool.Matches{Replaces: true}
		for range q.Files {
			m.Files = append(m.Files, match)
		}
		return m, nil
	}
}

func TestNewModeOnItsWayCountsAsChanging(t *testing.T) {
	run(t, func(r *rig) {
		all := []string{"earlier=1", "queued=1", "reverted=1", "touched=1", "unseen=1"}
		r.write(all...)
		r.startTree(spool.AcceptsTree)
		r.want(first, all...)
		defer r.NewVerification(nil, false).Close()
		r.chmod("earlier", 0o755)
		r.scan()
		v := r.NewVerification(respondWith(spool.MatchDiffers), false)
		defer v.Close()
		r.chmod("queued", 0o755)
		r.chmod("reverted", 0o755)
		r.scan()
		r.chmod("reverted", 0o644)
		r.scan()
		r.chmod("touched", 0o600)
		r.chmod("unseen", 0o755)
		r.mustCompare(v, true)
		r.must(v.Finish(r.t.Context()))
		r.wantVerified(v, "0/5 [{earlier differs} {queued changing} {reverted changing} {touched differs} {unseen changing}]")
	})
}

func TestNewModeExcusesNoInboxThatIgnoresModes(t *testing.T) {
	run(t, func(r *rig) {
		all := []string{"queued=1", "unseen=1"}
		r.write(all...)
		r.startTree(spool.AcceptsSubdirectories, spool.AcceptsTree)
		r.want(first, all...)
		r.want(second, all...)
		v := r.NewVerification(respondWith(spool.MatchNone), false)
		defer v.Close()
		r.chmod("queued", 0o755)
		r.scan()
		r.chmod("unseen", 0o755)
		r.mustCompare(v, true)
		r.must(v.Finish(r.t.Context()))
		r.wantVerified(v, "0/2 [{queued none} {unseen none}]")
	})
}

func TestModeThatChangesDuringARoundIsAwaited(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a=1")
		r.startTree(spool.AcceptsSubdirectories, spool.AcceptsTree)
		r.want(first, "a=1")
		r.want(second, "a=1")
		defer r.NewVerification(nil, false).Close()
		w, err := r.newVerifyWalk(r.t.Context(), nil)
		r.must(err)
		r.settle()
		r.chmod("a", 0o755)
		r.scan()
		var awaiting map[string]bool
		r.must(w.eachGroup(r.t.Context(), func(files []*comparedFile) { awaiting = files[0].awaiting }))
		if awaiting[first] || !awaiting[second] {
			t.Errorf("got %v", awaiting)
		}
	})
}

func TestNewModeBehindAVerificationIsUncompared(t *testing.T) {
	run(t, func(r *rig) {
		r.write("behind=1", "compared=1")
		r.startTree(spool.AcceptsTree)
		r.want(first, "behind=1", "compared=1")
		v := r.NewVerification(respondWith(spool.MatchSame), false)
		r.chmod("compared", 0o755)
		r.mustCompare(v, true)
		r.settle()
		r.chmod("behind", 0o755)
		r.scan()
		r.must(v.Finish(r.t.Context()))
		if files, err := v.CountUncompared(r.t.Context()); files != 1 || err != nil {
			t.Errorf("got %d, %v", files, err)
		}
		v.Close()
		r.settle()
		r.chmod("behind", 0o644)
		r.scan()
		if len(r.modes.seqs) > 0 {
			t.Error("the copier keeps changes for no verification")
		}
	})
}

func TestRepairDoesNotAwaitALaterMode(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a=1")
		r.startTree(spool.AcceptsTree)
		r.want(first, "a=1")
		v := r.NewVerification(inboxesWith(), true)
		defer v.Close()
		r.mustCompare(v, true)
		r.must(v.Repair(r.t.Context()))
		r.settle()
		r.want(first, "a=1")
		r.chmod("a", 0o755)
		r.scan()
		r.wantRepairing(v, false, false)
	})
}
