package delivery

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/spool"
)

var runInboxes = []string{"a", "b", "c"}

// withRuns runs a test with three inboxes in a mode.
func withRuns(t *testing.T, mode fsm.Mode, test func(*testing.T, *fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", mode, runInboxes...))
		b.start()
		test(t, b)
	})
}

// newRun returns a run of the input with that name.
func newRun(input string, results int) spool.Run {
	run, _ := spool.NewRun("", input)
	run.Root = spool.InputID(spool.NewFileID([]byte(input)))
	run.Results = results
	run.Name = spool.SumOfName("")
	return run
}

func homeOf(run spool.Run) string {
	return string(slices.MinFunc([]fsm.CollectorID{"a", "b", "c"}, routing.Prefer(string(run.Root))))
}

// dropResults publishes the results of a run from one number up to another, and returns their names.
func (b *fixture) dropResults(run spool.Run, from, to int) (names []string) {
	b.t.Helper()
	for i := from; i < to; i++ {
		name := fmt.Sprint(run.ID, "-", i)
		run.IsLast = i == run.Results-1
		staged := filepath.Join(b.dir, ".incomplete")
		if err := os.WriteFile(staged, []byte("content of "+name), 0o644); err != nil {
			b.t.Fatal(err)
		}
		if err := unix.Setxattr(staged, "user.bucket-relay.hops", []byte(spool.RunTag+run.String()), 0); err != nil {
			b.t.Skip("the file system has no extended attributes")
		}
		if err := os.Rename(staged, filepath.Join(b.dir, name)); err != nil {
			b.t.Fatal(err)
		}
		names = append(names, name)
	}
	b.ob.Rescan()
	b.advance(time.Minute)
	return names
}

// inboxesOf returns how many results of a run each inbox has.
func (b *fixture) inboxesOf(run spool.Run) map[string]int {
	counts := map[string]int{}
	for _, id := range runInboxes {
		for _, file := range b.net.received(id) {
			if strings.HasPrefix(file, run.ID) {
				counts[id]++
			}
		}
	}
	return counts
}

func (b *fixture) wantRunAt(run spool.Run, inbox string, results int) {
	b.t.Helper()
	if got := b.inboxesOf(run); len(got) != 1 || got[inbox] != results {
		b.t.Fatalf("the inboxes have %v results, want %d at %s\n%s", got, results, inbox, b.dump())
	}
}

// countSingles counts the offers that state a run of one result.
func (b *fixture) countSingles() *atomic.Int64 {
	var n atomic.Int64
	b.net.setResponder(func(_ string, o link.Offer, _ bool) error {
		if o.Run != nil && o.Run.Results == 1 {
			n.Add(1)
		}
		return nil
	})
	return &n
}

func TestRunsOfAnInputGoToOneInbox(t *testing.T) {
	withRuns(t, fsm.ModeOne, func(t *testing.T, b *fixture) {
		used := map[string]bool{}
		for i := range 12 {
			for _, results := range []int{1, 9} {
				run := newRun(fmt.Sprint("film-", i), results)
				b.dropResults(run, 0, results)
				b.wantRunAt(run, homeOf(run), results)
				used[homeOf(run)] = true
			}
		}
		b.wantEmpty()
		pins, _ := filepath.Glob(filepath.Join(b.dir, ".relay", "run-inboxes", "*"))
		if len(used) != len(runInboxes) || len(pins) > 0 {
			t.Errorf("the runs went to %v, and have left %v", used, pins)
		}
	})
}

func TestRunFailsOverWholeAndStaysThere(t *testing.T) {
	withRuns(t, fsm.ModeOne, func(t *testing.T, b *fixture) {
		run := newRun("film", 20)
		isDown := b.unreachable(homeOf(run))
		b.dropResults(run, 0, 10)
		isDown.Store(false)
		b.stop()
		b.start()
		b.dropResults(run, 10, 20)
		if got := b.inboxesOf(run); len(got) != 1 || got[homeOf(run)] > 0 {
			t.Errorf("the inboxes have %v results", got)
		}
		b.wantEmpty()
	})
}

