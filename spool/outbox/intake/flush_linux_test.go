package intake

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

func TestFlushShortensOnlyTheDefaultWaitOnALocalDisk(t *testing.T) {
	remote := disk.FileSystem{Kind: disk.OtherRemote}
	for _, c := range []struct {
		on                  disk.FileSystem
		wait, flush, during time.Duration
	}{
		{disk.FileSystem{}, DefaultSettleUnseen, 30 * time.Second, 15 * time.Second},
		{disk.FileSystem{}, DefaultSettleUnseen, time.Second, minFlushWait},
		{disk.FileSystem{}, DefaultSettleUnseen, time.Hour, DefaultSettleUnseen},
		{disk.FileSystem{}, 5 * time.Minute, 30 * time.Second, 5 * time.Minute},
		{remote, DefaultSettleUnseen, 30 * time.Second, DefaultSettleUnseen},
	} {
		f, _ := leaselessFinder(t, c.on)
		f.cfg.SettleUnseen = c.wait
		if f.FlushWait(c.flush) != c.during {
			t.Errorf("%+v: got %v", c, f.FlushWait(c.flush))
		}
	}
}

func TestFlushTakesAClosedFileBeforeTheLongWaitEnds(t *testing.T) {
	f, dir := leaselessFinder(t, disk.FileSystem{})
	f.cfg.Grace, f.cfg.SettleUnseen = time.Second, DefaultSettleUnseen
	write(t, dir, "closed")
	mustOpen(t, dir, "open", os.O_CREATE|os.O_WRONLY)
	if got := findAfter(t, f, 20*time.Second); len(got) > 0 {
		t.Fatalf("%q left before the flush", got)
	}
	f.BeginFlush(30 * time.Second)
	if got := find(t, f); !slices.Equal(got, []string{"closed"}) {
		t.Errorf("got %q", got)
	}
}

func TestUnfinishedHiddenFilesWithoutLeases(t *testing.T) {
	f, dir := leaselessFinder(t, disk.FileSystem{})
	f.cfg.Ignore = regexp.MustCompile(`\.log$`)
	for _, sub := range []string{".relay", ".archive", ".new", ".bucket/=running", ".bucket/=killed"} {
		if err := os.MkdirAll(filepath.Join(dir, sub), 0o750); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"visible", ".closed", ".relay/a", ".archive/a", ".new/unseen", ".bucket/=killed/lock", ".bucket/=killed/1.2.3.journal"} {
		write(t, dir, name)
	}
	mustOpen(t, dir, ".open", os.O_CREATE|os.O_WRONLY)
	mustOpen(t, dir, ".ignored.log", os.O_CREATE|os.O_WRONLY)
	lock, err := disk.LockFile(filepath.Join(dir, ".bucket/=running"), "lock")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = disk.Unlock(lock) }()
	check := func(quiet time.Duration, want ...string) {
		t.Helper()
		f.cfg.ArchiveDir = filepath.Join(dir, ".archive")
		got, err := f.UnfinishedHidden(t.Context(), quiet)
		if slices.Sort(got); err != nil || !slices.Equal(got, want) {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
	check(time.Hour, ".bucket/=killed/1.2.3.journal", ".bucket/=killed/lock", ".bucket/=running/lock", ".closed", ".new/unseen", ".open")
	check(0, ".bucket/=killed/1.2.3.journal", ".bucket/=running/lock", ".new/unseen", ".open")
	f.cfg.SettleUnseen = 0
	check(0, ".bucket/=killed/1.2.3.journal", ".bucket/=running/lock", ".open")
}
