package sending

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// lateDisk simulates the disk of an outbox without privileges. The outbox's path is a symbolic link, and the node's
// record says that its target "bare" was a mount point.
type lateDisk struct {
	*testing.T
	*Outboxes
	cfg              Config
	path, bare, disk string
}

func newLateDisk(t *testing.T) *lateDisk {
	t.Helper()
	o, r := mustStart(t)
	dir, err := filepath.EvalSymlinks(filepath.Dir(r.cfg.Spool))
	d := &lateDisk{T: t, Outboxes: o, path: r.cfg.Spool, bare: dir + "/bare", disk: dir + "/disk"}
	d.cfg = Config{Outboxes: o.Configuration(), DataDir: dir + "/data", Network: staticNetwork{}, NodeNames: o.names.load, Logger: o.node.Logger}
	d.must(err, o.Close(t.Context()), os.Rename(d.path, d.disk), os.Mkdir(d.bare, 0o750), os.Symlink(d.bare, d.path))
	saved, err := datadir.OpenIndex[datadir.Directory](filepath.Join(d.cfg.DataDir, datadir.DirectoriesFile), "directories")
	d.must(err)
	d.must(saved.Put(map[string]datadir.Directory{d.path: {Mount: d.bare, ID: r.outbox.SpoolID().String()}}))
	d.start()
	t.Cleanup(func() { d.must(d.Close(t.Context())) })
	return d
}

func (d *lateDisk) must(errs ...error) {
	d.Helper()
	if err := errors.Join(errs...); err != nil {
		d.Fatal(err)
	}
}

func (d *lateDisk) start() {
	var err error
	d.cfg.Mounts, err = diskguard.OpenMounts(d.cfg.DataDir)
	d.must(err)
	d.Outboxes, err = New(d.Context(), d.cfg)
	d.must(err)
	d.must(d.Start(d.Context()))
}

func (d *lateDisk) mount() { d.must(os.Remove(d.path), os.Symlink(d.disk, d.path)) }

// reports fails unless the outbox's only reason about hidden files contains want. "" stands for no such reason.
func (d *lateDisk) reports(want string) {
	d.Helper()
	d.Check()
	got := ""
	for _, issue := range d.Statuses()[0].Issues {
		if strings.Contains(issue.Reason, " hide") {
			got += issue.Reason
		}
	}
	if !strings.Contains(got, want) || want == "" && got != "" {
		d.Fatalf("got %q, want %q", got, want)
	}
}

func TestStrayFilesAreReportedUntilTheyAreMoved(t *testing.T) {
	t.Parallel()
	d := newLateDisk(t)
	d.reports("")
	nodetest.MustWrite(t, d.path+"/a", "")
	d.reports(`will hide the file "a"`)
	nodetest.MustWrite(t, d.path+"/b", "") // just before the mount
	d.mount()
	d.reports("a mount hides 2 files")
	d.must(os.Remove(d.bare+"/a"), os.Remove(d.bare+"/b"))
	d.reports("")
}

func TestHiddenFilesAreReportedAfterARestart(t *testing.T) {
	t.Parallel()
	d := newLateDisk(t)
	nodetest.MustWrite(t, d.path+"/a", "")
	d.mount()
	d.must(d.Close(t.Context()))
	d.start()
	d.reports(`a mount hides the file "a"`)
	d.must(diskguard.Confirm(d.path))
	d.reports("")
}

func TestFilesInAConfirmedDirectoryAreNotStray(t *testing.T) {
	t.Parallel()
	d := newLateDisk(t)
	nodetest.MustWrite(t, d.path+"/a", "")
	d.reports("will hide")
	d.must(diskguard.Confirm(d.path))
	d.reports("")
}

func TestUnreadableDirectoryMayHaveStrayFiles(t *testing.T) {
	if tier.IsRoot(t) { // root can read any directory
		return
	}
	path := t.TempDir() + "/out"
	mkdirErr := os.Mkdir(path, 0)
	bare, err := openBareDir(path)
	if err := errors.Join(mkdirErr, err); err != nil {
		t.Fatal(err)
	}
	w := &strayWatch{bare: bare}
	defer w.forget()
	w.record.Store(new(strayRecord))
	if w.count(outbox.Selection{}); w.record.Load().Files == 0 {
		t.Error("the directory counts as empty")
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if w.count(outbox.Selection{}); w.record.Load().Files != 0 {
		t.Error("the removed directory is still reported")
	}
}

func TestFilesFromBeforeTheStartAreReportedUntilConfirmed(t *testing.T) {
	t.Parallel()
	d := newLateDisk(t)
	d.mount()
	restart := func() {
		d.must(d.Close(t.Context()))
		d.start()
		found, err := searchOutbox(d.bare, outbox.Selection{}) // as root would before the mount
		d.must(err)
		d.dirs.adoptStrays(map[string]strayRecord{d.path: found})
	}
	d.reports("")
	nodetest.MustWrite(t, d.bare+"/a", "")
	restart()
	d.reports(`a mount hides the file "a"`)
	d.must(diskguard.Confirm(d.path))
	d.reports("")
	restart()
	d.reports("")
	nodetest.MustWrite(t, d.bare+"/b", "")
	restart()
	d.reports("a mount hides 2 files")
}

func TestRootFindsFilesUnderneathAMount(t *testing.T) {
	if !tier.IsRoot(t) {
		return
	}
	d := newLateDisk(t)
	d.must(d.Close(t.Context()))
	nodetest.MustWrite(t, d.path+"/a", "")
	if err := syscall.Mount(d.disk, d.bare, "", syscall.MS_BIND, ""); err != nil {
		t.Skip(err)
	}
	defer func() { d.must(syscall.Unmount(d.bare, syscall.MNT_DETACH)) }()
	d.start()
	d.reports(`a mount hides the file "a"`)
}

func TestMountOverAClosedOutboxDoesNotEndItsReport(t *testing.T) {
	path := t.TempDir()
	now, err := mount.OriginOf(path)
	if err != nil {
		t.Fatal(err)
	}
	k := outboxRecord{ID: "gone", HadFiles: true, Origin: datadir.Origin{Path: now.Path, FileSystem: now.FileSystem, Dir: now.Dir}}
	count := func(strays strayRecord) view {
		v := view{path: path, record: k, strays: strays}
		v.count(nil, nil)
		return v
	}
	if one := count(strayRecord{}); !one.left.isEnded {
		t.Errorf("a recreated directory: got %+v", one)
	}
	k.Origin.FileSystem = "underneath"
	if one := count(strayRecord{}); !one.hasLeftovers() {
		t.Errorf("a covered directory: got %+v", one)
	}
	k.HadFiles = false
	if one := count(strayRecord{Files: 1}); !one.hasLeftovers() {
		t.Errorf("files from before the start: got %+v", one)
	}
}
