package history

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

func hour(n int) time.Time { return noon.Add(time.Duration(n) * time.Hour) }

// received returns the event of a file that was published n hours after noon.
func received(n int) Event {
	return Event{At: hour(n), Kind: Received, Name: fmt.Sprint(n), ID: fmt.Sprint("id-", n), Spool: "c1", Queue: "c@c1"}
}

// segmentText returns a segment in the form of version 0.4.0 with the events of the given hours.
func segmentText(hours ...int) string {
	text := []byte(header)
	for _, n := range hours {
		e := received(n)
		text = e.appendTo(text)
	}
	return string(text)
}

// mustWriteSegments returns a directory with the given segments, numbered from 1. "-" leaves a number out.
func mustWriteSegments(t *testing.T, texts ...string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	for i, text := range texts {
		if text != "-" {
			nodetest.MustWrite(t, filepath.Join(dir, fmt.Sprintf("%08d.log", i+1)), text)
		}
	}
	return dir
}

// mustCopy returns a copy of a history as a kill would leave it.
func mustCopy(t *testing.T, dir string) string {
	t.Helper()
	to := t.TempDir()
	if err := os.CopyFS(to, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	return to
}

// listed returns the names of the deliveries from one hour to another, and whether there is a gap.
func listed(t *testing.T, l *Log, since, until int) (names string, hasGap bool) {
	t.Helper()
	page := mustList(t, l, Selection{Since: hour(since), Until: hour(until), Matches: everything}, 2)
	var all []string
	for _, e := range page.Events {
		all = append(all, e.Name)
	}
	return strings.Join(all, " "), len(page.Gaps) > 0
}

func wantListed(t *testing.T, l *Log, since, until int, names string, hasGap bool) {
	t.Helper()
	if gotNames, gotGap := listed(t, l, since, until); gotNames != names || gotGap != hasGap {
		t.Errorf("hours %d to %d: got %q and gap %t, want %q and gap %t", since, until, gotNames, gotGap, names, hasGap)
	}
}

func TestBadSegmentIsAGapAndHidesNoOther(t *testing.T) {
	whole := segmentText(4, 5)
	for name, c := range map[string]struct{ middle, next, names string }{
		"empty":                   {"", "", ""},
		"missing":                 {"-", "", ""},
		"zeros":                   {strings.Repeat("\x00", 100_000), "", ""},
		"torn":                    {whole[:len(whole)-9], "", "4 "},
		"cut at a line":           {segmentText(4), fmt.Sprintln(followsPrefix + fmt.Sprint(len(whole))), "4 "},
		"hole":                    {segmentText(4) + "\x00\x00\x00\n" + segmentText(6)[len(header):], "", "4 6 "},
		"zeros instead of header": {"\x00\x00\x00\n" + segmentText(6)[len(header):], "", "6 "},
		"later format":            {`{"history":2}` + "\n" + whole[len(header):], "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			dir := mustWriteSegments(t, segmentText(0, 1, 2), c.middle, header+c.next+segmentText(8, 9, 10)[len(header):])
			l, _ := mustOpen(t, dir, 1<<20)
			l.Record([]Event{received(11)})
			wantListed(t, l, 0, 12, "0 1 2 "+c.names+"8 9 10 11", true)
			wantListed(t, l, 5, 6, "", true)
			wantListed(t, l, 0, 1, "0", false)
			wantListed(t, l, 9, 12, "9 10 11", false)
			if len(mustFind(t, l, "0").Events) != 1 || len(mustFind(t, l, "11").Events) != 1 {
				t.Error("Find misses events of other segments")
			}
			if unreadable := name == "later format"; (l.Damage() != "") != unreadable {
				t.Errorf("Damage is %q", l.Damage())
			}
		})
	}
}

// Version 0.4.0 appended an empty line and its events to a segment that a power cut had left empty.
func TestSegmentWithoutHeaderIsListed(t *testing.T) {
	l, _ := mustOpen(t, mustWriteSegments(t, segmentText(0), "\n"+segmentText(1, 2)[len(header):]), 1<<20)
	l.Record([]Event{received(3)})
	if names, _ := listed(t, l, 0, 4); names != "0 1 2 3" {
		t.Errorf("got %q", names)
	}
}

