package outbox

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func TestFileIsClaimedReadAndFinished(t *testing.T) {
	d := newOutboxDir(t)
	d.write("a.json", "hello")
	o := d.mustOpen()
	it := mustPick(t, o, 1)[0]
	if it.Name != "a.json" || it.Size != 5 || it.ID.Spool != o.SpoolID() || it.FromEarlierRun || !it.StoresFixed() || it.Shared() {
		t.Errorf("item %+v", it)
	}
	want(t, "outbox", d.names(), []string(nil))
	want(t, "queue", d.names(".relay", "queues", testQueue), []string{it.ID.FileName("a.json")})
	want(t, "text", mustRead(t, o, it), "hello")
	if s := o.Stats(); s.Claimed != 1 || s.Unclaimed != 0 || s.Oldest.IsZero() {
		t.Errorf("stats %+v", s)
	}
	mustFinish(t, o, it)
	want(t, "queue after Finish", d.names(".relay", "queues", testQueue), []string(nil))
	if s := o.Stats(); s.Claimed != 0 || !s.Oldest.IsZero() {
		t.Errorf("stats %+v", s)
	}
}

func TestNamesAndContentArePreserved(t *testing.T) {
	d := newOutboxDir(t)
	names := []string{"with space", `quo"te's`, "ünïcode-Ω-文", "trailing.", "-dash", "a;b|c&d", "percent%2f", "empty", strings.Repeat("n", 200)}
	if onWindows {
		names = slices.DeleteFunc(append(names, "quote's;&"), func(name string) bool { return spool.CheckWindowsPath(name) != nil })
	}
	texts := map[string]string{}
	for i, name := range names {
		texts[name] = strings.Repeat("x", i%4)
		d.write(name, texts[name])
	}
	o := d.mustOpen()
	for _, it := range mustPick(t, o, len(names)) {
		if got := mustRead(t, o, it); got != texts[it.Name] {
			t.Errorf("%q: read %q, want %q", it.Name, got, texts[it.Name])
		}
		delete(texts, it.Name)
	}
	if len(texts) != 0 {
		t.Errorf("never picked: %v", texts)
	}
}

func TestReopenKeepsSpoolIDAndChangesEpoch(t *testing.T) {
	d := newOutboxDir(t)
	d.write("a", "1")
	o := d.mustOpen()
	first := mustPick(t, o, 1)[0]
	mustClose(t, o)
	d.write("b", "2")
	o = d.mustOpen()
	items := mustPick(t, o, 2)
	want(t, "files, the oldest first", []string{items[0].Name, items[1].Name}, []string{"a", "b"})
	if items[0].ID != first.ID || !items[0].FromEarlierRun {
		t.Errorf("after a reopen %+v, was %+v", items[0], first)
	}
	if items[1].ID.Spool != first.ID.Spool {
		t.Error("spool id changed with a reopen")
	}
	if items[1].ID.Epoch == first.ID.Epoch {
		t.Error("two runs have the same epoch")
	}
}

func TestClonedOutboxAllocatesDifferentIDs(t *testing.T) {
	d := newOutboxDir(t)
	d.write("a", "1")
	o := d.mustOpen()
	mustFinish(t, o, mustPick(t, o, 1)...)
	mustClose(t, o)
	clone := newOutboxDir(t)
	if err := os.CopyFS(clone.path, os.DirFS(d.path)); err != nil {
		t.Fatal(err)
	}
	seen := map[spool.ID]bool{}
	for _, side := range []outboxDir{d, clone} {
		side.write("new", "same name on both sides")
		it := mustPick(t, side.mustOpen(), 1)[0]
		if seen[it.ID] {
			t.Errorf("id %s was allocated twice", it.ID)
		}
		seen[it.ID] = true
	}
}

func TestOneProcessPerOutbox(t *testing.T) {
	d := newOutboxDir(t)
	o := d.mustOpen()
	if _, err := d.open(); !errors.Is(err, spool.ErrLocked) {
		t.Errorf("second open: %v, want ErrLocked", err)
	}
	mustClose(t, o)
	d.mustOpen()
}

