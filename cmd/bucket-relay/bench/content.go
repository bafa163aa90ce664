package bench

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// earlyBytes is how much of a large file is written before a sync begins beside the
// writing, unless one is running. So the disk is busy from the start.
const earlyBytes = 8 << 20

// sourcesText says in a report what create does.
const sourcesText = "incompressible, created and synced before the clock starts, and in the page cache for both measurements"

// content makes the bytes of a workload's files from their number, so that a copy can
// be compared without its source. The bytes do not compress.
type content struct {
	seed  uint64
	files int
	size  int64 // of each
}

// buffer is room for a whole file, or for a part of a large one.
func (c content) buffer() []byte { return make([]byte, min(c.size+1, 1<<20)) }

// nameOf returns the name of file number i.
func nameOf(i int) string { return fmt.Sprintf("file-%07d.dat", i) }

// reader returns the bytes of file number i.
func (c content) reader(i int) io.Reader {
	var key [32]byte
	binary.LittleEndian.PutUint64(key[0:], c.seed)
	binary.LittleEndian.PutUint64(key[8:], uint64(i))
	return io.LimitReader(rand.NewChaCha8(key), c.size)
}

// create makes the files in dir, which is made too, and waits until they are on the disk, with all
// else that was written or removed before, so that it does not weigh on what is measured next.
func (c content) create(ctx context.Context, dir string) error {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	d, err := disk.Open(dir)
	if err != nil {
		return err
	}
	defer func() { _ = d.Close() }()
	buf := c.buffer()
	for i := range c.files {
		if err := writeFile(ctx, d, nameOf(i), c.reader(i), buf, false); err != nil {
			return fmt.Errorf("create source files: %w", err)
		}
	}
	_ = exec.CommandContext(ctx, "sync").Run() // where there is none, it weighs on both sides alike
	return nil
}

// writeFile makes a new file, and syncs it if it is alone. It reads and writes, rather than
// have the kernel copy, since a relay has to see the bytes too.
func writeFile(ctx context.Context, dir disk.Dir, name string, from io.Reader, buf []byte, sync bool) error {
	f, err := dir.Create(name, 0o640)
	if err != nil {
		return err
	}
	var early errgroup.Group
	early.SetLimit(1)
	for n := int64(earlyBytes); n == earlyBytes && err == nil; {
		n, err = io.CopyBuffer(f, io.LimitReader(from, earlyBytes), buf)
		if n == earlyBytes {
			early.TryGo(f.Sync)
		}
		err = errors.Join(err, context.Cause(ctx))
	}
	err = errors.Join(err, early.Wait())
	if sync && err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// check compares all files, which must be in a directory, with no others but dotfiles.
// Errors wrap ErrContent.
func (c content) check(dir string) error {
	got, want := c.buffer(), c.buffer()
	for i := range c.files {
		if err := c.checkFile(filepath.Join(dir, nameOf(i)), i, got, want); err != nil {
			return fmt.Errorf("%w: %w", ErrContent, err)
		}
	}
	names, err := list(dir, -1)
	if err == nil && len(names) > c.files {
		err = fmt.Errorf("%w: %d files in %s were never sent", ErrContent, len(names)-c.files, dir)
	}
	return err
}

// checkFile compares one file. got and want are room of the same size to read into.
func (c content) checkFile(path string, i int, got, want []byte) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	for r, at := c.reader(i), 0; ; at += len(got) {
		n, err := io.ReadFull(f, got)
		m, _ := io.ReadFull(r, want) // a generator has no errors but its end
		if !bytes.Equal(got[:n], want[:m]) {
			return fmt.Errorf("%s, after byte %d", path, at)
		}
		if err != nil { // both have ended
			return nil
		}
	}
}

// list returns the names in a directory that are no dotfiles: all, or those among the
// first n. One that is not there has none.
func list(dir string, n int) ([]string, error) {
	d, err := os.Open(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = d.Close() }()
	names, err := d.Readdirnames(n)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return slices.DeleteFunc(names, func(name string) bool { return name[0] == '.' }), err
}
