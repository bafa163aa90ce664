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

// stagedWriter receives the content of a staged file from Source.Read.
type stagedWriter struct {
	file     disk.File
	digest   hash.Hash
	modified time.Time
	tag      string // has the hops of a file that an inbox has published
	isClone  bool
}

// begin is called with the open original before its content is written.
func (w *stagedWriter) begin(original disk.File) {
	st := original.Opened()
	w.modified, w.tag = st.MTime, original.Tag()
	w.isClone = st.Size >= minCloneSize && disk.Clone(w.file, original)
}

func (w *stagedWriter) Write(p []byte) (int, error) {
	if n, err := w.digest.Write(p); err != nil || w.isClone {
		return n, err
	}
	return w.file.Write(p)
}

// versionOf returns what Source.Read needs to read the recorded version.
func (r record) versionOf(e entry) remote.Version {
	return remote.Version{Name: e.Name, ETag: r.Stamp.String()}
}

// stage copies the recorded version of a file into stage/. After an error, the caller removes the copy.
func (b *batch) stage(ctx context.Context, name string, e entry, r record) (digest sum, err error) {
	if b.cfg.excludes(e.Name) || b.dir.mounts.isUnmounted(e.Name) {
		return digest, errExcluded
	}
	if !fits(b.free, r.Size) {
		return digest, errNoSpace
	}
	w := &stagedWriter{digest: sha256.New()}
	if w.file, err = b.store.Stage.Create(name, 0o640); err != nil {
		return digest, err
	}
	defer func() { err = cmp.Or(w.file.Close(), ctx.Err(), err) }()
	if err := b.dir.Read(ctx, r.versionOf(e), nil, w); err != nil {
		return digest, err
	}
	if digest = sum(w.digest.Sum(nil)); r.IsRead && digest != r.Digest {
		return digest, remote.ErrChanged
	}
	if w.tag != "" {
		if err := w.file.SetTag(w.tag); err != nil {
			return digest, err
		}
	}
	if err := w.file.SetTimes(w.modified); err != nil || b.syncsAll {
		return digest, err
	}
	return digest, w.file.Sync()
}

// canSyncAll reports whether one sync can make all staged files durable.
func (c *Copier) canSyncAll() bool {
	if c.store.canSyncAll == nil {
		c.store.canSyncAll = new(c.store.Stage.SyncAll() == nil)
	}
	return *c.store.canSyncAll
}
