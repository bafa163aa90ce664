package each

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

func TestCopiesWithoutAnIDInTheirTagShareADerivedID(t *testing.T) {
	t.Parallel()
	type published struct {
		path, tag, content string
		seconds            int64
		isNumbered         bool
	}
	idOf := func(p published) spool.FileID {
		t.Helper()
		dir := t.TempDir()
		file, mtime := filepath.Join(dir, "input"), time.Unix(p.seconds, 0)
		mustSucceed(t, os.WriteFile(file, []byte(p.content), 0o600), os.Chtimes(file, mtime, mtime), os.Mkdir(filepath.Join(dir, relayDir), 0o700))
		if p.isNumbered {
			mustSucceed(t, os.WriteFile(filepath.Join(dir, relayDir, spool.NumberedFlag), nil, 0o600))
		}
		root, err := disk.Open(dir)
		mustSucceed(t, err)
		f, err := root.Open("input")
		mustSucceed(t, err, f.SetTag(p.tag))
		if f.Tag() != p.tag {
			t.Skip("the file system has no extended attributes")
		}
		tree := disk.NewTree(root)
		in := &input{inbox: tree, dir: tree, path: p.path, name: "input"}
		mustSucceed(t, in.saveTag())
		in.closeOriginal()
		mustSucceed(t, f.Close(), root.Close())
		return spool.FileIDOf(in.tag)
	}
	const tag = "n1" + spool.SenderTag + "shop"
	original := idOf(published{"a.csv", tag, "text", 1000, false})
	if original != "71cc5a39910b3d8b7da33f8c8a8c823e" {
		t.Errorf("the id is %s, but it must never change", original)
	}
	for what, p := range map[string]published{
		"flagged":        {"a.csv", tag + spool.DuplicateTag, "text", 1000, false},
		"renamed":        {"a~12.csv", tag, "text", 1000, false},
		"numbered":       {"000000000007.a.csv", tag, "text", 1000, true},
		"passed further": {"a.csv", "n1, n2" + spool.SenderTag + "depot", "text", 1000, false},
	} {
		if id := idOf(p); id != original {
			t.Errorf("a copy that was %s has the id %s", what, id)
		}
	}
	seen := map[spool.FileID]string{original: "the original", "": "no file"}
	for what, p := range map[string]published{
		"another name":          {"b.csv", tag, "text", 1000, false},
		"another directory":     {"sub/a.csv", tag, "text", 1000, false},
		"another origin":        {"a.csv", strings.Replace(tag, "n1", "n2", 1), "text", 1000, false},
		"other content":         {"a.csv", tag, "next", 1000, false},
		"another time":          {"a.csv", tag, "text", 1002, false},
		"the producer's number": {"000000000007.a.csv", tag, "text", 1000, false},
		"no hops":               {"a.csv", spool.SenderTag + "unknown", "text", 1000, false},
		"no hops and a suffix":  {"a~2.csv", spool.SenderTag + "unknown", "text", 1000, false},
	} {
		id := idOf(p)
		if other, ok := seen[id]; ok {
			t.Errorf("a file with %s shares its id with %s", what, other)
		}
		seen[id] = what
	}
}

func TestOutputInheritsFromItsInput(t *testing.T) {
	t.Parallel()
	const tracked = "n1, n2\n#0123456789abcdef\n=0123456789abcdef0123456789abcdef"
	for name, c := range map[string]struct{ input, output string }{ // the derived ids must never change
		"plain":          {"n1", ""},
		"flagged":        {"n1" + spool.DuplicateTag, spool.DuplicateTag},
		"processed":      {tracked + spool.OnwardTag, ""},
		"worker":         {tracked + "\n*work", "n1, n2\n=9f819b68c02ffd71712401ada30b77ac\n>b7ca0d7f2c1e418f14f8e24711abad9b"},
		"another worker": {tracked + "\n>\n*work\n@n2" + spool.DuplicateTag, "n1, n2\n=9f819b68c02ffd71712401ada30b77ac\n>b7ca0d7f2c1e418f14f8e24711abad9b" + spool.DuplicateTag},
		"another pool":   {tracked + "\n*print", "n1, n2\n=c4921b574bc2f8fdf1264f83c85acb0e\n>167448fe986c4beb07df8444f4b94612"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFixture(t, "echo $$")
			w.cfg.Out = w.out
			w.track(name)
			mustSucceed(t, unix.Setxattr(filepath.Join(w.in, name), tagAttribute, []byte(c.input), 0))
			w.runUntil(name + " done")
			out, err := disk.Open(w.out)
			mustSucceed(t, err)
			tag, err := readTag(out, name)
			mustSucceed(t, err, out.Close())
			if withoutRun(t, tag) != c.output {
				t.Errorf("the output has the tag %q, want %q", tag, c.output)
			}
		})
	}
}

