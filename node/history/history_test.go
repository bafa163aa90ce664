package history

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
)

// mustOpen opens a history on a machine that never restarts, unless an option says otherwise.
func mustOpen(t testing.TB, dir string, limit int64, options ...func(*Config)) (*Log, *nodetest.Log) {
	t.Helper()
	logged := &nodetest.Log{}
	cfg := Config{
		Dir: dir, LimitBytes: limit, FreeBytes: func() int64 { return math.MaxInt64 }, Logger: slog.New(slog.NewTextHandler(logged, nil)),
		bootID: func() string { return "1" },
	}
	for _, set := range options {
		set(&cfg)
	}
	l, err := Open(cfg)
	if err == nil {
		err = l.flush(t.Context()) // on a busy machine, Open may return before its writes
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { mustClose(t, l) })
	return l, logged
}

func mustClose(t testing.TB, l *Log) {
	t.Helper()
	if err := l.Close(); err != nil {
		t.Error(err)
	}
}

func mustFind(t testing.TB, l *Log, name string) Found {
	t.Helper()
	found, err := l.Find(t.Context(), Query{Name: name, Limit: 100})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

var noon = time.Date(2026, 7, 1, 12, 0, 0, 1000, time.UTC)

func event(name string) Event { return Event{At: noon, Kind: Delivered, Name: name, Size: 1} }

func TestFindReturnsEventsUnchanged(t *testing.T) {
	dir := t.TempDir()
	l, _ := mustOpen(t, dir, 1<<20)
	whole := Event{
		At: noon, Kind: Delivered, Name: "a.json", As: "a~2.json", ID: "id-1", Size: 12, SHA: spool.Digest{1}, Spool: "out",
		Queue: "c@c1", To: "c@c2", Peer: "n2", Taken: noon.Add(-time.Second), Attempts: 3, Reason: "it was away",
		Verified: true, Sender: "shop", Token: "0123", Hops: "x, y", Repeated: true, Saved: 5, Until: noon.Add(time.Second),
	}
	l.Add([]Event{whole, event("b.json"), event("xa.json")})
	for _, name := range []string{whole.Name, whole.As, whole.ID} {
		if got := mustFind(t, l, name); !slices.Equal(got.Events, []Event{whole}) || !got.Since.Equal(noon) || DroppedEvents(got.Gaps) != 0 || got.More {
			t.Errorf("%s: %+v", name, got)
		}
	}
	for _, name := range []string{"a", "json", "name", "out", "delivered", "", "*"} {
		if got := mustFind(t, l, name); len(got.Events) > 0 {
			t.Errorf("%q: %+v", name, got)
		}
	}
	info, err := os.Stat(filepath.Join(dir, "00000001.log"))
	if err != nil || info.Mode().Perm()&^0o600 != 0 {
		t.Errorf("%v, %v: others may read the names of files", info, err)
	}
}

// Every event stays on one line, whatever its name contains.
func TestSpecialCharactersInNamesAreEscaped(t *testing.T) {
	l, _ := mustOpen(t, t.TempDir(), 1<<20)
	names := []string{
		"a\nb", "a\",\"event\":\"missed\",\"size\":7,\"x\":\"", `back\slash`, "<script>alert(1)</script>&amp;", "ünï", "\u2028", "a\x00b", "\x7f", "{}",
	}
	for _, name := range names {
		l.Add([]Event{event(name)})
	}
	l.Add([]Event{event("\xff\xfe.json")})
	for _, name := range names {
		if got := mustFind(t, l, name); len(got.Events) != 1 || got.Events[0].Name != name || DroppedEvents(got.Gaps) != 0 {
			t.Errorf("%q: %+v", name, got)
		}
	}
	if lines := count(t, l); lines != len(names)+4 { // with the three lines that start a segment
		t.Errorf("%d lines for %d events", lines, len(names))
	}
}

func count(t *testing.T, l *Log) (lines int) {
	for _, one := range l.files.all() {
		text, err := readSegment(l.files.path(one.number), nil)
		if err != nil {
			t.Fatal(err)
		}
		lines += strings.Count(string(text), "\n")
	}
	return lines
}

func TestRestartKeepsTheHistoryAndSkipsATruncatedLine(t *testing.T) {
	dir := t.TempDir()
	l, _ := mustOpen(t, dir, 1<<20)
	l.Add([]Event{event("a"), event("b")})
	mustClose(t, l)
	file := filepath.Join(dir, "00000001.log")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for cut := len(text) - 1; cut > len(text)-20; cut -= 3 {
		dir := t.TempDir()
		nodetest.MustWrite(t, filepath.Join(dir, "00000001.log"), string(text[:cut]))
		l, _ = mustOpen(t, dir, 1<<20)
		l.Add([]Event{event("c")})
		for name, want := range map[string]int{"a": 1, "b": 0, "c": 1} {
			if got := mustFind(t, l, name); len(got.Events) != want && (name != "b" || cut != len(text)-1) {
				t.Errorf("cut at %d of %d, %s: %+v", cut, len(text), name, got)
			}
		}
		mustClose(t, l)
	}
}

// Without a retention time, the history is limited only by size, and the writer still wakes after a long idle period.
func TestEventsDoNotExpire(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		l, _ := mustOpen(t, dir, 1<<20)
		for range 3 {
			l.Add([]Event{{At: time.Now(), Kind: Received, Name: "a"}})
			time.Sleep(400 * 24 * time.Hour)
		}
		got := mustFind(t, l, "a")
		if len(got.Events) != 3 || !got.Since.Equal(got.Events[0].At) || got.Events[2].At.Sub(got.Since) != 800*24*time.Hour {
			t.Errorf("%+v", got)
		}
	})
}

