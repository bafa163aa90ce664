package each

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// logInput is a script that appends the attempt's number and the input to the file log.
const logInput = `echo "$RELAY_ATTEMPT $(cat "$1")" >>log; `

func (w *fixture) wantLog(want ...string) {
	w.t.Helper()
	text, _ := os.ReadFile(w.beside("log")) // missing if no command has run
	if got := strings.TrimSpace(string(text)); got != strings.Join(want, "\n") {
		w.t.Errorf("the commands saw %q, want %q", got, want)
	}
}

func (w *fixture) needsRefill(f Tracked) bool {
	w.t.Helper()
	root, err := disk.Open(w.in)
	mustSucceed(w.t, err)
	states, err := States(root, []Tracked{f})
	mustSucceed(w.t, err, root.Close())
	return states[0].NeedsRefill
}

func (w *fixture) awaitRefillRequest(f Tracked) {
	w.t.Helper()
	nodetest.Eventually(w.t, "the request", func() (bool, string) { return w.needsRefill(f), fmt.Sprint(w.outcomes(), w.errorLog()) })
}

// crashAfter leaves the journal as after a crash of a runner whose command has called edit with its input.
func (w *fixture) crashAfter(path string, edit func(input string) error) {
	w.t.Helper()
	s, err := openStore(w.in, disk.Open)
	mustSucceed(w.t, err)
	(&status{dir: s.each.Path()}).confirmNotes()
	in, err := s.claim(s.root, path, path, 1, 0)
	mustSucceed(w.t, err)
	mustSucceed(w.t, in.saveTag(), in.saveChecksum(), edit(filepath.Join(in.dir.Path(), in.name)))
	s.release(in)
	mustSucceed(w.t, s.close())
}

func overwrite(input string) error { return os.WriteFile(input, []byte("x"), 0o644) }

func TestReplacedInputIsRestored(t *testing.T) {
	t.Parallel()
	for _, tracked := range []bool{false, true} {
		w := newTrackingFixture(t, logInput+`echo x >new; mv new "$1"; test $RELAY_ATTEMPT = 2`)
		if w.put("a"); tracked {
			w.track("a")
		}
		w.runUntil("a again", "a done")
		w.wantLog("1 a", "2 a")
		if !strings.Contains(w.results[0].Why, "changed its input") {
			t.Errorf("not reported: %+v", w.results[0])
		}
		wantFiles(t, "journal", w.journalFiles())
	}
}

func TestChangedInputWithoutASenderIsADeadLetter(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]string{
		"same size and time":    `touch -r "$1" time; printf x 1<>"$1"; touch -r time "$1"; exit 1`,
		"truncated":             `: >"$1"; exit 75`,
		"edited, then replaced": `echo x >>"$1"; printf a >new; mv new "$1"; exit 1`,
	} {
		t.Run(name, func(t *testing.T) {
			w := newTrackingFixture(t, script)
			w.put("a")
			w.runUntil("a set-aside")
			if err := (DeadLetters{Inbox: w.in}).Retry(t.Context(), allDead); !errors.Is(err, errChanged) {
				t.Errorf("retry: %v", err)
			}
			w.awaitDead("a " + codeInputChanged)
		})
	}
}

func TestInputWithNewMetadataIsNotChanged(t *testing.T) {
	t.Parallel()
	w := newTrackingFixture(t, `chmod 600 "$1"; touch "$1"; mv "$1" away; mv away "$1"; test $RELAY_ATTEMPT = 2`)
	w.put("a")
	w.runUntil("a again", "a done")
}

func TestChangeBeforeACrashIsDetected(t *testing.T) {
	t.Parallel()
	for name, edit := range map[string]func(string) error{
		"in place": overwrite,
		"replaced": func(input string) error { return errors.Join(os.Remove(input), overwrite(input)) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newTrackingFixture(t, logInput)
			w.put("plain")
			w.crashAfter("plain", edit)
			f := w.track("a")
			w.crashAfter("a", edit)
			w.start()
			w.awaitRefillRequest(f)
			w.track("a")
			w.await("a done")
			w.wantLog("2 a")
			w.awaitDead("plain " + codeInputChanged)
			wantFiles(t, "attempts", glob(w.inJournal(tryDir, "*", "*")))
		})
	}
}

