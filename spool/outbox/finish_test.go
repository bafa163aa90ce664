//go:build unix

package outbox

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

var errInjected = errors.New("injected disk error")

// withDisk makes an outbox use a simulated disk.
func withDisk(sim *disktest.Disk) func(*Config) { return func(c *Config) { c.OpenDir = sim.Open } }

func TestFinishRejectsChangedFile(t *testing.T) {
	needLinux(t)
	d := newOutboxDir(t)
	f := d.openForWriting("a", os.O_CREATE)
	appendTo(t, f, "1")
	d.write("b", "1")
	o := d.mustOpen(mode(intake.Rename))
	q := mustQueue(t, o, testQueue)
	items := mustPick(t, o, 2)
	slices.SortFunc(items, func(x, y Item) int { return cmp.Compare(x.Name, y.Name) })
	if errs, err := q.Finish(t.Context(), items); !errors.Is(errs[0], ErrBusy) || errs[1] != nil || err != nil {
		t.Errorf("with a writer: %v, %v", errs, err)
	}
	sent, err := q.Open(items[0])
	if err != nil {
		t.Fatal(err)
	}
	appendTo(t, f, "2")
	if err := sent.Unchanged(); !errors.Is(err, ErrChanged) {
		t.Errorf("unchanged: %v", err)
	}
	_ = sent.Close()
	mustNotFinish(t, o, items[0], ErrChanged)
	_ = f.Close()
	mustNotFinish(t, o, items[0], ErrChanged)
	fresh := mustMove(t, q, q, items[0])[0]
	if got := mustRead(t, o, fresh); got != "12" || fresh.ID == items[0].ID || fresh.Size != 2 {
		t.Errorf("moved to %+v with %q", fresh, got)
	}
	mustFinish(t, o, fresh)
	want(t, "claimed", o.Stats().Claimed, 0)
}

func TestBatchSyncsEachDirectoryOnce(t *testing.T) {
	d := newOutboxDir(t)
	sim := disktest.New(t)
	for i := range 256 {
		d.write(string(rune('A'+i/16))+string(rune('a'+i%16)), "x")
	}
	o := d.mustOpen(mode(intake.Rename), withDisk(sim))
	q, other := mustQueue(t, o, testQueue), mustQueue(t, o, "c@y")
	o.ids.end(o.ids.begin()) // the first allocation records the epoch
	sim.Reset()
	items := mustPick(t, o, 256)
	want(t, "syncs for a claim of 256", syncsOf(sim), []string{testQueue})
	moved := mustMove(t, q, other, items[:100]...)
	sim.Reset()
	mustFinishIn(t, q, items[100:]...)
	mustFinishIn(t, other, moved...)
	want(t, "syncs for two queues", syncsOf(sim), []string{testQueue, "c@y"})
}

// syncsOf returns the names of the directories and files that were synced.
func syncsOf(sim *disktest.Disk) []string {
	var names []string
	for _, op := range sim.Ops() {
		if strings.HasSuffix(op.Kind, "sync") {
			names = append(names, strings.TrimSuffix(filepath.Base(op.Dir)+"/"+op.Name, "/"))
		}
	}
	return names
}

func TestFinishResumesAfterFailedSync(t *testing.T) {
	d := newOutboxDir(t)
	sim := disktest.New(t)
	d.write("a", "1")
	o := d.mustOpen(withDisk(sim))
	it := mustPick(t, o, 1)[0]
	q := mustQueue(t, o, testQueue)
	sim.FailWhen(func(op disktest.Op) error {
		if op.Kind == "dirsync" {
			return errInjected
		}
		return nil
	})
	if _, err := q.Finish(t.Context(), []Item{it}); !errors.Is(err, errInjected) {
		t.Errorf("got %v", err)
	}
	if isSettled(q, it) {
		t.Errorf("the watermarks passed a removal that is not durable: %v", watermarksOf(q, true))
	}
	sim.FailWhen(nil)
	mustFinish(t, o, it)
	if !isSettled(q, it) {
		t.Errorf("the watermarks %v have not passed the finished file", watermarksOf(q, true))
	}
}

func TestFinishedFilesAreArchived(t *testing.T) {
	for _, queues := range [][]string{{testQueue}, {testQueue, "c@y"}} {
		for _, needsCopy := range []bool{false, true} {
			name := "on the same file system"
			if needsCopy {
				name = "on another file system"
			}
			t.Run(name+" from "+strings.Join(queues, " and "), func(t *testing.T) { archiveThree(t, queues, needsCopy) })
		}
	}
}

