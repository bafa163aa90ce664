package each

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/connector/cache"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// newScratchFixture returns a fixture whose script runs in a scratch directory. Its arguments are as for newResultsFixture.
func newScratchFixture(t *testing.T, script string) *fixture {
	t.Helper()
	w := newResultsFixture(t, "")
	w.cfg.Command[2] = script
	w.cfg.Scratch = true
	return w
}

func (w *fixture) wantNoScratch() {
	w.t.Helper()
	left, err := filepath.Glob(w.inJournal(ScratchDir, "*"))
	mustSucceed(w.t, err)
	wantFiles(w.t, "scratch directories", left)
}

// meet makes a script wait until two commands have begun.
const meet = `echo >>"$0/begun"; until [ "$(wc -l <"$0/begun")" -ge 2 ]; do sleep 0.01; done; `

func TestParallelAttemptsHaveTheirOwnScratchDirectories(t *testing.T) {
	t.Parallel()
	w := newScratchFixture(t, `test "$TMPDIR" -ef . || exit 65; cp "$1" "page-$RELAY_NAME"; `+meet+`cat page-* >"$2"`)
	w.cfg.Parallel = 2
	w.put("a", "b")
	w.runUntil("a done", "b done")
	wantFiles(t, "outbox", tree(t, w.out), "a=a", "b=b")
	w.wantNoScratch()
}

// Chromium's socket has a path of 45 bytes below $TMPDIR, and the limit is 107.
func TestTemporaryDirectoryHasAShortPath(t *testing.T) {
	t.Parallel()
	w := newScratchFixture(t, `: >"$TMPDIR/file"; test "$(find "$TMPDIR" -type f)" = "$TMPDIR/file" && test -e file && printf %s "$TMPDIR" >"$2"`)
	w.cfg.ScratchParent = w.beside(strings.Repeat("d", 120))
	mustSucceed(t, os.Mkdir(w.cfg.ScratchParent, 0o700))
	w.put("a")
	w.runUntil("a done")
	temp := strings.TrimPrefix(tree(t, w.out)[0], "a=")
	if _, err := os.Lstat(filepath.Dir(temp)); len(temp) > 40 || err == nil {
		t.Errorf("$TMPDIR was %s; its link after the attempt: %v", temp, err)
	}
}

func TestJobWithoutAPlaceForResultsFailsIfItLeavesFiles(t *testing.T) {
	t.Parallel()
	w := newPathFixture(t, `case $RELAY_NAME in packed) mv "$1" "$1.gz";; copied) cp "$1" "$1.bak";; *) : >temporary; mkdir "$1.d";; esac`)
	w.cfg.Scratch = true
	w.cfg.Cache = cache.New(cache.Config{
		Tries:       3,
		LeaseTime:   func() time.Duration { return time.Hour },
		IsConnected: func() bool { return true },
		Logger:      slog.New(slog.DiscardHandler),
	})
	w.put("packed", "copied", "imported")
	w.runUntil("packed set-aside", "copied set-aside", "imported done")
	for _, d := range w.dead() {
		if d.Code != codeLeftFiles || !strings.Contains(d.Reason, d.Name+".") {
			t.Errorf("got %+v", d)
		}
	}
	mustSucceed(t, DeadLetters{Inbox: w.in}.Retry(t.Context(), func(Dead) bool { return true }))
	wantFiles(t, "inputs", tree(t, w.in), "copied=copied", "packed=packed")
}

func TestImporterFailsIfItLeavesFilesInItsCurrentDirectory(t *testing.T) {
	t.Parallel()
	w := newFixture(t, `: >"$TMPDIR/temporary" && mkdir dir && { test $RELAY_NAME = imported || : >dir/page; }`)
	w.cfg.Scratch = true
	w.cfg.ChecksScratch = true
	w.put("imported", "unpacked")
	w.runUntil("imported done", "unpacked set-aside")
	if d := w.dead()[0]; d.Code != codeLeftFiles || !strings.Contains(d.Reason, `"dir/page"`) {
		t.Errorf("got %+v", d)
	}
	w.wantNoScratch()
	mustSucceed(t, DeadLetters{Inbox: w.in}.Retry(t.Context(), func(Dead) bool { return true }))
	wantFiles(t, "inputs", tree(t, w.in), "unpacked=unpacked")
}

func TestFilterDropsNoInputWhoseCommandLeavesFiles(t *testing.T) {
	t.Parallel()
	w := newScratchFixture(t, `case $RELAY_NAME in unpacked) : >page;; passed) : >log; cp "$1" "$2";; esac`)
	w.cfg.ChecksScratch = true
	w.cfg.Empty = EmptyDrop
	w.put("filtered", "passed", "unpacked")
	w.runUntil("filtered done", "passed done", "unpacked set-aside")
	if d := w.dead()[0]; d.Code != codeLeftFiles {
		t.Errorf("got %+v", d)
	}
}

func TestRetryGetsAnEmptyScratchDirectory(t *testing.T) {
	t.Parallel()
	w := newFixture(t, `test -z "$(ls -A)" || exit 65; mkdir sub; : >sub/page; chmod 500 sub; test $RELAY_ATTEMPT = 2`)
	w.cfg.Scratch = true
	w.put("a")
	w.runUntil("a again", "a done")
	w.wantNoScratch()
	wantFiles(t, "leftovers", w.leftovers())
}

