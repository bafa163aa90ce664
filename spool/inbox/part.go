package inbox

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// partAge is how long the part of a cut upload is kept.
const partAge = 7 * 24 * time.Hour

// keep makes what came durable, name and all, if it is worth it and the item is not
// over, and else drops it.
func (s *staging) keep() error {
	if s.err != nil || s.text != nil || s.key.kind == keyPlain || s.n < s.in.cfg.seams.resumeFrom {
		return s.drop()
	}
	if err := s.sync(); err != nil {
		return errors.Join(err, s.drop())
	}
	if err := s.in.dirs.stage.Sync(); err != nil {
		s.in.publisher.syncFailed(err)
		return errors.Join(diskError(err), s.drop())
	}
	announced := s.whole
	s.in.index.keep(s.key, part{size: s.n, announced: &announced})
	disk.Crash(disk.PointPartialKept)
	if s.in.index.over(s.key) { // the news may be faster than the end of the connection
		return s.drop()
	}
	return nil
}

// drop removes what came.
func (s *staging) drop() error {
	s.close()
	return s.in.removeStage(s.key)
}

// removeStage removes the stage file of a key that the caller owns. Only for
// keys without a PREPARED row: a prepared file leaves stage/ by S6 alone.
func (in *Inbox) removeStage(k itemKey) error {
	err := disk.RemoveIfThere(in.dirs.stage, k.stageName())
	in.index.removed(k, err == nil)
	in.publisher.spare.stale.Store(true)
	return err
}

// stageKept opens the kept bytes of a key that the caller owns.
func (in *Inbox) stageKept(k itemKey, a spool.Arrival, offset int64) (*staging, error) {
	p, ok := in.index.part(k)
	if ok && !p.continues(a) {
		if err := in.removeStage(k); err != nil {
			return nil, diskError(err)
		}
		p, ok = part{}, false
	}
	if offset != p.size {
		return nil, &spool.OffsetError{Have: p.size}
	}
	if !ok {
		return in.stageNew(k, a)
	}
	if err := in.room(a.Size - p.size); err != nil {
		return nil, err
	}
	s := &staging{in: in, row: row{key: k}, whole: a, hash: sha256.New(), n: p.size, resumed: true, checked: p.size, flushed: p.size,
		doubts: in.publisher.doubts.Load()}
	if err := s.openKept(); err != nil {
		return nil, err
	}
	if err := s.reserve(); err != nil {
		return nil, errors.Join(err, s.f.Close())
	}
	return s, nil
}

// continues reports whether an arrival is about the same bytes. After a
// restart nothing is known of the first one; then only a digest can tell
// whether the whole came together right.
func (p part) continues(a spool.Arrival) bool {
	w := p.announced
	if w == nil {
		return a.Digest != nil && (a.Size < 0 || a.Size >= p.size)
	}
	sameSize := w.Size < 0 || a.Size < 0 || w.Size == a.Size
	sameDigest := w.Digest == nil || a.Digest == nil || *w.Digest == *a.Digest
	return w.Name == a.Name && sameSize && sameDigest
}

// openKept opens the stage file for appending and puts its bytes into the digest. A
// file with fewer of them is given up, as is a whole one whose mode does not let us write.
func (s *staging) openKept() error {
	f, err := s.in.dirs.stage.Append(s.key.stageName())
	if err == nil {
		if err = readKept(f, s.n, s.hash); err == nil {
			s.f = f
			return nil
		}
		_ = f.Close()
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, fs.ErrPermission) {
		return errors.Join(s.in.removeStage(s.key), &spool.OffsetError{Have: 0})
	}
	return diskError(err)
}

// readKept hashes size bytes and cuts off what lies beyond.
func readKept(f disk.File, size int64, h hash.Hash) error {
	n, err := io.Copy(h, io.NewSectionReader(f, 0, size))
	if err != nil {
		return err
	}
	if n < size {
		return io.ErrUnexpectedEOF
	}
	st, err := f.Stat()
	if err != nil || st.Size == size {
		return err
	}
	return f.Truncate(size)
}

// room refuses a file of n bytes that does not fit. Before it gives up it clears away
// what nobody comes back for.
func (in *Inbox) room(n int64) error {
	why := shortOf(in.dirs.stage, in.cfg.ReserveBytes, n)
	if why != "" && in.dropIdle(true) > 0 {
		why = shortOf(in.dirs.stage, in.cfg.ReserveBytes, n)
	}
	if why != "" {
		return fmt.Errorf("%w: %s", spool.ErrFull, why)
	}
	return nil
}

// dropIdle removes the parts of items that are over, and with old also those that are
// older than partAge: nobody will go on with them. It returns how many. One that is
// being kept at this moment is left to keep.
func (in *Inbox) dropIdle(old bool) (n int) {
	for _, k := range in.index.idle(old) {
		st, err := in.dirs.stage.Stat(k.stageName())
		if in.index.over(k) || err == nil && in.isOld(st) {
			if in.removeStage(k) == nil { // else a leftover; a later recovery tries again
				n++
			}
		}
		in.index.release(k)
	}
	return n
}

// isOld goes by the last change of the inode where it is known, since the
// mtime of a complete file is already that of its source.
func (in *Inbox) isOld(st disk.Stat) bool { return in.cfg.seams.now().Sub(st.Changed()) > partAge }
