package outbox

import (
	"errors"
	"os"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

func TestReplacedOutboxIsDetected(t *testing.T) {
	needLinux(t)
	for name, c := range map[string]struct {
		change func(d outboxDir) error
		want   error
	}{
		"moved":     {func(d outboxDir) error { return errors.Join(os.Rename(d.path, d.path+".old"), os.Mkdir(d.path, 0o750)) }, ErrMoved},
		"recreated": {func(d outboxDir) error { return errors.Join(os.RemoveAll(d.path), os.Mkdir(d.path, 0o750)) }, ErrRemoved},
		"a link": {func(d outboxDir) error {
			return errors.Join(os.Rename(d.path, d.path+".old"), os.Symlink(t.TempDir(), d.path))
		}, disk.ErrLink},
		"gone":            {func(d outboxDir) error { return os.Rename(d.path, d.path+".old") }, os.ErrNotExist},
		"without .relay":  {func(d outboxDir) error { return os.RemoveAll(d.join(relayName)) }, ErrRemoved},
		"without queues":  {func(d outboxDir) error { return os.RemoveAll(d.join(relayName, queuesName)) }, ErrRemoved},
		"without a queue": {func(d outboxDir) error { return os.Remove(d.join(relayName, queuesName, testQueue)) }, ErrRemoved},
		"without shared":  {func(d outboxDir) error { return os.Remove(d.join(relayName, sharedName)) }, ErrRemoved},
		"without dead":    {func(d outboxDir) error { return os.Remove(d.join(relayName, deadName)) }, ErrRemoved},
		"without done":    {func(d outboxDir) error { return os.Remove(d.join(relayName, doneName)) }, ErrRemoved},
		"without reserve": {func(d outboxDir) error { return os.RemoveAll(d.join(relayName, reserveName)) }, ErrRemoved},
	} {
		t.Run(name, func(t *testing.T) {
			d := newOutboxDir(t)
			d.mkdir("out")
			d.path = d.join("out")
			o := d.mustOpen()
			mustQueue(t, o, testQueue)
			if err := o.CheckLocation(); err != nil {
				t.Fatal(err)
			}
			if err := c.change(d); err != nil {
				t.Fatal(err)
			}
			if err := o.CheckLocation(); !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
			whole := map[string]error{"moved": nil, "a link": nil, "gone": nil, "recreated": ErrGone}
			want, listed := whole[name]
			if !listed {
				want = ErrRemoved
			}
			if err := o.CheckIntact(); !errors.Is(err, want) {
				t.Errorf("Whole: got %v, want %v", err, want)
			}
			mustClose(t, o)
			if err := o.CheckLocation(); !errors.Is(err, spool.ErrClosed) {
				t.Errorf("closed: %v", err)
			}
		})
	}
}

func TestRetargetedSymlinkCountsAsMove(t *testing.T) {
	needLinux(t)
	d := newOutboxDir(t)
	d.mkdir("1")
	d.mkdir("2")
	first, second := d.join("1"), d.join("2")
	d.path = d.join("out")
	if err := os.Symlink(first, d.path); err != nil {
		t.Fatal(err)
	}
	o := d.mustOpen()
	if err := errors.Join(os.Remove(d.path), os.Symlink(second, d.path)); err != nil {
		t.Fatal(err)
	}
	if err := o.CheckLocation(); !errors.Is(err, ErrMoved) {
		t.Errorf("got %v, want %v", err, ErrMoved)
	}
}

func TestMovedOutboxIsRecognized(t *testing.T) {
	needLinux(t)
	d := newOutboxDir(t)
	d.mkdir("out")
	d.path = d.join("out")
	moved := make(chan struct{}, 1)
	o := d.mustOpen(watched, func(c *Config) { c.Moved = func() { moved <- struct{}{} } })
	if err := os.Rename(d.path, d.path+".1"); err != nil {
		t.Fatal(err)
	}
	<-moved
	if o.IsAt(d.path) || !o.IsAt(d.path+".1") {
		t.Error("IsAt does not report the new path")
	}
	if id, err := ReadSpoolID(d.path + ".1"); err != nil || id != o.SpoolID() {
		t.Errorf("id %s, %v", id, err)
	}
	if _, err := ReadSpoolID(d.path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("IDAt of a missing outbox: %v, want ErrNotExist", err)
	}
}

func TestFilesInRemovedQueuesAreCounted(t *testing.T) {
	needLinux(t)
	d := newOutboxDir(t)
	o := d.mustOpen()
	d.write("a", "1")
	d.write("b", "1")
	mustPick(t, o, 2)
	if n := o.Removed(); n != 0 {
		t.Errorf("Removed is %d before the removal, want 0", n)
	}
	if err := os.RemoveAll(d.join(relayName)); err != nil {
		t.Fatal(err)
	}
	if n := o.Removed(); n != 2 {
		t.Errorf("%d, want 2", n)
	}
}

// A cleanup job that removes old files also removes spool-id. The queued files must keep their ids
// after a restart.
func TestRemovedSpoolIDFileIsRestored(t *testing.T) {
	d := newOutboxDir(t)
	o := d.mustOpen()
	d.write("a", "1")
	mustPick(t, o, 1)
	for _, check := range []func() error{o.CheckIntact, o.CheckLocation} {
		if err := errors.Join(os.Remove(d.join(relayName, spoolIDName)), check()); err != nil {
			t.Fatal(err)
		}
		if id, err := ReadSpoolID(d.path); err != nil || id != o.SpoolID() {
			t.Errorf("id %s, %v", id, err)
		}
	}
	mustClose(t, o)
	if again := d.mustOpen(); again.SpoolID() != o.SpoolID() {
		t.Errorf("spool id %s after a reopen, want %s", again.SpoolID(), o.SpoolID())
	}
}

// staleDir is a directory whose server or device can go away.
type staleDir struct {
	disk.Dir
	isStale *atomic.Bool
}

func (d staleDir) Unwrap() disk.Dir { return d.Dir }

func (d staleDir) Self() (disk.Stat, error) {
	if d.isStale.Load() {
		return disk.Stat{}, syscall.ESTALE
	}
	return d.Dir.Self()
}

func TestOutboxOnANewMountDiffersFromACopy(t *testing.T) {
	needLinux(t)
	for original, want := range map[string]error{"works": ErrMoved, "detached": ErrRemounted, "stale": ErrRemounted} {
		t.Run(original, func(t *testing.T) {
			d := newOutboxDir(t)
			d.mkdir("out")
			d.path = d.join("out")
			var isStale atomic.Bool
			open := func(path string) (disk.Dir, error) {
				if original == "detached" && path != d.path {
					return nil, os.ErrNotExist
				}
				dir, err := disk.Open(path)
				if err != nil || isStale.Load() {
					return dir, err
				}
				return staleDir{dir, &isStale}, nil
			}
			o := d.mustOpen(func(c *Config) { c.OpenDir = open })
			if err := errors.Join(os.Rename(d.path, d.path+".old"), os.CopyFS(d.path, os.DirFS(d.path+".old"))); err != nil {
				t.Fatal(err)
			}
			isStale.Store(original == "stale")
			if err := o.CheckLocation(); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		})
	}
}