func TestOldestSegmentsAreRemovedAtTheLimit(t *testing.T) {
	const limit = 64 << 10
	dir := t.TempDir()
	l, _ := mustOpen(t, dir, limit)
	for i := range 3000 {
		e := event(fmt.Sprint(i))
		e.At = noon.Add(time.Duration(i) * time.Second)
		l.Add([]Event{e})
		if i%10 == 0 {
			mustFind(t, l, "") // flushes the events
		}
	}
	if got := mustFind(t, l, "2999"); len(got.Events) != 1 || !got.Since.After(noon) {
		t.Errorf("the newest: %+v", got)
	}
	if got := mustFind(t, l, "0"); len(got.Events) != 0 {
		t.Errorf("the oldest: %+v", got)
	}
	if size := sizeOf(t, dir); size > limit || size < limit/2 {
		t.Errorf("%d bytes, want about %d", size, limit)
	}
	mustClose(t, l)
	l, _ = mustOpen(t, dir, limit/4)
	if size := sizeOf(t, dir); size > limit/4 {
		t.Errorf("%d bytes after a start with a limit of %d", size, limit/4)
	}
	mustClose(t, l)
	if l, err := Open(Config{Dir: dir}); l != nil || err != nil {
		t.Errorf("%v, %v", l, err)
	}
	if _, err := os.Stat(dir); err == nil {
		t.Error("the disabled history was not removed")
	}
}

func sizeOf(t *testing.T, dir string) (size int64) {
	t.Helper()
	err := filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			info, infoErr := d.Info()
			if infoErr != nil {
				return infoErr
			}
			size += info.Size()
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return size
}

func TestOnlyTheLatestOfManyAreReturned(t *testing.T) {
	l, _ := mustOpen(t, t.TempDir(), 64<<10)
	for i := range 300 {
		e := event("same")
		e.Attempts = i + 1
		l.Add([]Event{e})
		mustFind(t, l, "")
	}
	got, err := l.Find(t.Context(), Query{Name: "same", Limit: 100})
	if err != nil || !got.More || len(got.Events) != 100 || got.Events[0].Attempts != 201 || got.Events[99].Attempts != 300 {
		t.Errorf("%v, more %v, %d events", err, got.More, len(got.Events))
	}
}

// While the disk is unwritable, events are dropped and counted, and the failure is logged once. Find
// reports the count even after the disk works again.
func TestUnwritableEventsAreCountedAsMissed(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "history")
	l, logged := mustOpen(t, dir, 1<<20)
	if err := errors.Join(l.files.close(), l.files.trim(0, 0), os.RemoveAll(dir)); err != nil {
		t.Fatal(err)
	}
	nodetest.MustWrite(t, dir, "in the way")
	for range 3 {
		l.Add([]Event{event("a"), event("b")})
		mustFind(t, l, "a")
	}
	if got := mustFind(t, l, "a"); DroppedEvents(got.Gaps) != 6 || l.Fault() == "" {
		t.Errorf("%+v, fault %q", got, l.Fault())
	}
	if n := logged.Count("cannot write"); n != 1 {
		t.Errorf("logged %d times", n)
	}
	if err := os.Remove(dir); err != nil {
		t.Fatal(err)
	}
	l.Add([]Event{event("c")})
	for range 2 {
		if got := mustFind(t, l, "c"); DroppedEvents(got.Gaps) != 6 || len(got.Events) != 1 || l.Fault() != "" {
			t.Errorf("%+v, fault %q", got, l.Fault())
		}
		mustClose(t, l)
		l, _ = mustOpen(t, dir, 1<<20)
	}
}

