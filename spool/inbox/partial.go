package inbox

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// partAge is how long an interrupted upload is kept.
const partAge = 7 * 24 * time.Hour

// minKeptBytes is the smallest part that is kept when an upload is interrupted. It takes two seconds
// at 16 kbit/s.
const minKeptBytes = 4 << 10

// maxParts limits the parts of an inbox. It allows for a thousand senders with several interrupted
// uploads each.
const maxParts = 4096

// isWorthKeeping reports whether an interrupted upload of n bytes becomes a part.
func (in *Inbox) isWorthKeeping(k itemKey, n int64) bool {
	return k.kind != keyPlain && n >= min(minKeptBytes, in.cfg.seams.resumeFrom)
}

// keep makes the received bytes and their directory entry durable for a resume. It drops them
// instead if they are too few or unusable, or if the item is settled.
func (s *staging) keep() error {
	if s.err != nil || !s.in.isWorthKeeping(s.row.key, s.n) {
		return s.drop()
	}
	if err := s.sync(); err != nil {
		return errors.Join(err, s.drop())
	}
	if err := s.in.dirs.stage.Sync(); err != nil {
		s.in.publisher.syncFailed(err)
		return errors.Join(diskError(err), s.drop())
	}
	announced := s.arrival
	s.in.index.addPart(s.row.key, part{size: s.n, announced: &announced})
	disk.Crash(disk.PointPartialKept)
	if s.in.index.isSettled(s.row.key) { // the watermark may arrive before the connection ends
		return s.drop()
	}
	s.in.limitParts()
	return nil
}

// drop removes the received bytes.
func (s *staging) drop() error {
	s.close()
	return s.in.removeStage(s.row.key)
}

// removeStage removes the stage file of an item that the caller owns. The item must not have a
// PREPARED row, because only S6 may remove a prepared file.
func (in *Inbox) removeStage(k itemKey) error {
	err := disk.RemoveIfExists(in.dirs.stage, k.stageName())
	in.index.recordRemoval(k, err == nil)
	return err
}

// stageResumed opens the kept bytes of an item that the caller owns.
func (in *Inbox) stageResumed(k itemKey, a spool.Arrival, offset int64) (*staging, error) {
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
	if p.unsynced {
		if err := in.syncPart(k, false); err != nil {
			return nil, errors.Join(in.removeStage(k), &spool.OffsetError{Have: 0})
		}
	}
	if err := in.ensureSpace(a.Size - p.size); err != nil {
		return nil, err
	}
	s := &staging{in: in, row: row{key: k}, arrival: a, hash: sha256.New(), n: p.size, resumed: true, checked: p.size, flush: backgroundSync{size: p.size},
		syncfsFailures: in.publisher.syncfsFailures.Load()}
	if err := s.openKept(); err != nil {
		return nil, err
	}
	if err := s.reserve(); err != nil {
		return nil, errors.Join(err, s.f.Close())
	}
	return s, nil
}

// syncPart makes a part from an earlier process durable. If trim is set, it also frees the
// preallocated space, which a resume allocates again. After an error the part must be removed.
func (in *Inbox) syncPart(k itemKey, trim bool) error {
	f, err := in.dirs.stage.Append(k.stageName())
	if err != nil {
		return err
	}
	if trim {
		var st disk.Stat
		if st, err = f.Stat(); err == nil {
			err = f.Truncate(st.Size)
		}
	}
	// The previous process may have died after a failed sync. Linux then keeps the unwritten bytes
	// in its cache, and this sync succeeds although the disk lacks them. Evicting the file from the
	// cache makes a resume compute the digest from what is really on the disk.
	if err = errors.Join(err, f.Sync(), f.Close(), evict(in.dirs.stage, k.stageName())); err != nil {
		in.log.Warn("cannot keep a partial upload; discarding it", "item", k.String(), "err", err)
	}
	return err
}

