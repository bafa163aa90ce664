package each

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// queryAtEveryStep calls check before each disk operation, and fails the n-th operation with fault.
func queryAtEveryStep(d *disktest.Disk, n int, fault error, check func(when string)) {
	d.FailWhen(func(op disktest.Op) error {
		check(op.String())
		repeatsFile := op.Name == doneLogFile && disk.IsFull(fault) // see TestFileWithoutSpaceForItsRecordIsNotDone
		if op.N == n && !repeatsFile {
			return fault
		}
		return nil
	})
}

// runWhile runs until more returns false or the power is cut.
func (w *fixture) runWhile(more func() bool) {
	ctx, end := context.WithCancel(w.t.Context())
	defer end()
	ended := make(chan struct{})
	w.onError = func() {
		if strings.Contains(w.errors[len(w.errors)-1], disktest.ErrPowerCut.Error()) {
			end()
		}
	}
	go func() {
		defer close(ended)
		_ = Run(ctx, ctx, w.cfg) // returns the injected fault
	}()
	nodetest.Eventually(w.t, "the end of the run", func() (bool, string) {
		select {
		case <-ended:
			return true, ""
		default:
			return !more(), fmt.Sprint(w.outcomes(), w.errorLog())
		}
	})
	end()
	<-ended
	w.onError = nil
}

// restart ends a fault, and reverts the unsynced changes after a power cut. It returns the number of operations so far.
func (w *fixture) restart(d *disktest.Disk, how string) int {
	changes := len(d.Ops())
	if how == "power cut" {
		d.CutPower()
		d.Restore(nil, w.in, w.out)
	} else {
		d.Revive()
	}
	return changes
}

// faults returns the error for each way in which a test interrupts a runner.
func faults() map[string]error {
	return map[string]error{"killed": disktest.ErrPowerCut, "power cut": disktest.ErrPowerCut, "full disk": syscall.ENOSPC}
}

// The command replaces its input and fails twice, so the file passes through try/1, later/, try/2 and dead/.
func TestFailingFileIsNeverFinal(t *testing.T) {
	for how, fault := range faults() {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			everyStep(t, 40, strideFor(how, 5), func(t *testing.T, d *disktest.Disk, n int) int {
				w := newTrackingFixture(t, `echo changed >new && mv new "$1"; exit 1`)
				w.cfg.Tries, w.cfg.seams.open = 2, d.Open
				f := w.track("a")
				check := func(when string) {
					if got := Query(w.in, f); got != "pending" && !strings.HasPrefix(got, "failed: ") {
						t.Errorf("before %s: %s", when, got)
					}
				}
				queryAtEveryStep(d, n, fault, check)
				w.runWhile(func() bool { return !slices.Contains(w.outcomes(), "a set-aside") })
				changes := w.restart(d, how)
				check("the restart")
				queryAtEveryStep(d, 0, nil, check)
				w.cfg.OnStart = func() { nodetest.MustWrite(t, w.beside("started"), "") }
				w.runWhile(func() bool { return !exists(w.beside("started")) || len(w.dead()) == 0 })
				if dead := w.dead(); len(dead) != 1 || dead[0].Code == codeInputLost {
					t.Fatalf("dead letters: %+v", dead)
				}
				w.wantState(f, "failed: "+failureClass(w.dead()[0].Code))
				if tag, err := readTagAt(glob(w.inJournal(deadDir, "*[0-9a-f].a"))[0]); err != nil || !strings.Contains(tag, string(f.ID)) {
					t.Errorf("the tag of the dead letter: %q, %v", tag, err)
				}
				return changes
			})
		})
	}
}

func readTagAt(path string) (string, error) {
	dir, err := disk.Open(filepath.Dir(path))
	if err != nil {
		return "", err
	}
	defer func() { _ = dir.Close() }()
	return readTag(dir, filepath.Base(path))
}

// The first attempt fails, so the success must replace a note. With an outbox, the input is processed only
// after the test has taken the output.
func TestFileIsProcessedOnlyAfterItsSuccess(t *testing.T) {
	tier.Quick(t, "Safe until processed")
	for how, fault := range faults() {
		for _, chained := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, outbox %t", how, chained), func(t *testing.T) {
				t.Parallel()
				everyStep(t, 30, strideFor(how, 5), func(t *testing.T, d *disktest.Disk, n int) int {
					w := newTrackingFixture(t, `test -e tried || { : >tried; exit 1; }; echo output; : >succeeded`)
					w.cfg.Tries, w.cfg.seams.open = 10, d.Open
					evidence := w.beside("succeeded")
					if chained {
						w.useOutbox()
						evidence = w.beside("delivered")
					}
					f := w.track("a")
					check := func(when string) {
						if got := Query(w.in, f); got != "pending" && (got != "processed" || !exists(evidence)) {
							t.Errorf("before %s: %s", when, got)
						}
					}
					queryAtEveryStep(d, n, fault, check)
					w.runWhile(func() bool { return !slices.Contains(w.outcomes(), "a done") })
					if chained && n > len(d.Ops()) { // interrupt the removal of the note and the link too
						w.restart(d, "power cut") // makes the link counts exact
						w.deliverOutput("a")
						w.runWhile(func() bool { return len(glob(w.out, stageDir, "*", "*"+linkSuffix)) > 0 })
					}
					isCleared := len(glob(w.inJournal(tryDir, "*", "*"))) == 0
					changes := w.restart(d, how)
					if isCleared && !chained {
						w.keepOrderOfRemovals("a")
					}
					check("the restart")
					queryAtEveryStep(d, 0, nil, check)
					w.cfg.OnStart = func() { nodetest.MustWrite(t, w.beside("started"), "") }
					stop := w.start()
					nodetest.Eventually(t, "the start", func() (bool, string) { return exists(w.beside("started")), w.errorLog() })
					if chained && !exists(evidence) {
						nodetest.Eventually(t, "the output", func() (bool, string) { return exists(filepath.Join(w.out, "a")), w.errorLog() })
						mustSucceed(t, stop())
						w.restart(d, "power cut")
						w.wantState(f, "pending")
						w.deliverOutput("a")
						stop = w.start()
					}
					w.awaitState(f, "processed")
					w.awaitNoNotes()
					mustSucceed(t, stop())
					wantFiles(t, "outbox", files(t, w.out))
					return changes
				})
			})
		}
	}
}