func TestRunWaitsForTheInboxThatHasBegunIt(t *testing.T) {
	withRuns(t, fsm.ModeOne, func(t *testing.T, b *fixture) {
		run := newRun("film", 20)
		b.dropResults(run, 0, 10)
		isDown := b.unreachable(homeOf(run))
		b.dropResults(run, 10, 20)
		b.stop()
		b.start()
		b.drop(numbered("other", 30)...)
		b.advance(time.Hour)
		b.wantRunAt(run, homeOf(run), 10)
		if left := b.remaining(); len(left) != 10 {
			t.Errorf("want only the results to wait: %v", left)
		}
		isDown.Store(false)
		b.advance(time.Minute)
		b.wantRunAt(run, homeOf(run), 20)
	})
}

func TestNodeJSCollectorGetsEachResultOnce(t *testing.T) {
	withRuns(t, fsm.ModeOne, func(t *testing.T, b *fixture) {
		run := newRun("film", 9)
		b.net.mu.Lock()
		b.net.legacy = map[string]bool{"a": true, "b": true, "c": true}
		b.net.mu.Unlock()
		b.dropResults(run, 0, 9)
		b.wantRunAt(run, homeOf(run), 9)
		if offers := b.net.offersTo(homeOf(run)); len(offers) != 9 {
			t.Errorf("the collector has got %v", offers)
		}
	})
}

func TestRunThatHasLostItsInboxEndsAtOnce(t *testing.T) {
	losses := map[string]func(b *fixture, home string){
		"the inbox leaves the table": func(b *fixture, home string) {
			others := slices.DeleteFunc(slices.Clone(runInboxes), func(id string) bool { return id == home })
			b.routes(to("c"), cluster("c", fsm.ModeOne, others...))
		},
		"an operator moves its queue": func(b *fixture, home string) {
			if _, err := b.up.Move(b.t.Context(), "c@"+home, "c@", time.Now().Add(time.Second)); err != nil {
				b.t.Fatal(err)
			}
		},
	}
	for name, lose := range losses {
		for _, isRetained := range []bool{true, false} {
			t.Run(fmt.Sprint(name, ", retained ", isRetained), func(t *testing.T) {
				withRuns(t, fsm.ModeOne, func(t *testing.T, b *fixture) {
					run := newRun("film", 6)
					run.IsRetained = isRetained
					b.dropResults(run, 0, 2)
					b.unreachable(homeOf(run))
					b.dropResults(run, 2, 6)
					lose(b, homeOf(run))
					singles := b.countSingles()
					b.advance(time.Minute)
					dead := b.dead()
					if isRetained && (len(dead) != 4 || dead[0].Reason.Code != link.CodeRunLost) {
						t.Errorf("want the job to fail: %+v\n%s", dead, b.dump())
					}
					if !isRetained && (singles.Load() != 4 || len(b.remaining()) > 0) {
						t.Errorf("%d results went as single files\n%s", singles.Load(), b.dump())
					}
				})
			})
		}
	}
}

func TestModeKeyGetsResultsAsSingleFiles(t *testing.T) {
	withRuns(t, fsm.ModeKey, func(t *testing.T, b *fixture) {
		singles := b.countSingles()
		run := newRun("film", 20)
		b.dropResults(run, 0, 20)
		if singles.Load() != 20 || len(b.inboxesOf(run)) == 1 {
			t.Errorf("%d single files at %v", singles.Load(), b.inboxesOf(run))
		}
	})
}

func TestPoolSharesTheResultsOfARun(t *testing.T) {
	withRuns(t, fsm.ModeOne, func(t *testing.T, b *fixture) {
		pool := cluster("c", fsm.ModeOne, runInboxes...)
		pool.InvitesWorkers = true
		b.routes(to("c"), pool)
		run := newRun("film", 60)
		b.dropResults(run, 0, 60)
		if got := b.inboxesOf(run); len(got) == 1 {
			t.Errorf("the workers have %v results", got)
		}
		b.wantEmpty()
	})
}
