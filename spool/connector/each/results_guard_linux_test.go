package each

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// newFaultyResultsFixture is like newResultsFixture, on a disk that can fail.
func newFaultyResultsFixture(t *testing.T, script string) (*fixture, *disktest.Disk) {
	t.Helper()
	w := newResultsFixture(t, script)
	d := disktest.New(t)
	w.cfg.seams.open = d.Open
	return w, d
}

// opFilter selects disk operations.
type opFilter func(disktest.Op) bool

// opOn selects the operations of a kind on a name with the given ending.
func opOn(kind, ending string) opFilter {
	return func(op disktest.Op) bool { return op.Kind == kind && strings.HasSuffix(op.Name, ending) }
}

var isCommit = opOn("rename", resultsPartSuffix)

func isStageSync(op disktest.Op) bool {
	return op.Kind == "dirsync" && filepath.Base(filepath.Dir(op.Dir)) == stageDir
}

// isInputMove selects the rename of the input "a" out of its work directory.
func isInputMove(op disktest.Op) bool {
	return op.Kind == "rename" && filepath.Base(op.Dir) == workName("a")
}

// publishing selects the move of a result into the outbox.
func publishing(name string) opFilter {
	return func(op disktest.Op) bool {
		return op.Kind == "rename" && op.Name == name && strings.Contains(op.Dir, resultsWholeSuffix)
	}
}

// failOnce fails the first operation that each filter selects, one filter after the other.
func failOnce(d *disktest.Disk, err error, filters ...opFilter) {
	var failed atomic.Int64
	d.FailWhen(func(op disktest.Op) error {
		if n := int(failed.Load()); n == len(filters) || !filters[n](op) {
			return nil
		}
		failed.Add(1)
		return err
	})
}

// killAt runs until the runner is killed before the selected operation.
func (w *fixture) killAt(d *disktest.Disk, at opFilter) {
	failOnce(d, disktest.ErrPowerCut, at)
	w.runWhile(func() bool { return true })
	d.Revive()
}

// wantSyncBetween verifies that the staging directory is synced between an operation and the next that follows it.
func wantSyncBetween(t *testing.T, ops []disktest.Op, first, next opFilter) {
	t.Helper()
	from := slices.IndexFunc(ops, first)
	if from < 0 {
		t.Fatalf("the first operation is missing: %v", ops)
	}
	length := slices.IndexFunc(ops[from:], next)
	if length < 0 || !slices.ContainsFunc(ops[from:from+length], isStageSync) {
		t.Errorf("no sync of the staging directory precedes the next operation: %v", ops[from:])
	}
}

func TestResultsThatCannotBeRevokedArePublishedOnce(t *testing.T) {
	t.Parallel()
	w, d := newFaultyResultsFixture(t, `echo x >r`)
	var isDown atomic.Bool
	d.FailWhen(func(op disktest.Op) error {
		if isDown.Load() && strings.HasPrefix(op.Dir, w.out) {
			return syscall.EIO
		}
		if isCommit(op) {
			isDown.Store(true)
		}
		return nil
	})
	w.put("a")
	stop := w.start()
	w.awaitLogged("input/output")
	mustSucceed(t, stop())
	d.FailWhen(nil)
	w.runUntilEmpty()
	wantFiles(t, "outbox", tree(t, w.out), "r=x")
}

func TestStreamThatCannotBeRevokedAtOnceIsPublishedOnce(t *testing.T) {
	t.Parallel()
	w := newFixture(t, `echo x`)
	w.cfg.Out = w.out
	d := disktest.New(t)
	w.cfg.seams.open = d.Open
	var isCommitted atomic.Bool
	failOnce(d, syscall.EIO,
		func(op disktest.Op) bool {
			if opOn("rename", partSuffix)(op) {
				isCommitted.Store(true)
			}
			return isCommitted.Load() && isStageSync(op)
		},
		opOn("remove", wholeSuffix))
	w.put("a")
	w.runUntil("a again", "a done")
	w.runUntilEmpty()
	wantFiles(t, "outbox", tree(t, w.out), "a=x")
	wantFiles(t, "staged", glob(w.out, stageDir, "*", "*"))
}

