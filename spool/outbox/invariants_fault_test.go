//go:build unix

package outbox

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

const queueA, queueB = "c@a", "c@b"

func toA(intake.File) intake.File { return intake.File{To: []intake.Recipient{{Queue: queueA}}} }

func toBoth(intake.File) intake.File {
	return intake.File{To: []intake.Recipient{{Queue: queueA, Fixed: true}, {Queue: queueB, Fixed: true}}}
}

// pickAll claims all files in the outbox.
func (m *simulation) pickAll(admit func(intake.File) intake.File) {
	m.t.Helper()
	m.o.Rescan()
	for more := true; more; {
		var err error
		more, err = m.o.Pick(m.t.Context(), 512, admit)
		m.must(err)
	}
}

// take dequeues up to n files and also returns their names.
func (m *simulation) take(queue string, n int) ([]Item, []string) {
	m.t.Helper()
	q, err := m.o.Queue(queue)
	m.must(err)
	items, err := q.Dequeue(m.t.Context(), n)
	m.must(err)
	var names []string
	for _, it := range items {
		names = append(names, it.Name)
	}
	return items, names
}

func (m *simulation) wantNames(what string, got []string, want ...string) {
	m.t.Helper()
	if !slices.Equal(got, want) {
		m.t.Errorf("%s: %v, want %v", what, got, want)
	}
}

func (m *simulation) finishAll(queue string, items []Item) {
	m.t.Helper()
	q, err := m.o.Queue(queue)
	m.must(err)
	errs, err := q.Finish(m.t.Context(), items)
	m.must(errors.Join(append(errs, err)...))
}

// A machine without a hardware clock starts in 1970 until it is synchronized. A clock can also go back.
func TestClockJumpAffectsNeitherOrderNorWatermarks(t *testing.T) {
	m := newSimulation(t, 0)
	today := time.Now()
	var reported []spool.Watermark
	var all []string
	for run, clock := range []time.Time{time.Unix(5, 0), today, time.Unix(9, 0), today.Add(-time.Hour)} {
		m.must(m.open())
		m.o.ids.now = func() time.Time { return clock }
		for i, jump := range []time.Duration{0, 50 * 365 * 24 * time.Hour, -time.Hour} {
			clock = clock.Add(jump)
			name := fmt.Sprintf("r%d.%d", run, i)
			m.write(name, "one")
			m.pickAll(toA)
			all = append(all, name)
		}
		items, names := m.take(queueA, 100)
		if run == 0 {
			m.wantNames("in a run", names, all...)
		}
		for _, it := range items {
			if age := time.Since(it.Since); !it.FromEarlierRun && (age < -time.Second || age > time.Minute) {
				t.Errorf("%s is %v old", it.Name, age)
			}
			for _, mark := range reported {
				if mark.Epoch == it.ID.Epoch && it.ID.Seq <= mark.Seq {
					t.Errorf("run %d: watermark %+v has passed %s", run, mark, it.Name)
				}
			}
		}
		// The files of this run come last, regardless of the clock in earlier runs.
		if n := len(names); run > 0 && !slices.Equal(names[n-3:], all[len(all)-3:]) {
			t.Errorf("run %d: %v", run, names)
		}
		q, _ := m.o.Queue(queueA)
		reported = append(reported, watermarksOf(q, true)...)
		first := slices.IndexFunc(items, func(it Item) bool { return it.Name == all[0] })
		m.finishAll(queueA, items[first:first+1])
		all = slices.DeleteFunc(all, func(name string) bool { return name == all[0] })
		reported = append(reported, watermarksOf(q, true)...)
		m.close()
	}
}

// Files enter and leave a queue during a scan. No file may be forgotten or passed by a watermark.
func TestScanAccountsForConcurrentChanges(t *testing.T) {
	m := newSimulation(t, 1) // two names in memory, and scans pause after three
	m.must(m.open())
	left := map[string]bool{}
	n := 0
	add := func() {
		for range 7 {
			name := fmt.Sprintf("f%04d", n)
			n++
			left[name] = true
			m.write(name, "one")
		}
		m.pickAll(toA)
	}
	add()
	q, err := m.o.Queue(queueA)
	m.must(err)
	for round := 0; len(left) > 0; round++ {
		if round < 30 {
			add()
		}
		if round > 1000 {
			t.Fatalf("%d files are left, the queue reports %+v", len(left), q.Depth())
		}
		if got := q.Len(); got < len(left) {
			t.Fatalf("the queue counts %d files, there are %d", got, len(left))
		}
		items, _ := m.take(queueA, 1+round%5)
		for _, mark := range watermarksOf(q, true) {
			des, err := os.ReadDir(q.dir.Path())
			m.must(err)
			for _, de := range des {
				if epoch, seq, name, _ := spool.CutFileName(de.Name()); epoch == mark.Epoch && seq <= mark.Seq {
					t.Fatalf("watermark %+v has passed %s", mark, name)
				}
			}
		}
		if len(items) > 1 { // return one file, move one, and deliver the rest
			q.Return(items[0])
			moved, _, err := q.Move(t.Context(), items[1:2], q)
			m.must(err)
			q.Return(moved...)
			items = items[2:]
		}
		m.finishAll(queueA, items)
		for _, it := range items {
			if !left[it.Name] {
				t.Fatalf("%s was dequeued after it was removed", it.Name)
			}
			delete(left, it.Name)
		}
	}
}