func TestOpenRejectsUnusableOutbox(t *testing.T) {
	elsewhere := t.TempDir()
	type setUp func(*testing.T, outboxDir)
	link := func(elem ...string) setUp {
		return func(t *testing.T, d outboxDir) {
			d.mkdir(elem[:len(elem)-1]...)
			if err := os.Symlink(elsewhere, d.join(elem...)); err != nil {
				t.Skip(err)
			}
		}
	}
	file := spool.ID{Epoch: 1, Seq: firstSeq}.FileName("a")
	fileIn := func(elem ...string) setUp {
		return func(t *testing.T, d outboxDir) {
			d.mkdir(elem...)
			d.write(filepath.Join(append(elem, file)...), "")
		}
	}
	cases := []struct {
		name  string
		setUp setUp
		want  error
	}{
		{"a .relay that is a link", link(".relay"), spool.ErrUnsafe},
		{"a .relay that is a file", func(t *testing.T, d outboxDir) { d.write(".relay", "") }, spool.ErrUnsafe},
		{"queues that are a link", link(".relay", "queues"), spool.ErrUnsafe},
		{"shared files behind a link", link(".relay", "shared"), spool.ErrUnsafe},
		{"dead letters behind a link", link(".relay", "dead"), spool.ErrUnsafe},
		{"files of version 1 behind a link", link(".relay", "old"), spool.ErrUnsafe},
		{"a queue without a spool-id", fileIn(".relay", "queues", testQueue), ErrSpoolID},
		{"claims of version 1 without a spool-id", fileIn(".relay", "claimed"), ErrSpoolID},
		{"dead letters without a spool-id", fileIn(".relay", "dead", testQueue), ErrSpoolID},
		{"a queue with a damaged spool-id", func(t *testing.T, d outboxDir) {
			fileIn(".relay", "queues", testQueue)(t, d)
			d.write(filepath.Join(".relay", "spool-id"), "not an id\n")
		}, ErrSpoolID},
		{"a missing outbox", func(t *testing.T, d outboxDir) { _ = os.Remove(d.path) }, os.ErrNotExist},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			d := newOutboxDir(t)
			c.setUp(t, d)
			if _, err := d.open(); !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
			if des, _ := os.ReadDir(elsewhere); len(des) > 0 {
				t.Errorf("entries were created in the link's target: %v", des)
			}
		})
	}
	if _, err := Open(t.Context(), Config{Dir: t.TempDir(), Config: intake.Config{Ready: "soon"}}); err == nil {
		t.Error("an unknown readiness was accepted")
	}
}

// Otherwise a user who can write to .relay could make the node move files to any directory.
func TestOpenRejectsSymlinkAsQueue(t *testing.T) {
	d, elsewhere := newOutboxDir(t), t.TempDir()
	d.mkdir(".relay", "queues")
	if err := os.Symlink(elsewhere, d.join(".relay", "queues", testQueue)); err != nil {
		t.Skip(err)
	}
	if _, err := d.open(); !errors.Is(err, spool.ErrUnsafe) {
		t.Errorf("got %v, want %v", err, spool.ErrUnsafe)
	}
	if des, _ := os.ReadDir(elsewhere); len(des) > 0 {
		t.Errorf("entries were created in the link's target: %v", des)
	}
}

func TestDamagedSpoolIDOfEmptyOutboxIsReplaced(t *testing.T) {
	d := newOutboxDir(t)
	d.mkdir(".relay")
	d.write(filepath.Join(".relay", "spool-id"), "")
	if o := d.mustOpen(); o.SpoolID() == (spool.SpoolID{}) {
		t.Error("no spool id")
	}
}

func TestRelayDirectoryIsNotWorldAccessible(t *testing.T) {
	skipOnWindows(t, "modes")
	d := newOutboxDir(t)
	d.mustOpen()
	fi, err := os.Stat(d.join(".relay"))
	if err != nil || fi.Mode().Perm()&0o027 != 0 {
		t.Errorf(".relay is %v, %v; others must not read it", fi.Mode(), err)
	}
}

