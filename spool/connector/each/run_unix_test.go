//go:build unix

package each

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/each/command"
)

func TestExitCodeDeterminesTheOutcome(t *testing.T) {
	cases := map[string]struct {
		script string
		want   []string
		code   string // of the dead letter
		left   int    // files below .relay/each, reasons included
	}{
		"0":                           {"exit 0", []string{"a done"}, "", 0},
		"65":                          {"echo no such customer >&2; exit 65", []string{"a set-aside"}, "exit-65", 2},
		"1":                           {"exit 1", []string{"a again", "a again", "a set-aside"}, "exit-1", 2},
		"a signal":                    {"kill -9 $$", []string{"a again", "a again", "a set-aside"}, "signal", 2},
		"1, then 0":                   {`test "$RELAY_ATTEMPT" = 2`, []string{"a again", "a done"}, "", 0},
		"75 repeatedly":               {withRunCount(`test $n = 9 || exit 75`), append(repeated("a again", 8), "a done"), "", 0},
		"126 repeatedly":              {withRunCount(`test $n = 9 || exit 126`), append(repeated("a again", 8), "a done"), "", 0},
		"127 repeatedly":              {withRunCount(`test $n = 9 || exit 127`), append(repeated("a again", 8), "a done"), "", 0},
		"removes its input":           {`rm "$FILE"`, []string{"a done"}, "", 0},
		"removes its input and fails": {`rm "$FILE"; exit 1`, []string{"a gone"}, "", 0},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newFixture(t, strings.ReplaceAll(c.script, "$FILE", "$1"))
			if strings.Contains(c.script, "$FILE") {
				w.cfg.Command = append(w.cfg.Command, "sh", "{}")
			}
			w.put("a")
			w.runUntil(c.want...)
			wantFiles(t, "inbox", files(t, w.in))
			if left := w.journalFiles(); len(left) != c.left {
				t.Errorf("files left in the journal: %q", left)
			}
			dead := w.dead()
			if c.code == "" && len(dead) == 0 {
				return
			}
			if len(dead) != 1 || dead[0].Code != c.code || dead[0].Name != "a" || dead[0].Size != 1 {
				t.Errorf("dead letters: %+v, want %s", dead, c.code)
			}
		})
	}
}

// withRunCount prefixes a script with code that sets $n to the number of runs so far.
func withRunCount(script string) string {
	return `cd "$(dirname "$(readlink /proc/self/fd/0)")/../../../../../.."; echo >> runs; n=$(wc -l < runs); ` + script
}

func repeated(text string, n int) (all []string) {
	for range n {
		all = append(all, text)
	}
	return all
}

func TestOutputIsPublishedUnderTheInputName(t *testing.T) {
	w := newFixture(t, `tr a-z A-Z; echo not this >&2`)
	w.cfg.Out = w.out
	w.put("a.json", "b.json")
	if err := os.WriteFile(filepath.Join(w.out, "b.json"), []byte("old"), 0o644); err != nil {
		t.Fatal(err)
	}
	w.runUntil("a.json done", "b.json done")
	wantFiles(t, "outbox", files(t, w.out), "a.json=A.JSON", "b.json=old", "b~2.json=B.JSON")
	wantFiles(t, "journal", w.journalFiles())
}

func TestEmptyOutputIsNotPublished(t *testing.T) {
	w := newFixture(t, `true`)
	w.cfg.Out = w.out
	w.cfg.Empty = EmptyDrop
	w.put("a")
	w.runUntil("a done")
	wantFiles(t, "outbox", files(t, w.out))
	wantFiles(t, "journal", w.journalFiles())
}

func TestOnlyAnEmptyInputMayGiveAnEmptyOutput(t *testing.T) {
	for _, c := range []struct {
		keepsEmpty, hasResults bool
		want                   []string
	}{{false, false, nil}, {true, false, []string{"a.done="}}, {true, true, nil}} {
		w := newPathFixture(t, `rm "$1"; : > "$1"`) // the size before the command counts
		w.cfg.Out = w.out
		w.cfg.KeepEmpty = c.keepsEmpty
		w.cfg.HasResults = c.hasResults
		w.cfg.Tries = 1
		w.put("a", "a.done")
		if err := os.Truncate(filepath.Join(w.in, "a.done"), 0); err != nil {
			t.Fatal(err)
		}
		w.runUntil("a set-aside", "a.done done")
		wantFiles(t, "outbox", files(t, w.out), c.want...)
	}
}

func TestOutputOfAFailedCommandIsNotPublished(t *testing.T) {
	w := newFixture(t, `cat; test $RELAY_ATTEMPT = 2`)
	w.cfg.Out = w.out
	w.put("a")
	w.runUntil("a again", "a done")
	wantFiles(t, "outbox", files(t, w.out), "a=a")
}

