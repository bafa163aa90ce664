package diskguard

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
)

// mountsAfterRestart returns the Mounts of a node whose previous run has recorded one directory.
func mountsAfterRestart(t *testing.T, path string, was datadir.Directory) *Mounts {
	t.Helper()
	dataDir := t.TempDir()
	previous, err := OpenMounts(dataDir)
	if err != nil {
		t.Fatal(err)
	}
	previous.opened[path] = was
	saveErr := previous.Save([]string{path})
	m, err := OpenMounts(dataDir)
	if err := errors.Join(saveErr, err); err != nil {
		t.Fatal(err)
	}
	return m
}

// bareMountPoint returns a directory that is not a mount point, and an empty directory in it.
func bareMountPoint(t *testing.T) (point, path string) {
	t.Helper()
	point, err := filepath.EvalSymlinks(t.TempDir())
	if err := errors.Join(err, os.Mkdir(point+"/in", 0o700)); err != nil {
		t.Fatal(err)
	}
	return point, point + "/in"
}

func noID(string) (id spool.SpoolID, _ error) { return id, fs.ErrNotExist }

func TestDirectoryWaitsForItsFileSystem(t *testing.T) {
	t.Parallel()
	point, path := bareMountPoint(t)
	present, err := mount.PointOf(path)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		path, recorded string
		want           error
	}{
		"unmounted":           {path, point, errNotMounted},
		"missing directory":   {point + "/other", point, errNotMounted},
		"missing mount point": {point + "/usb/in", point + "/usb", errNotMounted},
		"mounted":             {path, present, nil},
		"new":                 {path, "", nil},
		"replaced":            {"/proc/self", point, nil},
	} {
		m := mountsAfterRestart(t, c.path, datadir.Directory{Mount: c.recorded})
		for _, err := range []error{m.CheckSpool(c.path, noID), m.CheckArchive(c.path)} {
			if !errors.Is(err, c.want) {
				t.Errorf("%s: got %v, want %v", name, err, c.want)
			}
		}
	}
}

func TestMovedDirectoryIsRecognizedByItsContent(t *testing.T) {
	t.Parallel()
	point, path := bareMountPoint(t)
	nodetest.MustWrite(t, path+"/archived", "")
	var id spool.SpoolID
	idAt := func(string) (spool.SpoolID, error) { return id, nil }
	m := mountsAfterRestart(t, path, datadir.Directory{Mount: point, ID: id.String()})
	if err := errors.Join(m.CheckSpool(path, idAt), m.CheckArchive(path)); err != nil {
		t.Error(err)
	}
	m = mountsAfterRestart(t, path, datadir.Directory{Mount: point, ID: "another"})
	if err := m.CheckSpool(path, idAt); !errors.Is(err, errNotMounted) {
		t.Errorf("another spool: got %v", err)
	}
}

// tables is a [mount.Source].
type tables struct{ host, own string }

func (s tables) Read() (host, own string, _ error) { return s.host, s.own, nil }
func (s tables) Changed() bool                     { return false }

func TestSandboxDoesNotHideAnUnmountedDisk(t *testing.T) {
	t.Parallel()
	point, path := bareMountPoint(t)
	const rootFS = "1 1 8:1 / / rw - ext4 /dev/sda1 rw\n"
	for want, own := range map[string]string{
		"is not mounted":         "2 1 8:1 " + path + " " + path + " rw - ext4 /dev/sda1 rw\n", // started without the disk
		"has unmounted the disk": "2 1 8:16 /in " + path + " rw - ext4 /dev/sdb rw\n",
	} {
		m := mountsAfterRestart(t, path, datadir.Directory{HostMount: point})
		m.host = mount.New(tables{rootFS, rootFS + own}, "relay", nil)
		for _, err := range []error{m.CheckSpool(path, noID), m.CheckArchive(path)} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
	}
}

func TestDirectoryOnAnotherMountWaitsForOneConfirmation(t *testing.T) {
	t.Parallel()
	_, path := bareMountPoint(t)
	here, err := mount.OriginOf(path)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		was  datadir.Origin
		want error
	}{
		"recreated":      {stored(here), nil},
		"older record":   {datadir.Origin{}, nil},
		"another link":   {datadir.Origin{Path: "/other", FileSystem: "ext4:1", Dir: "/"}, nil},
		"another disk":   {datadir.Origin{Path: path, FileSystem: "ext4:1", Dir: here.Dir}, errOtherMount},
		"another volume": {datadir.Origin{Path: path, FileSystem: here.FileSystem, Dir: "/volume"}, errOtherMount},
	} {
		m := mountsAfterRestart(t, path, datadir.Directory{ID: "lost", Origin: c.was})
		if err := m.CheckSpool(path, noID); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
		if err := errors.Join(Confirm(path), m.CheckSpool(path, noID)); err != nil {
			t.Errorf("%s, confirmed: %v", name, err)
		}
		if m.Record(path, "new"); isConfirmed(path) || m.last(path).Origin != stored(here) {
			t.Errorf("%s: the confirmation stays, or the record is %+v", name, m.last(path))
		}
	}
}
