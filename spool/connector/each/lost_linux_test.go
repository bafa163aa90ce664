package each

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// crashDuringCommand leaves the journal as after a crash of a runner whose command has removed its input.
func (w *fixture) crashDuringCommand(f Tracked) {
	w.t.Helper()
	s, err := openStore(w.in, disk.Open)
	mustSucceed(w.t, err)
	(&status{dir: s.each.Path()}).confirmNotes()
	in, err := s.claim(s.root, f.Path, f.Path, 1, 0)
	mustSucceed(w.t, err)
	mustSucceed(w.t, in.saveTag(), in.removeInput())
	s.release(in)
	mustSucceed(w.t, s.close())
}

// awaitDead waits until the dead letters, each as its name and code, equal want.
func (w *fixture) awaitDead(want ...string) {
	w.t.Helper()
	nodetest.Eventually(w.t, "the dead letters", func() (bool, string) {
		var got []string
		for _, d := range w.dead() {
			got = append(got, d.Name+" "+d.Code)
		}
		return slices.Equal(got, want), fmt.Sprint(got, w.errorLog())
	})
}

func TestInputThatIsRemovedBeforeACrashIsNeverFinal(t *testing.T) {
	t.Parallel()
	for how, fault := range faults() {
		everyStep(t, 10, strideFor(how, 1), func(t *testing.T, d *disktest.Disk, n int) int {
			w := newFixture(t, "")
			f := w.track("a")
			w.crashDuringCommand(f)
			check := func(when string) {
				if got := Query(w.in, f); got != "pending" && got != "failed: input lost" {
					t.Errorf("%s before %s: %s", how, when, got)
				}
			}
			queryAtEveryStep(d, n, fault, check)
			w.cfg.seams.open = d.Open
			w.cfg.OnStart = func() { nodetest.MustWrite(t, w.beside("started"), "") }
			isStarting := func() bool { return !exists(w.beside("started")) }
			w.runWhile(isStarting)
			changes := w.restart(d, how)
			check("the restart")
			queryAtEveryStep(d, 0, nil, check)
			mustSucceed(t, os.RemoveAll(w.beside("started")))
			stop := w.start()
			nodetest.Eventually(t, "the start", func() (bool, string) { return !isStarting(), w.errorLog() })
			mustSucceed(t, stop())
			w.awaitDead("a " + codeInputLost)
			w.wantState(f, "failed: input lost")
			return changes
		})
	}
}

func TestLostFileIsRetriedOrDiscardedLikeADeadLetter(t *testing.T) {
	t.Parallel()
	path := strings.Repeat("n", 250)
	for code, lose := range map[string]func(*fixture, Tracked){
		codeInputLost: func(w *fixture, f Tracked) { w.crashDuringCommand(f); w.start() },
		codeOutputLost: func(w *fixture, f Tracked) {
			w.runUntil(f.Path + " done")
			mustSucceed(w.t, os.RemoveAll(w.out))
			w.useOutbox()
			w.start()
		},
	} {
		for _, command := range []string{"retry", "rm"} {
			t.Run(code+", "+command, func(t *testing.T) {
				w := newFixture(t, "cat")
				w.useOutbox()
				f := w.track(path)
				lose(w, f)
				w.awaitDead(path + " " + code)
				if command == "rm" {
					mustSucceed(t, DeadLetters{Inbox: w.in}.Remove(t.Context(), allDead))
					w.awaitState(f, "discarded") // the starting runner may still have the input's saved tag
					return
				}
				var forgotten []spool.TrackingID
				forgetErr := errors.New("the inbox is closed")
				dead := DeadLetters{Inbox: w.in, Forget: func(ids []spool.TrackingID) error { forgotten = ids; return forgetErr }}
				if err := dead.Retry(t.Context(), allDead); !errors.Is(err, forgetErr) || len(w.dead()) != 1 {
					t.Errorf("retry without an inbox: %v, %v", err, w.dead())
				}
				forgetErr = nil
				if mustSucceed(t, dead.Retry(t.Context(), allDead)); !slices.Equal(forgotten, []spool.TrackingID{f.ID}) {
					t.Errorf("forgotten: %v", forgotten)
				}
				w.wantState(f, "pending")
				w.track(path) // the sender delivers the file again
				nodetest.Eventually(t, "the output", func() (bool, string) { return len(files(t, w.out)) == 1, w.errorLog() })
				w.deliverOutput(path)
				w.awaitState(f, "processed")
			})
		}
	}
}

func TestLostInputBlocksOnlyItsSender(t *testing.T) {
	t.Parallel()
	w := newOrderedFixture(t, "true")
	w.cfg.BySender, w.cfg.seams.checkInterval = true, 10*time.Millisecond
	put := func(number uint64, sender string) Tracked {
		name := spool.NumberedName(number, sender)
		return PutTracked(t, w.in, name, name, spool.SenderTag+sender)
	}
	lost, behind, other := put(1, "shop"), put(2, "shop"), put(3, "depot")
	w.crashDuringCommand(lost)
	w.start()
	w.await(other.Path + " done")
	w.wantState(behind, "pending")
	mustSucceed(t, DeadLetters{Inbox: w.in}.Remove(t.Context(), allDead))
	w.awaitState(behind, "processed")
}

func TestCommandThatRemovesItsWorkDirectoryIsPending(t *testing.T) {
	t.Parallel()
	w := newTrackingFixture(t, `rm -r "${1%/*}"; `+awaitGo+"exit 65")
	f := w.track("a")
	w.start()
	w.awaitRunning()
	w.wantState(f, "pending")
	mustSucceed(t, os.WriteFile(w.beside("go"), nil, 0o644))
	w.awaitState(f, "failed: exit code 65")
}

func TestInputWhoseOutputHasFailedStaysFailedWithoutTheOutput(t *testing.T) {
	t.Parallel()
	w := newFixture(t, "cat")
	w.useOutbox()
	failed, other := w.track("failed"), w.track("other")
	w.runUntil("failed done", "other done")
	why := Why{Code: "exit-65", Reason: "its result has failed", Tries: 1, Output: "cannot decode"}
	for range 2 {
		mustSucceed(t, SetResultState(w.in, failed.ID, spool.ResultsUnwanted, why))
	}
	for f, want := range map[Tracked]bool{failed: false, other: true} {
		if state, err := ResultStateOf(w.in, f.ID); state.IsOpen() != want || err != nil {
			t.Errorf("the outputs of %s have the state %d: %v", f.Path, state, err)
		}
	}

	w.deliverOutput("failed")
	w.deliverOutput("other")
	w.start()
	w.awaitState(other, "processed")
	mustSucceed(t, SetResultState(w.in, other.ID, spool.ResultsUnwanted, why)) // too late
	w.wantState(other, "processed")
	w.wantState(failed, "failed: a result has failed later")
	var dead []Dead
	mustSucceed(t, DeadLetters{Inbox: w.in}.Each(t.Context(), func(d Dead) error {
		dead = append(dead, d)
		return nil
	}))
	if len(dead) != 1 || dead[0].Name != "failed" || dead[0].Reason != why.Reason || dead[0].Output != why.Output {
		t.Errorf("the dead letters are %+v", dead)
	}
}