func archiveThree(t *testing.T, queues []string, needsCopy bool) {
	d, archive := newOutboxDir(t), newOutboxDir(t)
	sim := disktest.New(t)
	if needsCopy {
		sim.FailWhen(crossDevice)
	}
	o := d.mustOpen(mode(intake.Rename), withDisk(sim), func(c *Config) { c.Archive = archive.path })
	want(t, "archive needs copies", o.archive.needsCopy, needsCopy)
	mtime := time.Date(2001, 2, 3, 4, 5, 6, 7000, time.UTC)
	texts := map[string]string{}
	for i, text := range []string{"first", "second", "third"} {
		d.write("a", text)
		if err := os.Chtimes(d.join("a"), time.Time{}, mtime); err != nil {
			t.Fatal(err)
		}
		o.Rescan()
		it := mustPickWith(t, o, len(queues), func(intake.File) intake.File { return routeTo(queues...) })[0]
		texts[archiveNames(it)[min(i, 1)]] = text
		for n, name := range queues {
			want(t, "files in the archive", len(archive.names()), i)
			mustFinishIn(t, mustQueue(t, o, name), it)
			if n < len(queues)-1 {
				want(t, "claimed while the others wait", o.Stats().Claimed, 1)
			}
		}
	}
	want(t, "files in the archive", len(archive.names()), 3)
	for name, text := range texts {
		got, err := os.ReadFile(archive.join(name))
		if err != nil || string(got) != text {
			t.Errorf("%s: %q, %v; archive %v", name, got, err, archive.names())
		}
		if fi, err := os.Stat(archive.join(name)); err != nil || !fi.ModTime().Equal(mtime) {
			t.Errorf("%s: %v, %v", name, fi, err)
		}
	}
	for _, name := range queues {
		want(t, "left in "+name, d.names(".relay", "queues", name), []string(nil))
	}
	want(t, "shared files", d.names(".relay", "shared"), []string(nil))
}

// If a cleanup job removes the archive, delivered files stay queued until the archive exists again.
func TestRecreatedArchiveIsUsed(t *testing.T) {
	d, archive := newOutboxDir(t), newOutboxDir(t)
	archive.path = archive.join("archive") // no link is followed out of a directory of all users
	if err := os.Mkdir(archive.path, 0o750); err != nil {
		t.Fatal(err)
	}
	o := d.mustOpen(mode(intake.Rename), func(c *Config) { c.Archive = archive.path })
	d.write("a", "first")
	it := mustPick(t, o, 1)[0]
	if err := os.RemoveAll(archive.path); err != nil {
		t.Fatal(err)
	}
	q := mustQueue(t, o, testQueue)
	if _, err := q.Finish(t.Context(), []Item{it}); !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), "archive") {
		t.Errorf("got %v without an archive", err)
	}
	if err := os.Symlink(t.TempDir(), archive.path); err != nil {
		t.Fatal(err)
	}
	if _, err := q.Finish(t.Context(), []Item{it}); !errors.Is(err, disk.ErrLink) {
		t.Errorf("got %v with a symbolic link at the archive's path", err)
	}
	if isSettled(q, it) {
		t.Error("a file that is not in the archive counts as removed")
	}
	if err := errors.Join(os.Remove(archive.path), os.Mkdir(archive.path, 0o750)); err != nil {
		t.Fatal(err)
	}
	mustFinish(t, o, it)
	want(t, "archive", archive.names(), []string{"a"})
	want(t, "queue", d.names(".relay", "queues", testQueue), []string(nil))
}

// crossDevice makes Open's test move into the archive fail as a move between file systems does.
func crossDevice(op disktest.Op) error {
	if op.Kind == "rename" && op.Name == disk.ProbeName && filepath.Base(op.Dir) == sharedName {
		return syscall.EXDEV
	}
	return nil
}

func TestRepeatedFinishArchivesOneCopy(t *testing.T) {
	d, archive := newOutboxDir(t), newOutboxDir(t)
	sim := disktest.New(t)
	sim.FailWhen(crossDevice)
	d.write("a", "text")
	o := d.mustOpen(withDisk(sim), func(c *Config) { c.Archive = archive.path })
	it := mustPick(t, o, 1)[0]
	sim.FailWhen(func(op disktest.Op) error {
		if op.Kind == "remove" && op.Name == it.fileName() {
			return errInjected
		}
		return nil
	})
	mustNotFinish(t, o, it, errInjected)
	sim.FailWhen(nil)
	mustFinish(t, o, it)
	want(t, "archive", archive.names(), []string{"a"})
}

