package each

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/cache"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// newResultsFixture returns a fixture whose script runs in $RELAY_RESULTS. It gets the input as $1, {result} as $2, and
// the parent of the inbox as $0.
func newResultsFixture(t *testing.T, script string) *fixture {
	t.Helper()
	w := newFixture(t, "")
	w.cfg.Command = []string{"sh", "-c", `cd "$RELAY_RESULTS" || exit; ` + script, filepath.Dir(w.in), "{}", "{result}"}
	w.cfg.Out = w.out
	w.cfg.HasResults = true
	return w
}

func (w *fixture) publications() (all []Publication) {
	w.t.Helper()
	mustSucceed(w.t, Publications(w.t.Context(), w.in, func(p Publication) { all = append(all, p) }))
	return all
}

func (w *fixture) outputTag(path string) string {
	w.t.Helper()
	tag, err := readTagAt(filepath.Join(w.out, path))
	mustSucceed(w.t, err)
	return tag
}

func TestResultsKeepTheirPathsAndReplaceNothing(t *testing.T) {
	t.Parallel()
	tier.Quick(t)
	w := newResultsFixture(t, `mkdir -p pages empty; cp "$1" "$2.txt"; echo $RELAY_NAME >pages/1; : >zero; echo printed`)
	var log bytes.Buffer
	w.cfg.Stderr = &log
	w.cfg.Subdirectories = true
	mustSucceed(t, os.Mkdir(filepath.Join(w.in, "2026"), 0o755))
	w.put("2026/a.tar.gz")
	w.runUntil("2026/a.tar.gz done")
	w.put("2026/-y")
	w.runUntil("2026/a.tar.gz done", "2026/-y done")
	wantFiles(t, "outbox", tree(t, w.out),
		"2026/-y~2/-y.txt=2026/-y", "2026/-y~2/pages/1=2026/-y", "2026/-y~2/zero=",
		"2026/a.tar.txt=2026/a.tar.gz", "2026/pages/1=2026/a.tar.gz", "2026/zero=")
	wantFiles(t, "journal", w.journalFiles())
	if got := w.results[1]; got.Results != 3 || got.PublishedAs != "2026/-y~2" || log.String() != "printed\nprinted\n" {
		t.Errorf("got %+v and the log %q", got, log.String())
	}
	all := w.publications()
	if len(all) != 2 || all[1].Input != "2026/-y" || all[1].Dir != w.out || all[1].Files != 3 {
		t.Fatalf("publications: %+v", all)
	}
	wantFiles(t, "logged names", all[1].Names, "2026/-y~2/-y.txt", "2026/-y~2/pages/1", "2026/-y~2/zero")
}

// pdfseparate and ffmpeg read a % as a pattern, and the flat name of a path has one.
func TestDirectoryOfResultsHasNoPartOfTheInputsPath(t *testing.T) {
	t.Parallel()
	w := newResultsFixture(t, `case $RELAY_RESULTS in *%*) exit 65; esac; test "$2" = "$RELAY_RESULTS/{a}" && : >ok`)
	w.cfg.Subdirectories = true
	dir := strings.Repeat("d", 220)
	mustSucceed(t, os.Mkdir(filepath.Join(w.in, dir), 0o755), os.Mkdir(filepath.Join(w.in, "b"), 0o755))
	w.put("b/{a}.pdf", dir+"/{a}.pdf")
	w.runUntil("b/{a}.pdf done", dir+"/{a}.pdf done")
	wantFiles(t, "outbox", tree(t, w.out), "b/ok=", dir+"/ok=")
	wantFiles(t, "journal", w.journalFiles())
}

func TestFailedAttemptPublishesNothingAndItsRetryStartsEmpty(t *testing.T) {
	t.Parallel()
	w := newResultsFixture(t, `mkdir sub; echo >sub/$RELAY_ATTEMPT; chmod 400 sub/*; chmod 500 sub; test $RELAY_ATTEMPT = 2`)
	w.useOutbox()
	w.track("a")
	w.runUntil("a again", "a done")
	wantFiles(t, "outbox", tree(t, w.out), "sub/2=")
}

