package each

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// longestBackoff is the longest first backoff that a runner does not take for a change of the clock.
const longestBackoff = 30 * time.Second

// awaitGo is a script that waits until the test creates the file go.
const awaitGo = `: >running; until test -e go; do sleep 0.01; done; `

func (w *fixture) awaitRunning() {
	w.t.Helper()
	nodetest.Eventually(w.t, "the command", func() (bool, string) { return exists(w.beside("running")), w.errorLog() })
}

func TestStatesOfADeadLetter(t *testing.T) {
	t.Parallel()
	for name, path := range map[string]string{
		"name": "a", "directory": "shop/a", "long name": strings.Repeat("n", 250), "long path": strings.Repeat(strings.Repeat("d", 99)+"/", 3) + "a",
	} {
		t.Run(name, func(t *testing.T) {
			w := newTrackingFixture(t, `test -e fixed && exit; echo secret >&2; exit 3`)
			w.cfg.Subdirectories, w.cfg.Tries = true, 2
			f := w.track(path)
			w.runUntil(path+" again", path+" set-aside")
			w.wantState(f, "failed: exit code 3")
			mustSucceed(t, os.WriteFile(w.beside("fixed"), nil, 0o644), DeadLetters{Inbox: w.in}.Retry(t.Context(), allDead))
			w.wantState(f, "pending")
			w.runUntil(path+" again", path+" set-aside", path+" done")
			w.wantState(f, "processed")
			w.awaitNoNotes()
			wantFiles(t, "journal", w.journalFiles())
		})
	}
}

func TestFirstSuccessAndUntrackedFilesTouchNoNote(t *testing.T) {
	t.Parallel()
	w, d := newTrackingFixture(t, `test $RELAY_NAME = tracked`), disktest.New(t)
	w.cfg.seams.open, w.cfg.Tries = d.Open, 2
	w.cfg.OnStart = d.Reset
	f := w.track("tracked")
	w.put("plain")
	w.runUntil("tracked done", "plain again", "plain set-aside")
	w.wantState(f, "processed")
	for _, op := range d.Ops() {
		if filepath.Base(op.Dir) == notesDir && (op.Kind != "remove" || op.Name != string(f.ID)) || op.Name == savedTagPrefix+workName("plain") {
			t.Errorf("unnecessary operation %s", op)
		}
	}
}

func TestFileWithAReusedNameHasItsOwnState(t *testing.T) {
	t.Parallel()
	w := newTrackingFixture(t, `case $(cat "$1") in good) exit;; bad) exit 65;; esac; `+awaitGo)
	w.start()
	good := PutTracked(t, w.in, "a", "good", "")
	w.await("a done")
	bad := PutTracked(t, w.in, "a", "bad", "")
	w.await("a done", "a set-aside")
	slow := PutTracked(t, w.in, "a", "slow", "")
	w.awaitRunning()
	w.wantState(good, "processed")
	w.wantState(bad, "failed: exit code 65")
	w.wantState(slow, "pending")
	nodetest.MustWrite(t, w.beside("go"), "")
	w.awaitState(slow, "processed")
}

// An inbox that has lost its ledger publishes a file again under the same tracking id.
func TestSuccessClearsTheNoteOfAnEarlierPublication(t *testing.T) {
	t.Parallel()
	w := newTrackingFixture(t, `test -e fixed || exit 65`)
	f := w.track("a")
	w.runUntil("a set-aside")
	mustSucceed(t, os.WriteFile(w.beside("fixed"), nil, 0o644), DeadLetters{Inbox: w.in}.Remove(t.Context(), allDead))
	w.track("a")
	w.runUntil("a set-aside", "a done")
	w.wantState(f, "processed")
}

