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
	runs     []testRun
	receipts map[uint64]bool // by seq
}

func newRunScenario(t *testing.T) *runScenario {
	return &runScenario{t: t, dir: disktest.MemDir(t), receipts: map[uint64]bool{}, runs: []testRun{
		newTestRun("a", 1, "a1", "a/old/0", "a/1", "a/list"),
		newTestRun("b", 1, "b1", "b/only"),
		newTestRun("a", 2, "a2 of a killed worker", "a/1", "a/2", "a/list"),
		newTestRun("a", 2, "a2", "a/1", "a/new/2", "a/list"),
		newTestRun("b", 2, "b2", "b/other"),
		newTestRun("a", 1, "a1 again", "a/1", "a/list"),
	}}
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
				sc.receipts[r.seq+uint64(batch[j])] = result.Err == nil || isRepeat
			}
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
	if in, err := faultInbox(sc.dir, fd, withResults); err == nil {
		sc.send(in)
		_ = in.Close() // the disk may have failed
	}
}

// finish recovers without faults, and lets the workers retry.
func (sc *runScenario) finish(fd *disktest.Disk, when string) {
	sc.t.Helper()
	for range 2 {
		in, err := faultInbox(sc.dir, fd, withResults)
		if err != nil {
			sc.t.Fatalf("%s: reopen: %v", when, err)
		}
		sc.check(when + ", reopened")
		sc.send(in)
		mustClose(sc.t, in)
	}
	files := entriesOf(sc.t, sc.dir)
	maps.DeleteFunc(files, func(_, text string) bool { return text == "" })
	want(sc.t, when+": files", files, "map[a/1:a2 a/list:a2 a/new/2:a2 b/other:b2]")
	isHeld := func(entry string) bool { return strings.HasPrefix(entry, heldPrefix) }
	want(sc.t, when+": held results remain", slices.ContainsFunc(relayEntries(sc.t, sc.dir, stageDir), isHeld), false)
	if sc.t.Failed() {
		sc.t.FailNow()
	}
}

func countRunOps(t *testing.T) int {
	t.Helper()
	fd := disktest.New(t)
	sc := newRunScenario(t)
	sc.sendWithFaults(fd)
	wantTree(t, sc.dir, "a/1=a2 a/list=a2 a/new/2=a2 b/other=b2")
	return len(fd.Ops())
}

func TestRunsSurviveEveryDiskError(t *testing.T) {
	t.Parallel()
	ops := countRunOps(t)
	for i, cause := range []error{syscall.EIO, syscall.ENOSPC} {
		for _, more := range []int{0, 2, 9} {
			for n := range disktest.Steps(t, ops+1, 13, 4*i+more) {
				fd := disktest.New(t)
				fd.FailAt(n, cause, more)
				sc := newRunScenario(t)
				sc.sendWithFaults(fd)
				fd.Restore(nil, sc.dir)
				sc.finish(fd, fmt.Sprintf("%v at op %d and %d more", cause, n, more))
			}
		}
	}
}

func TestRunsSurviveAPowerCutAtEveryStep(t *testing.T) {
	t.Parallel()
	ops := countRunOps(t)
	for seed, stride := range []int{3, 11, 11} {
		for n := range disktest.Steps(t, ops+1, stride, 5*seed) {
			fd := disktest.New(t)
			fd.FailAt(n, disktest.ErrPowerCut)
			var rng *rand.Rand
			if seed > 0 {
				rng = rand.New(rand.NewPCG(uint64(seed), uint64(n)))
			}
			sc := newRunScenario(t)
			sc.sendWithFaults(fd)
			fd.Restore(rng, sc.dir)
			sc.finish(fd, fmt.Sprintf("power cut at op %d, seed %d", n, seed))
		}
	}
}

func TestRunsSurviveAKillAtEveryStepAndThenAPowerCut(t *testing.T) {
	t.Parallel()
	for n := range disktest.Steps(t, countRunOps(t)+1, 5, 0) {
		fd := disktest.New(t)
		fd.FailAt(n, disktest.ErrPowerCut)
		sc := newRunScenario(t)
		sc.sendWithFaults(fd)
		fd.Revive()
		in, err := faultInbox(sc.dir, fd, withResults)
		if err != nil {
			t.Fatalf("killed at op %d: reopen: %v", n, err)
		}
		sc.check(fmt.Sprint("killed at op ", n))
		fd.CutPower()
		_ = in.Close() // releases the lock
		fd.Restore(nil, sc.dir)
		sc.finish(fd, fmt.Sprint("killed at op ", n, ", then power cut"))
	}
}