func TestInvalidResultFailsTheAttempt(t *testing.T) {
	t.Parallel()
	for script, want := range map[string]string{
		`ln -s "$0/secret/file" link`:                                `"link" cannot be published, because it is a symbolic link`,
		`mkdir sub; ln -s "$0/secret" sub/dir`:                       `"sub/dir" cannot be published, because it is a symbolic link`,
		`cd ..; rm -r "$OLDPWD"; ln -s "$0/secret" "$RELAY_RESULTS"`: "is no longer a directory",
		`mkfifo pipe`: "is a FIFO",
		`mkdir -p .relay/queues/q; : >.relay/queues/q/x`:     `".relay/queues/q/x" cannot be published, because it has a name that bucket-relay reserves`,
		`mkdir -p sub/.EACH; : >sub/.EACH/x`:                 "reserves",
		`: >1; : >2; : >3`:                                   "more than 3",
		`exec 4>half; sleep 60 >/dev/null 2>&1 &`:            `"half" cannot be published, because it is still open for writing`,
		"mkdir -p " + strings.Repeat("d/", spool.MaxDepth+2): "has a path of more than",
	} {
		t.Run(want, func(t *testing.T) {
			w := newResultsFixture(t, ": >good; "+script)
			w.cfg.Tries = 2
			w.cfg.seams.maxResults = 3
			mustSucceed(t, os.Mkdir(w.beside("secret"), 0o755), os.WriteFile(w.beside("secret/file"), []byte("secret"), 0o600))
			f := w.track("a")
			outcomes := []string{"a again", "a set-aside"}
			if want == "more than 3" { // a second run would be as long, and as useless
				outcomes = outcomes[1:]
			}
			w.runUntil(outcomes...)
			if dead := w.dead(); len(dead) != 1 || !strings.Contains(dead[0].Reason, want) {
				t.Errorf("dead letters: %+v", dead)
			}
			w.wantState(f, "failed: invalid result")
			wantFiles(t, "outbox", tree(t, w.out))
			wantFiles(t, "staged", glob(w.out, stageDir, "*", "*"))
			wantFiles(t, "target of the link", tree(t, w.beside("secret")), "file=secret")
		})
	}
}

func TestSuccessWithoutOutput(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		hasResults bool
		empty      EmptyRule
		isDropped  bool
	}{
		{true, "", false},
		{true, EmptyDrop, true},
		{false, "", false},
		{false, EmptyDrop, true},
	} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			w := newFixture(t, `test -z "$RELAY_RESULTS" || mkdir "$RELAY_RESULTS/directory"`)
			w.useOutbox()
			w.cfg.HasResults = c.hasResults
			w.cfg.Empty = c.empty
			w.cfg.Tries = 2
			f := w.track("a")
			if !c.isDropped {
				w.runUntil("a again", "a set-aside")
				w.wantState(f, "failed: no output")
				return
			}
			w.runUntil("a done")
			w.put("b") // the count outlasts a restart
			w.runUntil("a done", "b done")
			w.wantState(f, "processed")
			wantFiles(t, "journal", w.journalFiles())
			serving, err := (&Watch{Inbox: w.in}).Serving()
			all := w.publications()
			if err != nil || serving.Dropped != 2 || len(all) != 2 || all[0].Input != "a" || all[0].Files != 0 {
				t.Errorf("%+v, %v; publications: %+v", serving, err, all)
			}
		})
	}
}

func TestResultsOfAWorkerHaveTheirOwnIDsAndRepeatThem(t *testing.T) {
	t.Parallel()
	const inputTag = "n1, n2\n#0123456789abcdef\n=0123456789abcdef0123456789abcdef\n*work" + spool.DuplicateTag
	// The derived ids must never change.
	want := []spool.FileID{"091303730662ece81a2178239a12a0dc", "b0dfb66e8c836329240d028b8e789ed1", "264ef01c12809e207d730737a584adf1"}
	for _, name := range []string{"clip", "clip~2"} { // a second worker may have another file with the name
		w := newResultsFixture(t, `cp -a "$1" "$2.mp4"; ln "$1" "$2.mov"; echo $$ >log`)
		w.track(name + ".mov")
		mustSucceed(t, unix.Setxattr(filepath.Join(w.in, name+".mov"), tagAttribute, []byte(inputTag), 0))
		w.runUntil(name + ".mov done")
		for i, result := range []string{name + ".mp4", name + ".mov", "log"} {
			tag := w.outputTag(result)
			if spool.FileIDOf(tag) != want[i] || spool.HopsOf(tag) != "n1, n2" || !spool.PossibleDuplicate(tag) || spool.IsWorkerFile(tag) {
				t.Errorf("%s has the tag %q, want the id %s", result, tag, want[i])
			}
		}
	}
}

