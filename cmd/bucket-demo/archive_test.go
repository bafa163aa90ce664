package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// reportLine returns a report dated reportDay, as a line without the newline.
func reportLine(seq int) string {
	return fmt.Sprintf(`{"host":"h","seq":%d,"time":"2026-03-04T05:06:07Z","load":[1,2,3]}`, seq)
}

const reportDay = "2026-03-04"

func TestArchiveAppendsEachFileToItsDay(t *testing.T) {
	a, in := newTestArchive(t)
	for seq := range 3 {
		if err := a.process(mustWrite(t, in, fmt.Sprint("f", seq), reportLine(seq))); err != nil {
			t.Fatal(err)
		}
	}
	wantDay(t, a, reportLine(0)+"\n"+reportLine(1)+"\n"+reportLine(2)+"\n")
	if left := listFiles([]string{in}, failOnReadError(t)); len(left) > 0 {
		t.Errorf("left in the inbox: %v", left)
	}
}

// After a crash between the journal entry and the removal of the input file, recovery restarts at
// the journaled size.
func TestArchiveAppendsOnceAfterACrash(t *testing.T) {
	for _, written := range []int{0, 1, 40, len(reportLine(1)), len(reportLine(1)) + 1} {
		t.Run(fmt.Sprint(written, " bytes written"), func(t *testing.T) {
			a, in := newTestArchive(t)
			if err := a.process(mustWrite(t, in, "f0", reportLine(0))); err != nil {
				t.Fatal(err)
			}
			path := mustWrite(t, in, "f1", reportLine(1))
			killAfter(t, a, path, written)

			next := &archive{dir: a.dir, needsRecovery: true}
			if err := next.recover(); err != nil {
				t.Fatal(err)
			}
			for _, path := range listFiles([]string{in}, failOnReadError(t)) {
				if err := next.process(path); err != nil {
					t.Fatal(err)
				}
			}
			wantDay(t, a, reportLine(0)+"\n"+reportLine(1)+"\n")
		})
	}
}

// A new file with the name of an archived file must not overwrite the archived data.
func TestArchiveDistinguishesFilesWithTheSameName(t *testing.T) {
	for what, later := range map[string]string{"different content": reportLine(1), "same content": reportLine(0)} {
		t.Run(what, func(t *testing.T) {
			a, in := newTestArchive(t)
			if err := a.process(mustWrite(t, in, "f", reportLine(0))); err != nil {
				t.Fatal(err)
			}
			path := mustWrite(t, in, "f", later)
			if err := os.Chtimes(path, time.Time{}, time.Now().Add(time.Second)); err != nil {
				t.Fatal(err)
			}
			next := &archive{dir: a.dir, needsRecovery: true}
			if err := next.recover(); err != nil {
				t.Fatal(err)
			}
			if err := next.process(path); err != nil {
				t.Fatal(err)
			}
			wantDay(t, a, reportLine(0)+"\n"+later+"\n")
		})
	}
}

// The next attempt in the same process truncates the partial data of a failed attempt.
func TestArchiveAppendsOnceAfterAFailedWrite(t *testing.T) {
	a, in := newTestArchive(t)
	path := mustWrite(t, in, "f1", reportLine(1))
	killAfter(t, a, path, 7)
	other := mustWrite(t, in, "f2", reportLine(2))
	if err := a.process(other); err != nil {
		t.Fatal(err)
	}
	if err := a.process(path); err != nil { // already archived by the previous call
		t.Fatal(err)
	}
	wantDay(t, a, reportLine(1)+"\n"+reportLine(2)+"\n")
}

// killAfter simulates a crash in process after written bytes have been appended.
func killAfter(t *testing.T, a *archive, path string, written int) {
	t.Helper()
	content := mustRead(t, path)
	n := newJournalEntry(path, []byte(content))
	if info, err := os.Stat(filepath.Join(a.dir, n.Day)); err == nil {
		n.Size = info.Size()
	}
	if err := a.begin(n); err != nil {
		t.Fatal(err)
	}
	if written > 0 {
		if err := writeDurably(filepath.Join(a.dir, n.Day), n.Size, []byte((content + "\n")[:written])); err != nil {
			t.Fatal(err)
		}
	}
}

func newTestArchive(t *testing.T) (a *archive, inbox string) {
	t.Helper()
	return &archive{dir: t.TempDir(), needsRecovery: true}, t.TempDir()
}

func wantDay(t *testing.T, a *archive, want string) {
	t.Helper()
	if got := mustRead(t, filepath.Join(a.dir, reportDay)); got != want {
		t.Errorf("the daily file contains\n%swant\n%s", got, want)
	}
}

func mustWrite(t *testing.T, dir, name, content string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func mustRead(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// Two archives would truncate each other's data.
func TestArchiveLocksItsWarehouse(t *testing.T) {
	a, in := newTestArchive(t)
	lock, err := lockDir(a.dir, ".lock")
	if err != nil {
		t.Fatal(err)
	}
	var stderr bytes.Buffer
	ctx, cancel := contextWithLimit(t, 10*time.Second)
	defer cancel()
	code := run(ctx, []string{"archive", "--warehouse", a.dir, "--relay", "http://127.0.0.1:1=" + in}, io.Discard, &stderr)
	if code != 1 || !strings.Contains(stderr.String(), errLocked.Error()) {
		t.Errorf("exit code %d, stderr %q", code, &stderr)
	}
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}
	if lock, err = lockDir(a.dir, ".lock"); err != nil {
		t.Fatal(err)
	}
	_ = lock.Close()
}
