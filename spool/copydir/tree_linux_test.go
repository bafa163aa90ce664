package copydir

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func withTree(c *Config) { c.Intake.Tree = true }

// startTree takes what the first target accepts, and optionally the second.
func (r *rig) startTree(accepts ...spool.Acceptance) {
	r.targets = []string{first, second}[:len(accepts)]
	r.adjust = withTree
	r.start()
	for i, target := range r.targets {
		r.SetAcceptance(target, accepts[i])
	}
	r.settle()
}

func (r *rig) accept(target string, accepts spool.Acceptance) {
	r.SetAcceptance(target, accepts)
	r.settle()
}

// writeTree returns the entries in the form of rig.take.
func (r *rig) writeTree() []string {
	r.write("a=1", ".env=2", "bin/run=3", ".git/HEAD=4")
	r.must(os.Chmod(r.path("bin/run"), 0o755))
	r.must(os.MkdirAll(r.path("data/empty"), 0o755))
	return []string{"a=1", ".env=2", "bin/run*=3", ".git/HEAD=4", "data/empty/="}
}

func (r *rig) wantUnaccepted(entries, delivered int) {
	r.t.Helper()
	r.wantStatus(fmt.Sprint(entries, " left out and ", delivered, " delivered"), func(s Status) bool {
		return s.LeftOut[Unaccepted].N == entries && s.Account.Delivered.Files == delivered && s.Account.ToGo.Files == 0
	})
}

func TestTreeEntriesFollowWhenAnInboxAcceptsThem(t *testing.T) {
	run(t, func(r *rig) {
		all := r.writeTree()
		r.startTree(spool.AcceptsTree, spool.AcceptsFiles)
		r.want(first, all...)
		r.want(second, "a=1")
		r.wantUnaccepted(4, 1)
		r.cutPower(nil)
		r.wantUnaccepted(4, 1)
		r.wantReason(".env", "lacks the option `tree`")
		r.accept(second, spool.AcceptsSubdirectories)
		r.want(second, "bin/run=3")
		r.wantUnaccepted(4, 1)
		r.accept(second, spool.AcceptsTree)
		r.want(second, all[1:]...)
		r.want(first)
		r.wantUnaccepted(0, 5)
	})
}

func TestTreeWaitsOnlyForTheFirstResponse(t *testing.T) {
	run(t, func(r *rig) {
		all := r.writeTree()
		r.startTree(spool.AcceptsUnknown)
		r.want(first)
		r.wantStatus("a wait", func(s Status) bool { return len(s.Unasked) > 0 && s.Account.ToGo.Files == len(all) })
		r.accept(first, spool.AcceptsTree)
		r.start()
		r.write(".new=5")
		r.scan()
		r.want(first, append(all, ".new=5")...)
	})
}

func TestTurningTreeOnAndOffDuplicatesNothing(t *testing.T) {
	run(t, func(r *rig) {
		all := r.writeTree()
		r.targets = []string{first, second}
		r.start()
		r.want(first, "a=1", "bin/run=3")
		r.want(second, "a=1", "bin/run=3")
		r.startTree(spool.AcceptsTree, spool.AcceptsSubdirectories)
		r.want(first, all[1:]...)
		r.adjust = func(*Config) {}
		r.start()
		r.want(first)
		r.want(second)
		r.wantUnaccepted(0, 2)
		r.startTree(spool.AcceptsTree, spool.AcceptsTree)
		r.want(second, all[1:]...)
	})
}

func TestChangedBitReachesOnlyTreeInboxes(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a=1")
		r.startTree(spool.AcceptsTree, spool.AcceptsFiles)
		r.want(first, "a=1")
		r.want(second, "a=1")
		r.must(os.Chmod(r.path("a"), 0o755))
		r.scan()
		r.want(first, "a*=1")
		r.wantUnaccepted(1, 0)
		r.must(os.Chmod(r.path("a"), 0o600))
		r.scan()
		r.want(first, "a=1")
		r.want(second)
		r.wantUnaccepted(0, 1)
	})
}