func TestForeignFilesAreCountedAndLeft(t *testing.T) {
	d := newOutboxDir(t)
	for _, name := range []string{"a", "b"} {
		d.write(name, name)
	}
	o := d.mustOpen(mode(intake.Rename))
	mustPick(t, o, 2)
	mustClose(t, o)
	foreign := []string{
		filepath.Join(".relay", "queues", "stray"),
		filepath.Join(".relay", "queues", testQueue, "another"),
		filepath.Join(".relay", "dead", "third"),
		filepath.Join(".relay", "done", "fourth"),
	}
	for _, name := range foreign {
		d.write(name, "not ours")
	}
	o = d.mustOpen()
	mustFinish(t, o, mustTake(t, o)...)
	if s := o.Stats(); s.Claimed != 0 || s.Rejected[intake.Foreign].N != 2 || s.Dead != 0 {
		t.Errorf("stats %+v", s)
	}
	for _, name := range foreign {
		if _, err := os.Stat(d.join(name)); err != nil {
			t.Errorf("a foreign file was removed: %v", err)
		}
	}
}

func TestStatsAfterAReopen(t *testing.T) {
	d := newOutboxDir(t)
	for i := range 50 {
		d.write(strconv.Itoa(i), "x")
	}
	o := d.mustOpen(mode(intake.Rename))
	i := 0
	mustPickWith(t, o, 60, func(intake.File) intake.File {
		if i++; i <= 10 {
			return routeTo("c@x", "c@y") // ten files are in two queues
		}
		return routeTo([]string{"c@x", "c@y"}[i%2])
	})
	claimed := 50
	if o.links.unsupported { // each copy counts
		claimed = 60
	}
	want(t, "claimed", o.Stats().Claimed, claimed)
	mustClose(t, o)
	o = d.mustOpen(mode(intake.Rename))
	want(t, "dequeued after a reopen", len(mustTake(t, o)), 60)
	want(t, "claimed after a reopen", o.Stats().Claimed, claimed)
}

func TestCloseStopsGoroutinesAndRejectsCalls(t *testing.T) {
	before := goleak.IgnoreCurrent()
	d := newOutboxDir(t)
	d.write("a", "1")
	o := d.mustOpen(watched)
	it := mustPick(t, o, 1)[0]
	q := mustQueue(t, o, testQueue)
	f, err := q.Open(it)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(o.Close(), o.Close()); err != nil {
		t.Fatal(err)
	}
	goleak.VerifyNone(t, before)
	if text, err := io.ReadAll(f); err != nil || string(text) != "1" {
		t.Errorf("an open file is unreadable after Close: %q, %v", text, err)
	}
	if err := f.Close(); err != nil {
		t.Error(err)
	}
	ctx, items := t.Context(), []Item{it}
	all := func(Dead) bool { return true }
	for name, call := range map[string]func() error{
		"Pick":       func() error { _, err := o.Pick(ctx, 1, admitAll); return err },
		"Queue":      func() error { _, err := o.Queue("c@z"); return err },
		"Reroute":    func() error { _, _, err := o.Reroute(ctx, q, items, nil); return err },
		"Take":       func() error { _, err := q.Dequeue(ctx, 1); return err },
		"Open":       func() error { _, err := q.Open(it); return err },
		"Move":       func() error { _, _, err := q.Move(ctx, items, q); return err },
		"Finish":     func() error { _, err := q.Finish(ctx, items); return err },
		"Drop":       func() error { _, err := q.Drop(ctx, items); return err },
		"SetAside":   func() error { _, err := q.DeadLetter(ctx, items, []Reason{{}}); return err },
		"EachDead":   func() error { return o.DeadLetters().Each(ctx, AllDead, func(Dead) error { return nil }) },
		"Retry":      func() error { _, err := o.DeadLetters().Retry(ctx, AllDead, all); return err },
		"RemoveDead": func() error { _, err := o.DeadLetters().Remove(ctx, AllDead, all); return err },
	} {
		if err := call(); !errors.Is(err, spool.ErrClosed) {
			t.Errorf("%s after Close: %v, want ErrClosed", name, err)
		}
	}
}

// A retry of dead letters calls Queue.Move, for example.
func TestNestedCallDoesNotDeadlockWithClose(t *testing.T) {
	var g callGate
	if err := g.enter(); err != nil {
		t.Fatal(err)
	}
	closed := make(chan error)
	go func() { closed <- g.close(func() error { return nil }) }()
	for g.enter() == nil { // until close waits for the enclosing call
		g.leave()
		runtime.Gosched()
	}
	g.leave()
	if err := <-closed; err != nil {
		t.Fatal(err)
	}
	if err := g.enter(); !errors.Is(err, spool.ErrClosed) {
		t.Errorf("call after close: %v, want ErrClosed", err)
	}
}