// A blocked writer does not block Add.
func TestAddNeverWaits(t *testing.T) {
	l := &Log{batches: make(chan batch, 2)}
	for range 5 {
		l.Add([]Event{event("a"), event("b")})
	}
	if l.pending.Events != 6 || l.waiting.Load() != 4 {
		t.Errorf("missed %d, waiting %d", l.pending.Events, l.waiting.Load())
	}
	l = &Log{batches: make(chan batch, 2)}
	l.Add(make([]Event, maxWaiting+1))
	if l.pending.Events != maxWaiting+1 || l.waiting.Load() != 0 {
		t.Errorf("missed %d, waiting %d", l.pending.Events, l.waiting.Load())
	}
	l = nil
	l.Add([]Event{event("a")})
	if got := mustFind(t, l, "a"); len(got.Events) != 0 {
		t.Errorf("%+v", got)
	}
}

// BenchmarkAdd measures the cost of an event to the caller and the writer.
func BenchmarkAdd(b *testing.B) {
	l, _ := mustOpen(b, b.TempDir(), 64<<20)
	b.ReportAllocs()
	for i := 0; i < b.N; i += 64 {
		events := make([]Event, 64)
		for i := range events {
			events[i] = Event{At: noon, Kind: Delivered, Name: "0001.json", ID: "3f0c8a52-0a1b-4c3d-8e4f-5a6b7c8d9e0f.00c0ffee00c0ffee.2a", Taken: noon, SHA: spool.Digest{1}}
		}
		l.Add(events)
	}
}

// BenchmarkFind searches a history of the default size.
func BenchmarkFind(b *testing.B) {
	l, _ := mustOpen(b, b.TempDir(), 64<<20)
	for i := range 220_000 {
		e := event(fmt.Sprintf("%06d.json", i))
		e.ID, e.SHA, e.Spool, e.Queue = "3f0c8a52-0a1b-4c3d-8e4f-5a6b7c8d9e0f.00c0ffee00c0ffee.2a", spool.Digest{1}, "out", "orders@orders_1"
		l.Add([]Event{e})
		if i%1000 == 0 {
			_ = l.flush(context.Background())
		}
	}
	for b.Loop() {
		if got := mustFind(b, l, "000000.json"); DroppedEvents(got.Gaps) > 0 {
			b.Fatal(got)
		}
	}
}

func TestLatestSpansSegments(t *testing.T) {
	l, _ := mustOpen(t, t.TempDir(), 1<<16)
	for i := range 300 {
		l.Add([]Event{event(fmt.Sprintf("f%03d", i))})
	}
	for _, limit := range []int{0, 1, 100} {
		got, err := l.Latest(t.Context(), limit)
		if err != nil || len(got) != limit {
			t.Fatalf("%d events (%v), want %d", len(got), err, limit)
		}
		for i, e := range got {
			if want := fmt.Sprintf("f%03d", 300-limit+i); e.Name != want {
				t.Errorf("%d: %s, want %s", i, e.Name, want)
			}
		}
	}
}

// New events replace the oldest ones.
func TestHistoryDoesNotGrowWithoutFreeSpace(t *testing.T) {
	dir, free := t.TempDir(), int64(1<<30)
	l, _ := mustOpen(t, dir, 1<<20, func(c *Config) { c.FreeBytes = func() int64 { return free } })
	fill := func(name string) int64 {
		for range 5 {
			l.Add(slices.Repeat([]Event{event(name)}, 900)) // about a segment
			mustFind(t, l, name)
		}
		return sizeOf(t, dir)
	}
	full := fill("a")
	free = 1
	if got := fill("b"); got > full+l.files.segmentLimit {
		t.Errorf("the history grew from %d to %d bytes", full, got)
	}
	if got := mustFind(t, l, "b"); len(got.Events) != 100 || DroppedEvents(got.Gaps) != 0 || l.Missed() != 0 {
		t.Errorf("%d events, missed %d", len(got.Events), DroppedEvents(got.Gaps))
	}
}