func TestFailedCommandThatRemovesItsInputGetsItBack(t *testing.T) {
	t.Parallel()
	for _, script := range []string{`rm "$1"`, `mv "$1" moved`, `mv "$1" "$1.work"`, `rm "$1"; mkdir "$1"`, `rm -r "${1%/*}"`} {
		t.Run(script, func(t *testing.T) {
			w := newTrackingFixture(t, script+"; "+awaitGo+"exit 65")
			w.cfg.Subdirectories = true
			f := w.track("shop/a")
			stop := w.start()
			w.awaitRunning()
			w.wantState(f, "pending")
			if c := w.counts(); c.Taken != 1 {
				t.Errorf("counts: %+v", c)
			}
			nodetest.MustWrite(t, w.beside("go"), "")
			w.await("shop/a set-aside")
			mustSucceed(t, stop())
			w.wantState(f, "failed: exit code 65")
			mustSucceed(t, DeadLetters{Inbox: w.in}.Retry(t.Context(), allDead))
			wantFiles(t, "inbox", files(t, filepath.Join(w.in, "shop")), "a=shop/a")
			if tag, err := readTagAt(filepath.Join(w.in, f.Path)); spool.TrackingIDOf(tag) != f.ID {
				t.Errorf("tag %q, %v", tag, err)
			}
		})
	}
}

func TestSuccessfulCommandMayMoveItsInput(t *testing.T) {
	t.Parallel()
	w := newTrackingFixture(t, `test $RELAY_ATTEMPT = 2 && mv "$1" moved`)
	f := w.track("a")
	w.runUntil("a again", "a done")
	w.wantState(f, "processed")
	wantFiles(t, "journal", w.journalFiles())
}

func TestFileThatIsPutBackKeepsItsNote(t *testing.T) {
	t.Parallel()
	w := newTrackingFixture(t, awaitGo)
	w.cfg.Grace = 0
	f := w.track("a")
	stop := w.start()
	w.awaitRunning()
	mustSucceed(t, stop(), os.Remove(w.beside("running")))
	wantFiles(t, "inbox", files(t, w.in), "a=a")
	w.start()
	w.awaitRunning() // the start has reconciled the notes
	if text, err := os.ReadFile(w.inJournal(notesDir, string(f.ID))); err != nil || len(text) > 0 {
		t.Errorf("note %q, %v", text, err)
	}
	nodetest.MustWrite(t, w.beside("go"), "")
	w.awaitState(f, "processed")
}

func TestOrderedFileBehindADeadLetterIsPending(t *testing.T) {
	t.Parallel()
	w := newOrderedFixture(t, "test $RELAY_NAME != a1 || exit 65")
	first, second := w.track(spool.NumberedName(1, "a1")), w.track(spool.NumberedName(2, "a2"))
	w.start()
	w.await(first.Path + " set-aside")
	w.wantState(first, "failed: exit code 65")
	w.wantState(second, "pending")
	mustSucceed(t, DeadLetters{Inbox: w.in}.Remove(t.Context(), allDead))
	w.awaitState(second, "processed")
	w.wantState(first, "discarded")
}

func TestFilesThatAreDeletedByHandAreDiscarded(t *testing.T) {
	t.Parallel()
	w := newTrackingFixture(t, `case $RELAY_NAME in dead*) exit 65;; esac; exit 1`)
	w.cfg.seams.backoff, w.cfg.seams.checkInterval = func(int) time.Duration { return longestBackoff }, 10*time.Millisecond
	dead, later, deadKept, laterKept := w.track("dead1"), w.track("later1"), w.track("dead2"), w.track("later2")
	w.start()
	w.await("dead1 set-aside", "later1 again", "dead2 set-aside", "later2 again")
	mustSucceed(t, os.Remove(glob(w.inJournal(deadDir, "*[0-9a-f].dead1"))[0]), os.Remove(glob(w.inJournal(laterDir, "*", "later1"))[0]))
	w.awaitState(dead, "discarded")
	w.awaitState(later, "discarded")
	w.wantState(deadKept, "failed: exit code 65")
	w.wantState(laterKept, "pending")

	old := time.Now().Add(-discardedNoteAge - time.Hour)
	for _, f := range []Tracked{dead, deadKept} {
		mustSucceed(t, os.Chtimes(w.inJournal(notesDir, string(f.ID)), old, old))
	}
	w.awaitState(dead, "unrecorded")
	w.wantState(later, "discarded")
	w.wantState(deadKept, "failed: exit code 65")
	if !strings.Contains(w.errorLog(), "by another program") {
		t.Errorf("not reported: %s", w.errorLog())
	}
}

