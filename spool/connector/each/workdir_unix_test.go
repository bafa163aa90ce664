//go:build unix

package each

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// newPathFixture returns a fixture whose script gets the path of the file as $1.
func newPathFixture(t *testing.T, script string) *fixture {
	t.Helper()
	w := newFixture(t, script)
	w.cfg.Command = append(w.cfg.Command, "sh", "{}")
	return w
}

// putPath is put for a file whose directories may be missing.
func (w *fixture) putPath(path string) {
	w.t.Helper()
	if err := os.MkdirAll(filepath.Join(w.in, filepath.Dir(path)), 0o750); err != nil {
		w.t.Fatal(err)
	}
	w.put(path)
}

// tree returns the files below a directory as "path=content", without the journal and the stage.
func tree(t *testing.T, dir string) (all []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, e fs.DirEntry, err error) error {
		if path == relayDir || path == stageDir {
			return fs.SkipDir
		}
		if err != nil || e.IsDir() {
			return err
		}
		content, err := os.ReadFile(filepath.Join(dir, path))
		all = append(all, path+"="+strings.TrimSpace(string(content)))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// leftovers returns the files in all directories of leftovers/ as "path=content", sorted.
func (w *fixture) leftovers() (all []string) {
	w.t.Helper()
	dirs, _ := filepath.Glob(filepath.Join(w.in, relayDir, journalDir, leftoversDir, "*")) // the pattern is valid
	for _, dir := range dirs {
		all = append(all, tree(w.t, dir)...)
	}
	slices.Sort(all)
	return all
}

func TestFilesBesideTheInput(t *testing.T) {
	for name, c := range map[string]struct {
		script   string
		outcomes []string
		kept     []string
	}{
		"replace the input":      {`mv "$1" "$1.gz"`, []string{"a done"}, []string{"a.gz=a"}},
		"copy the input":         {`cp "$1" "$1.gz"`, []string{"a done"}, []string{"a.gz=a"}},
		"replace it, then fail":  {`mv "$1" "$1.gz"; exit 1`, []string{"a gone"}, []string{"a.gz=a"}},
		"unpack":                 {`mkdir "$1.d"; cp "$1" "$1.d/x"`, []string{"a done"}, []string{"a.d/x=a"}},
		"unpack under its name":  {`mv "$1" "$1.z"; mkdir "$1"; mv "$1.z" "$1/x"; exit 1`, []string{"a gone"}, []string{"a/x=a"}},
		"leave empty directory":  {`mkdir -p "$1.d/e"`, []string{"a done"}, nil},
		"remove work directory":  {`rm -r "${1%/*}"`, []string{"a done"}, nil},
		"protect work directory": {`chmod 500 "${1%/*}"`, []string{"a done"}, nil},
		"fail with partial result": {
			`mkdir "$1.d" || exit 65; test $RELAY_ATTEMPT = 2 && exit; cp "$1" "$1.d/x"; chmod 500 "$1.d"; exit 1`,
			[]string{"a again", "a done"}, nil,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newPathFixture(t, `test "$RELAY_NAME" = a || exit 0; `+c.script)
			w.put("a")
			w.runUntil(c.outcomes...)
			wantFiles(t, "leftovers", w.leftovers(), c.kept...)
			wantFiles(t, "journal", w.journalFiles())
			counts, err := (&Watch{Inbox: w.in}).Count()
			if last := w.results[len(w.results)-1]; err != nil || counts != (Counts{Leftovers: len(c.kept)}) || (last.Leftovers != "") != (c.kept != nil) {
				t.Errorf("counts %+v, %v; result %+v", counts, err, last)
			}
			// After a restart no leftover is an input, and none blocks a file with its name.
			w.put("a.gz", "a.d")
			w.runUntil(append(c.outcomes, "a.gz done", "a.d done")...)
		})
	}
}