// A process that was opening the file under its old name during the claim has it open once the
// claim is durable, and is detected then. This test opens the file during that sync. The file is put
// back, and is claimed under a new id when its writer is done.
func TestWriterThatOpensDuringClaimIsDetected(t *testing.T) {
	needLinux(t)
	d, sim := newOutboxDir(t), disktest.New(t)
	o := d.mustOpen(watched, withDisk(sim))
	mustPickNothing(t, o)
	var late *os.File
	sim.FailWhen(func(op disktest.Op) error {
		if op.Kind == "dirsync" && filepath.Base(op.Dir) == testQueue && late == nil {
			late = d.openForWriting(filepath.Join(".relay", "queues", testQueue, d.names(".relay", "queues", testQueue)[0]), os.O_APPEND)
		}
		return nil
	})
	d.moveIn("a", "1")
	mustStay(t, o, "a", intake.HasWriter)
	first := seqsAllocated(o)
	appendTo(t, late, "2")
	_ = late.Close()
	it := mustPick(t, o, 1)[0]
	if got := mustRead(t, o, it); got != "12" || seqsAllocated(o) == first {
		t.Errorf("%s has %q", it.ID, got)
	}
	mustFinish(t, o, it)
}

// If a newer file has taken the name, the claimed file cannot be put back and waits in its queue.
func TestClaimThatCannotBePutBackWaitsForWriter(t *testing.T) {
	needLinux(t)
	for _, c := range []struct {
		queues []string
		moved  string // the directory whose sync follows the rename of the file
	}{{[]string{testQueue}, testQueue}, {[]string{testQueue, "c@y"}, sharedName}} {
		d, sim := newOutboxDir(t), disktest.New(t)
		o := d.mustOpen(watched, withDisk(sim))
		mustPickNothing(t, o)
		d.write(".making", "early")
		f := d.openForWriting(".making", os.O_APPEND)
		newer := false
		sim.FailWhen(func(op disktest.Op) error {
			if op.Kind == "dirsync" && filepath.Base(op.Dir) == c.moved && !newer {
				newer = true
				d.write("a", "newer")
			}
			return nil
		})
		d.rename(".making", "a")
		admit := func(intake.File) intake.File { return routeTo(c.queues...) }
		for _, it := range mustPickWith(t, o, len(c.queues), admit) {
			if got := mustRead(t, o, it); got != "newer" {
				t.Fatalf("%q was dequeued while it had a writer", got)
			}
		}
		appendTo(t, f, " and late")
		_ = f.Close()
		for _, it := range mustPickWith(t, o, len(c.queues), admit) {
			if got := mustRead(t, o, it); it.Name != "a" || got != "early and late" {
				t.Errorf("picked %+v with %q", it, got)
			}
		}
	}
}

// outboxWithWriter opens an outbox on a simulated disk and renames the file a into it. The
// file is still open for writing as f.
func outboxWithWriter(t *testing.T) (d outboxDir, sim *disktest.Disk, o *Outbox, f *os.File) {
	t.Helper()
	needLinux(t)
	d, sim = newOutboxDir(t), disktest.New(t)
	o = d.mustOpen(watched, withDisk(sim))
	mustPickNothing(t, o)
	d.write(".making", "1")
	f = d.openForWriting(".making", os.O_APPEND)
	d.rename(".making", "a")
	return d, sim, o, f
}

// Watermarks pass the id of a claim that was put back, so a power cut must not restore that claim.
func TestPutBackSurvivesPowerCut(t *testing.T) {
	d, sim, o, f := outboxWithWriter(t)
	mustStay(t, o, "a", intake.HasWriter)
	sim.CutPower()
	_ = o.Close()
	sim.Restore(nil, d.path)
	_ = f.Close()
	want(t, "claims", d.names(".relay", "queues", testQueue), []string(nil))
	want(t, "outbox", d.names(), []string{"a"})
}

// When the sync of the outbox fails, the next Pick repeats it before it syncs the queues.
func TestPutBackSyncsOutboxBeforeQueue(t *testing.T) {
	d, sim, o, f := outboxWithWriter(t)
	failed := false
	sim.FailWhen(func(op disktest.Op) error {
		if failed || op.Kind != "dirsync" || op.Dir != d.path {
			return nil
		}
		failed = true
		return syscall.EIO
	})
	nodetest.Eventually(t, "a failed sync", func() (bool, string) {
		_, err := o.Pick(t.Context(), 256, admitAll)
		return err != nil, "Pick succeeded"
	})
	sim.Reset()
	mustStay(t, o, "a", intake.HasWriter)
	synced := syncsOf(sim)
	want(t, "synced", synced[:min(2, len(synced))], []string{filepath.Base(d.path), testQueue})
	_ = f.Close()
}

func TestAlternativeArchiveNamesKeepExtensions(t *testing.T) {
	names := archiveNames(Item{ID: spool.ID{Epoch: 1, Seq: 0x2f}, Name: "a.tar.gz"})
	want(t, "names", names, []string{"a.tar.gz", "a~2f.tar.gz", "a~0000000000000001-2f.tar.gz"})
}