func TestShareThatIsMountedAgainDuringARevocationIsReopened(t *testing.T) {
	t.Parallel()
	w := newFixture(t, `echo x`)
	w.cfg.Out = w.out
	oldMount := disktest.New(t)
	newMount := disktest.New(t)
	var isCommitted, isStale atomic.Bool
	w.cfg.seams.open = func(path string) (disk.Dir, error) {
		if isStale.Load() {
			return newMount.Open(path)
		}
		return oldMount.Open(path)
	}
	oldMount.FailWhen(func(op disktest.Op) error {
		if opOn("rename", partSuffix)(op) {
			isCommitted.Store(true)
		}
		if isCommitted.Load() && isStageSync(op) {
			isStale.Store(true)
		}
		if isStale.Load() && strings.HasPrefix(op.Dir, w.out) {
			return syscall.ESTALE
		}
		return nil
	})
	w.put("a")
	w.runUntil("a again", "a done")
	wantFiles(t, "outbox", tree(t, w.out), "a=x")
	wantFiles(t, "staged", glob(w.out, stageDir, "*", "*"))
}

// A power cut could otherwise leave some of the results under the complete name.
func TestRevokedResultsAreDurablyIncompleteBeforeTheirRemoval(t *testing.T) {
	t.Parallel()
	w, d := newFaultyResultsFixture(t, `echo x >r`)
	var isCommitted, hasFailed atomic.Bool
	d.FailWhen(func(op disktest.Op) error {
		if isCommit(op) {
			isCommitted.Store(true)
		}
		if isCommitted.Load() && isStageSync(op) && hasFailed.CompareAndSwap(false, true) {
			return syscall.EIO
		}
		return nil
	})
	w.put("a")
	w.runUntil("a again", "a done")
	wantSyncBetween(t, d.Ops(), opOn("rename", resultsWholeSuffix), opOn("remove", "r"))
}

func TestRejectedNameOfCompleteResultsMakesADeadLetter(t *testing.T) {
	t.Parallel()
	w, d := newFaultyResultsFixture(t, `echo x >r`)
	d.FailWhen(func(op disktest.Op) error {
		if isCommit(op) || strings.HasSuffix(op.Name, resultsWholeSuffix) {
			return syscall.ENAMETOOLONG
		}
		return nil
	})
	w.put("a")
	w.runUntil("a set-aside")
	if dead := w.dead(); len(dead) != 1 || dead[0].Code != "unsafe-name" {
		t.Errorf("dead letters: %+v", dead)
	}
	wantFiles(t, "staged", glob(w.out, stageDir, "*", "*"))
}

// The test takes the part of a process that the command has left, and that holds one of the command's directories.
func TestSurvivingProcessCannotAddResults(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		dir     string
		at      opFilter
		outcome string
		want    []string
	}{
		"before the check ends": {".", opOn("rmdir", jobSuffix), "a set-aside", nil},
		"after the check":       {".", isCommit, "a done", []string{"1=", "sub/2="}},
		"after the commit":      {"sub", publishing("1"), "a done", []string{"1=", "sub/2="}},
	} {
		t.Run(name, func(t *testing.T) {
			w, d := newFaultyResultsFixture(t, `mkdir sub; : >1; : >sub/2; echo written`)
			w.cfg.Tries = 1
			var held atomic.Pointer[os.Root]
			w.cfg.Stderr = writerFunc(func(p []byte) (int, error) {
				dir, err := os.OpenRoot(glob(w.out, stageDir, "*", "*", c.dir)[0])
				held.Store(dir)
				return len(p), err
			})
			var hasTried atomic.Bool
			d.FailWhen(func(op disktest.Op) error {
				if c.at(op) && hasTried.CompareAndSwap(false, true) {
					_ = held.Load().Symlink("1", "late") // fails if the directory is removed
				}
				return nil
			})
			w.put("a")
			w.runUntil(c.outcome)
			mustSucceed(t, held.Load().Close())
			wantFiles(t, "outbox", tree(t, w.out), c.want...)
			if why := w.results[0].Why; c.want == nil && !strings.Contains(why, "has changed after the command exited") {
				t.Errorf("the cause is %q", why)
			}
		})
	}
}

// Parallel and later attempts may use such a process, as they do gpg-agent or the master of ssh.
func TestHelperOfSuccessfulResultsKeepsRunning(t *testing.T) {
	t.Parallel()
	w := newResultsFixture(t, `exec 4<"$0/requests"; cat <&4 >"$0/served" 2>&1 & : >r`)
	mustSucceed(t, syscall.Mkfifo(w.beside("requests"), 0o600))
	requests, err := os.OpenFile(w.beside("requests"), os.O_RDWR, 0)
	mustSucceed(t, err)
	defer func() { _ = requests.Close() }() // ends the process
	w.put("a")
	w.runUntil("a done")
	_, err = requests.WriteString("request")
	mustSucceed(t, err)
	nodetest.Eventually(t, "the response", func() (bool, string) {
		served, _ := os.ReadFile(w.beside("served"))
		return string(served) == "request", string(served)
	})
}

