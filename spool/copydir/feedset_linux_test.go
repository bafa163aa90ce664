package copydir

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func TestOfflineInboxTakesBoundedSpaceAndDelaysNoOther(t *testing.T) {
	run(t, func(r *rig) {
		r.targets = []string{first, second}
		r.write(numbered(20)...)
		r.startWithBuffer(3)
		r.want(first, numbered(20)...)
		for range 2 {
			r.wantStatus("the whole backlog", func(s Status) bool { return s.Backlog.Files == 17 && s.Backlog.Bytes == 34 })
			r.start()
		}
		r.want(second, numbered(20)...)
		r.want(first)
		r.wantStatus("no backlog", func(s Status) bool { return s.Backlog == Backlog{} && len(s.Full) == 0 })
	})
}

func TestDeadLettersFillTheBuffer(t *testing.T) {
	run(t, func(r *rig) {
		r.write(numbered(3)...)
		r.startWithBuffer(1)
		q, err := r.box.Queue(first)
		r.must(err)
		items, err := q.Dequeue(r.t.Context(), 1)
		r.must(err)
		_, err = q.DeadLetter(r.t.Context(), items, []outbox.Reason{{Reason: "rejected"}})
		r.must(err)
		r.start()
		r.want(first)
	})
}

func TestUrgentFilePassesTheBacklog(t *testing.T) {
	run(t, func(r *rig) {
		r.write(numbered(5)...)
		r.startWithBuffer(2)
		r.write("urgent=1")
		if r.scan(); !slices.Contains(r.take(first), "urgent=1") {
			t.Error("the urgent file waits")
		}
	})
}

func TestFilesThatChangeInTheBacklog(t *testing.T) {
	run(t, func(r *rig) {
		r.targets = []string{first, second}
		r.write("a=1")
		r.startWithBuffer(1)
		r.write("touched=1", "changed=1", "deleted=1")
		r.scan()
		r.want(first, "a=1", "touched=1", "changed=1", "deleted=1")
		r.wantReason("changed", "backlog")
		r.write("touched=1", "changed=2")
		r.must(os.Remove(r.path("deleted")))
		r.want(second, "a=1", "touched=1", "changed=2")
		r.start()
		r.wantStatus("a missed file", func(s Status) bool { return s.Missed.N == 1 && s.Unsent == 1 })
		r.write("deleted=1")
		r.scan()
		r.want(second, "deleted=1")
		r.want(first, "changed=2")
		r.wantStatus("no missed file", func(s Status) bool { return s.Missed.N+s.Unsent == 0 })
	})
}

func TestRefill(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a=1", "deleted=1")
		r.startWithBuffer(2)
		r.must(os.Remove(r.path("deleted")))
		r.setTargets(first, second)
		r.write("b=2")
		r.scan()
		r.want(second, "b=2")
		for _, step := range [][]string{{"node/", "a=1"}, {"node/disk1"}, {"node/disk1"}, {"node/disk2", "a=1", "b=2"}} {
			r.start()
			r.SetInbox(second, Inbox{ID: step[0]})
			r.settle()
			r.want(second, step[1:]...)
		}
		r.want(first, "a=1", "deleted=1", "b=2")
		r.wantStatus("no missed file", func(s Status) bool { return s.Missed.N+s.Unsent == 0 })
	})
}

func TestPlainInboxIsRefilledOnlyWhenItJoins(t *testing.T) {
	for name, c := range map[string]struct {
		before  string // the only target until the inbox joins
		prepare func(r *rig)
		want    []string
	}{
		"late":           {first, func(*rig) {}, []string{"a=1"}},
		"after mode one": {"c@", func(*rig) {}, nil},
		"in the log of 0.12.0": {first, func(r *rig) {
			r.must(r.call(r.t.Context(), func() error {
				f := r.ledger.MainFeed(second)
				f.IsLate = false
				r.ledger.SetFeed(f)
				return r.ledger.Commit()
			}))
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				r.write("skipped=1")
				r.skip(Existing{Dir: r.src})
				r.targets = []string{c.before}
				r.start()
				r.write("a=1")
				r.scan()
				r.want(c.before, "a=1")
				r.setTargets(first, second)
				c.prepare(r)
				for _, want := range [][]string{c.want, nil} {
					r.start()
					r.SetInbox(second, Inbox{Updates: true})
					r.settle()
					r.want(second, want...)
				}
			})
		})
	}
}

func TestSuccessorGetsTheBacklog(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a=1")
		r.startWithBuffer(1)
		r.write(numbered(3)...)
		r.scan()
		r.setTargets()
		r.want(first, "a=1")
		r.scan()
		r.wantStatus("a missing inbox", func(s Status) bool { return len(s.Unlisted) > 0 && s.Backlog.Files == 3 })
		r.setTargets(second)
		r.want(second, numbered(3)...)
		r.wantStatus("no dropped file", func(s Status) bool { return len(s.Dropped) == 0 })
	})
}

