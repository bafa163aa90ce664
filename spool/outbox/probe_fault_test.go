//go:build unix

package outbox

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// shareDir behaves like a directory on NFS: RenameNew fails with EINVAL.
type shareDir struct{ disk.Dir }

func (d shareDir) Unwrap() disk.Dir { return d.Dir }

func (d shareDir) Sub(name string, create bool) (disk.Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	if err != nil {
		return nil, err
	}
	return shareDir{sub}, nil
}

func (d shareDir) RenameNew(name string, to disk.Dir, newName string) error {
	if _, err := d.Stat(name); err != nil {
		return err
	}
	if _, err := to.Stat(newName); err == nil { // the kernel checks this before it asks the file system
		return syscall.EEXIST
	}
	return syscall.EINVAL
}

func onShare(open func(string) (disk.Dir, error), archive string) func(*Config) {
	return func(c *Config) {
		c.Archive = archive
		c.OpenDir = func(path string) (disk.Dir, error) {
			d, err := open(path)
			if err != nil {
				return nil, err
			}
			return shareDir{d}, nil
		}
	}
}

func TestArchiveOnAShareHasEachFileOnceAfterAnyCrash(t *testing.T) {
	for _, powerCut := range []bool{false, true} {
		for step, reached := 1, true; reached; step++ {
			t.Run(fmt.Sprint(powerCut, step), func(t *testing.T) {
				d, archive, sim := newOutboxDir(t), newOutboxDir(t), disktest.New(t)
				archive.write("a", "older")
				d.moveIn("a", "newer")
				o := d.mustOpen(onShare(sim.Open, archive.path))
				items := mustPick(t, o, 1)
				sim.FailAt(step, disktest.ErrPowerCut)
				_, _ = items[0].queue.Finish(t.Context(), items)
				reached = len(sim.Ops()) >= step
				mustClose(t, o)
				if powerCut {
					sim.Restore(nil, d.path, archive.path)
				}

				o = d.mustOpen(onShare(disk.Open, archive.path))
				mustFinish(t, o, mustTake(t, o)...)
				var contents []string
				for _, name := range archive.names() {
					text, _ := os.ReadFile(archive.join(name))
					contents = append(contents, string(text))
				}
				want(t, "archive", len(contents), 2)
				if got := fmt.Sprint(contents); got != "[older newer]" && got != "[newer older]" {
					t.Errorf("archived: %s", got)
				}
			})
		}
	}
}

func TestArchiveOnAShareIsSwept(t *testing.T) {
	d, archive := newOutboxDir(t), newOutboxDir(t)
	archive.write("a", "old")
	nodetest.Eventually(t, "the file system clock to advance", func() (bool, string) {
		archive.write(".clock", "x")
		a, _ := os.Stat(archive.join("a"))
		clock, _ := os.Stat(archive.join(".clock"))
		return clock.ModTime().After(a.ModTime()), clock.ModTime().String()
	})
	removed, err := d.mustOpen(onShare(disk.Open, archive.path)).SweepArchive(t.Context(), time.Now().Add(time.Hour))
	want(t, "sweep", fmt.Sprint(removed, err), "1 <nil>")
}

func TestArchiveOnAShareWithoutHardLinksIsRejected(t *testing.T) {
	d, archive, sim := newOutboxDir(t), newOutboxDir(t), disktest.New(t)
	sim.FailWhen(func(op disktest.Op) error {
		if op.Kind == "link" {
			return syscall.ENOSYS
		}
		return nil
	})
	_, err := d.open(onShare(sim.Open, archive.path))
	if _, hasRemedy := errors.AsType[*spool.RemedyError](err); !hasRemedy || !errors.Is(err, spool.ErrUnsafe) {
		t.Errorf("got %v, want ErrUnsafe with a remedy", err)
	}
	want(t, "left in the archive", archive.tree(), []string(nil))
}

func TestUnpackOnAShare(t *testing.T) {
	d := newOutboxDir(t)
	d.moveIn("a", "content")
	o := d.mustOpen()
	mustPick(t, o, 1)
	mustClose(t, o)
	cfg := Config{Dir: d.path}
	onShare(disk.Open, "")(&cfg)
	_, err := Unpack(t.Context(), cfg)
	want(t, "error", err, nil)
	want(t, "outbox", d.names(), []string{"a"})
}

func TestCopyIsRecognizedByACoarseTime(t *testing.T) {
	exact := time.Unix(1001, 123_456_789)
	for stored, same := range map[time.Time]bool{
		time.Unix(1001, 123_456_700): true, time.Unix(1001, 0): true, time.Unix(1000, 0): true,
		time.Unix(1001, 5000): false, time.Unix(999, 0): false,
	} {
		want(t, stored.String(), isStoredTime(stored, exact), same)
	}
}