func TestResultDoesNotKeepTheTagOfItsInput(t *testing.T) {
	t.Parallel()
	w := newResultsFixture(t, `mv "$1" "$2.txt"`)
	w.track("a")
	w.runUntil("a done")
	if tag := w.outputTag("a.txt"); withoutRun(t, tag) != "" {
		t.Errorf("the result has the tag %q", tag)
	}
}

func TestInputIsPendingUntilAllResultsHaveLeft(t *testing.T) {
	t.Parallel()
	names := []string{"1", "2", "3"}
	for _, last := range names {
		// A further hard link to a result must not keep the input pending.
		w := newResultsFixture(t, `echo >1; ln 1 2; ln "$0/asset" 3`)
		nodetest.MustWrite(t, w.beside("asset"), "")
		w.useOutbox()
		f := w.track("a")
		w.runUntil("a done")
		for _, name := range names {
			if name != last {
				w.deliverOutput(name)
			}
		}
		stages := stageDirs{open: disk.Open}
		state, err := stages.stateOf(glob(w.out, stageDir, "*")[0], f.ID)
		if mustSucceed(t, err, stages.close()); state != outputWaiting {
			t.Errorf("with the result %s, the state is %d", last, state)
		}
		w.deliverOutput(last)
		stop := w.start()
		w.awaitState(f, "processed")
		w.awaitNoNotes()
		mustSucceed(t, stop())
	}
}

func TestResultsInACopyWithoutHardLinksAreLost(t *testing.T) {
	t.Parallel()
	w := newResultsFixture(t, "echo >1; echo >2")
	w.useOutbox()
	f := w.track("a")
	w.runUntil("a done")
	w.copyOutbox("-RP")
	w.start()
	w.awaitState(f, "failed: output lost")
	if links := glob(w.out, stageDir, "*", furtherName(f.ID), "*"); len(links) != 1 {
		t.Errorf("the links are %q, although they may be the only copies", links)
	}
}

func TestResultThatTheOutboxLeavesOutIsReportedUntilItIsGone(t *testing.T) {
	t.Parallel()
	w := newResultsFixture(t, "mkdir .git; : >.git/a; : >.git/b; : >Thumbs.db; : >good")
	w.useOutbox()
	w.cfg.seams.checkInterval = time.Millisecond
	w.put("a")
	want := UnsentResults{Entries: 2, Example: filepath.Join(w.out, ".git"), IsHidden: true}
	stop := w.start()
	w.awaitCounts("the report", func(c Counts) bool { return c.Unsent == want })
	mustSucceed(t, stop())
	if got := w.errorLog(); got != want.Reason()+"; "+UnsentRemedy {
		t.Errorf("the log is %q", got)
	}

	mustSucceed(t, os.RemoveAll(want.Example))
	w.start()
	want = UnsentResults{Entries: 1, Example: filepath.Join(w.out, "Thumbs.db")}
	w.awaitCounts("the report after a restart", func(c Counts) bool { return c.Unsent == want })
	mustSucceed(t, os.Remove(want.Example))
	w.awaitCounts("the end of the report", func(c Counts) bool { return c.Unsent == UnsentResults{} })
}

func TestResultWithATemporaryNameIsReported(t *testing.T) {
	t.Parallel()
	w := newResultsFixture(t, "mkdir a.tmp; : >a.tmp/1; : >a.tmp/2; : >b~; : >good")
	w.useOutbox()
	w.cfg.seams.checkInterval = time.Millisecond
	w.put("a")
	want := UnsentResults{Entries: 2, Example: filepath.Join(w.out, "a.tmp")}
	w.start()
	w.awaitCounts("the report", func(c Counts) bool { return c.Unsent == want })
	if !strings.Contains(want.Reason(), "ends in .tmp") {
		t.Errorf("the reason is %q", want.Reason())
	}
}

func TestHiddenResultsInAPlainDirectoryAreNoProblem(t *testing.T) {
	t.Parallel()
	w := newResultsFixture(t, `cat "$1" >.hidden`)
	w.put("a", "b")
	w.runUntil("a done", "b done")
	if all := w.publications(); len(all[0].LeftOut) > 0 || all[1].Names[0] != ".hidden~2" {
		t.Errorf("publications: %+v", all)
	}
}

