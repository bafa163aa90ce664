package copydir

import (
	"cmp"
	"context"
	"crypto/sha256"
	"hash"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/sidecar/remote"
)

// content describes the bytes of a version that has been read.
type content struct {
	digest sum
	prefix sum // the digest of as many bytes as the previous version had; zero if that is unknown
}

// stagedWriter receives the content of a file from Source.Read.
type stagedWriter struct {
	file       disk.File   // nil if only the digest is needed
	pause      func() bool // nil for a small file; see largeRead
	prefixSize int64

	digest   hash.Hash
	prefix   sum
	written  int64
	modified time.Time
	tag      string // has the hops of a file that an inbox has published
	isClone  bool
}

// begin is called with the open original before its content is written.
func (w *stagedWriter) begin(original disk.File) {
	if w.file == nil {
		return
	}
	st := original.Opened()
	w.modified = st.MTime
	w.isClone = st.Size >= minCloneSize && disk.Clone(w.file, original)
}

// end is called with the open original after the last check for writers. On SMB, reading the tag breaks the lease that
// this check needs.
func (w *stagedWriter) end(original disk.File) {
	if w.file != nil {
		w.tag = original.Tag()
	}
}

func (w *stagedWriter) Write(p []byte) (int, error) {
	if w.pause != nil && w.written > 0 && w.written%batchBytes < int64(len(p)) {
		if continues := w.pause(); !continues {
			return 0, errAbandoned
		}
	}
	rest := p
	if n := w.prefixSize - w.written; n > 0 && n <= int64(len(p)) {
		w.digest.Write(p[:n])
		w.prefix = sum(w.digest.Sum(nil))
		rest = p[n:]
	}
	w.digest.Write(rest)
	w.written += int64(len(p))
	if w.file == nil || w.isClone {
		return len(p), nil
	}
	return w.file.Write(p)
}

// versionOf returns what Source.Read needs to read the recorded version.
func (r record) versionOf(e entry) remote.Version {
	return remote.Version{Name: e.Name, ETag: r.Stamp.String()}
}

func (c *Copier) read(ctx context.Context, v remote.Version, w *stagedWriter) (content, error) {
	w.digest = sha256.New()
	err := c.dir.Read(ctx, v, nil, w)
	return content{sum(w.digest.Sum(nil)), w.prefix}, cmp.Or(ctx.Err(), err)
}

// stage copies the recorded version of a file into stage/. After an error, the caller removes the copy.
func (b *batch) stage(ctx context.Context, name string, e entry, r record) (content, error) {
	l := b.finishedRead(e, true)
	switch {
	case l == nil:
		return b.writeCopy(ctx, e, r, copyTarget{dir: b.store.Stage, name: name, free: b.free, syncs: !b.syncsAll})
	case l.err != nil:
		return content{}, l.err
	}
	return l.content, b.store.Parent.Rename(l.copyName, b.store.Stage, name)
}

// digestOf reads the recorded version of a file without copying it.
func (b *batch) digestOf(ctx context.Context, e entry, r record) (content, error) {
	if l := b.finishedRead(e, false); l != nil {
		return l.content, l.err
	}
	return b.read(ctx, r.versionOf(e), &stagedWriter{})
}

// copyTarget says where and how a copy is written.
type copyTarget struct {
	dir   disk.Dir
	name  string
	free  disk.Space
	syncs bool
	pause func() bool
}

func (c *Copier) writeCopy(ctx context.Context, e entry, r record, to copyTarget) (read content, err error) {
	if c.cfg.excludes(e.Name) || c.dir.mounts.isUnmounted(e.Name) {
		return read, errExcluded
	}
	if !fits(to.free, r.Size) {
		return read, errNoSpace
	}
	w := &stagedWriter{pause: to.pause, prefixSize: c.changing[r.Key].previousSize}
	w.modified = time.UnixMilli(e.At) // for a directory
	w.file, err = to.dir.Create(to.name, disk.CopyMode(e.stagedMode()))
	if err != nil {
		return read, err
	}
	defer func() { err = cmp.Or(w.file.Close(), err) }()
	if err := c.checkStagedMode(w.file, e); err != nil {
		return read, err
	}
	read, err = c.read(ctx, r.versionOf(e), w)
	if err != nil {
		return read, err
	}
	if r.IsRead && read.digest != r.Digest {
		return read, remote.ErrChanged
	}
	if w.tag != "" {
		if err := w.file.SetTag(w.tag); err != nil {
			return read, err
		}
	}
	if err := w.file.SetTimes(w.modified); err != nil || !to.syncs {
		return read, err
	}
	return read, w.file.Sync()
}

// canSyncAll reports whether one sync can make all staged files durable.
func (c *Copier) canSyncAll() bool {
	if c.store.canSyncAll == nil {
		c.store.canSyncAll = new(c.store.Stage.SyncAll() == nil)
	}
	return *c.store.canSyncAll
}
