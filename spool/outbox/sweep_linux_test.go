package outbox

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// newArchive opens an outbox whose archive contains the given files.
func newArchive(t *testing.T, old ...string) (o *Outbox, sent outboxDir) {
	t.Helper()
	d := newOutboxDir(t)
	sent = newOutboxDir(t)
	for _, name := range old {
		sent.write(name, "old")
	}
	return d.mustOpen(func(c *Config) { c.Archive, c.OpenDir = sent.path, openUnremovable }), sent
}

// openUnremovable opens directories in which a file named stubborn cannot be removed.
func openUnremovable(path string) (disk.Dir, error) {
	d, err := disk.Open(path)
	return unremovableDir{d}, err
}

type unremovableDir struct{ disk.Dir }

func (d unremovableDir) Unwrap() disk.Dir { return d.Dir }

func (d unremovableDir) Sub(name string, create bool) (disk.Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	return unremovableDir{sub}, err
}

func (d unremovableDir) Remove(name string) error {
	if name == "stubborn" {
		return os.ErrPermission
	}
	return d.Dir.Remove(name)
}

func (d unremovableDir) RenameNew(name string, to disk.Dir, newName string) error {
	if name == "stubborn" {
		return os.ErrPermission
	}
	return d.Dir.RenameNew(name, to, newName)
}

// addNewerFile adds a file whose ctime is later than that of all existing files, and returns the ctime.
func (d outboxDir) addNewerFile(name string) (ctime time.Time) {
	d.t.Helper()
	dir, err := disk.Open(d.path)
	if err != nil {
		d.t.Fatal(err)
	}
	defer func() { _ = dir.Close() }()
	var first time.Time // not earlier than the ctime of any existing file
	nodetest.Eventually(d.t, "the file system clock to advance", func() (bool, string) {
		d.moveIn(name, "new")
		st, err := dir.Stat(name)
		if ctime = st.CTime; first.IsZero() {
			first = ctime
		}
		return ctime.After(first), fmt.Sprintf("ctime %v, error %v", ctime, err)
	})
	return ctime
}

func TestSweepRemovesOldArchivedFiles(t *testing.T) {
	o, sent := newArchive(t, "a", "b", ".hidden", "stubborn")
	sent.mkdir("dir", "a")
	if err := os.Symlink("b", sent.join("link")); err != nil {
		t.Fatal(err)
	}
	before := sent.addNewerFile("new")
	if err := os.Chtimes(sent.join("new"), time.Unix(1, 0), time.Unix(1, 0)); err != nil { // a producer or a backup tool may set old times
		t.Fatal(err)
	}
	for _, files := range []int{2, 0} {
		if n, err := o.SweepArchive(t.Context(), before); n != files || !errors.Is(err, os.ErrPermission) {
			t.Errorf("removed %d, %v; want %d and ErrPermission for the unremovable file", n, err, files)
		}
	}
	want(t, "left", sent.names(), []string{"dir", "link", "new", "stubborn"})
	if _, err := os.Stat(sent.join(".hidden")); err != nil {
		t.Error(err)
	}
}

// With Subdirectories, a sweep descends into the archive but skips outboxes and inboxes in it.
func TestSweepCoversSubdirectories(t *testing.T) {
	d, sent := newOutboxDir(t), newOutboxDir(t)
	for _, dir := range []string{"2026/12", "spool/.relay", "spool/sub", ".git"} {
		sent.mkdir(dir)
	}
	for _, name := range []string{"2026/12/old", "2026/old", "old", "spool/sub/undelivered", ".git/config"} {
		sent.write(name, "old")
	}
	before := sent.addNewerFile("2026/12/new")
	o := d.mustOpen(withSubdirectories, func(c *Config) { c.Archive = sent.path })
	if n, err := o.SweepArchive(t.Context(), before); n != 3 || !errors.Is(err, errArchiveIsSpool) {
		t.Errorf("removed %d, %v", n, err)
	}
	want(t, "left", sent.tree(), []string{".git/config", "2026/12/new", "spool/sub/undelivered"})
}

func TestSweepStopsOnCancelAndClose(t *testing.T) {
	o, sent := newArchive(t)
	for i := range 2 * sweepNames {
		sent.write(fmt.Sprint(i), "")
	}
	before := sent.addNewerFile("new")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if n, err := o.SweepArchive(ctx, before); n >= sweepNames || !errors.Is(err, context.Canceled) {
		t.Errorf("canceled: removed %d, %v", n, err)
	}
	mustClose(t, o)
	if n, err := o.SweepArchive(t.Context(), before); n != 0 || !errors.Is(err, spool.ErrClosed) {
		t.Errorf("after Close: removed %d, %v", n, err)
	}
}

func TestSweepSkipsOutboxOrInbox(t *testing.T) {
	o, sent := newArchive(t, "undelivered")
	before := sent.addNewerFile("new")
	sent.mkdir(".relay")
	if n, err := o.SweepArchive(t.Context(), before); n != 0 || !errors.Is(err, errArchiveIsSpool) {
		t.Errorf("removed %d, %v", n, err)
	}
}

// fixedCTimeDir simulates a file system such as FAT, on which the ctime is the creation time.
type fixedCTimeDir struct{ disk.Dir }

func (d fixedCTimeDir) Unwrap() disk.Dir { return d.Dir }

func (d fixedCTimeDir) Sub(name string, create bool) (disk.Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	return fixedCTimeDir{sub}, err
}

func (d fixedCTimeDir) Stat(name string) (disk.Stat, error) {
	st, err := d.Dir.Stat(name)
	st.CTime = time.Unix(1, 0)
	return st, err
}

func TestSweepRemovesNothingIfRenameKeepsCTime(t *testing.T) {
	d, sent := newOutboxDir(t), newOutboxDir(t)
	sent.write("a", "it came a moment ago")
	o := d.mustOpen(func(c *Config) {
		c.Archive, c.OpenDir = sent.path, func(path string) (disk.Dir, error) {
			d, err := disk.Open(path)
			return fixedCTimeDir{d}, err
		}
	})
	if n, err := o.SweepArchive(t.Context(), time.Now().Add(-time.Hour)); n != 0 || !errors.Is(err, errNoRenameTime) {
		t.Errorf("removed %d, %v", n, err)
	}
	want(t, "left", sent.tree(), []string{"a"})
}

// A user who can write to the archive's parent must not be able to make the node remove other files.
func TestThreatSweepDoesNotFollowNewSymlink(t *testing.T) {
	o, sent := newArchive(t)
	other := newOutboxDir(t)
	other.write("precious", "")
	before := other.addNewerFile("new")
	if err := errors.Join(os.Remove(sent.path), os.Symlink(other.path, sent.path)); err != nil {
		t.Fatal(err)
	}
	if n, err := o.SweepArchive(t.Context(), before); n != 0 || !errors.Is(err, disk.ErrLink) {
		t.Errorf("removed %d, %v", n, err)
	}
}