func TestOverdueResultIsNamed(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{"excluded.log": `has not taken "excluded.log"`, ".hidden": `hidden file ".hidden"`} {
		w := newResultsFixture(t, ": >1; : >2; : >"+name)
		w.useOutbox()
		f := w.track("a")
		w.runUntil("a done")
		w.deliverOutput("1")
		w.deliverOutput("2")
		published := time.Now().Add(-time.Hour)
		lock, err := disk.LockFile(filepath.Join(w.out, relayDir), outboxLockName)
		mustSucceed(t, err, os.Chtimes(w.inJournal(notesDir, string(f.ID)), published, published))
		stop := w.start()
		w.awaitCounts("the cause", func(c Counts) bool { return strings.Contains(c.Chain.Waiting.Condition().Reason, want) })
		mustSucceed(t, stop(), disk.Unlock(lock))
	}
}

func TestResultsThatMayHoldTheirInputAreKept(t *testing.T) {
	t.Parallel()
	w := newResultsFixture(t, `mv "$1" "$2.txt"; exit 1`)
	w.put("a")
	w.runUntil("a gone")
	w.wantKept("a.txt=a")
}

// wantKept verifies that one directory of results is kept, and that the node can report it.
func (w *fixture) wantKept(want ...string) {
	w.t.Helper()
	kept := glob(w.out, stageDir, "*", "*")
	if len(kept) != 1 || !strings.Contains(w.errorLog(), kept[0]) || w.counts().Leftovers != 1 {
		w.t.Fatalf("staged: %q; log: %s", kept, w.errorLog())
	}
	wantFiles(w.t, "kept", tree(w.t, kept[0]), want...)
	wantFiles(w.t, "outbox", tree(w.t, w.out))
}

func TestResultsOfAFullDiskAreNotBelieved(t *testing.T) {
	t.Parallel()
	for _, code := range []string{"0", "1"} {
		w, d := newResultsFixture(t, `test -e "$0/freed" && echo whole >r && exit; echo half >r; exit `+code), disktest.New(t)
		w.cfg.Tries = 1
		w.cfg.seams.open = d.Open
		d.SetSpace(func(s disk.Space) disk.Space {
			s.FreeBytes = 0
			return s
		})
		w.put("a")
		stop := w.start()
		w.awaitLogged("no space left on device")
		mustSucceed(t, stop())
		nodetest.MustWrite(t, w.beside("freed"), "")
		d.SetSpace(nil)
		w.runUntilEmpty()
		wantFiles(t, "outbox", tree(t, w.out), "r=whole")
	}
}

func TestOrderedResultsArePublishedInOrder(t *testing.T) {
	t.Parallel()
	w, d := newOrderedFixture(t, ""), disktest.New(t)
	w.cfg.Command = []string{"sh", "-c", `for n in 10 2 1; do : >"$0-$n"; done`, "{result}"}
	w.cfg.Out = w.out
	w.cfg.HasResults = true
	w.cfg.Parallel = 4
	w.cfg.seams.open = d.Open
	w.putFrom(1, "az.pdf", "ay.pdf")
	w.runUntilEmpty()
	var published []string
	for _, op := range d.Ops() {
		if op.Kind == "rename" && strings.HasSuffix(op.Dir, resultsWholeSuffix) {
			published = append(published, op.Name)
		}
	}
	wantFiles(t, "published", published, "az-1", "az-2", "az-10", "ay-1", "ay-2", "ay-10")
}

func TestEntriesAreListedInRounds(t *testing.T) {
	t.Parallel()
	path := disktest.MemDir(t)
	var want, got []string
	for n := range 25 {
		want = append(want, fmt.Sprint("page-", n))
		nodetest.MustWrite(t, filepath.Join(path, want[n]), "")
	}
	dir, err := disk.Open(path)
	mustSucceed(t, err)
	for after := ""; len(got) < len(want); after = got[len(got)-1] {
		entries, err := entriesAfter(dir, after, 4)
		if err != nil || len(entries) == 0 || len(entries) > 4 {
			t.Fatalf("after %q: %v, %v", after, entries, err)
		}
		for _, e := range entries {
			got = append(got, e.Name)
		}
	}
	mustSucceed(t, dir.Close())
	wantFiles(t, "entries", got, want...)
}

// The fixture's waits are limits on real time, which this much work meets only on an idle machine.
func TestJobMayLeave100000Results(t *testing.T) {
	tier.Measured(t)
	const n = 100_000
	w := newResultsFixture(t, fmt.Sprintf("head -c %d /dev/zero | split -b 1 -d -a 6", n))
	w.useOutbox()
	f := w.track("a")
	w.runUntil("a done")
	published := glob(w.out, "x*")
	if all := w.publications(); len(published) != n || all[0].Files != n || len(all[0].Names) != maxLoggedNames {
		t.Fatalf("%d results are published, and %d are logged", len(published), all[0].Files)
	}
	for _, path := range published {
		mustSucceed(t, os.Remove(path))
	}
	w.start()
	w.awaitState(f, "processed")
	w.awaitNoNotes()
}