// withoutRun returns the other lines of an output's tag, which must have a run.
func withoutRun(t *testing.T, tag string) string {
	t.Helper()
	run := spool.RunOf(tag)
	if run == nil {
		t.Fatalf("the tag %q has no run", tag)
	}
	return strings.Replace(tag, spool.RunTag+run.String(), "", 1)
}

// dropTags removes the tags of files in an inbox that acknowledges processed files, as `rsync -a` does.
func (w *fixture) dropTags(paths ...string) {
	w.t.Helper()
	mustSucceed(w.t, os.MkdirAll(filepath.Join(w.in, relayDir), 0o755), os.WriteFile(filepath.Join(w.in, trackingFlag), nil, 0o644))
	for _, path := range paths {
		mustSucceed(w.t, unix.Removexattr(path, tagAttribute))
	}
}

func TestUnreadFileWithoutItsTagIsTrackedByItsPath(t *testing.T) {
	t.Parallel()
	w := newTrackingFixture(t, `test -e fixed || exit 65; cat "$1"`)
	w.useOutbox()
	f := w.track("a")
	w.dropTags(filepath.Join(w.in, "a"))
	w.runUntil("a set-aside")
	w.wantState(f, "failed: exit code 65")
	mustSucceed(t, os.Mkdir(filepath.Join(w.in, "a"), 0o755), os.WriteFile(w.beside("fixed"), nil, 0o644), DeadLetters{Inbox: w.in}.Retry(t.Context(), allDead))
	w.wantState(f, "pending") // the file has returned under another name
	w.start()
	w.await("a set-aside", "a~2 done")
	w.wantState(f, "pending")
	w.deliverOutput("a~2")
	w.awaitState(f, "processed")
}

func TestDeadLetterWithoutItsTagIsNotDiscarded(t *testing.T) {
	t.Parallel()
	w := newTrackingFixture(t, "exit 65")
	w.cfg.seams.checkInterval = 10 * time.Millisecond
	f := w.track("a")
	w.runUntil("a set-aside")
	w.dropTags(glob(w.inJournal(deadDir, "*[0-9a-f].a"))...)
	w.start()
	nodetest.Eventually(t, "the report", func() (bool, string) { return w.errorLog() != "", "" })
	if w.wantState(f, "failed: exit code 65"); !strings.Contains(w.errorLog(), "rsync -aHAX") {
		t.Errorf("report: %s", w.errorLog())
	}
	mustSucceed(t, DeadLetters{Inbox: w.in}.Remove(t.Context(), allDead))
	w.awaitState(f, "discarded")
}

func TestDiscardedFileWithoutItsTagDoesNotAffectALaterFile(t *testing.T) {
	t.Parallel()
	w := newFixture(t, `test "$(cat)" = later || exit 65`)
	first := w.track("a")
	w.dropTags(filepath.Join(w.in, "a"))
	w.runUntil("a set-aside")
	mustSucceed(t, DeadLetters{Inbox: w.in}.Remove(t.Context(), allDead))
	w.wantState(first, "discarded")
	later := PutTracked(t, w.in, "a", "later", "")
	w.runUntil("a set-aside", "a done")
	w.wantState(later, "processed")
}
