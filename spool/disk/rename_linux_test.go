package disk_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

func TestRenameNewWorksWithoutRenameFlags(t *testing.T) {
	disktest.RerunWithoutRenameFlags(t, "TestRenameNewNeverReplaces", "TestRenameNewNeverShowsBothNames", "TestOnlyOneOfConcurrentRenamesGetsTheName")
}

func TestOnlyOneOfConcurrentRenamesGetsTheName(t *testing.T) {
	names := []string{"a", "b", "c", "d", "e", "f", "g", "h"}
	for range 20 {
		from, to := mustOpenWith(t, names...), mustOpenWith(t)
		var winners atomic.Int32
		var wg sync.WaitGroup
		for _, name := range names {
			wg.Go(func() {
				if err := from.RenameNew(name, to, "prize"); err == nil {
					winners.Add(1)
				} else if !errors.Is(err, fs.ErrExist) {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if winners.Load() != 1 {
			t.Fatalf("%d files got the name", winners.Load())
		}
	}
}

// mustHoldRenameLock acts as another process between its check of a name and its rename. Closing the file ends that.
func mustHoldRenameLock(t *testing.T, d disk.Dir) *os.File {
	t.Helper()
	f, err := os.Open(d.Path())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	if err := unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK}); err != nil {
		t.Fatal(err)
	}
	return f
}

func TestRenamesWithoutFlagsWaitForAnotherProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disktest.RejectRenameFlags(t)
		from, to := mustOpenWith(t, "first", "ours"), mustOpenWith(t)
		if err := from.RenameNew("first", to, "first"); err != nil {
			t.Fatal(err)
		}
		for i, c := range []struct {
			rename  func(string, disk.Dir, string) error
			want    error
			content string
		}{{from.RenameNew, fs.ErrExist, "theirs"}, {from.Rename, nil, "ours"}} {
			name, other := fmt.Sprint(i), mustHoldRenameLock(t, to)
			var wg sync.WaitGroup
			wg.Go(func() {
				time.Sleep(10 * time.Millisecond)
				if err := errors.Join(os.WriteFile(to.Path()+"/"+name, []byte("theirs"), 0o600), other.Close()); err != nil {
					t.Error(err)
				}
			})
			err := c.rename("ours", to, name)
			wg.Wait()
			if got, _ := disk.ReadSmall(to, name, 100); !errors.Is(err, c.want) || string(got) != c.content {
				t.Errorf("case %d: got %v, and the content %q", i, err, got)
			}
		}
	})
}

func TestRenameWithoutFlagsGivesUpOnAStoppedProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disktest.RejectRenameFlags(t)
		d := mustOpenWith(t, "a")
		mustHoldRenameLock(t, d)
		if err := d.RenameNew("a", d, "b"); err == nil || disk.LacksRenameNew(err) || errors.Is(err, fs.ErrExist) {
			t.Errorf("got %v", err)
		}
	})
}

func TestRenameWithoutFlagsIgnoresTheFlockOfAConsumer(t *testing.T) {
	disktest.RejectRenameFlags(t)
	d := mustOpenWith(t, "a")
	consumer, err := os.Open(d.Path())
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(unix.Flock(int(consumer.Fd()), unix.LOCK_EX), d.RenameNew("a", d, "b"), consumer.Close()); err != nil {
		t.Error(err)
	}
}
