package copydir

import (
	"bytes"
	"cmp"
	"context"
	"hash"
	"io/fs"
	"sync"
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
	file       disk.File     // nil if only the digest is needed
	memory     *bytes.Buffer // replaces file for a capture; see unsettledFiles
	pause      func() bool   // nil for a small file; see largeRead
	prefixSize int64
	isReread   bool // the record has the digest already

	digest   hash.Hash
	prefix   ledger.Sum
	written  int64
	modified time.Time
	changed  time.Time
	tag      string // has the hops of a file that an inbox has published
	isClone  bool
	early    earlySync
}

// content describes the bytes that have been written.
func (w *stagedWriter) content() content {
	sum := spool.Digest(w.digest.Sum(nil))
	return content{sha256: sum, digest: ledger.Sum(sum[:]), prefix: w.prefix}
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
	offset := w.written
	w.written += int64(len(p))
	writesFile := w.file != nil && !w.isClone
	if writesFile && w.pause != nil {
		return w.writeLarge(p, offset)
	}
	w.hash(p, offset)
	switch {
	case w.memory != nil:
		return w.memory.Write(p)
	case writesFile:
		return w.file.Write(p)
	}
	return len(p), nil
}

// writeLarge lets the hash, the write and the disk work at the same time.
func (w *stagedWriter) writeLarge(p []byte, offset int64) (int, error) {
	var hashing sync.WaitGroup
	defer hashing.Wait()
	hashing.Go(func() { w.hash(p, offset) })
	if w.written%earlySyncBytes < int64(len(p)) {
		w.early.start(w.file)
	}
	return w.file.Write(p)
}

// hash adds the bytes at an offset to the digest.
func (w *stagedWriter) hash(p []byte, offset int64) {
	if n := w.prefixSize - offset; n > 0 && n <= int64(len(p)) {
		w.digest.Write(p[:n])
		w.prefix = ledger.Sum(w.digest.Sum(nil))
		p = p[n:]
	}
	w.digest.Write(p)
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
	w := &stagedWriter{pause: to.pause, prefixSize: c.history[r.Key].previousSize, isReread: r.IsRead}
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
	if err = cmp.Or(w.early.wait(), err); err != nil {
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

// earlySync syncs a file in the background while it is written. The zero value is ready.
type earlySync struct {
	running chan error // nil unless a sync has begun whose result is not in err yet
	err     error      // the first failure, which a later sync would not report again
}

// start begins a sync, unless the previous one is still running.
func (s *earlySync) start(f disk.File) {
	if s.running != nil && len(s.running) == 0 {
		return
	}
	if s.wait() != nil {
		return
	}
	result := make(chan error, 1)
	s.running = result
	go func() { result <- f.Sync() }() // wait receives it
}

// wait returns the first failure, when no sync is running any more.
func (s *earlySync) wait() error {
	if s.running != nil {
		s.err = <-s.running
		s.running = nil
	}
	return s.err
}