func TestResendIsDurableAndSurvivesCompaction(t *testing.T) {
	run(t, func(r *rig) {
		r.targets = []string{first, second}
		r.write(numbered(5)...)
		r.startWithBuffer(2)
		r.want(first, numbered(5)...)
		r.must(r.Resend(r.t.Context(), Resend{To: first, Selects: func(f outbox.Archived) bool { return f.Name != "d/04" }}))
		r.must(r.call(r.t.Context(), func() error { return r.ledger.Compact(r.t.Context()) }))
		r.start()
		r.want(first, numbered(4)...)
		r.want(second, numbered(5)...)
	})
}

func TestExcludedFilesLeaveTheBacklogAndTheRefill(t *testing.T) {
	for name, exclude := range map[string]func(*Config){
		"ignore":         func(c *Config) { c.Intake.Ignore = regexp.MustCompile("^d/") },
		"subdirectories": func(c *Config) { c.Intake.Subdirectories = false },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				r.write("a=1")
				r.startWithBuffer(1)
				r.write("d/b=2")
				r.scan()
				r.adjust, r.targets = exclude, []string{first, second}
				r.start()
				r.SetInbox(second, Inbox{ID: "disk"})
				r.scan()
				r.want(second, "a=1")
				r.want(first, "a=1")
				r.wantStatus("nothing due or missed", func(s Status) bool { return s.Backlog.Files+s.Missed.N == 0 })
				r.startWithBuffer(1)
				r.want(first, "d/b=2")
				r.want(second, "d/b=2")
			})
		})
	}
}

func TestDroppedBacklogIsReportedForADay(t *testing.T) {
	run(t, func(r *rig) {
		r.targets = []string{first, second}
		r.write(numbered(4)...)
		r.startWithBuffer(1)
		r.want(first, numbered(4)...)
		r.setTargets(first)
		r.write("later=1") // was never due for the second inbox
		r.start()
		r.want(first, "later=1")
		r.wantStatus("a waiting backlog", func(s Status) bool { return slices.Contains(s.Unlisted, second) && len(s.Dropped) == 0 })
		r.take(second)
		r.scan()
		for range 2 {
			r.start()
			r.wantStatus("three dropped files", func(s Status) bool { return len(s.Dropped) == 1 && s.Dropped[0].Files == 3 })
			r.must(r.call(r.t.Context(), func() error { return r.ledger.Compact(r.t.Context()) }))
		}
		synctest.Sleep(missedTime)
		r.wantStatus("no report", func(s Status) bool { return len(s.Dropped)+len(s.Unlisted) == 0 })
	})
}

func TestLateInboxGetsTheFilesSinceItsSiteWasGranted(t *testing.T) {
	for name, test := range map[string]struct {
		isWithdrawn, replaces bool
		want                  []string
	}{
		"plain":     {want: []string{"granted=2", "late=1"}},
		"replace":   {replaces: true, want: []string{"early=1", "granted=2", "late=1"}},
		"withdrawn": {isWithdrawn: true, want: []string{"late=1"}},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				grant := func(queues ...string) {
					r.granted = map[Grant][]string{{"c", "shop"}: queues}
					r.setTargets(append(queues, first)...)
				}
				r.write("early=1")
				r.start()
				grant()
				for _, version := range []string{"granted=1", "granted=2"} {
					r.write(version)
					r.scan()
				}
				if test.isWithdrawn {
					r.granted = nil
					r.setTargets(first)
					grant()
				}
				r.must(r.call(r.t.Context(), func() error { return r.ledger.Compact(r.t.Context()) }))
				r.write("late=1")
				r.start()
				r.SetRoutes(Routes{Admit: r.currentRoutes().Admit}) // as before the table is known
				r.settle()
				if grant(second); test.replaces {
					r.SetInbox(second, Inbox{ID: "disk"})
					r.settle()
				}
				r.want(second, test.want...)
				r.start()
				r.want(second)
				r.want(first, "early=1", "granted=1", "granted=2", "late=1")
				r.wantStatus("no backlog", func(s Status) bool { return s.Backlog.Files+s.Unsent == 0 })
			})
		})
	}
}

func TestLateInboxGetsNoSkippedFiles(t *testing.T) {
	run(t, func(r *rig) {
		r.write("skipped=1")
		r.skip(Existing{Dir: r.src})
		r.granted = map[Grant][]string{{"c", "shop"}: nil}
		r.start()
		r.write("a=1")
		r.scan()
		r.granted = map[Grant][]string{{"c", "shop"}: {second}}
		r.setTargets(first, second)
		r.SetInbox(second, Inbox{ID: "disk"})
		r.settle()
		r.want(second, "a=1")
	})
}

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
