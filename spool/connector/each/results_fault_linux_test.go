package each

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// threeResults writes the number of the run into each result, so that a mix of two runs would show.
const threeResults = `echo >>"$0/runs"; run=$(wc -l <"$0/runs"); mkdir sub; for r in 1 2 sub/3; do echo $run >$r; done`

// wantLastRun verifies that a directory of the outbox has the results of the last run of threeResults, each once.
func (w *fixture) wantLastRun(dir string) {
	w.t.Helper()
	runs, err := os.ReadFile(w.beside("runs"))
	mustSucceed(w.t, err)
	n := fmt.Sprint(len(runs))
	wantFiles(w.t, "outbox", tree(w.t, w.out), dir+"1="+n, dir+"2="+n, dir+"sub/3="+n)
}

func TestResultsArePublishedOnceThroughAFaultAtEveryStep(t *testing.T) {
	tier.Quick(t)
	longDir := strings.Repeat("d", 220) + "/"
	for how, fault := range faults() {
		for _, place := range []string{"outbox", "long path", "NFS"} {
			t.Run(how+", "+place, func(t *testing.T) {
				t.Parallel()
				everyStep(t, 20, strideFor(how, 3), func(t *testing.T, d *disktest.Disk, n int) int {
					w := newResultsFixture(t, threeResults)
					w.cfg.Tries = 10
					w.cfg.Subdirectories = true
					w.cfg.seams.open = d.Open
					dir := ""
					switch place {
					case "long path":
						dir = longDir
						mustSucceed(t, os.Mkdir(filepath.Join(w.in, dir), 0o755))
					case "NFS":
						w.useNFS(d.Open)
					}
					w.put(dir + "a")
					d.FailAt(n, fault)
					w.runWhile(func() bool { return !slices.Contains(w.outcomes(), dir+"a done") })
					changes := w.restart(d, how)
					w.runUntilFinished()
					w.wantLastRun(dir)
					return changes
				})
			})
		}
	}
}

// runUntilFinished is like runUntilEmpty for an inbox with subdirectories.
func (w *fixture) runUntilFinished() {
	w.t.Helper()
	for left := true; left; left = len(tree(w.t, w.in))+len(w.journalFiles()) > 0 {
		stop := w.start()
		nodetest.Eventually(w.t, "all files to be processed", func() (bool, string) {
			left := append(glob(w.in, "*", "a"), append(glob(w.in, "a"), w.journalFiles()...)...)
			return len(left) == 0, fmt.Sprint(left, w.errorLog())
		})
		mustSucceed(w.t, stop())
	}
}

func TestInputOfResultsStaysPendingThroughAFaultAtEveryStep(t *testing.T) {
	for how, fault := range faults() {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			everyStep(t, 40, strideFor(how, 3), func(t *testing.T, d *disktest.Disk, n int) int {
				w := newResultsFixture(t, threeResults)
				w.useOutbox()
				w.cfg.Tries = 10
				w.cfg.seams.open = d.Open
				f := w.track("a")
				check := func(when string) {
					if got := Query(w.in, f); got != "pending" {
						t.Errorf("before %s: %s", when, got)
					}
				}
				queryAtEveryStep(d, n, fault, check)
				w.runWhile(func() bool { return !slices.Contains(w.outcomes(), "a done") })
				changes := w.restart(d, how)
				queryAtEveryStep(d, 0, nil, check)
				w.cfg.OnStart = func() { nodetest.MustWrite(t, w.beside("started"), "") }
				w.runWhile(func() bool { return !exists(w.beside("started")) || !exists(filepath.Join(w.out, "sub", "3")) })
				w.restart(d, "power cut")
				w.wantLastRun("")
				for _, name := range []string{"1", "2", "sub/3"} {
					st, err := os.Stat(filepath.Join(w.out, name))
					if mustSucceed(t, err); st.Sys().(*syscall.Stat_t).Nlink != 2 {
						t.Errorf("the result %s is not followed", name)
					}
					w.deliverOutput(name)
				}
				stop := w.start()
				w.awaitState(f, "processed")
				w.awaitNoNotes()
				mustSucceed(t, stop())
				return changes
			})
		})
	}
}

// The simulated disk takes a command's own writes for durable, so this test examines the order of the syncs.
func TestResultsAreDurableBeforeTheyAreComplete(t *testing.T) {
	t.Parallel()
	for script, want := range map[string][]string{
		"mkdir sub; : >1; : >sub/2": {"sync 1", "sync 2", "dirsync sub", "dirsync " + resultsNames(1, "a").part},
		"touch $(seq 100)":          {"syncall"},
	} {
		w, d := newResultsFixture(t, script), disktest.New(t)
		w.cfg.seams.open = d.Open
		w.put("a")
		w.runUntil("a done")
		var before []string
		for _, op := range d.Ops() {
			if op.Kind == "rename" && strings.HasSuffix(op.Name, resultsPartSuffix) {
				break
			}
			before = append(before, op.Kind, op.Kind+" "+op.Name, op.Kind+" "+filepath.Base(op.Dir))
		}
		for _, step := range want {
			if !slices.Contains(before, step) {
				t.Errorf("%s: no %s before the rename", script, step)
			}
		}
	}
}

// The removal of the emptied directory is not synced, and another file with the same name may have started since.
func TestEmptiedDirectoryOfResultsFinishesNoOtherInput(t *testing.T) {
	t.Parallel()
	w := newResultsFixture(t, `cp "$1" "$2.txt"`)
	w.put("a")
	w.runUntil("a done")
	stage := glob(w.out, stageDir, "*")[0]
	mustSucceed(t, os.MkdirAll(filepath.Join(stage, resultsNames(1, "a").whole, "sub"), 0o755), os.Mkdir(w.inJournal(tryDir, "1", workName("a")), 0o755))
	nodetest.MustWrite(t, w.inJournal(tryDir, "1", workPath("a")), "second")
	w.runUntilEmpty()
	wantFiles(t, "outbox", tree(t, w.out), "a.txt=a", "a~2.txt=second")
}

func TestInterruptedResultsThatMayHoldTheirInputAreKept(t *testing.T) {
	t.Parallel()
	w, d := newResultsFixture(t, `mv "$1" "$2.txt"`), disktest.New(t)
	w.cfg.seams.open = d.Open
	d.FailWhen(func(op disktest.Op) error {
		if op.Kind == "sync" && op.Name == "a.txt" {
			return disktest.ErrPowerCut
		}
		return nil
	})
	w.put("a")
	w.runWhile(func() bool { return true })
	d.Revive()
	stop := w.start()
	w.awaitLogged("are not published")
	mustSucceed(t, stop())
	w.wantKept("a.txt=a")
}
