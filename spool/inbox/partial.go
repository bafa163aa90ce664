package inbox

import (
	"cmp"
	"errors"
	"hash"
	"io"
	"io/fs"
	"log/slog"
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

// partStore decides which stage files without a row are kept as parts, and removes the others. It is safe for
// concurrent use. The list of parts is in the index, because only the owner of an item key may touch its part.
type partStore struct {
	cfg   *Config
	dirs  *dirs
	index *index
	log   *slog.Logger
}

// isWorthKeeping reports whether an interrupted upload of n bytes becomes a part.
func (ps *partStore) isWorthKeeping(k itemKey, n int64) bool {
	return k.kind != keyPlain && n >= min(minKeptBytes, ps.cfg.seams.resumeFrom)
}

// remove removes the stage file of an item that the caller owns. The item must not have a
// PREPARED row, because only S6 may remove a prepared file.
func (ps *partStore) remove(k itemKey) error {
	err := disk.RemoveIfExists(ps.dirs.stage, k.stageName())
	ps.index.recordRemoval(k, err == nil)
	return err
}

// keepOrRemove keeps an interrupted upload if it can be resumed, and removes it otherwise.
func (ps *partStore) keepOrRemove(k itemKey) error {
	if _, known := ps.index.part(k); known {
		return nil
	}
	name := k.stageName()
	st, err := ps.dirs.stage.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if !ps.isWorthKeeping(k, st.Size) || ps.index.isLeftover(k) || ps.isOld(st) {
		return ps.remove(k)
	}
	// A killed collector leaves thousands of small files from its batches, and few of them are resumed.
	// Syncing each one here would delay the start.
	preallocated := st.Used > st.Size+largeFile
	p := part{size: st.Size, unsynced: st.Size < ps.cfg.seams.resumeFrom && !preallocated}
	if !p.unsynced {
		if err := ps.sync(k, preallocated); err != nil {
			return ps.remove(k)
		}
	}
	ps.index.addPart(k, p)
	return nil
}

// sync makes a part from an earlier process durable. If trim is set, it also frees the
// preallocated space, which a resume allocates again. After an error the part must be removed.
func (ps *partStore) sync(k itemKey, trim bool) error {
	f, err := ps.dirs.stage.Append(k.stageName())
	if err != nil {
		return err
	}
	if trim {
		err = freePreallocated(f)
	}
	// The previous process may have died after a failed sync. Linux then keeps the unwritten bytes
	// in its cache, and this sync succeeds although the disk lacks them. Evicting the file from the
	// cache makes a resume compute the digest from what is really on the disk.
	err = errors.Join(err, f.Sync())
	disk.Evict(f)
	err = errors.Join(err, f.Close())
	if err != nil {
		ps.log.Warn("cannot keep a partial upload; discarding it", "item", k.String(), "err", err)
	}
	return err
}

// freePreallocated frees the space that a file has beyond its content.
func freePreallocated(f disk.File) error {
	st, err := f.Stat()
	if err != nil {
		return err
	}
	return f.Truncate(st.Size)
}

// dropIdle removes the parts of settled items and, if old is set, parts older than partAge. It
// returns the number removed. It skips a part that keep is still working on.
func (ps *partStore) dropIdle(old bool) (n int) {
	for _, k := range ps.index.acquireIdleParts(old) {
		st, err := ps.dirs.stage.Stat(k.stageName())
		isExpired := err == nil && ps.isOld(st)
		if ps.index.isSettled(k) || isExpired {
			if ps.remove(k) == nil { // otherwise it is a leftover, and a later recovery retries
				n++
			}
		}
		ps.index.release(k)
	}
	return n
}

// dropSmall removes the idle parts that are cheap to send again, and returns their number. Many
// parts can leave no space to complete any of them, and no consumer can remove a part.
func (ps *partStore) dropSmall() (n int) {
	for k, size := range ps.index.partSizes() {
		if size > ps.cfg.seams.resumeFrom {
			continue
		}
		if acquired := ps.index.acquireIdlePart(k); !acquired {
			continue
		}
		if ps.remove(k) == nil { // otherwise it is a leftover, and a later recovery retries
			n++
		}
		ps.index.release(k)
	}
	return n
}

// enforceLimit removes parts if there are more than maxParts. Old parts go first, and then the smallest
// ones, which are the cheapest to send again. It frees an eighth of the limit, so it seldom has work.
func (ps *partStore) enforceLimit() {
	limit := cmp.Or(ps.cfg.seams.maxParts, maxParts)
	if _, _, parts := ps.index.count(); parts <= limit {
		return
	}
	removed := ps.dropIdle(true)
	sizes := ps.index.partSizes()
	keys := slices.SortedFunc(maps.Keys(sizes), func(a, b itemKey) int { return cmp.Compare(sizes[a], sizes[b]) })
	for _, k := range keys[:max(0, len(keys)-(limit-limit/8))] {
		if !ps.index.acquireIdlePart(k) {
			continue
		}
		if ps.remove(k) == nil { // otherwise it is a leftover, and a later recovery retries
			removed++
		}
		ps.index.release(k)
	}
	ps.log.Warn("too many partial uploads; the senders of the removed ones must start again", "limit", limit, "removed", removed)
}

// isOld reports whether a part is older than partAge. It uses the inode's change time if available,
// because a complete file already has the modification time of its source.
func (ps *partStore) isOld(st disk.Stat) bool { return ps.cfg.seams.now().Sub(st.Changed()) > partAge }

// keep makes the received bytes and their directory entry durable for a resume. It drops them
// instead if they are too few or unusable, or if the item is settled.
func (s *staging) keep() error {
	if s.err != nil || !s.in.parts.isWorthKeeping(s.row.key, s.n) {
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
	s.in.parts.enforceLimit()
	return nil
}

// drop removes the received bytes.
func (s *staging) drop() error {
	s.close()
	return s.in.parts.remove(s.row.key)
}

// openKept opens the stage file for appending and hashes its content. It discards a file that is
// too short, or that is complete and already has a read-only mode.
func (s *staging) openKept() error {
	f, err := s.in.dirs.stage.Append(s.row.key.stageName())
	if err != nil {
		return s.failResume(err)
	}
	if err := readKept(f, s.n, s.hash); err != nil {
		_ = f.Close()
		return s.failResume(err)
	}
	s.f = f
	return nil
}

// failResume returns the error for a part that cannot be opened or read. It removes a part that no retry could use.
func (s *staging) failResume(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, fs.ErrPermission) {
		return errors.Join(s.in.parts.remove(s.row.key), &spool.OffsetError{Have: 0})
	}
	return diskError(err)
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
