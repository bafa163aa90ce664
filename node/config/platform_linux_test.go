package config

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// probedSpool is an outbox with an archive, or an inbox, and a disk that can fail.
type probedSpool struct {
	top, dir string
	isInbox  bool
	disk     *disktest.Disk
}

func newProbedSpool(t *testing.T, isInbox bool) probedSpool {
	t.Helper()
	top := disktest.MemDir(t)
	if err := errors.Join(os.Mkdir(top+"/spool", 0o750), os.Mkdir(top+"/archive", 0o750)); err != nil {
		t.Fatal(err)
	}
	return probedSpool{top: top, dir: top + "/spool", isInbox: isInbox, disk: disktest.New(t)}
}

// open opens the spool as a node does.
func (s probedSpool) open(t *testing.T) (closer interface{ Close() error }, err error) {
	if s.isInbox {
		return inbox.Open(t.Context(), inbox.Config{Dir: s.dir, OpenDir: s.disk.Open})
	}
	return outbox.Open(t.Context(), outbox.Config{Dir: s.dir, Archive: s.top + "/archive", OpenDir: s.disk.Open})
}

func (s probedSpool) probe(t *testing.T) error {
	t.Helper()
	c := Config{Uploaders: []Uploader{{Spool: s.dir, Archive: s.top + "/archive"}}}
	if s.isInbox {
		c = Config{Collectors: []Collector{{Spool: s.dir}}}
	}
	p := c.SpoolProbes()[0]
	var dirs []disk.Dir
	for _, path := range p.Paths {
		d, err := s.disk.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = d.Close() }()
		dirs = append(dirs, d)
	}
	return p.Run(dirs)
}

func (s probedSpool) entries(t *testing.T) (all []string) {
	t.Helper()
	err := filepath.WalkDir(s.top, func(path string, _ fs.DirEntry, err error) error {
		all = append(all, path)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func TestSpoolProbeAgreesWithTheNode(t *testing.T) {
	failing := func(kind string, cause error) func(*testing.T, probedSpool) error {
		return func(_ *testing.T, s probedSpool) error {
			s.disk.FailWhen(func(op disktest.Op) error { return map[string]error{kind: cause}[op.Kind] })
			return nil
		}
	}
	linkAt := func(name string) func(*testing.T, probedSpool) error {
		return func(_ *testing.T, s probedSpool) error {
			path := filepath.Join(s.dir, name)
			return errors.Join(os.MkdirAll(filepath.Dir(path), 0o750), os.Symlink(s.top, path))
		}
	}
	for name, c := range map[string]struct {
		prepare                     func(*testing.T, probedSpool) error
		rejectsOutbox, rejectsInbox bool
	}{
		"healthy":           {func(*testing.T, probedSpool) error { return nil }, false, false},
		"no rename flags":   {func(t *testing.T, _ probedSpool) error { disktest.RejectRenameFlags(t); return nil }, false, false},
		"no renameat2":      {func(t *testing.T, _ probedSpool) error { disktest.RemoveSystemCall(t, unix.SYS_RENAMEAT2); return nil }, true, true},
		"read-only":         {failing("create", syscall.EROFS), true, true},
		"another mount":     {failing("rename", syscall.EXDEV), true, true},
		"no directory sync": {failing("dirsync", syscall.EINVAL), true, true},
		"linked .relay":     {linkAt(".relay"), true, true},
		"linked stage":      {linkAt(".relay/stage"), false, true},
		"linked dead":       {linkAt(".relay/dead"), true, true},
		"world-writable": {func(_ *testing.T, s probedSpool) error {
			return errors.Join(os.Mkdir(s.dir+"/.relay", 0o750), os.Chmod(s.dir+"/.relay", 0o777))
		}, false, true},
	} {
		for role, isInbox := range map[string]bool{"outbox": false, "inbox": true} {
			t.Run(name+"/"+role, func(t *testing.T) {
				s := newProbedSpool(t, isInbox)
				if err := c.prepare(t, s); err != nil {
					t.Fatal(err)
				}
				before := s.entries(t)
				probeErr := s.probe(t)
				if after := s.entries(t); !slices.Equal(before, after) {
					t.Errorf("the probe has left %v", after)
				}
				opened, openErr := s.open(t)
				if openErr == nil {
					defer func() { _ = opened.Close() }()
					probeErr = errors.Join(probeErr, s.probe(t)) // beside a running node
				}
				isRejected := (isInbox && c.rejectsInbox) || (!isInbox && c.rejectsOutbox)
				if (probeErr != nil) != isRejected || (openErr != nil) != isRejected {
					t.Errorf("want a rejection: %v; the probe says %v, and the node says %v", isRejected, probeErr, openErr)
				}
			})
		}
	}
}
