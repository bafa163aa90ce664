package versions

import (
	"bufio"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

var (
	// ErrNoSpace is returned when a file does not fit into the cache.
	ErrNoSpace = errors.New("no space for previous versions")
	// ErrMissing is returned when a slot holds no version.
	ErrMissing = errors.New("no previous version")
	// ErrDamaged is returned by a BuildFunc when the version lacks its digest. The cache then drops the version.
	ErrDamaged = errors.New("the previous version is damaged")
)

// chunkBytes is the size of the writes to the cache.
const chunkBytes = 256 << 10

// Slot identifies one name at one collector.
type Slot [16]byte

// SlotOf returns the slot of a name at the collector of a queue.
func SlotOf(queue, name string) Slot {
	sum := sha256.Sum256([]byte(queue + "/" + name))
	return Slot(sum[:])
}

// Version describes the content of a file.
type Version struct {
	Digest spool.Digest
	Size   int64
}

// Usage is the content of a cache.
type Usage struct {
	Versions int
	Bytes    int64  // including patches
	Fault    string // why files cannot be added or removed; usually empty
	// IsTooSmall reports that a file was recently sent whole, because the cache had no space for its base or its patch.
	IsTooSmall bool
}

// Cache holds the previous versions of one outbox. It is safe for concurrent use, and needs no Close.
type Cache struct {
	mu    sync.Mutex // guards store; held while directory entries change, but not while content is written
	store store
}

// Open returns the cache in the directory .relay of an outbox, limited to maxBytes. A limit of 0 empties the cache
// and keeps it empty. The cache is usable even after an error, which means that earlier versions may be lost.
func Open(relay disk.Dir, maxBytes int64) (*Cache, error) {
	c := &Cache{
		store: store{relay: relay, maxBytes: maxBytes, maxSlots: maxSlots, byDigest: map[spool.Digest]*version{}, evicted: map[Slot]time.Time{}},
	}
	err := c.store.load()
	c.Trim()
	return c, err
}

// Usage returns what the cache holds. It never waits for the disk.
func (c *Cache) Usage() Usage {
	u := Usage{Versions: int(c.store.count.Load()), Bytes: c.store.bytes.Load()}
	if fault := c.store.fault.Load(); fault != nil {
		u.Fault = *fault
	}
	if at := c.store.lastMiss.Load(); at != nil {
		u.IsTooSmall = time.Since(*at) < missReported
	}
	return u
}

// Has reports whether a slot holds a version. It never waits for the disk.
func (c *Cache) Has(s Slot) bool { return c.store.slots.get(s) != nil }

// Keep makes a slot hold a version. It copies content, unless another slot has the same version. After an error
// the slot is empty.
func (c *Cache) Keep(ctx context.Context, s Slot, of Version, content io.ReaderAt) error {
	c.mu.Lock()
	v, f, err := c.store.assign(s, of)
	c.mu.Unlock()
	if f == nil {
		return err
	}
	defer close(v.ready)
	buf := make([]byte, min(of.Size, chunkBytes))
	for at := int64(0); at < of.Size && err == nil; at += chunkBytes {
		_, err = io.CopyBuffer(f, io.NewSectionReader(content, at, min(chunkBytes, of.Size-at)), buf)
		err = errors.Join(err, ctx.Err())
	}
	if err = errors.Join(err, f.Close()); err != nil {
		c.drop(v)
	}
	return err
}

// Forget empties a slot.
func (c *Cache) Forget(s Slot) {
	if c.Has(s) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.store.vacate(s)
	}
}

// BuildFunc writes the patch from the version base, which has the given content.
type BuildFunc func(w io.Writer, base Version, content io.ReaderAt) error

// Patch opens the patch from the version in a slot to target. The caller closes the file.
//
// Only the first call for a pair of versions calls build. Concurrent calls wait for it, or until ctx ends. If build
// fails, all calls for that pair return its error.
func (c *Cache) Patch(ctx context.Context, s Slot, target spool.Digest, build BuildFunc) (disk.File, Version, error) {
	v := c.store.slots.get(s)
	if v == nil {
		return nil, Version{}, ErrMissing
	}
	if err := await(ctx, v.ready); err != nil {
		return nil, Version{}, err
	}
	c.mu.Lock()
	p, f, err := c.store.patchOf(v, target)
	c.mu.Unlock()
	if err != nil {
		return nil, Version{}, err
	}
	if f != nil {
		c.build(v, p, f, build)
	}
	if err := await(ctx, p.ready); err != nil {
		return nil, Version{}, err
	}
	if p.err != nil {
		return nil, Version{}, p.err
	}
	if f, err = c.store.open(p.name); errors.Is(err, fs.ErrNotExist) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.store.dropPatch(v, p) // the next call builds it again
	}
	return f, v.Version, err
}

// Trim removes versions until the cache fits the disk's current free space. Call it every few seconds.
func (c *Cache) Trim() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.store.removeLeftovers()
	if c.store.count.Load() > 0 {
		c.store.shrinkTo(c.store.capacity())
	}
}

// Clear empties the cache, and reports whether it held anything.
func (c *Cache) Clear() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	held := c.store.count.Load() > 0
	c.store.shrinkTo(-1)
	return held
}

func (c *Cache) drop(v *version) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.store.drop(v)
}

// build writes a new patch to f, closes f and records the result.
func (c *Cache) build(v *version, p *patch, f disk.File, build BuildFunc) {
	defer close(p.ready)
	err := c.writePatch(v, p, f, build)
	p.err = errors.Join(err, f.Close())
	c.mu.Lock()
	defer c.mu.Unlock()
	if errors.Is(p.err, ErrDamaged) {
		c.store.drop(v)
	} else if p.err != nil {
		c.store.release(&p.entry)
	}
}

func (c *Cache) writePatch(v *version, p *patch, f disk.File, build BuildFunc) error {
	content, err := c.store.open(v.name)
	if err != nil {
		return errors.Join(ErrDamaged, err)
	}
	defer func() { _ = content.Close() }() // nothing was written
	w := bufio.NewWriterSize(patchWriter{cache: c, base: v, patch: p, file: f}, chunkBytes)
	if err := build(w, v.Version, content); err != nil {
		return err
	}
	return w.Flush()
}

// patchWriter reserves space as a patch grows, because its size is not known in advance.
type patchWriter struct {
	cache *Cache
	base  *version
	patch *patch
	file  disk.File
}

// Write implements io.Writer.
func (w patchWriter) Write(p []byte) (int, error) {
	w.cache.mu.Lock()
	err := w.cache.store.reserve(w.base, w.patch, int64(len(p)))
	w.cache.mu.Unlock()
	if err != nil {
		return 0, err
	}
	return w.file.Write(p)
}

func await(ctx context.Context, ready <-chan struct{}) error {
	select {
	case <-ready:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
