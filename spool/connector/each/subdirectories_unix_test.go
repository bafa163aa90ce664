//go:build unix

package each

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// A file in a subdirectory is retried and becomes a dead letter like any other. Its output gets the
// same path in the outbox.
func TestFilesInSubdirectories(t *testing.T) {
	t.Parallel()
	w := newFixture(t, `grep -q bad && exit 65; test "$RELAY_ATTEMPT" = 2 && echo "$RELAY_NAME"`)
	w.cfg.Subdirectories, w.cfg.Out = true, w.out
	if err := os.MkdirAll(filepath.Join(w.in, "2026", "12"), 0o750); err != nil {
		t.Fatal(err)
	}
	w.put("2026/12/100%", "2026/bad", "top")
	w.runUntil("2026/12/100% again", "2026/12/100% done", "2026/bad set-aside", "top again", "top done")
	for _, path := range []string{"2026/12/100%", "top"} {
		if text, err := os.ReadFile(filepath.Join(w.out, path)); strings.TrimSpace(string(text)) != path {
			t.Errorf("output for %s: %q, %v", path, text, err)
		}
	}
	dead := w.dead()
	if len(dead) != 1 || dead[0].Name != "2026/bad" || dead[0].Code != "exit-65" {
		t.Fatalf("dead letters: %+v", dead)
	}
	if err := os.RemoveAll(filepath.Join(w.in, "2026")); err != nil { // as a clean-up job would
		t.Fatal(err)
	}
	if err := (DeadLetters{Inbox: w.in}).Retry(t.Context(), func(Dead) bool { return true }); err != nil {
		t.Fatal(err)
	}
	if text, err := os.ReadFile(filepath.Join(w.in, "2026", "bad")); string(text) != "2026/bad" {
		t.Errorf("retried: %q, %v", text, err)
	}
	if left := w.journalFiles(); len(left) > 0 {
		t.Errorf("files left in the journal: %q", left)
	}
}

func TestFindReportsAWaitingFileFromASubdirectory(t *testing.T) {
	t.Parallel()
	w := newFixture(t, "exit 1")
	w.cfg.Subdirectories = true
	w.cfg.seams.backoff = nil // the default backoff; a longer one would look as if the clock had been set back
	if err := os.Mkdir(filepath.Join(w.in, "2026"), 0o750); err != nil {
		t.Fatal(err)
	}
	w.put("2026/a")
	w.runUntil("2026/a again")
	if found, err := Find(w.in, "2026/a"); err != nil || len(found) != 1 || found[0].Tries != 1 {
		t.Errorf("%+v, %v", found, err)
	}
}

func TestSubdirectoriesAreIgnoredByDefault(t *testing.T) {
	t.Parallel()
	w := newFixture(t, "exit 0")
	if err := os.Mkdir(filepath.Join(w.in, "done"), 0o750); err != nil {
		t.Fatal(err)
	}
	w.put("done/a", "b")
	w.runUntil("b done")
	if _, err := os.Stat(filepath.Join(w.in, "done", "a")); err != nil {
		t.Error(err)
	}
	w.cfg.Subdirectories, w.cfg.Out = true, filepath.Join(w.in, "done")
	if err := Run(t.Context(), t.Context(), w.cfg); err == nil || !strings.Contains(err.Error(), "is inside the inbox") {
		t.Errorf("an outbox inside the inbox: %v", err)
	}
	if slices.Contains(w.outcomes(), "done/a done") {
		t.Error("a file in a subdirectory was processed")
	}
}

// A large number of directories is scanned a few at a time.
func TestAllSubdirectoriesAreEventuallyScanned(t *testing.T) {
	t.Parallel()
	w := newFixture(t, "exit 0")
	w.cfg.Subdirectories = true
	w.cfg.seams.checkInterval = time.Millisecond
	w.cfg.seams.bounds = intake.DefaultBounds
	w.cfg.seams.bounds.Dirs, w.cfg.seams.bounds.Watched = 2, 0
	var want []string
	for _, name := range []string{"a/x", "b/x", "c/x", "d/x", "e/x"} {
		if err := os.Mkdir(filepath.Join(w.in, filepath.Dir(name)), 0o750); err != nil {
			t.Fatal(err)
		}
		w.put(name)
		want = append(want, name+" done")
	}
	w.runUntil(want...)
}

// A file that has the name of a needed directory is not changed and does not block the output.
func TestOutputDirectoryIsNumberedIfAFileHasItsName(t *testing.T) {
	t.Parallel()
	w := newFixture(t, "cat")
	w.cfg.Subdirectories, w.cfg.Out = true, w.out
	for _, name := range []string{"2026", "2026~2"} {
		if err := os.WriteFile(filepath.Join(w.out, name), []byte("theirs"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.MkdirAll(filepath.Join(w.in, "2026", "12"), 0o750); err != nil {
		t.Fatal(err)
	}
	w.put("2026/12/a")
	w.runUntil("2026/12/a done")
	if text, err := os.ReadFile(filepath.Join(w.out, "2026~3", "12", "a")); string(text) != "2026/12/a" {
		t.Errorf("%q, %v", text, err)
	}
}
