package bench

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// parts is the number of groups of files that are copied concurrently, so that one group is synced
// while others are written. Neither more groups nor an fsync per file is faster.
const parts = 16

// copier copies files in this process as durably as a relay does.
type copier struct {
	content
	src, dst disk.Dir
	syncEach bool // fsync each file instead of calling syncfs
	digests  bool // hash each byte twice with SHA-256, like the two ends of a relay
}

// openCopier opens the source and target directories.
func (m measurement) openCopier(source, target string) (c copier, err error) {
	c.content = m.files
	c.src, err = disk.Open(source)
	if err != nil {
		return c, err
	}
	c.dst, err = disk.Open(target)
	if err != nil {
		return c, errors.Join(err, c.src.Close())
	}
	return c, nil
}

func (c copier) close() {
	_ = c.src.Close()
	_ = c.dst.Close()
}

// limit measures the baseline for the relay: it copies the workload within dir, in this process,
// and records the time taken.
func (m measurement) limit(ctx context.Context, dir string) error {
	m.step("limit")
	return m.withCopier(ctx, dir, func(c copier, target string) (err error) {
		took := &m.row.Limit
		atOnce := 1
		begin := time.Now()
		used := processorTime()
		if m.w.Name == Latency {
			var delays Spread
			delays, err = m.measureLatencies(ctx, target, func(i int) error { return c.copy(ctx, i, i+1) })
			took.addDelays(delays)
		} else {
			atOnce = min(parts, c.files)
			err = c.inParts(ctx, c.copy)
			took.Seconds = append(took.Seconds, time.Since(begin).Seconds())
		}
		took.CPUSeconds = append(took.CPUSeconds, (processorTime() - used).Seconds())
		took.Best = fmt.Sprintf("syncfs x%d", atOnce)
		if c.syncEach {
			took.Best = fmt.Sprintf("fsync x%d", atOnce)
		}
		took.Ways = []Timing{{Way: took.Best, Seconds: took.Seconds}}
		return err
	})
}

// withCopier creates the workload's files in dir, calls copyAll, and verifies the copies.
func (m measurement) withCopier(ctx context.Context, dir string, copyAll func(c copier, target string) error) error {
	source := filepath.Join(dir, "source")
	target := filepath.Join(dir, "target")
	if err := errors.Join(m.files.create(ctx, source), os.Mkdir(target, 0o750)); err != nil {
		return err
	}
	c, err := m.openCopier(source, target)
	if err != nil {
		return err
	}
	defer c.close()
	c.syncEach = m.w.Name == Latency || errors.Is(c.dst.SyncAll(), errors.ErrUnsupported)
	if err := copyAll(c, target); err != nil {
		return err
	}
	return c.check(target)
}

// inParts divides the files into ranges, at most as many as the constant parts. It calls the given
// function for all ranges concurrently.
func (c copier) inParts(ctx context.Context, do func(ctx context.Context, first, end int) error) error {
	g, ctx := errgroup.WithContext(ctx)
	n := min(parts, c.files)
	for part := range n {
		g.Go(func() error { return do(ctx, c.files*part/n, c.files*(part+1)/n) })
	}
	return g.Wait()
}

// copy moves the files whose numbers are in the range [first, end) from c.src to c.dst. It
// completes each step for all files before it starts the next.
func (c copier) copy(ctx context.Context, first, end int) error {
	buf := c.buffer()
	for i := first; i < end; i++ {
		if err := c.write(ctx, i, buf); err != nil {
			return err
		}
	}
	if !c.syncEach {
		if err := c.dst.SyncAll(); err != nil {
			return err
		}
	}
	for i := first; i < end; i++ {
		if err := c.dst.Rename("."+nameOf(i), c.dst, nameOf(i)); err != nil {
			return err
		}
	}
	if err := c.dst.Sync(); err != nil {
		return err
	}
	for i := first; i < end; i++ {
		if err := c.src.Remove(nameOf(i)); err != nil {
			return err
		}
	}
	return nil
}

// write copies file i to its temporary name.
func (c copier) write(ctx context.Context, i int, buf []byte) error {
	f, err := c.src.Open(nameOf(i))
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	var from io.Reader = f
	if c.digests {
		from = io.TeeReader(f, io.MultiWriter(sha256.New(), sha256.New()))
	}
	return writeFile(ctx, c.dst, "."+nameOf(i), from, buf, c.syncEach)
}

// produce renames file i into an outbox, as a producer does.
func (c copier) produce(i int) error { return c.src.Rename(nameOf(i), c.dst, nameOf(i)) }

// floor measures the same copy as limit, plus the work that any relay of this kind must do: it
// claims each file by renaming it into a queue, syncs the queue, and computes the digest twice, as
// the uploader and the collector do. Any time that the relay takes beyond the floor is spent on the
// producer, the network and the ledger.
func (m measurement) floor(ctx context.Context, dir string) error {
	m.step("floor")
	path := filepath.Join(dir, "queue")
	if err := os.Mkdir(path, 0o750); err != nil {
		return err
	}
	queue, err := disk.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = queue.Close() }()
	return m.withCopier(ctx, dir, func(c copier, _ string) error {
		outbox := c.src
		c.src = queue
		c.digests = true
		begin := time.Now()
		err := c.inParts(ctx, func(ctx context.Context, first, end int) error {
			for i := first; i < end; i++ {
				if err := outbox.Rename(nameOf(i), queue, nameOf(i)); err != nil {
					return err
				}
			}
			if err := queue.Sync(); err != nil {
				return err
			}
			return c.copy(ctx, first, end)
		})
		m.row.Floor = append(m.row.Floor, time.Since(begin).Seconds())
		return err
	})
}