func TestJournalWithoutNotesProcessesNothingUntilItHasThem(t *testing.T) {
	t.Parallel()
	w := newTrackingFixture(t, `case $RELAY_NAME in dead) exit 65;; done) exit;; esac; exit 1`)
	w.cfg.seams.backoff = func(int) time.Duration { return longestBackoff }
	dead, later, done := w.track("dead"), w.track("later"), w.track("done")
	w.runUntil("dead set-aside", "later again", "done done")
	mustSucceed(t, os.RemoveAll(w.inJournal(notesDir)), os.WriteFile(w.inJournal(statusFile), bytes.Repeat([]byte("\n"), statusBytes), 0o644))
	if !w.counts().WithoutNotes {
		t.Error("the journal is not reported")
	}
	for _, f := range []Tracked{dead, later, done} {
		w.wantState(f, "pending")
	}
	w.start()
	w.awaitState(done, "processed")
	w.wantState(dead, "failed: exit code 65")
	w.wantState(later, "pending")
	if c := w.counts(); c.WithoutNotes || !c.Blocker.OK() {
		t.Errorf("counts: %+v", c)
	}
}

func TestEmptyJournalWithoutNotesMattersOnlyWhileItIsHeld(t *testing.T) {
	t.Parallel()
	w, f := newFixture(t, ""), Tracked{"a", spool.NewTrackingID(nil)}
	w.wantState(f, "processed")
	s, err := openStore(w.in, disk.Open)
	mustSucceed(t, err)
	w.wantState(f, "pending")
	mustSucceed(t, s.close())
	w.awaitState(f, "processed") // a process that another test forks holds the lock until it calls exec
}

// denying fails Open and Sub for the names that deny selects, as if another user owned them.
type denying struct {
	disk.Dir
	deny func(name string) bool
}

func (d *denying) Unwrap() disk.Dir { return d.Dir }

func (d *denying) Open(name string) (disk.File, error) {
	if _, err := d.Stat(name); err == nil && d.deny(name) {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrPermission}
	}
	return d.Dir.Open(name)
}

func (d *denying) Sub(name string, create bool) (disk.Dir, error) {
	if d.deny(name) {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrPermission}
	}
	sub, err := d.Dir.Sub(name, create)
	if err != nil {
		return nil, err
	}
	return &denying{sub, d.deny}, nil
}

func TestUnreadableJournalIsAnError(t *testing.T) {
	t.Parallel()
	w := newTrackingFixture(t, "exit 65")
	f := w.track("a")
	w.runUntil("a set-aside")
	root, err := disk.Open(w.in)
	mustSucceed(t, err)
	for _, denied := range []string{relayDir, journalDir, statusFile, tryDir, "1", notesDir, string(f.ID)} {
		if states, err := States(&denying{root, func(name string) bool { return name == denied }}, []Tracked{f}); err == nil {
			t.Errorf("without access to %s: %v", denied, states)
		}
	}
	if states, err := States(root, []Tracked{{"a", "../id"}}); err == nil {
		t.Errorf("invalid tracking id: %v", states)
	}
	mustSucceed(t, root.Close())
}

func TestInputWithAnUnreadableTagStaysPending(t *testing.T) {
	t.Parallel()
	var readable atomic.Bool
	w := newTrackingFixture(t, "test -e fixed || exit 65")
	w.cfg.seams.open = func(path string) (disk.Dir, error) {
		d, err := disk.Open(path)
		return &denying{d, func(name string) bool {
			return !readable.Load() && strings.HasSuffix(name, "secret")
		}}, err
	}
	w.cfg.seams.checkInterval = 10 * time.Millisecond
	f := w.track("secret")
	s, err := openStore(w.in, disk.Open)
	mustSucceed(t, err)
	_, err = s.claim(s.root, f.Path, f.Path, 1, 0) // the finder would skip the file
	mustSucceed(t, err, s.close())
	w.start()
	w.await("secret set-aside")
	w.wantState(f, "pending")
	readable.Store(true)
	w.awaitState(f, "failed: exit code 65")
	mustSucceed(t, os.WriteFile(w.beside("fixed"), nil, 0o644), DeadLetters{Inbox: w.in}.Retry(t.Context(), allDead))
	w.awaitState(f, "processed")
}

func TestFailureClassRevealsNoText(t *testing.T) {
	var got []string
	for _, code := range []string{"exit-65", "timeout", "rejected", "exit-/etc/secret", "secret"} {
		got = append(got, failureClass(code))
	}
	if want := []string{"exit code 65", "timeout", "rejected by the destination", "dead letter", "dead letter"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
