package intake

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestFindUsesCapacityThatThePassLeaves(t *testing.T) {
	var names []string
	for i := range 16 {
		names = append(names, fmt.Sprint("f", i))
	}
	f, _ := newFinder(t, Config{Ready: Quiet, Settle: time.Hour}, names...)
	if got := find(t, f); len(got) > 0 {
		t.Fatalf("found %v", got)
	}
	for _, file := range f.observed.files {
		file.due, file.since = time.Now(), time.Now().Add(-time.Hour)
	}
	f.Rescan() // reserves a quarter of the Find for the pass
	if ready, _, err := f.Find(t.Context(), 8, admitAll); len(ready) != 8 || err != nil {
		t.Errorf("found %d files, %v, want 8", len(ready), err)
	}
}

func TestFileThatNeverSettlesDoesNotBlockThePass(t *testing.T) {
	bounds := DefaultBounds
	bounds.Observe = 1
	f, _ := newFinder(t, Config{Ready: Quiet, Settle: time.Hour, Bounds: bounds}, "a", "b")
	if _, more, err := f.Find(t.Context(), 8, admitAll); err != nil || more {
		t.Fatalf("more %v, %v: the pass must wait while the observed set is full", more, err)
	}
	var first string
	for name, file := range f.observed.files {
		first, file.checks, file.due = name, maxChecks, time.Now()
	}
	find(t, f)
	if f.observed.files[first] != nil || len(f.observed.files) != 1 {
		t.Errorf("observing %v, want only the other file", f.observed.files)
	}
}

func TestTemporaryNameIsStuckAfterTenMinutes(t *testing.T) {
	f, _ := newFinder(t, Config{}, "a.part")
	find(t, f)
	changed := f.Stats().Oldest
	if s := f.records.stats(changed.Add(10*time.Minute - 1)); s.Waiting[AwaitsRename].N != 1 || len(s.Rejected) != 0 {
		t.Errorf("before: %+v", s)
	}
	if s := f.records.stats(changed.Add(10 * time.Minute)); s.Rejected[NotRenamed] != (Count{1, "a.part", changed}) || len(s.Waiting) != 0 {
		t.Errorf("after: %+v", s)
	}
}

func TestReasonOfUnchangedFileSurvivesNextPass(t *testing.T) {
	rs := newReasonRecords(8)
	at := time.Now()
	rs.put("a", reasonRecord{Reason: Unreadable(os.ErrPermission), at: at}, false)
	rs.beginPass()
	rs.put("a", reasonRecord{Reason: Settling, at: at}, true) // the pass restarts the settle time
	rs.endPass()
	if s := rs.stats(at); s.Rejected[Unreadable(os.ErrPermission)].N != 1 {
		t.Errorf("unexpected result: %+v", s)
	}
	rs.put("a", reasonRecord{Reason: Settling, at: at.Add(1)}, true)
	if s := rs.stats(at); s.Waiting[Settling].N != 1 {
		t.Errorf("after the file changed: %+v", s)
	}
}

func TestEventQueueKeepsOrderAndLastEventPerName(t *testing.T) {
	q := eventQueue{max: 3, moved: map[string]bool{}}
	for _, e := range []struct {
		name          string
		movedIn, wake bool
	}{{"a", true, true}, {".hidden", true, false}, {"b", true, true}, {"a", false, true}} {
		if got := q.add(e.name, e.movedIn); got != e.wake {
			t.Errorf("%s: wake %v", e.name, got)
		}
	}
	if q.len() != 2 {
		t.Errorf("%d names", q.len())
	}
	if name, movedIn, ok := q.next(); name != "a" || movedIn || !ok {
		t.Errorf("first %s, moved in %v", name, movedIn)
	}
	for _, name := range []string{"c", "d", "e"} { // one too many
		q.add(name, true)
	}
	if _, _, ok := q.next(); ok {
		t.Error("names were kept after an overflow, although their events are unreliable")
	}
	if q.len() == 0 {
		t.Error("the queue is empty, although names were dropped")
	}
	if !q.takeLost() || q.takeLost() {
		t.Error("the overflow was not reported exactly once")
	}
}

