package copydir

import (
	"bytes"
	"cmp"
	"context"
	"io/fs"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// earlySyncBytes is the interval at which a large copy is synced while it is being made. Its delivery waits for the last sync.
const earlySyncBytes = 16 << 20

// content describes the bytes of a version that has been read.
type content struct {
	sha256  spool.Digest
	digest  ledger.Sum // the part of sha256 that the log stores
	prefix  ledger.Sum // the digest of as many bytes as the previous version had; zero if that is unknown
	changed time.Time  // of the original; only copyWriter.write sets it
	tag     string     // likewise
}

// stagedWriter receives the content of a file from Source.Read.
type stagedWriter struct {
	file     disk.File     // nil if only the digest is needed
	memory   *bytes.Buffer // replaces file for a capture; see unsettledFiles
	pause    func() bool   // nil for a small file; see largeRead
	isReread bool          // the record has the digest already
	original disk.File     // see Source.held

	hasher   contentHasher
	written  int64
	modified time.Time
	changed  time.Time
	tag      string // has the hops of a file that an inbox has published
	isClone  bool
	early    disk.BackgroundSync
}

// begin is called with the open original before its content is written.
func (w *stagedWriter) begin(original disk.File) {
	st := original.Opened()
	w.modified = st.MTime
	w.changed = st.Changed()
	w.isClone = w.file != nil && st.Size >= minCloneSize && disk.Clone(w.file, original)
	if w.isClone && w.isReread { // the clone has the blocks of the disk, so the digest must not come from the cache
		disk.Evict(original)
	}
}

// end is called with the open original after the last check for writers. On SMB, reading the tag breaks the lease that
// this check needs.
func (w *stagedWriter) end(original disk.File) {
	if w.file != nil || w.memory != nil {
		w.tag = original.Tag()
	}
}

func (w *stagedWriter) Write(p []byte) (int, error) {
	if w.pause != nil && w.written > 0 && w.written%batchBytes < int64(len(p)) {
		if continues := w.pause(); !continues {
			return 0, errAbandoned
		}
	}
	w.written += int64(len(p))
	if w.pause == nil {
		w.hasher.add(p)
	} else {
		w.hasher.addInBackground(p)
	}
	if err := w.syncEarly(len(p)); err != nil {
		return 0, err
	}
	switch {
	case w.memory != nil:
		return w.memory.Write(p)
	case w.file != nil && !w.isClone:
		return w.file.Write(p)
	}
	return len(p), nil
}

// syncEarly begins a sync of a large copy if the last n bytes have completed an interval.
func (w *stagedWriter) syncEarly(n int) error {
	writesLargeFile := w.file != nil && !w.isClone && w.pause != nil
	isDue := writesLargeFile && w.written%earlySyncBytes < int64(n)
	if !isDue || w.early.IsRunning() {
		return nil
	}
	return w.early.Start(w.file.Sync)
}

// recordedVersion returns what Source.Read needs to read the recorded version.
func recordedVersion(e ledger.Entry, r ledger.Record) remote.Version {
	return remote.Version{Name: e.Name, ETag: r.Stamp.String()}
}

// stagedMode returns the mode of a copy. The queues have no other record of the executable bit.
func stagedMode(e ledger.Entry) fs.FileMode {
	if e.SendsBit {
		return 0o740
	}
	return 0o640
}

// copyWriter copies recorded versions from the copied directory to the outbox's disk.
type copyWriter struct {
	dir       *sourceDir
	unsettled *unsettledFiles
	history   changeHistory
	checkMode func(staged disk.File, mode fs.FileMode) error // only for a tree
}

// copyPlace says where and how a copy is written.
type copyPlace struct {
	dir   disk.Dir
	name  string
	free  disk.Space
	syncs bool
	pause func() bool
	// original, if not nil, is read instead of the name.
	original disk.File
}

// write fails with remote.ErrChanged unless the file has the recorded stamp from the start of the read to its end, and with
// errOtherContent unless it has the recorded digest.
func (c *copyWriter) write(ctx context.Context, e ledger.Entry, r ledger.Record, to copyPlace) (read content, err error) {
	if c.dir.isLeftOut(e.Name) {
		return read, errExcluded
	}
	if !fits(to.free, r.Size) {
		return read, errNoSpace
	}
	w := &stagedWriter{pause: to.pause, isReread: r.IsRead, original: to.original}
	w.hasher.prefixSize = c.history[r.Key].previousSize
	w.modified = time.UnixMilli(e.At) // for a directory
	w.file, err = to.dir.Create(to.name, disk.CopyMode(stagedMode(e)))
	if err != nil {
		return read, err
	}
	defer func() { err = cmp.Or(w.file.Close(), err) }()
	if c.dir.IsTree {
		if err := c.checkMode(w.file, stagedMode(e)); err != nil {
			return read, err
		}
	}
	read, err = c.unsettled.readInto(ctx, recordedVersion(e, r), w)
	if err = cmp.Or(w.early.Wait(), err); err != nil {
		return read, err
	}
	read.changed = w.changed
	read.tag = w.tag
	if r.IsRead && read.digest != r.Digest {
		return read, errOtherContent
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