func TestResultsInADirectoryOfAnotherUserStopNoOtherFile(t *testing.T) {
	t.Parallel()
	for _, isKilled := range []bool{false, true} {
		w, d := newFaultyResultsFixture(t, `test $RELAY_NAME = b || { mkdir foreign; cd foreign; }; : >"$RELAY_NAME"`)
		w.cfg.Tries = 2
		w.put("a")
		want := []string{"a again", "a set-aside", "b done"}
		if isKilled {
			w.killAt(d, opOn("mkdir", resultsPartSuffix))
			w.results = nil
			want = want[1:]
		}
		d.FailWhen(func(op disktest.Op) error {
			if filepath.Base(op.Dir) == "foreign" && strings.Contains(op.Dir, jobSuffix) {
				return syscall.EACCES
			}
			return nil
		})
		w.put("b")
		w.runUntil(want...)
		if dead := w.dead(); len(dead) != 1 || !strings.Contains(dead[0].Reason, ownerRemedy) {
			t.Errorf("dead letters: %+v", dead)
		}
		wantFiles(t, "outbox", tree(t, w.out), "b=")
		kept := glob(w.out, stageDir, "*", "*"+keptSuffix)
		if len(kept) != 2 || !strings.Contains(w.errorLog(), kept[0]) || w.counts().Leftovers != 2 {
			t.Errorf("kept: %q; log: %s", kept, w.errorLog())
		}
	}
}

func TestResultsThatPrecedeACrashAreReported(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"killed", "power cut"} {
		for _, at := range []opFilter{publishing("2"), opOn("rmdir", resultsWholeSuffix)} {
			w, d := newFaultyResultsFixture(t, `: >.h; : >1; : >2`)
			w.useOutbox()
			w.cfg.seams.checkInterval = time.Millisecond
			w.put("a")
			w.killAt(d, at)
			w.restart(d, how)
			stop := w.start()
			w.awaitCounts("the report", func(c Counts) bool { return c.Unsent.Entries == 1 && c.Unsent.IsHidden })
			mustSucceed(t, stop())
			all := w.publications()
			if len(all) != 1 || all[0].Files != 3 || len(all[0].Names) != 3 {
				t.Errorf("%s: publications: %+v", how, all)
			}
		}
	}
}

func TestKeptResultsDoNotKeepALaterDeliveryPending(t *testing.T) {
	t.Parallel()
	w, d := newFaultyResultsFixture(t, `echo >1; echo >2; mv "$1" 3`)
	w.useOutbox()
	f := w.track("a")
	w.killAt(d, isCommit)
	stop := w.start()
	w.awaitState(f, "failed: input lost")
	mustSucceed(t, stop())
	w.restart(d, "power cut")
	wantFiles(t, "kept", tree(t, glob(w.out, stageDir, "*", "*"+keptSuffix)[0]), "1=", "2=", "3=a")

	w.results = nil
	w.track("a")
	w.runUntil("a done")
	for _, name := range []string{"1", "2", "3"} {
		w.deliverOutput(name)
	}
	w.start()
	w.awaitState(f, "processed")
}

// The attempt "a" ends while the disk is full, or just before, and the removal of its results frees the space.
func TestResultsAreNotBelievedIfAParallelAttemptSawAFullDisk(t *testing.T) {
	t.Parallel()
	for _, checksWithSpace := range []int64{0, 1} {
		w, d := newFaultyResultsFixture(t, `test -e "$0/freed" && echo whole >"$2" && exit
echo half >"$2"
if [ $RELAY_NAME = a ]; then read line <"$0/running"; exit 65; fi
echo >"$0/running"; read line <"$0/resume"`)
		mustSucceed(t, syscall.Mkfifo(w.beside("running"), 0o600), syscall.Mkfifo(w.beside("resume"), 0o600))
		w.cfg.Parallel = 2
		var checks atomic.Int64
		var isFreed atomic.Bool
		d.SetSpace(func(s disk.Space) disk.Space {
			if n := checks.Add(1); n == checksWithSpace+1 && !isFreed.Load() {
				nodetest.MustWrite(t, w.beside("freed"), "")
				s.FreeBytes = 0
			}
			return s
		})
		w.put("a", "b")
		stop := w.start()
		nodetest.Eventually(t, "the end of a", func() (bool, string) { return len(w.outcomes()) > 0, w.errorLog() })
		isFreed.Store(true)
		mustSucceed(t, os.WriteFile(w.beside("resume"), []byte("\n"), 0o600))
		nodetest.Eventually(t, "the end of b", func() (bool, string) { return slices.Contains(w.outcomes(), "b done"), w.errorLog() })
		mustSucceed(t, stop())
		if got := tree(t, w.out); !slices.Contains(got, "b=whole") {
			t.Errorf("outbox: %q", got)
		}
	}
}

