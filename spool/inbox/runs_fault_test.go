//go:build unix

package inbox

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// runScenario has workers that send runs of two inputs. A worker deletes each result that has a receipt, so it never
// sends that result again.
type runScenario struct {
	t        *testing.T
	dir      string
	setting  func(*Config)
	runs     []testRun
	files    string          // in the end
	receipts map[uint64]bool // by seq
}

// runScenarios have two inputs each. Their results lie below the input's name, or that name with a number.
var runScenarios = map[string]func(*testing.T) *runScenario{
	"versions": func(t *testing.T) *runScenario {
		return newRunScenario(t, withResults, "a/1=a2 a/list=a2 a/new/2=a2 b/other=b2",
			newTestRun("a", 1, "a1", "a/old/0", "a/1", "a/list"),
			newTestRun("b", 1, "b1", "b/only"),
			newTestRun("a", 2, "a2 of a killed worker", "a/1", "a/2", "a/list"),
			newTestRun("a", 2, "a2", "a/1", "a/new/2", "a/list"),
			newTestRun("b", 2, "b2", "b/other"),
			newTestRun("a", 1, "a1 again", "a/1", "a/list"),
		)
	},
	"obstacles": func(t *testing.T) *runScenario {
		return newRunScenario(t, withSubdirectories, "a/dir=a2 a/file/1=a2 a/same=a2 b/1=b1",
			newTestRun("a", 1, "a1", "a/dir/1", "a/dir/deep/2", "a/file", "a/same"),
			newTestRun("b", 1, "b1", "b/1"),
			newTestRun("a", 2, "a2", "a/dir", "a/file/1", "a/same"),
			newTestRun("c", 3, "rejected", "c/1", "b/1"),
		)
	},
	"messages": func(t *testing.T) *runScenario {
		return newRunScenario(t, withSubdirectories, "m/1=first m/2=first m~2/1=second m~2/2=second n=first n~2=second",
			movedRun("m", 1, "first", "m/1", "m/2").with(inModeAll),
			movedRun("m", 1, "first", "m/1", "m/2").with(inModeAll),
			movedRun("m", 2, "second", "m/1", "m/2"),
			movedRun("n", 3, "first", "n"),
			movedRun("n", 4, "second", "n"),
		)
	},
	"overtaken": func(t *testing.T) *runScenario {
		return newRunScenario(t, withReplace, "1=late 2=first last=first",
			movedRun("n", 2, "first", "2", "last"),
			movedRun("m", 1, "late", "1", "last"),
		)
	},
	"numbered": func(t *testing.T) *runScenario {
		setting := func(c *Config) { c.Numbered = true }
		return newRunScenario(t, setting, "p1=first p2=first p10=first p1=second",
			movedRun("m", 1, "first", "p1", "p2", "p10"),
			movedRun("m", 1, "repeat", "p1", "p2"),
			movedRun("m", 1, "second", "p1").with(resent),
		)
	},
}

func newRunScenario(t *testing.T, setting func(*Config), files string, runs ...testRun) *runScenario {
	return &runScenario{t: t, dir: disktest.MemDir(t), setting: setting, runs: runs, files: files, receipts: map[uint64]bool{}}
}

func (sc *runScenario) open(fd *disktest.Disk) (*Inbox, error) {
	return faultInbox(sc.dir, fd, sc.setting)
}

// listFiles returns the files in the order of their names, without the numbers of a numbered inbox.
func (sc *runScenario) listFiles() string {
	files := entriesOf(sc.t, sc.dir)
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if _, bare, _ := spool.SplitNumberedName(name); files[name] != "" {
			lines = append(lines, bare+"="+files[name])
		}
	}
	return strings.Join(lines, " ")
}

// eachRunScenario calls sweep for each scenario, with the number of its disk operations.
func eachRunScenario(t *testing.T, sweep func(t *testing.T, newScenario func(*testing.T) *runScenario, ops int)) {
	for name, newScenario := range runScenarios {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			fd := disktest.New(t)
			sc := newScenario(t)
			sc.sendWithFaults(fd)
			want(t, "files without a fault", sc.listFiles(), sc.files)
			sweep(t, newScenario, len(fd.Ops()))
		})
	}
}

// send sends the results that lack a receipt. Every other run goes in one batch.
func (sc *runScenario) send(in *Inbox) {
	for n, r := range sc.runs {
		var due []int
		for i := range r.names {
			isLost := strings.Contains(r.text, "killed") && i > 0
			if !sc.receipts[r.seq+uint64(i)] && !isLost {
				due = append(due, i)
			}
		}
		for batch := range slices.Chunk(due, 1+2*(n%2)) {
			var arrivals []spool.Arrival
			for _, i := range batch {
				arrivals = append(arrivals, r.arrival(i))
			}
			for j, result := range sendTogether(in, slices.Repeat([]string{r.text}, len(batch)), arrivals) {
				_, isRepeat := errors.AsType[*spool.DeliveredError](result.Err)
				isRejected := r.text == "rejected" && isFinal(result.Err)
				sc.receipts[r.seq+uint64(batch[j])] = result.Err == nil || isRepeat || isRejected
			}
		}
		if lacksReceipt := !sc.receipts[r.seq+uint64(len(r.names)-1)]; lacksReceipt && !in.cfg.Results {
			return // the names depend on the order of the runs
		}
	}
}