func TestShellCharactersInNamesAreNotInterpreted(t *testing.T) {
	names := []string{"two words", "-rf", `"quoted' $(touch x) ;`, "ä~2.part", "{}", "*"}
	w := newFixture(t, `test "$RELAY_NAME" = "$(basename -- "$1")" && cat -- "$1"`)
	w.cfg.Command = append(w.cfg.Command, "sh", "{}")
	w.cfg.Out = w.out
	w.put(names...)
	var done, want []string
	for _, n := range names {
		done = append(done, n+" done")
	}
	w.runUntil(done...)
	for _, f := range files(t, w.out) {
		if name, content, _ := strings.Cut(f, "="); name != content {
			t.Errorf("%q has %q", name, content)
		}
		want = append(want, f)
	}
	if len(want) != len(names) {
		t.Errorf("got %q", want)
	}
}

func TestInvalidNamesAreSkippedAndReported(t *testing.T) {
	w := newFixture(t, `true`)
	w.put("a\nb", "\xff", "good")
	if err := os.Mkdir(filepath.Join(w.in, "dir"), 0o755); err != nil {
		t.Fatal(err)
	}
	w.cfg.seams.checkInterval = time.Millisecond
	stop := w.start()
	nodetest.Eventually(t, "reports of the invalid names", func() (bool, string) {
		logged := w.errorLog()
		return strings.Contains(logged, `"a\nb"`) && strings.Contains(logged, `"\xff"`) && strings.Contains(logged, `"dir"`), logged
	})
	w.await("good done")
	if err := stop(); err != nil || len(files(t, w.in)) != 2 {
		t.Errorf("%v, left %q", err, files(t, w.in))
	}
}

func TestPlaceholderInsideCodeIsRejected(t *testing.T) {
	for arg, ok := range map[string]bool{
		"{}": true, "--in={}": true, "/tmp/{}.gz": true, "s3://b/{}": true,
		"cat {}": false, "'{}'": false, "$({})": false, "{};": false, "open({})": false, "{}\n": false,
	} {
		err := Config{Inbox: "x", Command: []string{"sh", "-c", arg}, Parallel: 1, Tries: 1}.Validate()
		if (err == nil) != ok {
			t.Errorf("%q: %v", arg, err)
		}
	}
}

func TestCommandThatCannotStartUsesNoAttempt(t *testing.T) {
	w := newFixture(t, "")
	program := filepath.Join(filepath.Dir(w.in), "program")
	if err := os.WriteFile(program, []byte("#!/bin/sh\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	w.cfg.Command = []string{program}
	stop := w.start()
	w.put("a")
	w.await("a done")
	if err := os.Rename(program, program+".away"); err != nil {
		t.Fatal(err)
	}
	w.put("b")
	nodetest.Eventually(t, "more failures than --tries", func() (bool, string) {
		n := len(w.outcomes())
		return n > 2*w.cfg.Tries, fmt.Sprint(n)
	})
	if err := os.Rename(program+".away", program); err != nil {
		t.Fatal(err)
	}
	nodetest.Eventually(t, "b to succeed", func() (bool, string) {
		all := w.outcomes()
		return all[len(all)-1] == "b done", fmt.Sprint(all)
	})
	if err := stop(); err != nil || !strings.Contains(w.errorLog(), "no such file") {
		t.Errorf("%v; reported errors: %q", err, w.errorLog())
	}
}

func TestShutdownWaitsForTheCommandAndUsesNoAttempt(t *testing.T) {
	w := newFixture(t, `echo begun >&2; read line; sleep 100`)
	began := make(chan struct{}, 10)
	w.cfg.Stderr = writerFunc(func(p []byte) (int, error) { began <- struct{}{}; return len(p), nil })
	w.put("a")
	ctx, stop := context.WithCancel(t.Context())
	kill, killNow := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, kill, w.cfg) }()
	<-began
	stop()
	select {
	case err := <-ended:
		t.Fatalf("did not wait for the command: %v", err)
	case <-time.After(20 * time.Millisecond):
	}
	killNow()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	w.await("a put-back")
	wantFiles(t, "inbox", files(t, w.in), "a=a")
	wantFiles(t, "journal", w.journalFiles())
}

