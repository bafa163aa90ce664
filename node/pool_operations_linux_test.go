package node

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
)

// fileIDs returns the ids of the rig's files at a worker, in the order of their names.
func (r *drainRig) fileIDs(worker *resident) (ids []spool.FileID) {
	for _, path := range worker.files("in/work.*") {
		tag := make([]byte, 2048)
		n, err := unix.Getxattr(path, "user.bucket-relay.hops", tag)
		r.must(err)
		ids = append(ids, spool.FileIDOf(string(tag[:n])))
	}
	return ids
}

func TestQueueMoveKeepsTheIDsOfAWorkersFiles(t *testing.T) {
	for name, c := range map[string]struct {
		source   string
		moves    []httpapi.QueueChange
		restarts bool
	}{
		"to a worker":      {source: "spool", moves: []httpapi.QueueChange{{Queue: "a", To: "b"}}},
		"routed again":     {source: "spool", moves: []httpapi.QueueChange{{Queue: "a"}}},
		"copied":           {source: "copy", moves: []httpapi.QueueChange{{Queue: "a", To: "b"}}},
		"twice, restarted": {source: "spool", moves: []httpapi.QueueChange{{Queue: "a", To: "b"}, {Queue: "b", To: "work@"}}, restarts: true},
	} {
		t.Run(name, func(t *testing.T) {
			testDrainRig(t, c.source, func(r *drainRig) {
				want := r.fileIDs(r.a)
				r.a.stop()
				r.members = []*resident{r.s, r.b}
				r.awaitLeader(r.members...)
				time.Sleep(5 * time.Second)
				r.drain(r.a, r.b)
				time.Sleep(time.Second)
				if c.restarts {
					r.b.stop()
				}
				for _, move := range c.moves {
					if c.restarts {
						r.s.stop()
						r.s.start()
						time.Sleep(5 * time.Second)
					}
					if moved, err := r.s.adminClient().MoveQueue(r.t.Context(), move); err != nil || moved.Files != 2 {
						r.t.Fatalf("%+v: got %+v, %v", move, moved, err)
					}
				}
				if c.restarts {
					r.b.start()
					r.restart(r.s)
				}
				r.awaitFilesAt(r.b)
				if got := r.fileIDs(r.b); !slices.Equal(got, want) {
					r.t.Errorf("the ids have changed from %v to %v", want, got)
				}
				r.process(r.b)
				if left := r.s.files("out/.relay/first-ids/*"); len(left) > 0 {
					r.t.Errorf("records are left: %v", left)
				}
			})
		})
	}
}

// A recall leaves a gap in the numbers, and a moved file gets the next number of its new worker.
func TestPoolOfNumberedWorkers(t *testing.T) {
	t.Parallel()
	for _, isOrdered := range []bool{false, true} {
		simnet.Run(t, fmt.Sprint("ordered=", isOrdered), func(t *testing.T) {
			p := newPool(t, 1, 200*time.Millisecond, 2*time.Second)
			for _, w := range p.workers {
				w.stopEach()
				w.restartWith("worker: true", "numbered: true, max_unfinished: 20")
				w.consume(func(ctx context.Context) {
					cfg := each.Config{Inbox: filepath.Join(w.dir, "in"), To: w, Parallel: 1, Tries: 5, IgnoresOrder: !isOrdered, Poller: simnet.Poll}
					if err := each.Run(ctx, ctx, cfg); err != nil {
						t.Error(err)
					}
				})
			}
			time.Sleep(10 * time.Second)
			for range 2 { // the second round follows the gaps of the first
				before := p.countRuns(func(r jobRun) bool { return r.worker == "w2" })
				p.submit(40)
				p.awaitFinished(p.jobs, 15*time.Second)
				if p.countRuns(func(r jobRun) bool { return r.worker == "w2" }) == before {
					t.Error("the slow worker has finished no job")
				}
			}
			p.awaitEmpty(time.Minute)
			p.wantRepeats(0)
			if p.moves() == 0 {
				t.Error("no file has moved")
			}
		})
	}
}

func TestPoolReportsAStoppedConsumerWhoseFilesAreWithdrawn(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, time.Second, time.Second)
		w := p.workers[1]
		w.readInPlace()
		w.stopEach()
		inboxAfterJobs := func(idle time.Duration) httpapi.Spool {
			p.submit(6)
			p.awaitFinished(p.jobs, 2*time.Minute)
			time.Sleep(idle)
			return w.Spools().Spools[0]
		}
		if s := inboxAfterJobs(connector.StuckAfter + time.Minute); p.moves() == 0 || !s.Condition().OK() || s.Work.Files > 0 {
			t.Errorf("after one round with %d moves: %+v, %+v", p.moves(), s.Condition(), s.Work)
		}
		s := inboxAfterJobs(time.Minute)
		if s.Code != spool.CodeWorkerStopped || !strings.Contains(s.Reason, "other workers") || !s.Condition().Severity().IsAlarm() {
			t.Errorf("after two rounds: %+v", s.Condition())
		}
		if s.Work.State != httpapi.WorkStopped || s.Work.Files > 0 {
			t.Errorf("after two rounds: %+v", s.Work)
		}
		w.readInPlace()
		if s := inboxAfterJobs(time.Minute); !s.Condition().OK() || s.Work.Files > 0 {
			t.Errorf("after the repair: %+v, %+v", s.Condition(), s.Work)
		}
	})
}
