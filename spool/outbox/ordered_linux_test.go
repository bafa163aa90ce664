package outbox

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func ordered(c *Config) { c.Ordered = true }

// sorting limits the names of a listing and of the event queue.
func sorting(n int) func(*Config) {
	return func(c *Config) { c.Bounds = intake.DefaultBounds; c.Bounds.Sorted, c.Bounds.Chunk = n, 2 }
}

func settling(d time.Duration) func(*Config) { return func(c *Config) { c.Grace = d } }

// namesInOrder is itemNames without sorting.
func namesInOrder(items []Item) (names []string) {
	for _, it := range items {
		names = append(names, it.Name)
	}
	return names
}

// descending returns names that sort in the opposite order.
func descending(prefix string, n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf("%s%03d", prefix, n-i))
	}
	return names
}

// moveInLater is moveIn for a file whose change time must exceed that of every earlier file.
func (d outboxDir) moveInLater(name string) {
	d.t.Helper()
	changed := func() time.Time {
		d.moveIn(".clock", "x")
		info, err := os.Stat(d.join(".clock"))
		if err != nil {
			d.t.Fatal(err)
		}
		return time.Unix(info.Sys().(*syscall.Stat_t).Ctim.Unix())
	}
	for before := changed(); !changed().After(before); {
	}
	d.moveIn(name, "x")
}

func TestEventsOrderFilesOfOneClockTickDespiteRescans(t *testing.T) {
	d := newOutboxDir(t)
	o := d.mustOpen(ordered, watched, mode(intake.Rename))
	names := descending("f", 200)
	for _, name := range names {
		d.moveIn(name, "x")
	}
	o.Rescan()
	want(t, "order", namesInOrder(mustPick(t, o, len(names))), names)
}

func TestBacklogIsSortedByChangeTimeAndPrecedesEvents(t *testing.T) {
	for _, watch := range []bool{true, false} {
		d := newOutboxDir(t)
		names := descending("old", 11)
		for _, name := range names {
			d.moveInLater(name)
		}
		o := d.mustOpen(ordered, sorting(3), mode(intake.Rename), func(c *Config) { c.Watch = watch })
		d.moveInLater("new")
		want(t, "order", namesInOrder(mustPick(t, o, len(names)+1)), append(names, "new"))
	}
}

func TestOverflowKeepsTheOrderOfTheQueuedEvents(t *testing.T) {
	d := newOutboxDir(t)
	o := d.mustOpen(ordered, watched, sorting(50), mode(intake.Rename))
	d.moveIn("first", "x")
	mustPick(t, o, 1)
	names := descending("f", 50)
	for _, name := range names {
		d.moveIn(name, "x")
	}
	for _, name := range descending("a", 3) {
		d.moveInLater(name)
		names = append(names, name)
	}
	want(t, "order", namesInOrder(mustPick(t, o, len(names))), names)
}

// growingDir lets files arrive during the first listing. That listing shows only the later file.
type growingDir struct {
	disk.Dir
	arrive func()
}

func (d *growingDir) Unwrap() disk.Dir { return d.Dir }

func (d *growingDir) List() (disk.Lister, error) {
	arrive := d.arrive
	if d.arrive = nil; arrive == nil {
		return d.Dir.List()
	}
	arrive()
	l, err := d.Dir.List()
	return missingFirst{l}, err
}

type missingFirst struct{ disk.Lister }

func (l missingFirst) Next(n int) ([]disk.Entry, error) {
	entries, err := l.Lister.Next(n)
	return slices.DeleteFunc(entries, func(e disk.Entry) bool { return e.Name == "1" }), err
}

func TestListingWithoutEventsDoesNotMissAnEarlierFile(t *testing.T) {
	d := newOutboxDir(t)
	root := &growingDir{}
	o := d.mustOpen(ordered, mode(intake.Rename), func(c *Config) {
		c.OpenDir = func(path string) (_ disk.Dir, err error) { root.Dir, err = disk.Open(path); return root, err }
	})
	root.arrive = func() { d.moveIn("1", "x"); d.moveIn("2", "x") }
	want(t, "order", namesInOrder(mustPick(t, o, 1)), []string{"1", "2"})
}

func TestClosedFileHoldsLaterFilesBackWhileItSettles(t *testing.T) {
	d := newOutboxDir(t)
	o := d.mustOpen(ordered, watched, settling(time.Hour))
	d.write("data", "x")
	d.moveIn("data.md5", "x")
	for more := true; more; {
		var err error
		if more, err = o.Pick(t.Context(), 256, admitAll); err != nil {
			t.Fatal(err)
		}
	}
	want(t, "claimed", mustTake(t, o), []Item{})
	reason, _ := o.WaitReason("data.md5")
	want(t, "reason", reason.Text, intake.Behind.Text+": data ("+intake.Settling.Text+")")
	want(t, "files behind", o.Stats().Waiting[intake.Behind].N, 1)
	want(t, "unclaimed files", o.Stats().Unclaimed, 2)
}

