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

// earlyBytes is how many bytes of a large file are written between background syncs. A sync is
// skipped if the previous one is still running. This keeps the disk busy while the file is being
// written.
const earlyBytes = 8 << 20

// sourcesText describes, for the report, how create prepares the source files.
const sourcesText = "incompressible, created and synced before the clock starts, and in the page cache for both measurements"

// content generates the incompressible bytes of a workload's files from their numbers, so that a copy
// can be verified without its source.
type content struct {
	seed  uint64
	files int
	size  int64 // of each file, in bytes
}

// buffer returns a buffer for a whole file, or for 1 MiB of a large one.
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

// create creates dir and the files in it. It then syncs all file systems, so that pending writes and
// removals do not slow down the next measurement.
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
	_ = exec.CommandContext(ctx, "sync").Run() // without sync(1), both measurements are slowed equally
	return nil
}

// writeFile creates a file, and syncs it if sync is true. It copies through user space instead of
// using a kernel copy, because a relay also has to read the bytes.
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

// check verifies that dir contains exactly the expected files, apart from dotfiles. A difference
// yields an error that wraps ErrContent.
func (c content) check(dir string) error {
	got := c.buffer()
	want := c.buffer()
	for i := range c.files {
		if err := c.checkFile(filepath.Join(dir, nameOf(i)), i, got, want); err != nil {
			return fmt.Errorf("%w: %w", ErrContent, err)
		}
	}
	names, err := list(dir, -1)
	if err != nil {
		return err
	}
	if len(names) > c.files {
		return fmt.Errorf("%w: %d files in %s were never sent", ErrContent, len(names)-c.files, dir)
	}
	return nil
}

// checkFile verifies one file. got and want are read buffers of equal size.
func (c content) checkFile(path string, i int, got, want []byte) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	for r, at := c.reader(i), 0; ; at += len(got) {
		n, err := io.ReadFull(f, got)
		m, _ := io.ReadFull(r, want) // the generator can only fail with EOF
		if !bytes.Equal(got[:n], want[:m]) {
			return fmt.Errorf("%s, after byte %d", path, at)
		}
		if err != nil { // both have ended
			return nil
		}
	}
}

// list returns the names in a directory, without dotfiles. If n is positive, it reads only the first n
// entries. A missing directory counts as empty.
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