// withLargeQueue returns a closed outbox with files named 0, 1 and so on in queueA.
func withLargeQueue(t *testing.T, files int) *simulation {
	t.Helper()
	m := newSimulation(t, 0)
	m.openDir = disk.Open
	m.must(m.open())
	q, err := m.o.Queue(queueA)
	m.must(err)
	p := m.o.ids.begin()
	for i := range files { // as an earlier run would have claimed them
		id := m.o.ids.next(false)
		f, err := os.OpenFile(filepath.Join(q.dir.Path(), id.FileName(fmt.Sprint(i))), os.O_CREATE|os.O_WRONLY, 0o600)
		m.must(errors.Join(err, f.Close()))
	}
	m.o.ids.end(p)
	m.close()
	return m
}

func TestLargeQueueOpensQuickly(t *testing.T) {
	tier.Measured(t)
	m := withLargeQueue(t, 50_000)
	start := time.Now()
	m.must(m.open())
	opened := time.Since(start)
	_, names := m.take(queueA, 1)
	first := time.Since(start)
	t.Logf("open after %v, first file after %v", opened, first)
	if opened > 2*time.Second || first > 5*time.Second { // 1 and 30 ms on a quiet machine
		t.Errorf("open after %v, first file after %v", opened, first)
	}
	m.wantNames("first", names, "0")
	m.close()
}

func TestLargeQueueKeepsOrder(t *testing.T) {
	scale := tier.Sample(t, 5, 1)
	files := 50_000 / scale
	m := withLargeQueue(t, files)
	m.limits.Names /= scale // the queue has more files than it can keep in memory
	m.must(m.open())
	items, names := m.take(queueA, 1)
	m.wantNames("first", names, "0")
	for next := 1; next < files; {
		more, _ := m.take(queueA, 512)
		if len(more) == 0 {
			t.Fatalf("the queue ends after %d files", next)
		}
		for _, it := range more {
			if it.Name != fmt.Sprint(next) {
				t.Fatalf("dequeued %s, want %d", it.Name, next)
			}
			next++
		}
		items = append(items, more...)
		if q, _ := m.o.Queue(queueA); len(items) > 4096 { // removals must not make a scan skip files
			_, err := q.Drop(t.Context(), items)
			m.must(err)
			items = nil
		}
	}
	m.close()
}

// The ids of a claim whose sync fails stay pending. Other files are delivered in the meantime, but no
// watermark passes the pending ids.
func TestWatermarksWaitForPendingIDs(t *testing.T) {
	m := newSimulation(t, 1)
	m.must(m.open())
	m.write("slow", "one")
	m.disk.FailWhen(func(op disktest.Op) error {
		if op.Kind == "dirsync" && filepath.Base(op.Dir) == queueB {
			return syscall.EIO
		}
		return nil
	})
	m.o.Rescan()
	if _, err := m.o.Pick(t.Context(), 10, toBoth); err == nil {
		t.Fatal("claimed without a sync")
	}
	p := m.o.ids.begin() // a concurrent allocation, such as a move
	a, err := m.o.Queue(queueA)
	m.must(err)
	for range 20 {
		it := Item{ID: m.o.ids.next(false), Name: "fast"}
		m.must(os.WriteFile(filepath.Join(a.dir.Path(), it.fileName()), nil, 0o600))
		a.add(it, false)
	}
	m.o.ids.end(p)
	for range 3 { // files above the pending id may be delayed but not lost
		if watermarks := watermarksOf(a, true); len(watermarks) > 0 && watermarks[len(watermarks)-1].Seq >= m.o.claims.unfinished.files[0].id.Seq {
			t.Errorf("the watermarks %+v have passed a pending id", watermarks)
		}
		items, _ := m.take(queueA, 5)
		m.finishAll(queueA, items)
	}
	m.disk.FailWhen(nil)
	_, err = m.o.Pick(t.Context(), 10, toBoth)
	m.must(err)
	for _, queue := range []string{queueA, queueB} {
		q, _ := m.o.Queue(queue)
		for range 40 {
			items, _ := m.take(queue, 5)
			m.finishAll(queue, items)
		}
		if q.Len() > 0 {
			t.Errorf("%s still has %+v", queue, q.Depth())
		}
	}
	if left := m.leftovers(); len(left) > 0 {
		t.Errorf("left over: %v", left)
	}
	m.close()
}