func TestCommandsShareTheCurrentDirectoryWithoutScratch(t *testing.T) {
	w := newFixture(t, `test -e here && test "$TMPDIR" = unchanged`)
	t.Chdir(w.out)
	nodetest.MustWrite(t, "here", "")
	t.Setenv("TMPDIR", "unchanged")
	w.put("a")
	w.runUntil("a done")
}

func TestRelativeProgramRunsInAScratchDirectory(t *testing.T) {
	w := newFixture(t, "")
	t.Chdir(w.out)
	mustSucceed(t, os.Symlink("/bin/sh", "program"))
	w.cfg.Command = []string{"./program", "-c", "test ! -e program"}
	w.cfg.Scratch = true
	w.put("a")
	w.runUntil("a done")
}

func TestScratchDirectoryIsDeletedAfterAKillAtEveryStep(t *testing.T) {
	t.Parallel()
	everyStep(t, 10, 7, func(t *testing.T, d *disktest.Disk, n int) int {
		w := newScratchFixture(t, `cp "$1" page; cp page "$2"`)
		w.cfg.seams.open = d.Open
		w.put("a")
		d.FailAt(n, disktest.ErrPowerCut)
		w.runWhile(func() bool { return len(w.outcomes()) == 0 })
		steps := w.restart(d, "killed")
		w.cfg.Scratch = false
		w.cfg.Command[2] = `cp "$1" "$2"`
		w.runUntilFinished()
		wantFiles(t, "outbox", tree(t, w.out), "a=a")
		wantFiles(t, "leftovers", w.leftovers())
		w.wantNoScratch()
		return steps
	})
}

func TestScratchDirectoryThatMayHoldTheInputIsKept(t *testing.T) {
	t.Parallel()
	w := newScratchFixture(t, `mv "$1" moved; exit 1`)
	w.put("a")
	w.runUntil("a gone")
	if got := w.leftovers(); len(got) != 1 || !strings.HasSuffix(got[0], "/moved=a") {
		t.Errorf("leftovers: %q", got)
	}

	killed := newScratchFixture(t, "")
	mustSucceed(t, os.MkdirAll(killed.inJournal(tryDir, "1", workName("b")), 0o750))
	for _, name := range []string{"b", "other"} {
		dir := killed.inJournal(ScratchDir, workName(name)[:scratchHashDigits]+"1")
		mustSucceed(t, os.MkdirAll(dir, 0o750), os.WriteFile(filepath.Join(dir, "moved"), []byte(name), 0o600))
	}
	stop := killed.start()
	killed.awaitLogged("its scratch directory was moved")
	mustSucceed(t, stop())
	wantFiles(t, "leftovers after a kill", killed.leftovers(), workName("b")[:scratchHashDigits]+"1/moved=b")
	killed.wantNoScratch()
}

func TestRunningAttemptsHaveDifferentSlots(t *testing.T) {
	t.Parallel()
	w := newResultsFixture(t, `case $RELAY_SLOT in 1|2) ;; *) exit 65;; esac; mkdir "$0/slot$RELAY_SLOT" || exit 65; `+
		meet+`rmdir "$0/slot$RELAY_SLOT"; : >"$2"; test $RELAY_ATTEMPT = 2`)
	w.cfg.Parallel = 2
	w.put("a", "b", "c")
	w.runUntil("a again", "b again", "c again", "a done", "b done", "c done")
}

func TestResultDirIsTheDirectoryOfResults(t *testing.T) {
	t.Parallel()
	w := newResultsFixture(t, "")
	w.cfg.Command = []string{"cp", "{}", "{result-dir}"}
	w.put("a.odt")
	w.runUntil("a.odt done")
	wantFiles(t, "outbox", tree(t, w.out), "a.odt=a.odt")
}

// The leader of a new session has no controlling terminal. The fields of stat are in proc_pid_stat(5).
func TestCommandLeadsASessionWithoutATerminal(t *testing.T) {
	t.Parallel()
	w := newFixture(t, `read pid name state parent group session terminal rest </proc/$$/stat; test "$session $terminal" = "$$ 0" || exit 65`)
	w.put("a")
	w.runUntil("a done")
}

func TestOutputThatTheOutboxWouldNotSendFailsTheAttempt(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{`caf\351`: "UTF-8", `sub/.hidden`: "is hidden", `Thumbs.db`: "belongs to", `a\nb`: "control"} {
		w := newResultsFixture(t, `mkdir sub; : >good; : >"$(printf '`+name+`')"`)
		w.cfg.OutSelection = &intake.Selection{Subdirectories: true}
		w.cfg.Tries = 1
		w.put("a")
		w.runUntil("a set-aside")
		if why := w.dead()[0].Why; why.Code != codeInvalidResult || !strings.Contains(why.Reason, want) {
			t.Errorf("%s: got %+v", name, why)
		}
		wantFiles(t, "outbox", tree(t, w.out))
	}
	stream := newFixture(t, "cat")
	stream.cfg.Out = stream.out
	stream.cfg.OutSelection = &intake.Selection{}
	stream.cfg.Tries = 1
	stream.put("Thumbs.db", "a")
	stream.runUntil("Thumbs.db set-aside", "a done")
}
