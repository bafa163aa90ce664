//go:build unix

package each

import (
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// everyStep runs a scenario with a fault at disk operation 1, 2 and so on, until the scenario ends
// before it reaches the fault. The scenario returns its number of operations, which must reach
// atLeast. The standard tier takes every stride-th operation, beginning at one that depends on the
// name of the test.
func everyStep(t *testing.T, atLeast, stride int, scenario func(t *testing.T, d *disktest.Disk, n int) (changes int)) {
	previous := 0
	for n := range disktest.Steps(t, math.MaxInt, stride, len(t.Name())%atLeast) {
		changes := 0
		t.Run(fmt.Sprint(n), func(t *testing.T) { changes = scenario(t, disktest.New(t), n) })
		if changes < n || t.Failed() {
			isTooShort := max(changes, previous) < atLeast && !tier.IsQuickRun(t) // a quick run can step over the end
			if isTooShort && !t.Failed() {
				t.Fatalf("only %d disk operations; the scenario is too short to be meaningful", changes)
			}
			return
		}
		previous = n
	}
}

// strideFor returns the stride of the standard tier for a way to interrupt a runner. Power cuts are the
// most frequent, because they test the syncs as well as the order of the steps.
func strideFor(how string, powerCuts int) int {
	if how == "power cut" {
		return powerCuts
	}
	return 6*powerCuts + 1
}

// runUntilCrash runs until Run reports or returns the injected fault, or until the given number of
// attempts has finished.
func (w *fixture) runUntilCrash(outcomes int) {
	ctx, end := context.WithCancel(w.t.Context())
	defer end()
	w.onError = end
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = Run(ctx, ctx, w.cfg) // returns the injected fault
	}()
	nodetest.Eventually(w.t, "a crash", func() (bool, string) {
		select {
		case <-ended:
			return true, ""
		default:
			got := w.outcomes()
			return len(got) == outcomes, fmt.Sprint(got)
		}
	})
	end()
	<-ended
	w.onError = nil
}

// runUntilEmpty runs until no file is left. A listing may miss a file that is being moved, so it
// checks again after Run has stopped.
func (w *fixture) runUntilEmpty() {
	for done := false; !done; {
		stop, left := w.start(), func() []string { return append(files(w.t, w.in), w.journalFiles()...) }
		nodetest.Eventually(w.t, "all files to be processed", func() (bool, string) {
			files := left()
			return len(files) == 0, fmt.Sprintf("%+v; %v", files, w.errorLog())
		})
		if err := stop(); err != nil {
			w.t.Error(err)
		}
		done = len(left()) == 0
	}
}

// A crash at any step loses no file. With an outbox, each output is published exactly once.
func TestCrashAtEveryStep(t *testing.T) {
	for _, how := range []string{"killed", "power cut"} {
		for _, out := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s, outbox %t", how, out), func(t *testing.T) {
				t.Parallel()
				everyStep(t, 10, strideFor(how, 1), func(t *testing.T, d *disktest.Disk, n int) int {
					w := newFixture(t, "")
					w.cfg.Command, w.cfg.Tries, w.cfg.seams.open = []string{"tee", "-a", filepath.Join(filepath.Dir(w.in), "log")}, 10, d.Open
					if out {
						w.cfg.Out = w.out
					}
					w.put("a")
					d.FailAt(n, disktest.ErrPowerCut)
					w.runUntilCrash(1)
					changes := len(d.Ops())
					d.FailWhen(nil)
					if how == "killed" {
						d.Revive()
					} else {
						d.CutPower()
						d.Restore(nil, w.in, w.out)
					}
					w.runUntilEmpty()
					if log, err := os.ReadFile(filepath.Join(filepath.Dir(w.in), "log")); strings.Trim(string(log), "a") != "" || len(log) == 0 {
						t.Errorf("the command saw %q, %v", log, err)
					}
					if out {
						wantFiles(t, "outbox", files(t, w.out), "a=a")
					}
					return changes
				})
			})
		}
	}
}

// A failed disk operation is retried. No file is lost or duplicated, and the failure uses no
// attempt.
func TestAnyStepMayFail(t *testing.T) {
	for _, c := range []struct {
		script string
		want   []string
	}{
		{"cat", []string{"a=a"}},
		{"exit 65", nil},
		{"test $RELAY_ATTEMPT = 2 && cat", []string{"a=a"}},
	} {
		t.Run(c.script, func(t *testing.T) {
			t.Parallel()
			everyStep(t, 10, 7, func(t *testing.T, d *disktest.Disk, n int) int {
				w := newFixture(t, c.script)
				w.cfg.Out, w.cfg.Tries, w.cfg.seams.open = w.out, 2, d.Open
				w.put("a")
				d.FailAt(n, syscall.ENOSPC)
				stop := w.start()
				nodetest.Eventually(t, "the file to be processed", func() (bool, string) {
					all := w.outcomes()
					return len(all) > 0 && !strings.HasSuffix(all[len(all)-1], "again"), fmt.Sprintf("%+v; %v", all, w.errorLog())
				})
				if err := stop(); err != nil {
					t.Error(err)
				}
				wantFiles(t, "inbox", files(t, w.in))
				wantFiles(t, "outbox", files(t, w.out), c.want...)
				if dead := w.dead(); (len(dead) == 1) != (c.want == nil) {
					t.Errorf("dead letters: %+v", dead)
				}
				return len(d.Ops())
			})
		})
	}
}

// A command that crashes the machine must not be retried forever.
func TestAttemptIsDurableBeforeItStarts(t *testing.T) {
	w, d := newFixture(t, "echo begun >&2; exec sleep 100"), disktest.New(t)
	w.cfg.Tries, w.cfg.seams.open = 1, d.Open
	ctx, end := context.WithCancel(t.Context())
	w.cfg.Stderr = writerFunc(func(p []byte) (int, error) { d.CutPower(); end(); return len(p), nil })
	w.put("a")
	_ = Run(ctx, ctx, w.cfg) // returns the power cut
	d.Restore(nil, w.in)
	w.cfg.Stderr = nil
	stop := w.start()
	nodetest.Eventually(t, "a dead letter", func() (bool, string) {
		return len(w.dead()) == 1, fmt.Sprint(w.journalFiles())
	})
	if err := stop(); err != nil || w.dead()[0].Code != "crash" {
		t.Errorf("%v, %+v", err, w.dead())
	}
}

// While an output cannot be published, another input with the same name waits, because its output
// would replace the staged one.
func TestOutputOfTheSameNameWaits(t *testing.T) {
	w, d := newFixture(t, "cat"), disktest.New(t)
	w.cfg.Out, w.cfg.Parallel, w.cfg.seams.open = w.out, 2, d.Open
	failed := make(chan struct{}, 1000)
	d.FailWhen(func(op disktest.Op) error {
		if strings.HasSuffix(op.Name, wholeSuffix) {
			failed <- struct{}{}
			return syscall.ENOSPC
		}
		return nil
	})
	stop := w.start()
	w.put("a")
	<-failed
	w.put("a", "b")
	for range 5 { // long enough for b to run, and for the second input "a" to start if it could
		<-failed
	}
	d.FailWhen(nil)
	w.await("a done", "a done", "b done")
	if err := stop(); err != nil {
		t.Error(err)
	}
	wantFiles(t, "outbox", files(t, w.out), "a=a", "a~2=a", "b=b")
}