// Exit code 75 would otherwise repeat the delivery forever.
func TestRefillsEndWithTheAttempts(t *testing.T) {
	t.Parallel()
	w := newTrackingFixture(t, logInput+`test -e fixed && exit; echo x >>"$1"; exit 75`)
	w.cfg.Tries = 2
	f := w.track("a")
	stop := w.start()
	w.awaitRefillRequest(f)
	PutTracked(t, w.in, "a~2", "a", spool.DuplicateTag)
	w.await("a set-aside", "a set-aside")
	if mustSucceed(t, stop()); w.needsRefill(f) {
		t.Error("requested again after the last attempt")
	}
	w.wantState(f, "failed: input changed by the command")

	mustSucceed(t, os.WriteFile(w.beside("fixed"), nil, 0o644), DeadLetters{Inbox: w.in}.Retry(t.Context(), allDead))
	w.awaitRefillRequest(f)
	w.awaitDead("a " + codeInputChanged) // the only copy, if no sender retains the file
	w.track("a")
	w.runUntil("a set-aside", "a set-aside", "a done")
	w.wantLog("1 a", "2 a", "1 a")
	w.wantState(f, "processed")
	wantFiles(t, "journal", w.journalFiles())
}

func TestRefillKeepsItsPlaceInTheOrder(t *testing.T) {
	t.Parallel()
	w := newOrderedFixture(t, "")
	w.cfg.Command = []string{"sh", "-c", `cd "$0"; ` + logInput + `test "$RELAY_NAME $RELAY_ATTEMPT" != "a 1" || { echo x >"$1"; exit 1; }`, filepath.Dir(w.in), "{}"}
	w.cfg.BySender, w.cfg.seams.checkInterval = true, 10*time.Millisecond
	put := func(number uint64, name string) Tracked {
		return PutTracked(t, w.in, spool.NumberedName(number, name), name, spool.SenderTag+"shop")
	}
	a, b := put(1, "a"), put(2, "b")
	w.start()
	w.awaitRefillRequest(a)
	put(3, "a")
	w.await(a.Path+" set-aside", a.Path+" done", b.Path+" done")
	w.wantLog("1 a", "2 a", "1 b")
}

func TestRefillSurvivesAFaultAtEveryStep(t *testing.T) {
	for how, fault := range faults() {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			everyStep(t, 20, strideFor(how, 1), func(t *testing.T, d *disktest.Disk, n int) int {
				w := newTrackingFixture(t, logInput+"exit 75")
				w.cfg.Tries = 10
				f := w.track("a")
				w.crashAfter("a", overwrite)
				w.runWhile(func() bool { return !w.needsRefill(f) })
				w.track("a")
				w.cfg.seams.open = d.Open
				w.cfg.seams.backoff = func(int) time.Duration { return longestBackoff }
				queryAtEveryStep(d, n, fault, func(when string) {
					if got := Query(w.in, f); got != "pending" {
						t.Errorf("before %s: %s", when, got)
					}
				})
				isAccepted := func() bool { return len(glob(w.inJournal(deadDir, "*"))) == 0 }
				w.runWhile(func() bool { return !isAccepted() })
				changes := w.restart(d, how)
				w.runWhile(func() bool { return len(w.dead()) > 0 })
				w.wantState(f, "pending")
				later := glob(w.inJournal(laterDir, "*.1.1"))
				if !slices.ContainsFunc(later, func(dir string) bool { return slices.Equal(files(t, dir), []string{"a=a"}) }) && !exists(w.beside("log")) {
					t.Errorf("the refill is not in backoff: %q", w.journalFiles())
				}
				return changes
			})
		})
	}
}

// statFile is a file with a given result of Opened.
type statFile struct {
	disk.File
	opened disk.Stat
}

func (f statFile) Opened() disk.Stat { return f.opened }