func TestFileHasThePositionOfItsClose(t *testing.T) {
	d := newOutboxDir(t)
	o := d.mustOpen(ordered, watched, settling(time.Millisecond))
	route := func(f intake.File) intake.File {
		if f.Name == "unrouted" {
			return intake.File{}
		}
		return admitAll(f)
	}
	open := d.openForWriting("slow", os.O_CREATE)
	d.moveIn("unrouted", "x")
	d.write("x.part", "x")
	d.moveIn("quick", "x")
	want(t, "files that need not wait for the open one", namesInOrder(mustPickWith(t, o, 1, route)), []string{"quick"})
	d.moveIn("before", "x")
	if err := open.Close(); err != nil {
		t.Fatal(err)
	}
	d.moveIn("after", "x")
	want(t, "order", namesInOrder(mustPickWith(t, o, 3, route)), []string{"before", "slow", "after"})
}

func TestRenamedFileKeepsItsPositionIfItIsClosedSoonAfterwards(t *testing.T) {
	d := newOutboxDir(t)
	o := d.mustOpen(ordered, watched, settling(time.Hour))
	open := d.openForWriting(".hidden", os.O_CREATE)
	d.rename(".hidden", "first")
	d.moveIn("second", "x")
	for range 5 {
		if _, err := o.Pick(t.Context(), 256, admitAll); err != nil {
			t.Fatal(err)
		}
	}
	if err := open.Close(); err != nil {
		t.Fatal(err)
	}
	want(t, "order", namesInOrder(mustPick(t, o, 2)), []string{"first", "second"})
}

func TestFailedClaimHoldsLaterFilesBack(t *testing.T) {
	for _, queues := range [][]string{{testQueue}, {testQueue, "c@other"}} {
		d, faulty := newOutboxDir(t), disktest.New(t)
		o := d.mustOpen(ordered, watched, mode(intake.Rename), func(c *Config) { c.OpenDir = faulty.Open })
		failures := 2
		faulty.FailWhen(func(op disktest.Op) error {
			if op.Kind != "rename" || op.Name != "b" || failures == 0 {
				return nil
			}
			failures--
			return syscall.ENOSPC
		})
		for _, name := range []string{"c", "b", "a"} {
			d.moveIn(name, "x")
		}
		items := mustPickWith(t, o, 3*len(queues), func(intake.File) intake.File { return routeTo(queues...) })
		items = slices.DeleteFunc(items, func(it Item) bool { return it.queue.name != testQueue })
		want(t, "order", namesInOrder(items), []string{"c", "b", "a"})
	}
}

// unopenableDir cannot open the files whose names end in "secret", like files of another user.
type unopenableDir struct{ disk.Dir }

func (d unopenableDir) Unwrap() disk.Dir { return d.Dir }

func (d unopenableDir) Sub(name string, create bool) (disk.Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	return unopenableDir{sub}, err
}

func (d unopenableDir) Open(name string) (disk.File, error) {
	if strings.HasSuffix(name, "secret") {
		return nil, syscall.EACCES
	}
	return d.Dir.Open(name)
}

func TestUnreadableFileKeepsItsPosition(t *testing.T) {
	d := newOutboxDir(t)
	o := d.mustOpen(ordered, watched, func(c *Config) {
		c.OpenDir = func(path string) (disk.Dir, error) { dir, err := disk.Open(path); return unopenableDir{dir}, err }
	})
	d.moveIn("secret", "12345")
	d.moveIn("public", "x")
	items := mustPick(t, o, 1)
	want(t, "first file", []any{items[0].Name, items[0].Size}, []any{"secret", 5})
}

func TestOrderSurvivesAClockThatIsSetBack(t *testing.T) {
	d := newOutboxDir(t)
	names := descending("f", 4)
	for run, name := range names {
		o := d.mustOpen(ordered, mode(intake.Rename))
		o.ids.now = func() time.Time { return time.Now().Add(-time.Duration(run) * time.Hour) }
		d.moveIn(name, "x")
		mustPick(t, o, run+1)
		mustClose(t, o)
	}
	o := d.mustOpen(ordered, func(c *Config) { c.Limits = Limits{Names: 2, Items: 1, Chunk: 1, Read: 1} })
	want(t, "order", namesInOrder(mustTake(t, o)), names)
}

func TestScheduledOrderedOutboxTakesFilesOnlyOnSchedule(t *testing.T) {
	d := newOutboxDir(t)
	d.moveInLater("b")
	d.moveInLater("a")
	o := d.mustOpen(ordered, mode(intake.Rename), func(c *Config) { c.Scheduled = true })
	for !o.IsUpToDate() {
		if _, err := o.Pick(t.Context(), 256, admitAll); err != nil {
			t.Fatal(err)
		}
	}
	want(t, "waiting files", o.Stats().Waiting[intake.Scheduled].N, 2)
	o.ScanOnSchedule()
	want(t, "order", namesInOrder(mustPick(t, o, 2)), []string{"b", "a"})
}