// systemd sends SIGTERM to all processes of a service, so a command may die before the runner
// notices the shutdown.
func TestCommandSignaledDuringShutdownUsesNoAttempt(t *testing.T) {
	for _, script := range []string{"kill -TERM $$", "exit 143"} {
		w := newFixture(t, "echo begun >&2; "+script)
		ctx, stop := context.WithCancel(t.Context())
		w.cfg.Stderr = writerFunc(func(p []byte) (int, error) { stop(); return len(p), nil })
		w.cfg.seams.exitTimeout = time.Hour
		w.put("a")
		if err := Run(ctx, t.Context(), w.cfg); err != nil {
			t.Error(err)
		}
		w.await("a put-back")
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func TestTimeoutEndsTheWholeGroup(t *testing.T) {
	var pid bytes.Buffer
	for _, timeout := range []time.Duration{100 * time.Millisecond, 5 * time.Second} {
		w := newFixture(t, `sleep 100 & echo $! >&2; trap '' TERM; wait; wait`)
		w.cfg.Stderr, w.cfg.Timeout, w.cfg.Tries = &pid, timeout, 1
		w.put("a")
		w.runUntil("a set-aside")
		if d := w.dead(); d[0].Code != "timeout" || !strings.Contains(d[0].Reason, "command sh did not finish within --timeout "+timeout.String()) {
			t.Errorf("%+v", d)
		}
		if pid.Len() > 0 { // on a busy machine, the short timeout can end the shell before it starts the process
			break
		}
	}
	nodetest.Eventually(t, "the background process to exit", func() (bool, string) {
		stat, err := os.ReadFile("/proc/" + strings.TrimSpace(pid.String()) + "/stat")
		return err != nil || bytes.Contains(stat, []byte(") Z ")), string(stat)
	})
}

// A background process of a command may keep the output open forever.
func TestBackgroundProcessDoesNotBlockTheRunner(t *testing.T) {
	w := newFixture(t, `sleep 100 & echo $RELAY_NAME`)
	w.cfg.seams.outputTimeout = 50 * time.Millisecond
	w.put("a")
	w.runUntil("a done")
	w = newFixture(t, `sleep 100 & echo $RELAY_NAME`)
	w.cfg.seams.outputTimeout = 50 * time.Millisecond
	w.cfg.Out, w.cfg.Tries = w.out, 1
	w.put("a") // the output may be incomplete, so it is not published
	w.runUntil("a set-aside")
	wantFiles(t, "outbox", files(t, w.out))
}

func TestSecondRunnerIsRejected(t *testing.T) {
	w := newFixture(t, `true`)
	stop := w.start()
	w.put("a")
	w.await("a done")
	if err := Run(t.Context(), t.Context(), w.cfg); !errors.Is(err, spool.ErrLocked) {
		t.Errorf("got %v", err)
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
}

func TestRecreatedInboxIsFollowed(t *testing.T) {
	w := newFixture(t, `true`)
	w.cfg.seams.checkInterval = time.Millisecond
	stop := w.start()
	w.put("a")
	w.await("a done")
	for os.RemoveAll(w.in) != nil { // Run may be recreating .relay
	}
	if err := os.Mkdir(w.in, 0o755); err != nil {
		t.Fatal(err)
	}
	w.put("b")
	w.await("a done", "b done")
	if err := os.Rename(w.in, w.in+".old"); err != nil {
		t.Fatal(err)
	}
	nodetest.Eventually(t, "a report of the missing inbox", func() (bool, string) {
		return strings.Contains(w.errorLog(), "no such file"), w.errorLog()
	})
	if err := os.Mkdir(w.in, 0o755); err != nil {
		t.Fatal(err)
	}
	w.put("c")
	w.await("a done", "b done", "c done")
	if err := stop(); err != nil {
		t.Error(err)
	}
}

func TestDeadLetterKeepsTruncatedOutput(t *testing.T) {
	w := newFixture(t, `echo first; yes | head -c 300000; echo last words; exit 65`)
	w.put("a")
	w.runUntil("a set-aside")
	d := w.dead()[0]
	if !strings.HasSuffix(d.Output, "y\nlast words\n") || len(d.Output) != maxOutputBytes || d.Reason != "exit code 65: last words" {
		t.Errorf("kept %d bytes, reason %q", len(d.Output), d.Reason)
	}
	all, err := os.ReadFile(filepath.Join(w.in, ".relay", "each", "dead", attachmentName(d.ID, outputInfix, "a")))
	if text := string(all); err != nil || !strings.HasPrefix(text, "first\n") || !strings.HasSuffix(text, "last words\n") ||
		len(text) > 2*command.KeptBytes+100 || !strings.Contains(text, "bytes are left out") {
		t.Errorf("kept %d bytes, %v", len(text), err)
	}
	if err := (DeadLetters{Inbox: w.in}).Remove(t.Context(), func(Dead) bool { return true }); err != nil || len(w.journalFiles()) != 0 {
		t.Errorf("%v, left %q", err, w.journalFiles())
	}
}

// The reason of a dead letter is stored beside it. A dead letter whose own name looks like a reason
// file must not be removed.
func TestOnlyOrphanedReasonFilesAreRemoved(t *testing.T) {
	w := newFixture(t, `exit 65`)
	w.put("a", "x-why.y", "x-out.y")
	w.runUntil("a set-aside", "x-why.y set-aside", "x-out.y set-aside")
	for _, d := range w.dead() {
		if d.Name == "a" {
			if err := os.Remove(filepath.Join(w.in, ".relay", "each", "dead", d.ID.FileName(d.Name))); err != nil {
				t.Fatal(err)
			}
		}
	}
	w.put("b")
	w.runUntil("a set-aside", "x-why.y set-aside", "x-out.y set-aside", "b set-aside")
	if dead, left := w.dead(), w.journalFiles(); len(dead) != 3 || len(left) != 6 {
		t.Errorf("dead letters: %+v, there: %q", dead, left)
	}
}

func TestRetryPutsFilesBackUnderTheirNames(t *testing.T) {
	w := newFixture(t, `exit 65`)
	w.put("a", "b")
	w.runUntil("a set-aside", "b set-aside")
	w.put("a")
	aside := DeadLetters{Inbox: w.in}
	all := func(Dead) bool { return true }
	if err := aside.Retry(t.Context(), all); err != nil {
		t.Fatal(err)
	}
	wantFiles(t, "inbox", files(t, w.in), "a=a", "a~2=a", "b=b")
	wantFiles(t, "journal", w.journalFiles())
	w.results = nil
	w.runUntil("a set-aside", "a~2 set-aside", "b set-aside")
	if err := aside.Remove(t.Context(), func(d Dead) bool { return d.Name != "b" }); err != nil {
		t.Fatal(err)
	}
	if d := w.dead(); len(d) != 1 || d[0].Name != "b" || len(w.journalFiles()) != 2 {
		t.Errorf("%+v, %q", d, w.journalFiles())
	}
}

func TestFindReportsWaitingAndRunningFiles(t *testing.T) {
	w := newFixture(t, `exit 1`)
	w.cfg.seams.backoff = nil // the default backoff
	find := func(name string) []Tried {
		t.Helper()
		found, err := Find(w.in, name)
		if err != nil {
			t.Fatal(err)
		}
		return found
	}
	if got := find("a"); got != nil {
		t.Errorf("before the first attempt: %+v", got)
	}
	w.put("a", "b")
	w.runUntil("a again", "b again")
	if got := find("a"); len(got) != 1 || got[0].Tries != 1 || got[0].Next.IsZero() {
		t.Errorf("between two attempts: %+v", got)
	}
	try := filepath.Join(w.in, ".relay", "each", "try", "2")
	if err := errors.Join(os.MkdirAll(try, 0o750), os.WriteFile(filepath.Join(try, "a"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if got := find("a"); len(got) != 2 || got[0] != (Tried{Tries: 2}) {
		t.Errorf("while another file with the same name is running: %+v", got)
	}
	if got := find("../2/a"); got != nil {
		t.Errorf("a path: %+v", got)
	}
}

func TestParallelCommands(t *testing.T) {
	w := newFixture(t, `test $((${RELAY_NAME%x} % 7)) != 0 || test $RELAY_ATTEMPT = 2`)
	w.cfg.Parallel = 8
	var want []string
	for i := range 100 {
		name := fmt.Sprintf("%dx", i)
		w.put(name)
		if want = append(want, name+" done"); i%7 == 0 {
			want = append(want, name+" again")
		}
	}
	w.runUntil(want...)
	wantFiles(t, "journal", w.journalFiles())
}

// A node renames complete files into its inbox, but an operator may copy a file there.
func TestFileThatIsBeingWrittenWaits(t *testing.T) {
	w := newFixture(t, "cat")
	w.cfg.Out = w.out
	w.start()
	f, err := os.Create(filepath.Join(w.in, "slow"))
	if err != nil {
		t.Fatal(err)
	}
	for _, part := range []string{"one ", "two ", "three"} {
		if _, err := f.WriteString(part); err != nil {
			t.Fatal(err)
		}
		w.put(strings.TrimSpace(part)) // is processed while the slow file is open
		nodetest.Eventually(t, part, func() (bool, string) {
			all := w.outcomes()
			return len(all) > 0 && all[len(all)-1] == strings.TrimSpace(part)+" done", fmt.Sprint(all)
		})
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	w.await("one done", "two done", "three done", "slow done")
	wantFiles(t, "outbox", files(t, w.out), "one=one", "slow=one two three", "three=three", "two=two")
}

func TestFileWithDiagnosticsAndNoOutputIsLogged(t *testing.T) {
	t.Parallel()
	w := newFixture(t, `case $RELAY_NAME in broken) echo failed >&2 | cat;; noisy) echo warning >&2; cat;; esac`)
	w.cfg.Out = w.out
	w.cfg.Empty = EmptyDrop
	w.put("broken", "filtered", "noisy")
	w.runUntil("broken done", "filtered done", "noisy done")
	wantFiles(t, "outputs", files(t, w.out), "noisy=noisy")
	wantFiles(t, "log", w.errors, `"broken" is removed without an output: the command exited with 0, but wrote "failed" to standard error`)
}