func TestLargeExecutableGetsACopyForEachKindOfInbox(t *testing.T) {
	run(t, func(r *rig) {
		r.startTree(spool.AcceptsTree, spool.AcceptsFiles)
		content := strings.Repeat("x", batchBytes+1)
		r.must(os.WriteFile(r.path("a"), []byte(content), 0o755))
		r.scan()
		r.want(first, "a*="+content)
		r.want(second, "a="+content)
	})
}

func TestEmptyDirectoryThatGetsFilesIsNotMissed(t *testing.T) {
	run(t, func(r *rig) {
		r.must(os.Mkdir(r.path("filled"), 0o755))
		r.must(os.Mkdir(r.path("removed"), 0o755))
		r.startTree(spool.AcceptsUnknown)
		checkpoint := r.NewCheckpoint()
		defer checkpoint.Close()
		r.settle()
		r.write("filled/a=1")
		r.must(os.Remove(r.path("removed")))
		r.scan()
		r.accept(first, spool.AcceptsTree)
		r.want(first, "filled/a=1")
		r.wantStatus("no loss", func(s Status) bool { return s.Missed.N+s.Unsent+checkpoint.State().Lost == 0 })
		r.wantUnaccepted(0, 1)
	})
}

func TestDirectoryArrivesWithoutItsLeftOutEntries(t *testing.T) {
	run(t, func(r *rig) {
		r.write(".relay/ledger.db=1", "a/.RELAY/lock=2", "b/.new.x=3", "c/x.tmp=4", "d/.snapshot/x=5")
		r.startTree(spool.AcceptsTree)
		r.want(first, "a/=", "b/=", "c/=", "d/=")
		r.wantStatus("two reserved names", func(s Status) bool { return s.LeftOut[intake.Reserved].N == 2 })
	})
}

func TestSuccessorGetsTheUnacceptedEntries(t *testing.T) {
	run(t, func(r *rig) {
		all := r.writeTree()
		r.startTree(spool.AcceptsSubdirectories)
		r.want(first, "a=1", "bin/run=3")
		r.setTargets(second)
		r.accept(second, spool.AcceptsTree)
		r.want(second, all[1:]...)
	})
}

func TestUnassignedQueueAcceptsWhatAllItsInboxesAccept(t *testing.T) {
	run(t, func(r *rig) {
		const unassigned = "c@"
		all := r.writeTree()
		r.targets = []string{unassigned}
		r.adjust = withTree
		routes := r.currentRoutes()
		routes.Listed[first], routes.Listed[second] = true, true
		r.start()
		r.SetRoutes(routes)
		r.accept(second, spool.AcceptsFiles)
		r.start()
		r.SetRoutes(routes)
		r.accept(first, spool.AcceptsTree)
		r.want(unassigned, "a=1")
		r.accept(second, spool.AcceptsTree)
		r.want(unassigned, all[1:]...)
	})
}

func TestSkippedFilesStaySkippedInATree(t *testing.T) {
	run(t, func(r *rig) {
		r.writeTree()
		r.skip(Existing{Dir: r.src})
		r.start()
		r.startTree(spool.AcceptsTree)
		r.want(first)
	})
}

// The sweep covers entries that are sent, left out, and sent later.
func TestPowerCutAtEveryStepOfATree(t *testing.T) {
	t.Parallel()
	for step := range disktest.Steps(t, math.MaxInt, 17, 0) {
		var isReached bool
		synctest.Test(t, func(t *testing.T) {
			t.Log("step", step)
			r := newRig(t)
			r.startTree(spool.AcceptsTree, spool.AcceptsFiles)
			all := r.writeTree()
			r.faults.FailAt(step, disktest.ErrPowerCut)
			r.scan()
			r.accept(second, spool.AcceptsTree)
			isReached = len(r.faults.Ops()) >= step
			r.cutPower(rand.New(rand.NewPCG(uint64(step), 0)))
			r.accept(second, spool.AcceptsTree)
			r.want(first, all...)
			r.want(second, all...)
			r.wantUnaccepted(0, len(all))
		})
		if !isReached {
			break
		}
	}
}