// keepOrderOfRemovals removes the saved tag that a simulated power cut has restored without its work directory.
// Package disktest never restores a directory, but a journaling file system keeps the order of the two removals.
func (w *fixture) keepOrderOfRemovals(path string) {
	for _, tag := range glob(w.inJournal(tryDir, "*", savedTagPrefix+workName(path))) {
		if !exists(filepath.Join(filepath.Dir(tag), workName(path))) {
			mustSucceed(w.t, os.Remove(tag))
		}
	}
}

// deliverOutput removes an output, as an outbox does after its receipt.
func (w *fixture) deliverOutput(name string) {
	w.t.Helper()
	mustSucceed(w.t, os.WriteFile(w.beside("delivered"), nil, 0o644), os.Remove(filepath.Join(w.out, name)))
}

// Another file has the dead letter's name, so the retried file returns under a name that no query knows.
func TestDeadLetterCommandsAtEveryStep(t *testing.T) {
	for how, fault := range faults() {
		for command, c := range map[string]struct {
			do   func(DeadLetters, context.Context, func(Dead) bool) error
			want string
		}{"retry": {DeadLetters.Retry, "pending"}, "rm": {DeadLetters.Remove, "discarded"}} {
			t.Run(command+", "+how, func(t *testing.T) {
				t.Parallel()
				everyStep(t, 6, strideFor(how, 1), func(t *testing.T, d *disktest.Disk, n int) int {
					w := newTrackingFixture(t, "exit 65")
					f := w.track("a")
					w.runUntil("a set-aside")
					PutTracked(t, w.in, "a", "second", "")
					check := func(when string) {
						if got := Query(w.in, f); got != c.want && (got != "failed: exit code 65" || len(w.dead()) == 0) {
							t.Errorf("before %s: %s", when, got)
						}
					}
					queryAtEveryStep(d, n, fault, check)
					_ = c.do(DeadLetters{Inbox: w.in, openDir: d.Open}, t.Context(), allDead) // returns the injected fault
					changes := w.restart(d, how)
					check("the repeat")
					mustSucceed(t, c.do(DeadLetters{Inbox: w.in}, t.Context(), allDead))
					w.wantState(f, c.want)
					return changes
				})
			})
		}
	}
}

// beforeStat calls hook before each Stat and Open in a directory or below it.
type beforeStat struct {
	disk.Dir
	hook func()
}

func (d *beforeStat) Stat(name string) (disk.Stat, error) { d.hook(); return d.Dir.Stat(name) }
func (d *beforeStat) Open(name string) (disk.File, error) { d.hook(); return d.Dir.Open(name) }

func (d *beforeStat) Sub(name string, create bool) (disk.Dir, error) {
	d.hook()
	sub, err := d.Dir.Sub(name, create)
	if err != nil {
		return nil, err
	}
	return &beforeStat{sub, d.hook}, nil
}

// The inbox has found the file absent. The file then leaves try/1 before each read of the query in turn.
func TestFileThatMovesDuringAQueryIsPending(t *testing.T) {
	t.Parallel()
	for name, move := range map[string]func(*store, *input) error{
		"put back":          (*store).putBack,
		"returned to inbox": (*store).returnToInbox,
		"postponed":         func(s *store, in *input) error { return s.postpone(in, backoffDir{due: 1}) },
	} {
		for n, reads := 1, 1; n <= reads; n++ {
			w := newFixture(t, "")
			f := w.track("a")
			s, err := openStore(w.in, disk.Open)
			mustSucceed(t, err)
			(&status{dir: s.each.Path()}).confirmNotes()
			in, err := s.claim(s.root, "a", "a", 1, 0)
			mustSucceed(t, err)
			reads = 0
			states, err := States(&beforeStat{s.root, func() {
				if reads++; reads == n {
					mustSucceed(t, move(s, in))
					_, err := s.deleteWorkDir(in)
					mustSucceed(t, err)
				}
			}}, []Tracked{f})
			if err != nil || states[0].String() != "pending" {
				t.Errorf("%s before read %d: %v, %v", name, n, states, err)
			}
			mustSucceed(t, s.close())
		}
	}
}