func TestOnlyARestartOfTheMachineLeavesAGap(t *testing.T) {
	tier.Quick(t, "A true record")
	dir := t.TempDir()
	l, _ := mustOpen(t, dir, 1<<20)
	l.Record([]Event{received(0), received(2)})
	if err := l.flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	killed, cut := mustCopy(t, dir), mustCopy(t, dir)
	mustClose(t, l)
	rebooted := func(c *Config) { c.bootID = func() string { return "2" } }

	l, _ = mustOpen(t, killed, 1<<20)
	wantListed(t, l, 0, 9, "0 2", false)
	l, _ = mustOpen(t, dir, 1<<20, rebooted)
	wantListed(t, l, 0, 9, "0 2", false)
	for start := range 2 {
		l, logged := mustOpen(t, cut, 1<<20, rebooted)
		wantListed(t, l, 0, 1, "0", false)
		wantListed(t, l, 5, 6, "", true)
		gaps := mustList(t, l, Selection{Matches: everything}, 9).Gaps
		if len(gaps) != 1 || gaps[0].Cause != causePowerCut || logged.Count("may lack events") != 1-start {
			t.Errorf("start %d: %+v", start, gaps)
		}
		if after := mustList(t, l, Selection{Since: time.Now(), Matches: everything}, 9).Gaps; len(after) > 0 {
			t.Errorf("the gap has no end: %+v", after)
		}
		mustClose(t, l)
	}
}

func TestReconcileWritesOnlyMissingEvents(t *testing.T) {
	l, _ := mustOpen(t, mustWriteSegments(t, segmentText(0, 1, 2)), 1<<20)
	early, reused, undated := received(2), received(0), received(1)
	early.At, reused.At, undated.At = early.At.Add(-time.Second), hour(4), time.Time{}
	for range 2 {
		l.Reconcile(received(1), []Event{received(3), early, reused, undated, received(-5)})
		wantListed(t, l, -9, 24*365*50, "0 1 2 3 0", false)
	}
	l.Reconcile(early, nil)
	wantListed(t, l, 0, 3, "0 1 2", false)
}

func TestReconcileReportsLostEventsOnce(t *testing.T) {
	dir := mustWriteSegments(t, segmentText(0, 1, 2))
	for range 2 {
		l, _ := mustOpen(t, dir, 1<<20)
		l.Reconcile(received(5), []Event{received(7)})
		wantListed(t, l, 0, 1, "0", false)
		wantListed(t, l, 3, 4, "", true)
		wantListed(t, l, 6, 9, "7", false)
		if gaps := mustList(t, l, Selection{Matches: everything}, 9).Gaps; len(gaps) != 1 {
			t.Errorf("%+v", gaps)
		}
		mustClose(t, l)
	}
}

// The disk hung from hour 2 until a kill. The first inbox to recover had only one file, near the end.
func TestRecoveredEventOfAnotherInboxShortensNoGap(t *testing.T) {
	l, _ := mustOpen(t, mustWriteSegments(t, segmentText(0, 1, 2)), 1<<20)
	l.Reconcile(received(1), []Event{received(8)})
	l.Reconcile(received(9), nil)
	wantListed(t, l, 0, 1, "0", false)
	wantListed(t, l, 4, 5, "", true)
}

// The second segment begins with an event that Reconcile has written long after its time.
func TestGapOfATornSegmentLastsUntilItsSuccessorBegan(t *testing.T) {
	whole := segmentText(0, 1, 5)
	next := header + sincePrefix + string(formatTime(hour(6))) + "\n" + segmentText(2, 7)[len(header):]
	l, _ := mustOpen(t, mustWriteSegments(t, whole[:len(whole)-9], next), 1<<20)
	wantListed(t, l, 5, 6, "", true)
	wantListed(t, l, 7, 8, "7", false)
}

func TestOverlappingGapsWithOneCauseAreMerged(t *testing.T) {
	var gaps []Gap
	for _, g := range []Gap{{hour(1), hour(3), causeDamage, 1}, {hour(2), hour(4), causeLedger, 0}, {hour(0), hour(2), causeDamage, 2}, {hour(5), hour(6), causeDamage, 0}} {
		gaps = addGap(gaps, g)
	}
	if want := []Gap{{hour(0), hour(3), causeDamage, 3}, {hour(2), hour(4), causeLedger, 0}, {hour(5), hour(6), causeDamage, 0}}; !slices.Equal(gaps, want) {
		t.Errorf("got %q, want %q", gaps, want)
	}
}

