package connector

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// interruptedDir calls a function before it opens a temporary directory.
type interruptedDir struct {
	disk.Dir
	interrupt func()
}

func (d *interruptedDir) Unwrap() disk.Dir { return d.Dir }

func (d *interruptedDir) Sub(name string, create bool) (disk.Dir, error) {
	if strings.HasPrefix(name, disk.NewPrefix) {
		d.interrupt()
	}
	return d.Dir.Sub(name, create)
}

func TestTwoConnectorsCreateDirectoriesInOneOutbox(t *testing.T) {
	const mode = fs.ModeDir | fs.ModeSetgid | 0o777 // more than the umask allows
	top := t.TempDir()
	first, firstErr := OpenOutbox(disk.Open, top, ".each", "1")
	second, secondErr := OpenOutbox(disk.Open, top, ".each", "2")
	if err := errors.Join(firstErr, secondErr, os.Chmod(top, mode)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = first.Close(), second.Close() })
	create := func(o *Outbox, name string) {
		d, err := o.Root.EnsureDir(name)
		if err != nil {
			t.Fatal(err)
		}
		st, err := d.Self()
		if err := errors.Join(err, d.Close()); err != nil || st.Mode != mode {
			t.Errorf("%s: got %v, %v; want %v", name, st.Mode, err, mode)
		}
	}
	first.Root.Dir = &interruptedDir{first.Root.Dir, func() { create(second, "b") }}
	create(first, "a")
}