func TestCrashKeepsTheOnlyCopy(t *testing.T) {
	w := newFixture(t, "cat")
	w.cfg.Out = w.out
	try := filepath.Join(w.in, relayDir, journalDir, tryDir, "1")
	for path, content := range map[string]string{workPath("a") + ".gz": "a", workPath("b"): "b", workPath("b") + ".gz": "partial"} {
		path = filepath.Join(try, path)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o750), os.WriteFile(path, []byte(content), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	w.runUntil("b done")
	wantFiles(t, "outbox", files(t, w.out), "b=b")
	wantFiles(t, "leftovers", w.leftovers(), "a.gz=a")
	if !strings.Contains(w.errorLog(), leftoversDir) {
		t.Errorf("errors: %q", w.errorLog())
	}
}

// longPath has the maximum length of a path, and its base name has the maximum length of a name.
var longPath = strings.Repeat(strings.Repeat("%", 191)+"/", 4)[:767] + "x/" + strings.Repeat("語", 85)

// Each name passes through a backoff, a dead letter, a retry and the outbox. The path in {} ends
// with the file's base name.
func TestNamesOfAnyLength(t *testing.T) {
	for name, path := range map[string]string{
		"subdirectory": "sub/a.json", "201 bytes": strings.Repeat("n", 201), "255 bytes": strings.Repeat("語", 85), "1024 bytes": longPath,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newPathFixture(t, `yes | head -c 2000 >&2; exit 1`)
			w.cfg.Subdirectories, w.cfg.Out, w.cfg.Tries = true, w.out, 2
			var found []Tried
			w.cfg.Stderr = writerFunc(func(p []byte) (int, error) { found, _ = Find(w.in, path); return len(p), nil })
			w.putPath(path)
			w.runUntil(path+" again", path+" set-aside")
			if !slices.Equal(found, []Tried{{Tries: 2}}) {
				t.Errorf("found during the attempt: %+v", found)
			}
			if dead := w.dead(); len(dead) != 1 || dead[0].Name != path || dead[0].Code != "exit-1" {
				t.Fatalf("dead letters: %+v", dead)
			}
			if err := (DeadLetters{Inbox: w.in}).Retry(t.Context(), func(Dead) bool { return true }); err != nil {
				t.Fatal(err)
			}
			w.results, w.cfg.Command[2] = nil, `test "${1##*/}" = "${RELAY_NAME##*/}" && cat "$1"`
			w.runUntil(path + " done")
			wantFiles(t, "outbox", tree(t, w.out), path+"="+path)
			wantFiles(t, "journal", append(w.journalFiles(), w.leftovers()...))
		})
	}
}

func TestConflictAtTheLongestPathGivesAValidName(t *testing.T) {
	w := newFixture(t, "cat")
	w.cfg.Subdirectories, w.cfg.Out = true, w.out
	path := strings.Repeat(strings.Repeat("d", 255)+"/", 3) + strings.Repeat("d", 254) + "/a"
	for range 2 {
		w.results = nil
		w.putPath(path)
		w.runUntil(path + " done")
		if err := spool.CheckPath(w.results[0].PublishedAs); err != nil {
			t.Error(err)
		}
	}
	if got := tree(t, w.out); len(got) != 2 {
		t.Errorf("outbox: %q", got)
	}
}

func TestPowerCutAtEveryStepOfALongPath(t *testing.T) {
	t.Parallel()
	path := "sub/" + strings.Repeat("n", 255)
	everyStep(t, 30, 11, func(t *testing.T, d *disktest.Disk, n int) int {
		w := newFixture(t, "test $RELAY_ATTEMPT != 1 && cat")
		w.cfg.Subdirectories, w.cfg.Out, w.cfg.Tries, w.cfg.seams.open = true, w.out, 10, d.Open
		w.putPath(path)
		d.FailAt(n, disktest.ErrPowerCut)
		w.runUntilCrash(2)
		changes := len(d.Ops())
		d.CutPower()
		d.Restore(nil, w.in, w.out)
		stop := w.start()
		nodetest.Eventually(t, "the output", func() (bool, string) {
			_, err := os.Stat(filepath.Join(w.out, path))
			return err == nil && len(w.journalFiles()) == 0, fmt.Sprintf("%+v; %v", w.journalFiles(), w.errorLog())
		})
		_ = stop() // the start may have been interrupted
		wantFiles(t, "outbox", tree(t, w.out), path+"="+path)
		wantFiles(t, "inbox and leftovers", append(tree(t, w.in), w.leftovers()...))
		return changes
	})
}