// continues reports whether an arrival describes the same content as the part. After a restart the
// first arrival is unknown, so a digest is required to verify the assembled file.
func (p part) continues(a spool.Arrival) bool {
	w := p.announced
	if w == nil {
		return a.Digest != nil && (a.Size < 0 || a.Size >= p.size)
	}
	sameSize := w.Size < 0 || a.Size < 0 || w.Size == a.Size
	sameDigest := w.Digest == nil || a.Digest == nil || *w.Digest == *a.Digest
	return w.Name == a.Name && sameSize && sameDigest
}

// openKept opens the stage file for appending and hashes its content. It discards a file that is
// too short, or that is complete and already has a read-only mode.
func (s *staging) openKept() error {
	f, err := s.in.dirs.stage.Append(s.row.key.stageName())
	if err == nil {
		if err = readKept(f, s.n, s.hash); err == nil {
			s.f = f
			return nil
		}
		_ = f.Close()
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, fs.ErrPermission) {
		return errors.Join(s.in.removeStage(s.row.key), &spool.OffsetError{Have: 0})
	}
	return diskError(err)
}

// readKept hashes the first size bytes and truncates the file to that size.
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

// ensureSpace returns ErrFull if a file of n bytes does not fit, even after abandoned and small parts
// are removed.
func (in *Inbox) ensureSpace(n int64) error {
	shortage := spaceShortage(in.dirs.stage, in.cfg.ReserveBytes, n)
	if shortage == "" {
		return nil
	}
	if removed := in.dropIdleParts(true) + in.dropSmallParts(); removed > 0 {
		shortage = spaceShortage(in.dirs.stage, in.cfg.ReserveBytes, n)
	}
	if shortage != "" {
		return fmt.Errorf("%w: %s", spool.ErrFull, shortage)
	}
	return nil
}

// dropIdleParts removes the parts of settled items and, if old is set, parts older than partAge. It
// returns the number removed. It skips a part that keep is still working on.
func (in *Inbox) dropIdleParts(old bool) (n int) {
	for _, k := range in.index.acquireIdleParts(old) {
		st, err := in.dirs.stage.Stat(k.stageName())
		isExpired := err == nil && in.isOld(st)
		if in.index.isSettled(k) || isExpired {
			if in.removeStage(k) == nil { // otherwise it is a leftover, and a later recovery retries
				n++
			}
		}
		in.index.release(k)
	}
	return n
}

// dropSmallParts removes the idle parts that are cheap to send again, and returns their number. The
// space of small files is not preallocated, so concurrent uploads can fill the disk together. Their
// parts would then leave no space to complete any of them, and no consumer can remove a part.
func (in *Inbox) dropSmallParts() (n int) {
	for k, size := range in.index.partSizes() {
		if size > in.cfg.seams.resumeFrom {
			continue
		}
		if acquired := in.index.acquireIdlePart(k); !acquired {
			continue
		}
		if in.removeStage(k) == nil { // otherwise it is a leftover, and a later recovery retries
			n++
		}
		in.index.release(k)
	}
	return n
}

// limitParts removes parts if there are more than maxParts. Old parts go first, and then the smallest
// ones, which are the cheapest to send again. It frees an eighth of the limit, so it seldom has work.
func (in *Inbox) limitParts() {
	limit := cmp.Or(in.cfg.seams.maxParts, maxParts)
	if _, _, parts := in.index.count(); parts <= limit {
		return
	}
	removed := in.dropIdleParts(true)
	sizes := in.index.partSizes()
	keys := slices.SortedFunc(maps.Keys(sizes), func(a, b itemKey) int { return cmp.Compare(sizes[a], sizes[b]) })
	for _, k := range keys[:max(0, len(keys)-(limit-limit/8))] {
		if !in.index.acquireIdlePart(k) {
			continue
		}
		if in.removeStage(k) == nil { // otherwise it is a leftover, and a later recovery retries
			removed++
		}
		in.index.release(k)
	}
	in.log.Warn("too many partial uploads; the senders of the removed ones must start again", "limit", limit, "removed", removed)
}

// isOld reports whether a part is older than partAge. It uses the inode's change time if available,
// because a complete file already has the modification time of its source.
func (in *Inbox) isOld(st disk.Stat) bool { return in.cfg.seams.now().Sub(st.Changed()) > partAge }