// A copy must not use the free space that is reserved for other users of the archive's disk. The file
// stays in its queue, and no watermark passes it.
func TestArchiveCopyRespectsFreeSpaceReserve(t *testing.T) {
	d, archive := newOutboxDir(t), newOutboxDir(t)
	sim := disktest.New(t)
	sim.FailWhen(crossDevice)
	o := d.mustOpen(mode(intake.Rename), withDisk(sim), func(c *Config) { c.Archive = archive.path })
	d.write("a", "12345")
	it := mustPick(t, o, 1)[0]
	sim.SetSpace(func(disk.Space) disk.Space { return disk.Space{FreeBytes: 14, TotalBytes: 1000} })
	q := mustQueue(t, o, testQueue)
	if errs, err := q.Finish(t.Context(), []Item{it}); err != nil || !errors.Is(errs[0], spool.ErrFull) || isSettled(q, it) {
		t.Errorf("got %v, %v, settled %v", errs, err, isSettled(q, it))
	}
	sim.SetSpace(func(disk.Space) disk.Space { return disk.Space{FreeBytes: 15, TotalBytes: 1000} })
	mustFinish(t, o, it)
	want(t, "archive", archive.names(), []string{"a"})
}

// barrierDir is a directory in which a removal blocks until all expected removals have started.
type barrierDir struct {
	disk.Dir
	removing *sync.WaitGroup
}

func (d barrierDir) Unwrap() disk.Dir { return d.Dir }

func (d barrierDir) Sub(name string, create bool) (disk.Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	return barrierDir{sub, d.removing}, err
}

func (d barrierDir) Remove(name string) error {
	if _, _, _, isFile := spool.CutFileName(name); isFile {
		d.removing.Done()
		d.removing.Wait()
	}
	return d.Dir.Remove(name)
}

// A disk may be slow for each removal but handle many of them concurrently.
func TestFilesAreRemovedConcurrently(t *testing.T) {
	d := newOutboxDir(t)
	var removing sync.WaitGroup
	removing.Add(maxRemovers)
	for i := range maxRemovers {
		d.write(fmt.Sprint(i), "text")
	}
	o := d.mustOpen(func(c *Config) {
		c.OpenDir = func(path string) (disk.Dir, error) {
			dir, err := disk.Open(path)
			return barrierDir{dir, &removing}, err
		}
	})
	mustFinish(t, o, mustPick(t, o, maxRemovers)...)
	want(t, "queue", d.names(".relay", "queues", testQueue), []string(nil))
}

// stuckDir is a directory in which removals block until release is closed.
type stuckDir struct {
	disk.Dir
	removing *atomic.Int32
	release  chan struct{}
}

func (d stuckDir) Unwrap() disk.Dir { return d.Dir }

func (d stuckDir) Sub(name string, create bool) (disk.Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	return stuckDir{sub, d.removing, d.release}, err
}

func (d stuckDir) Remove(name string) error {
	if _, _, _, isFile := spool.CutFileName(name); isFile {
		d.removing.Add(1)
		<-d.release
	}
	return d.Dir.Remove(name)
}

// Each removal that waits for the disk occupies a thread, and a process can have only a few thousand.
// A disk that stalls, for example during a snapshot, must not crash the node.
func TestConcurrentRemovalsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const calls = 8
		d, removing, release := newOutboxDir(t), new(atomic.Int32), make(chan struct{})
		for i := range calls * maxRemovers {
			d.write(fmt.Sprint(i), "text")
		}
		o := d.mustOpen(mode(intake.Rename), func(c *Config) {
			c.OpenDir = func(path string) (disk.Dir, error) {
				dir, err := disk.Open(path)
				return stuckDir{dir, removing, release}, err
			}
		})
		var wg sync.WaitGroup
		for items := range slices.Chunk(mustPick(t, o, calls*maxRemovers), maxRemovers) {
			wg.Go(func() { mustFinish(t, o, items...) })
		}
		synctest.Wait()
		if n := removing.Load(); n < calls || n >= calls+maxRemovers {
			t.Errorf("%d calls remove %d files at a time", calls, n)
		}
		close(release)
		wg.Wait()
		want(t, "queue", d.names(".relay", "queues", testQueue), []string(nil))
		_ = o.Close()
	})
}

// Files that had the same name in the outbox keep their order in the archive.
func TestTheFirstFileKeepsItsNameInTheArchive(t *testing.T) {
	d, archive := newOutboxDir(t), newOutboxDir(t)
	o := d.mustOpen(mode(intake.Rename), func(c *Config) { c.Archive = archive.path })
	var items []Item
	for i := range maxRemovers {
		d.write("a", fmt.Sprint(i))
		o.Rescan()
		items = append(items, mustPick(t, o, 1)...)
	}
	mustFinish(t, o, items...)
	for i, it := range items {
		text, err := os.ReadFile(archive.join(archiveNames(it)[min(i, 1)]))
		if err != nil || string(text) != fmt.Sprint(i) {
			t.Errorf("file %d: %q, %v", i, text, err)
		}
	}
}