// Version 0.3.0 wrote testdata/v1 and was killed with SIGKILL. It has two running attempts, two
// files in backoff, two dead letters, a complete output, and leftovers of a command in try/1.
func TestFormatVersion1Opens(t *testing.T) {
	w := newFixture(t, "cat")
	w.cfg.Subdirectories, w.cfg.Out = true, w.out
	journal := filepath.Join(w.in, relayDir, journalDir)
	if err := errors.Join(os.CopyFS(filepath.Dir(w.in), os.DirFS("testdata/v1")), os.WriteFile(filepath.Join(journal, outFile), []byte(w.out), 0o600)); err != nil {
		t.Fatal(err)
	}
	// A node reads the journal while the old program still owns it.
	if counts, err := (&Watch{Inbox: w.in}).Count(); err != nil || counts.Dead != 2 || counts.Waiting < 4 {
		t.Errorf("counts %+v, %v", counts, err)
	}
	for _, path := range []string{"running.json", "sub/running.json", "later.json", "sub/later.json"} {
		if found, err := Find(w.in, path); err != nil || len(found) != 1 || found[0].Tries != 1 {
			t.Errorf("%s: %+v, %v", path, found, err)
		}
	}
	before := w.dead()
	w.runUntil("running.json done", "sub/running.json done", "later.json done", "sub/later.json done")
	for _, r := range w.results {
		if r.Attempt != 2 {
			t.Errorf("the first attempt was forgotten: %+v", r)
		}
	}
	if after := w.dead(); !slices.Equal(before, after) || len(after) != 2 || after[0].Reason != "exit code 65: no such customer" {
		t.Errorf("dead letters before: %+v, after: %+v", before, after)
	}
	if err := (DeadLetters{Inbox: w.in}).Retry(t.Context(), func(Dead) bool { return true }); err != nil {
		t.Fatal(err)
	}
	wantFiles(t, "inbox", tree(t, w.in), "dead.json=dead.json", "sub/dead%.json=sub/dead%.json")
	wantFiles(t, "outbox", tree(t, w.out), "later.json=later.json", "running.json=running.json",
		"sub/later.json=sub/later.json", "sub/running.json=sub/running.json", "whole.json=whole.json")
	wantFiles(t, "leftovers", w.leftovers(), ".tmp1=hidden", "gz.json.d/part=unpacked")
	wantFiles(t, "journal", w.journalFiles())
	if id, err := os.ReadFile(filepath.Join(journal, idFile)); !strings.HasPrefix(string(id), idMagic+before[0].ID.Spool.String()) {
		t.Errorf("id: %q, %v", id, err)
	}
}

// Format version 1 moved a leftover directory to later/ as if it were an input.
func TestDirectoryInABackoffDirectoryBlocksNothing(t *testing.T) {
	w := newFixture(t, "cat")
	dir := filepath.Join(w.in, relayDir, journalDir, laterDir, "1.1.1", "a.d")
	if err := errors.Join(os.MkdirAll(dir, 0o750), os.WriteFile(filepath.Join(dir, "x"), []byte("x"), 0o600)); err != nil {
		t.Fatal(err)
	}
	w.put("b")
	w.runUntil("b done")
	wantFiles(t, "leftovers", w.leftovers(), "a.d/x=x")
}
