package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// syncedDisk tracks what a power cut would keep at least: the state of each inode at its last sync. A power cut may
// also keep any name that is not synced yet. Package disktest cannot be used, because it has no owners and ACLs.
type syncedDisk struct {
	t      *testing.T
	root   string
	inodes map[uint64]syncedInode
}

type syncedInode struct {
	state string            // the mode and a file's content
	names map[string]uint64 // of a directory
}

func (d *syncedDisk) read(path string) (ino uint64, now syncedInode) {
	info, err := os.Stat(path)
	must(d.t, err)
	now = syncedInode{state: info.Mode().String(), names: map[string]uint64{}}
	if info.IsDir() {
		entries, err := os.ReadDir(path)
		must(d.t, err)
		for _, e := range entries {
			info, err := e.Info()
			must(d.t, err)
			now.names[e.Name()] = info.Sys().(*syscall.Stat_t).Ino
		}
	} else {
		content, err := os.ReadFile(path)
		must(d.t, err)
		now.state += string(content)
	}
	return info.Sys().(*syscall.Stat_t).Ino, now
}

func (d *syncedDisk) sync(path string) {
	ino, now := d.read(path)
	d.inodes[ino] = now
}

// walk visits the paths below the root that have their final names.
func (d *syncedDisk) walk(visit func(path string)) {
	must(d.t, filepath.WalkDir(d.root, func(path string, _ fs.DirEntry, err error) error {
		if path != d.root && !strings.HasSuffix(path, safepath.PartialSuffix) {
			visit(path)
		}
		return err
	}))
}

// atRisk returns the paths that a power cut could leave incomplete, and the paths that it could lose or set back.
func (d *syncedDisk) atRisk() (incomplete, volatile []string) {
	d.walk(func(path string) {
		ino, now := d.read(path)
		parent, _ := d.read(filepath.Dir(path))
		synced, wasSynced := d.inodes[ino]
		if !wasSynced {
			incomplete = append(incomplete, path)
		}
		if synced.state != now.state || d.inodes[parent].names[filepath.Base(path)] != ino {
			volatile = append(volatile, path)
		}
	})
	return incomplete, volatile
}

// mustPrepareSuccessor returns an archive, and a machine that has another configuration and the inbox with another mode.
func mustPrepareSuccessor(t *testing.T) (Archive, *syncedDisk) {
	a, root := mustLoseMember(t)
	mustWrite(t, a.Config, "name: other")
	must(t, os.MkdirAll(root+"/srv/in", 0o700))
	d := &syncedDisk{t: t, root: root, inodes: map[uint64]syncedInode{}}
	d.sync(root)
	d.walk(d.sync)
	return a, d
}

func TestRestoreSurvivesAPowerCutAtAnyTime(t *testing.T) {
	for _, rejoin := range []bool{false, true} {
		a, d := mustPrepareSuccessor(t)
		_, err := a.restore(Options{Force: true, Rejoin: rejoin}, func(f *os.File) error {
			incomplete, volatile := d.atRisk()
			if len(incomplete) > 0 {
				t.Fatalf("these paths have their names before their content is durable: %q", incomplete)
			}
			if exists(a.identityFile()) && fmt.Sprint(volatile) != fmt.Sprint([]string{a.identityFile()}) {
				t.Fatalf("the identity marks the restore as finished, but these paths are not durable: %q", volatile)
			}
			d.sync(f.Name())
			return nil
		})
		must(t, err)
		if _, volatile := d.atRisk(); len(volatile) > 0 {
			t.Errorf("the restore has succeeded, but these paths are not durable: %q", volatile)
		}
	}
}

// The first sync after each new name fails once. Each run continues from what the previous run has left.
func TestRestoreReportsAFailedSyncAndCanBeRepeated(t *testing.T) {
	a, d := mustPrepareSuccessor(t)
	hasFailed := map[string]bool{} // by the state of the machine's files
	for {
		isInjected := false
		_, err := a.restore(Options{Force: true, Rejoin: true}, func(f *os.File) error {
			var paths []string
			d.walk(func(path string) { paths = append(paths, path) })
			if state := fmt.Sprint(paths); !isInjected && !hasFailed[state] {
				hasFailed[state], isInjected = true, true
				return syscall.EIO
			}
			d.sync(f.Name())
			return nil
		})
		if !isInjected {
			must(t, err)
			break
		}
		if !errors.Is(err, syscall.EIO) {
			t.Fatalf("got %v, want the error of the sync", err)
		}
	}
	if _, volatile := d.atRisk(); len(volatile) > 0 {
		t.Errorf("these paths are not durable: %q", volatile)
	}
}