func TestResultsUnderTheRulesOfWindows(t *testing.T) {
	t.Parallel()
	w := newResultsFixture(t, `mkdir sub; cp "$1" "$2.txt"; echo 1 >sub/1`)
	w.cfg.seams.open = disktest.NewNTFS(disk.Open).Open
	w.put("a")
	w.runUntil("a done")
	wantFiles(t, "outbox", tree(t, w.out), "a.txt=a", "sub/1=1")
}

func TestForeignResultsAreDeletedOnlyIfTheyAreIncompleteOrHaveLeft(t *testing.T) {
	t.Parallel()
	all := []string{"1.a.results/x=x", "1.b.files/x=x", "2026.kept/x=x", "left.more/1=x", "waits.more/2=x"}
	for _, c := range []struct {
		after     time.Duration
		isCopy    bool
		deleted   []int
		abandoned int
	}{
		{-time.Hour, false, nil, 0},
		{time.Hour, false, []int{3}, 1},
		{time.Hour, true, nil, 1},
		{2 * foreignExpiry, false, []int{0, 3}, 1},
	} {
		w := newFixture(t, "")
		out, err := openOutbox(w.out, spool.NewSpoolID(), disk.Open)
		mustSucceed(t, err)
		stage := out.Stage.Path()
		if !c.isCopy {
			mustSucceed(t, renewWitness(out.Stage))
		}
		var want []string
		for i, file := range all {
			path := filepath.Join(stage, strings.TrimSuffix(file, "=x"))
			mustSucceed(t, os.Mkdir(filepath.Dir(path), 0o755), os.WriteFile(path, []byte("x"), 0o644))
			if !slices.Contains(c.deleted, i) {
				want = append(want, file)
			}
		}
		mustSucceed(t, out.Close(), os.Link(filepath.Join(stage, "waits.more/2"), filepath.Join(w.out, "waits")))
		cleaner := &chain{store: &store{id: spool.NewSpoolID()}, seams: seams{open: disk.Open, second: time.Second}}
		if got, err := cleaner.clean(t.Context(), w.out, time.Now().Add(c.after)); err != nil || got.Files != c.abandoned {
			t.Errorf("%+v: got %+v, %v", c, got, err)
		}
		mustSucceed(t, os.RemoveAll(filepath.Join(stage, witnessName)), os.RemoveAll(filepath.Join(stage, secondWitnessName)))
		wantFiles(t, fmt.Sprintf("%+v", c), tree(t, stage), want...)
	}
}

func TestOutputLogOfAWorkerStaysSmall(t *testing.T) {
	t.Parallel()
	journal, err := disk.Open(disktest.MemDir(t))
	mustSucceed(t, err)
	s := &store{each: journal, cache: new(cache.Jobs)}
	for range 1000 {
		s.logPublication(Publication{Input: strings.Repeat("x", 1000)}, func(err error) { t.Error(err) })
	}
	st, err := journal.Stat(outputLogFile)
	if mustSucceed(t, err, s.outputLog.close(), journal.Close()); st.Size > maxCachedLogBytes+2000 {
		t.Errorf("the log has %d bytes", st.Size)
	}
}

func TestOutputLogIsBoundedAndSurvivesATornLine(t *testing.T) {
	t.Parallel()
	path := disktest.MemDir(t)
	journal, err := disk.Open(path)
	mustSucceed(t, err)
	var log outputLog
	for _, before := range []string{"torn", strings.Repeat("x", maxOutputLogBytes)} {
		f, err := os.OpenFile(filepath.Join(path, outputLogFile), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
		mustSucceed(t, err)
		_, err = f.WriteString(before)
		mustSucceed(t, err, f.Close(), log.add(journal, Publication{Version: outputLogVersion, Input: before[:1]}, maxOutputLogBytes), log.close())
	}
	var inputs []string
	mustSucceed(t, readOutputLog(t.Context(), journal, func(p Publication) { inputs = append(inputs, p.Input) }))
	wantFiles(t, "inputs", inputs, "t", "x")
	st, err := journal.Stat(outputLogFile)
	if mustSucceed(t, err, journal.Close()); st.Size > 1000 {
		t.Errorf("the log has %d bytes", st.Size)
	}
}