// check requires that each input has the files of one run, which is no older than any run whose job is done.
func (sc *runScenario) check(when string) {
	sc.t.Helper()
	for _, input := range []string{"a", "b"} {
		files := entriesOf(sc.t, sc.dir)
		maps.DeleteFunc(files, func(name, text string) bool { return !strings.HasPrefix(name, input+"/") || text == "" })
		var shown, done uint64
		for _, r := range sc.runs {
			whole := map[string]string{}
			for _, name := range r.names {
				whole[name] = r.text
			}
			if maps.Equal(files, whole) {
				shown = r.run.Version.Position.Seq
			}
			if r.run.First.Path == input && sc.receipts[r.seq+uint64(len(r.names)-1)] {
				done = max(done, r.run.Version.Position.Seq)
			}
		}
		if isMixed := shown == 0 && len(files) > 0; isMixed || shown < done {
			sc.t.Errorf("%s: version %d of %s is done, and the inbox has %v", when, done, input, files)
		}
	}
}

// sendWithFaults opens the inbox, sends the runs and ends the process.
func (sc *runScenario) sendWithFaults(fd *disktest.Disk) {
	if in, err := sc.open(fd); err == nil {
		sc.send(in)
		_ = in.Close() // the disk may have failed
	}
}

// finish recovers without faults, and lets the workers retry.
func (sc *runScenario) finish(fd *disktest.Disk, when string) {
	sc.t.Helper()
	for range 2 {
		in, err := sc.open(fd)
		if err != nil {
			sc.t.Fatalf("%s: reopen: %v", when, err)
		}
		sc.check(when + ", reopened")
		sc.send(in)
		mustClose(sc.t, in)
	}
	want(sc.t, when+": files", sc.listFiles(), sc.files)
	isHeld := func(entry string) bool { return strings.HasPrefix(entry, heldPrefix) }
	want(sc.t, when+": held results remain", slices.ContainsFunc(relayEntries(sc.t, sc.dir, stageDir), isHeld), false)
	if sc.t.Failed() {
		sc.t.FailNow()
	}
}

func TestRunsSurviveEveryDiskError(t *testing.T) {
	t.Parallel()
	eachRunScenario(t, func(t *testing.T, newScenario func(*testing.T) *runScenario, ops int) {
		for i, cause := range []error{syscall.EIO, syscall.ENOSPC} {
			for _, more := range []int{0, 2, 9} {
				for n := range disktest.Steps(t, ops+1, 13, 4*i+more) {
					fd := disktest.New(t)
					fd.FailAt(n, cause, more)
					sc := newScenario(t)
					sc.sendWithFaults(fd)
					fd.Restore(nil, sc.dir)
					sc.finish(fd, fmt.Sprintf("%v at op %d and %d more", cause, n, more))
				}
			}
		}
	})
}

func TestRunsSurviveAPowerCutAtEveryStep(t *testing.T) {
	t.Parallel()
	eachRunScenario(t, func(t *testing.T, newScenario func(*testing.T) *runScenario, ops int) {
		for seed, stride := range []int{3, 11, 11} {
			for n := range disktest.Steps(t, ops+1, stride, 5*seed) {
				fd := disktest.New(t)
				fd.FailAt(n, disktest.ErrPowerCut)
				var rng *rand.Rand
				if seed > 0 {
					rng = rand.New(rand.NewPCG(uint64(seed), uint64(n)))
				}
				sc := newScenario(t)
				sc.sendWithFaults(fd)
				fd.Restore(rng, sc.dir)
				sc.finish(fd, fmt.Sprintf("power cut at op %d, seed %d", n, seed))
			}
		}
	})
}

func TestRunsSurviveAKillAtEveryStepAndThenAPowerCut(t *testing.T) {
	t.Parallel()
	eachRunScenario(t, func(t *testing.T, newScenario func(*testing.T) *runScenario, ops int) {
		for n := range disktest.Steps(t, ops+1, 5, 0) {
			fd := disktest.New(t)
			fd.FailAt(n, disktest.ErrPowerCut)
			sc := newScenario(t)
			sc.sendWithFaults(fd)
			fd.Revive()
			in, err := sc.open(fd)
			if err != nil {
				t.Fatalf("killed at op %d: reopen: %v", n, err)
			}
			sc.check(fmt.Sprint("killed at op ", n))
			fd.CutPower()
			_ = in.Close() // releases the lock
			fd.Restore(nil, sc.dir)
			sc.finish(fd, fmt.Sprint("killed at op ", n, ", then power cut"))
		}
	})
}