// A file is lost if its rename is durable in the source directory but not in the target.
func TestMoveSyncsTargetFirst(t *testing.T) {
	m := newSimulation(t, 0)
	m.must(m.open())
	m.write("f", "one")
	m.pickAll(toA)
	items, _ := m.take(queueA, 1)
	a, _ := m.o.Queue(queueA)
	b, err := m.o.Queue(queueB)
	m.must(err)
	wantSyncs := func(what string, want ...string) {
		t.Helper()
		var got []string
		for _, op := range m.disk.Ops() {
			if op.Kind == "dirsync" && strings.Contains(op.Dir, "@") {
				got = append(got, filepath.Base(filepath.Dir(op.Dir))+"/"+filepath.Base(op.Dir))
			}
		}
		m.wantNames(what, got, want...)
		m.disk.Reset()
	}
	m.disk.Reset()
	items, _, err = a.Move(t.Context(), items, b)
	m.must(err)
	wantSyncs("move", "queues/c@b", "queues/c@a")
	_, err = b.DeadLetter(t.Context(), items, make([]Reason, 1))
	m.must(err)
	wantSyncs("set aside", "dead/c@b", "queues/c@b")
	_, err = m.o.DeadLetters().Retry(t.Context(), AllDead, func(Dead) bool { return true })
	m.must(err)
	wantSyncs("retry", "queues/c@b", "dead/c@b")
	m.close()
}

// A killed process leaves changes that a power cut can still undo. Open makes them
// durable before any file is sent.
func TestOpenSyncsChangesOfKilledProcess(t *testing.T) {
	kill := func(m *simulation, kind, dir string, do func()) {
		m.injectFault(fault{}, math.MaxInt)
		m.disk.FailWhen(func(op disktest.Op) error {
			if m.stopped.Load() || op.Kind == kind && filepath.Base(op.Dir) == dir {
				m.stopped.Store(true)
				return errKilled
			}
			return nil
		})
		do()
		m.close()
		m.disk.Revive()
		m.must(m.open())
	}
	cut := func(m *simulation) {
		m.disk.CutPower()
		m.close()
		m.disk.Restore(nil, m.dir)
		m.must(m.open())
	}
	for name, c := range map[string]struct {
		admit func(intake.File) intake.File
		dir   string // the process is killed at the sync of this directory
	}{"one queue": {toA, queueA}, "several": {toBoth, sharedName}} {
		t.Run("claim for "+name, func(t *testing.T) {
			m := newSimulation(t, 0)
			m.must(m.open())
			m.write("f", "one")
			kill(m, "dirsync", c.dir, func() { _, _ = m.o.Pick(t.Context(), 10, c.admit) })
			sent, names := m.take(queueA, 10)
			m.wantNames("sent", names, "f")
			cut(m)
			again, names := m.take(queueA, 10)
			if m.wantNames("sent again", names, "f"); !t.Failed() && again[0].ID != sent[0].ID {
				t.Errorf("sent as %v and as %v", sent[0].ID, again[0].ID)
			}
			m.close()
		})
	}
	t.Run("archive", func(t *testing.T) {
		m := newSimulation(t, 1)
		m.must(m.open())
		m.write("f", "one")
		m.pickAll(toBoth)
		m.write("g", "one")
		m.pickAll(toA)
		b, _ := m.o.Queue(queueB)
		items, _ := m.take(queueB, 10)
		_, err := b.Finish(t.Context(), items)
		m.must(err)
		items, _ = m.take(queueA, 1)
		kill(m, "dirsync", filepath.Base(m.archive), func() {
			a, _ := m.o.Queue(queueA)
			_, _ = a.Finish(t.Context(), items)
		})
		items, names := m.take(queueA, 10)
		m.wantNames("left", names, "g")
		a, _ := m.o.Queue(queueA)
		b, _ = m.o.Queue(queueB)
		_, _, err = a.Move(t.Context(), items, b) // syncs the queues but not the archive
		m.must(err)
		cut(m)
		if left := m.leftovers(); len(left) != 2 || !strings.Contains(left[0], positionsName) || !strings.HasSuffix(left[1], ".g") {
			t.Errorf("left over: %v", left)
		}
		m.close()
	})
}