func TestRecoveryEndsProcessesBeforeItRemovesResults(t *testing.T) {
	t.Parallel()
	w, d := newFaultyResultsFixture(t, `:`)
	w.put("a")
	w.killAt(d, opOn("mkdir", resultsPartSuffix))
	input := w.inJournal(tryDir, "1", workPath("a"))
	job := glob(w.out, stageDir, "*", "*"+jobSuffix)[0]
	var s *store
	nodetest.Eventually(t, "the lock, which a process of another test may hold", func() (bool, string) {
		var err error
		s, err = openStore(w.in, disk.Open)
		return err == nil, ""
	})
	moveInputAndEnd := func(disk.Dir, int, string) bool { return os.Rename(input, filepath.Join(job, "moved")) == nil }
	recovery := outputRecovery{store: s, open: disk.Open, endProcesses: moveInputAndEnd, reportError: w.recordError}
	runErr := recovery.run(w.out)
	mustSucceed(t, runErr, s.close())
	w.wantKept("moved=a")
}

// An attempt that does not count has the same directories as its successor.
func TestResultsOfAnUncountedAttemptAreNotPublishedWithTheNext(t *testing.T) {
	t.Parallel()
	for script, faults := range map[string][]opFilter{
		"exit 75": {opOn("remove", "stale")},
		"exit 0":  {isCommit, opOn("remove", "stale")},
	} {
		w, d := newFaultyResultsFixture(t, `test -e "$0/ran" && : >fresh && exit; : >"$0/ran"; : >stale; `+script)
		failOnce(d, syscall.EIO, faults...)
		w.put("a")
		w.runUntil("a again", "a done")
		wantFiles(t, "outbox", tree(t, w.out), "fresh=")
	}
}

func TestRecoverySyncsTheResultsThatAKilledRunnerHasPublished(t *testing.T) {
	t.Parallel()
	w, d := newFaultyResultsFixture(t, `mkdir a; : >a/1; : >b`)
	w.put("a")
	w.killAt(d, publishing("b"))
	d.Reset()
	w.runUntilEmpty()
	isSync := func(op disktest.Op) bool { return op.Kind == "dirsync" && op.Dir == filepath.Join(w.out, "a") }
	if !slices.ContainsFunc(d.Ops(), isSync) {
		t.Errorf("the directory of the first result is not synced: %v", d.Ops())
	}
}

func TestDiscardedResultsLeaveNoLinks(t *testing.T) {
	t.Parallel()
	w, d := newFaultyResultsFixture(t, `test -e "$0/ran" && exit 65; : >"$0/ran"; : >1; : >2`)
	w.useOutbox()
	failOnce(d, syscall.EIO, isCommit)
	w.track("a")
	w.runUntil("a again", "a set-aside")
	wantFiles(t, "staged", glob(w.out, stageDir, "*", "[^.]*"))
}

// Results that return without their input would be kept, and reported to the operator.
func TestResultsAreDurablyRemovedBeforeTheirInputMoves(t *testing.T) {
	t.Parallel()
	for _, isKilled := range []bool{false, true} {
		w, d := newFaultyResultsFixture(t, `: >r; exit 65`)
		w.put("a")
		if isKilled {
			w.killAt(d, opOn("remove", "r"))
			w.results = nil
			d.Reset()
		}
		w.runUntil("a set-aside")
		wantSyncBetween(t, d.Ops(), opOn("rmdir", jobSuffix), isInputMove)
	}
}

// Recovery creates no links for results, so their input would count as failed.
func TestLinksOfResultsAreDurableBeforeTheCommit(t *testing.T) {
	t.Parallel()
	w, d := newFaultyResultsFixture(t, `: >r`)
	w.useOutbox()
	w.track("a")
	w.runUntil("a done")
	wantSyncBetween(t, d.Ops(), opOn("link", "r"), isCommit)
}

// Recovery fails for a directory of results whose path file is missing.
func TestResultsAreDurablyRemovedBeforeTheirPathFile(t *testing.T) {
	t.Parallel()
	w, d := newFaultyResultsFixture(t, `: >r`)
	long := strings.Repeat("n", 250)
	w.put(long)
	w.runUntil(long + " done")
	wantSyncBetween(t, d.Ops(), opOn("rmdir", resultsWholeSuffix), opOn("remove", resultsPathSuffix))
}