func TestLargeInputIsSampledOnlyAfterTheClockHasPassedItsTime(t *testing.T) {
	t.Parallel()
	const size = maxSummedBytes + 1
	then := time.Unix(1e9, 0)
	for name, c := range map[string]struct {
		ctime, mtimeAfter time.Time
		editAt            int64
		want              bool
	}{
		"same tick": {then, then, size / 2, true},
		"new time":  {then.Add(time.Second), then.Add(time.Second), size / 2, true},
		"head":      {then.Add(time.Second), then, 0, true},
		"tail":      {then.Add(time.Second), then, size - 1, true},
		"no ctime":  {time.Time{}, then, size / 2, false},
		"not read":  {then.Add(time.Second), then, size / 2, false},
	} {
		dir := t.TempDir()
		path := filepath.Join(dir, "a")
		edited, err := os.Create(path)
		mustSucceed(t, err)
		mustSucceed(t, edited.Truncate(size), os.Chtimes(path, then, then))
		d, err := disk.Open(dir)
		mustSucceed(t, err)
		f, err := d.Open("a")
		mustSucceed(t, err)
		sum, err := takeChecksum(statFile{f, disk.Stat{Size: size, MTime: then, CTime: c.ctime}})
		if mustSucceed(t, err); !sum.matches(f) {
			t.Errorf("%s: changed before the edit", name)
		}
		_, err = edited.WriteAt([]byte("x"), c.editAt)
		mustSucceed(t, err, edited.Close(), os.Chtimes(path, then, c.mtimeAfter))
		if got := !sum.matches(f); got != c.want {
			t.Errorf("%s: changed is %t", name, got)
		}
		mustSucceed(t, f.Close(), d.Close())
	}
}

func TestEveryInputHasAFileIDThatItsAttemptsShare(t *testing.T) {
	t.Parallel()
	w := newTrackingFixture(t, `echo "$RELAY_FILE_ID$RELAY_POSSIBLE_DUPLICATE" >>"$RELAY_NAME"; test $RELAY_ATTEMPT = 3`)
	id := spool.NewFileID(nil)
	PutTracked(t, w.in, "sent", "sent", spool.FileIDTag+string(id))
	PutTracked(t, w.in, "older", "older", spool.DuplicateTag)
	w.put("plain", "crashed")
	var saved string
	w.crashAfter("crashed", func(string) error { saved = glob(w.inJournal(tryDir, "1", savedChecksumPrefix+"*"))[0]; return nil })
	w.runUntil("sent again", "sent again", "sent done", "older again", "older again", "older done",
		"plain again", "plain again", "plain done", "crashed again", "crashed done")
	seen := map[string]string{}
	for _, name := range []string{"sent", "older", "plain", "crashed"} {
		text, err := os.ReadFile(w.beside(name))
		ids := slices.CompactFunc(bytes.Fields(text), bytes.Equal)
		if err != nil || len(ids) != 1 || len(ids[0]) < len(id) {
			t.Fatalf("%s: %q, %v", name, text, err)
		}
		seen[name] = string(ids[0])
	}
	if seen["sent"] != string(id) || len(seen["older"]) != len(id)+1 || !strings.Contains(saved, seen["crashed"]) || seen["plain"] == seen["crashed"] {
		t.Errorf("ids: %q", seen)
	}
}

// An operator who repairs a changed input may move its reason file too.
func TestDeadLetterWithoutItsReasonFileHasATime(t *testing.T) {
	t.Parallel()
	w := newTrackingFixture(t, `echo x >>"$1"; exit 65`)
	w.put("a")
	w.runUntil("a set-aside")
	reasons := glob(w.inJournal(deadDir, "*"+reasonInfix+"a"))
	if len(reasons) != 1 {
		t.Fatalf("reason files %v, want one", reasons)
	}
	var got []Dead
	mustSucceed(t, os.Remove(reasons[0]), DeadLetters{Inbox: w.in}.Each(t.Context(), func(d Dead) error {
		got = append(got, d)
		return nil
	}))
	if len(got) != 1 || got[0].At.IsZero() {
		t.Errorf("dead letters %+v, want one with a time", got)
	}
}