func TestHistoryIsFromTheStartOnlyIfNothingPrecedesIt(t *testing.T) {
	first := func(c *Config) { c.FirstStart = true }
	for name, c := range map[string]struct {
		option func(*Config)
		use    func(*testing.T, *Log)
		want   bool
	}{
		"new node":      {first, func(*testing.T, *Log) {}, true},
		"enabled later": {func(*Config) {}, func(*testing.T, *Log) {}, false},
		"replacement":   {first, func(_ *testing.T, l *Log) { l.Succeed() }, false},
		"older inbox":   {first, func(_ *testing.T, l *Log) { l.Reconcile(received(0), nil) }, false},
		"expired":       {first, func(t *testing.T, l *Log) { addSeconds(t, l, 500) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			l, _ := mustOpen(t, dir, 32<<10, c.option)
			c.use(t, l)
			for start := range 2 {
				if got := mustList(t, l, Selection{Matches: everything}, 1000).FromStart; got != c.want {
					t.Errorf("start %d: got %t", start, got)
				}
				mustClose(t, l)
				l, _ = mustOpen(t, dir, 32<<10)
			}
		})
	}
}

func TestRecordWaitsForTheWriterUnlessItHangs(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		l, _ := mustOpen(t, dir, 1<<20)
		hang := func(d time.Duration) { l.enqueue(batch{prepare: func() []Event { <-time.After(d); return nil }}) }
		hang(writeTimeout / 2)
		l.Record([]Event{received(0)})
		if text, err := os.ReadFile(l.files.path(1)); err != nil || !strings.Contains(string(text), "id-0") {
			t.Errorf("Record has returned before the write: %v", err)
		}
		hang(time.Hour)
		began := time.Now()
		for n := range 3 {
			l.Record([]Event{received(1 + n)})
		}
		if waited := time.Since(began); waited != writeTimeout || l.Fault() == "" {
			t.Errorf("waited %s; fault %q", waited, l.Fault())
		}
		if wantListed(t, l, 0, 9, "0 1 2 3", false); l.Fault() != "" {
			t.Errorf("fault %q", l.Fault())
		}
	})
}

// Each segment hides an event that is out of order, which shows whether a listing has read the segment.
func TestListingReadsOnlyTheSegmentsNearThePeriod(t *testing.T) {
	var texts []string
	for n := 0; n < 20; n += 2 {
		texts = append(texts, segmentText(n, 99, n+1))
	}
	l, _ := mustOpen(t, mustWriteSegments(t, texts...), 1<<20)
	wantListed(t, l, 99, 100, "99", false) // only the last segment, which has no end
	wantListed(t, l, 8, 11, "8 9 10", false)
}

func TestClockThatIsSetBackHidesNoEvent(t *testing.T) {
	l, _ := mustOpen(t, t.TempDir(), 16<<10) // about seven events per segment
	var hours []int
	for n := 100; n < 140; n++ {
		if hours = append(hours, n); n%9 == 0 {
			hours = append(hours, n-100)
		}
	}
	var events []Event
	for _, n := range hours {
		events = append(events, received(n))
	}
	l.Record(events[:20])
	for i := range events[20:] {
		l.Record(events[20+i:][:1])
	}
	for _, n := range hours {
		wantListed(t, l, n, n+1, fmt.Sprint(n), false)
	}
}

func TestFindContinuesWhereItsTimeRanOut(t *testing.T) {
	l, _ := mustOpen(t, mustWriteSegments(t, segmentText(1, 9), segmentText(6, 9), segmentText(3, 9), segmentText(3, 9), segmentText(8, 9)), 1<<20)
	late, cancel := context.WithCancel(t.Context())
	cancel()
	var found []int
	for q := (Query{Name: "9", Limit: 9}); len(found) < 9; {
		got := l.find(late, q)
		if found, q.Before = append(found, len(got.Events)), got.Continue; got.Continue.IsZero() {
			break
		}
	}
	if !slices.Equal(found, []int{1, 1, 2, 1}) {
		t.Errorf("events per search: %v", found)
	}
}