// A file that was renamed in may have been modified since, and that event may be among the lost ones.
func TestRenameEventsAreDistrustedAfterOverflow(t *testing.T) {
	needLinux(t)
	f, dir := newFinder(t, Config{Watch: true, Grace: time.Hour})
	find(t, f)
	write(t, dir, ".making")
	rename(t, dir, ".making", "a")
	ready, _, err := f.Find(t.Context(), 1, admitAll)
	if len(ready) != 1 || err != nil {
		t.Fatalf("%d files, %v", len(ready), err)
	}
	f.ClaimFailed(ready[0], errors.New("disk full")) // makes the Finder observe the file
	f.events.overflow()
	for _, file := range f.observed.files {
		file.due = time.Now()
	}
	if got := find(t, f); len(got) > 0 || f.Stats().Unclaimed != 1 {
		t.Errorf("found %v, %+v", got, f.Stats())
	}
}

func TestEventQueueOverflowStartsPass(t *testing.T) {
	needLinux(t)
	bounds := DefaultBounds
	bounds.Events = 4
	f, dir := newFinder(t, Config{Watch: true, Bounds: bounds})
	find(t, f)
	for i := range 50 {
		write(t, dir, ".making")
		if err := os.Rename(filepath.Join(dir, ".making"), filepath.Join(dir, fmt.Sprint("f", i))); err != nil {
			t.Fatal(err)
		}
	}
	f.watch.drain()
	if n := len(f.events.moved); n > 4 {
		t.Errorf("%d names kept", n)
	}
	if find(t, f); f.records.pass != 2 {
		t.Errorf("%d passes, want a second one", f.records.pass)
	}
}

// The event of a file that was put back is ignored, so a pass must not skip the file for that event.
func TestPassFindsFilePutBackWhileObservedSetWasFull(t *testing.T) {
	needLinux(t)
	bounds := DefaultBounds
	bounds.Observe = 1
	f, dir := newFinder(t, Config{Watch: true, Grace: time.Hour, Bounds: bounds})
	find(t, f)
	write(t, dir, "a")
	find(t, f) // fills the observed set
	for _, name := range []string{"b", "c", "d", "back"} {
		write(t, dir, ".making")
		if err := os.Rename(filepath.Join(dir, ".making"), filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	st, err := f.dir.Stat("back")
	if err != nil {
		t.Fatal(err)
	}
	f.PutBack(&File{Name: "back", Stat: st}, st, HasWriter, nil)
	if err := os.Remove(filepath.Join(dir, "a")); err != nil {
		t.Fatal(err)
	}
	f.observed.files["a"].due = time.Now()
	if ready, _, err := f.Find(t.Context(), 4, admitAll); len(ready) != 3 || err != nil { // the event of back stays pending
		t.Fatalf("%d files, %v", len(ready), err)
	}
	find(t, f)
	if f.observed.files["back"] == nil {
		t.Errorf("the file is not observed again: %+v", f.Stats())
	}
}

// No event reports the close of a file on some file systems, so the first checks decide its latency.
func TestOpenFileIsCheckedSoonAtFirst(t *testing.T) {
	ck := checker{cfg: &Config{}}
	for checks, most := range []time.Duration{100, 100, 200, 400, 800, 1000, 1000, 1000} {
		if _, after := ck.backoff(&File{checks: checks}, HasWriter); after <= 0 || after > most*time.Millisecond {
			t.Errorf("the pause after %d checks is %v, want at most %v", checks, after, most*time.Millisecond)
		}
	}
}

func TestFindLimitsTheRecipientsOfItsFiles(t *testing.T) {
	f, _ := newFinder(t, Config{Ready: Rename}, "a", "b", "c")
	toMany := func(File) File { return File{To: make([]Recipient, maxRecipients/2)} }
	if ready, more, err := f.Find(t.Context(), 8, toMany); len(ready) != 2 || !more || err != nil {
		t.Errorf("found %d files, more %v, %v; want 2 and more", len(ready), more, err)
	}
}
