package inbox

import (
	"cmp"
	"errors"
	"fmt"
	"hash"
	"io/fs"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

const (
	// foreignKeyAge is how long an idempotency key that is not an item id is remembered.
	foreignKeyAge = 24 * time.Hour
	// largeFile is the size in bytes above which space is preallocated. For a file of unknown size,
	// it is the interval between checks of the free space.
	largeFile = 1 << 20
	// flushBytes is the amount of new data that starts a background sync, unless one is still
	// running. It is small because the syncs of concurrent small files wait behind it.
	flushBytes = 1 << 20
	// maxFlushBytes limits the data that is written while a background sync runs. The running sync
	// itself covers at most the same amount, so at most 6 MiB are written but not durable. The
	// collector buffers two more chunks of 1 MiB. After a broken connection or a kill, at most 8
	// MiB must therefore be sent again.
	//
	// The sync also starts the writeback. Starting it earlier with sync_file_range(2) would not
	// help, because the running sync waits for all writeback of the file, including the new range.
	maxFlushBytes = 3 << 20
	// directFrom is the size in bytes from which a file bypasses the page cache, so that its next
	// consumer must read from disk; see DESIGN.md. Such a file needs no syncs to start its
	// writeback, so it is synced only once per maxFlushBytes.
	directFrom = 1 << 30
	// concurrentHashBytes is the size in bytes from which a chunk is hashed in a separate goroutine
	// while it is written. Hashing takes about as long as the write. For a smaller chunk, the
	// handoff costs more than it saves.
	concurrentHashBytes = 256 << 10
)

// staging is one item from its first byte to its receipt. It implements spool.Staging. The
// receiving goroutine owns it first, then the publisher's goroutine. A staging created by recovery
// represents a complete file and has only its row and its tag.
type staging struct {
	in      *Inbox
	arrival spool.Arrival
	row     row         // only the item key is set until the content is complete
	claims  *nameClaims // nil unless the item takes the steps of a run

	f       disk.File // the stage file; nil after closing
	hash    hash.Hash
	n       int64 // bytes in the file
	resumed bool  // some bytes were kept from an earlier upload
	direct  bool  // writes bypass the page cache
	checked int64 // n at the last check of the free space, if the size is unknown
	booked  int64 // bytes that the file has yet to allocate; see spaceBudget

	tag   string
	inode uint64 // only with tagStore.inLedger

	isUpdate     bool         // see update.go
	yields       bool         // the update leaves its name to another entry
	mustSetAside bool         // the file at the path of the update must be kept
	repeats      *replacement // the update of which the item is a copy; usually nil
	comparison   comparison   // with the file at the item's path

	step           stagingStep
	flush          disk.BackgroundSync
	flushFrom      int64  // n when the last background sync began, or when the upload was resumed
	isFlushed      bool   // a background sync has begun
	nameDurable    bool   // the entry in stage/ is durable: S4 is done
	syncfsFailures uint64 // syncer.syncfsFailures when the upload began; see syncTogether

	follows *staging // the item that must be published first; see linkInOrder

	err       error             // the first failure; nothing is written or synced after it
	rejection error             // why the item is definitely not published
	result    chan spool.Result // capacity 1; read once
	failure   error             // what Publish returned
	ended     bool
}

// stagingStep is how far the stage file of a staging has come. It only increases. S4 is not a step of its
// own, because it may precede S3; see staging.nameDurable.
type stagingStep uint8

const (
	stepWriting stagingStep = iota // the content may be incomplete or not durable
	stepSynced                     // S3 is done: all bytes are durable, and the file is closed
	stepRenamed                    // S6 is done: the file is in the inbox, or it is a result with a receipt
)

// create performs S1: it creates an empty file in stage/.
func (s *staging) create() error {
	in := s.in
	name := s.row.key.stageName()
	mode := stageMode(in.cfg.FileMode)
	f, err := in.dirs.stage.Create(name, mode)
	if errors.Is(err, fs.ErrExist) {
		// The file remains from an earlier attempt. It is safe to remove: the caller owns the item
		// key and has checked that there is no row.
		if err := in.parts.remove(s.row.key); err != nil {
			return diskError(err)
		}
		f, err = in.dirs.stage.Create(name, mode)
	}
	if err != nil {
		return diskError(err)
	}
	s.f = f
	in.index.recordBegin(s.row.key)
	disk.Crash(disk.PointStageCreated)
	return nil
}

// preallocate allocates the space for a large file, so that a full disk is detected before the
// transfer. It also turns on direct I/O if the file is large enough.
func (s *staging) preallocate() error {
	if s.arrival.Size <= largeFile {
		return nil
	}
	if s.arrival.Size >= s.in.cfg.seams.directFrom {
		s.direct = s.f.Direct()
	}
	if err := s.f.Reserve(s.arrival.Size); disk.IsFull(err) { // the writes will report other errors
		return diskError(err)
	}
	st, err := s.f.Stat()
	if isAllocated := err == nil && st.Used >= s.arrival.Size; isAllocated { // some file systems ignore the request
		s.releaseSpace(s.booked)
	}
	return nil
}

// Write implements spool.Staging.
func (s *staging) Write(p []byte) (int, error) {
	if err := s.in.index.enter(); err != nil {
		return 0, err
	}
	defer s.in.index.leave()
	if s.ended {
		return 0, spool.ErrClosed
	}
	if s.err == nil {
		s.err = s.checkLimits(int64(len(p)))
	}
	if s.err != nil || len(p) == 0 {
		return 0, s.err
	}
	n, err := s.store(p)
	s.n += int64(n)
	s.releaseSpace(int64(n))
	s.in.counts.stagedBytes.Add(int64(n))
	if err != nil {
		s.err = diskError(err)
		return n, s.err
	}
	if s.n != s.arrival.Size {
		disk.Crash(disk.PointStageHalf)
	}
	return n, s.syncInBackground()
}

// checkLimits returns an error if n more bytes would exceed the announced size. If no size was
// announced, it checks Config.MaxFileBytes instead, and checks the free space at intervals.
func (s *staging) checkLimits(n int64) error {
	size := s.n + n
	limit := s.in.cfg.MaxFileBytes
	if err := s.in.dirs.checkSize(size); err != nil {
		return err
	}
	switch {
	case s.arrival.Size >= 0 && size > s.arrival.Size:
		return fmt.Errorf("%w: more than the %d bytes that were announced", spool.ErrTooLarge, s.arrival.Size)
	case s.arrival.Size >= 0:
		return nil
	case limit > 0 && size > limit:
		return fmt.Errorf("%w: the limit is %d bytes", spool.ErrTooLarge, limit)
	case size-s.checked < largeFile:
		return nil
	}
	s.checked = size
	return s.bookSpace(n)
}

// store writes p to the file and hashes it, concurrently if p is large. After an error the digest
// is invalid, and the item can only be dropped.
func (s *staging) store(p []byte) (int, error) {
	if len(p) < concurrentHashBytes {
		n, err := s.f.Write(p)
		s.hash.Write(p[:n])
		return n, err
	}
	var hashing sync.WaitGroup
	hashing.Go(func() { s.hash.Write(p) })
	n, err := s.f.Write(p)
	hashing.Wait() // p must not be used after store returns
	return n, err
}

// syncInBackground starts background syncs of a large file. It blocks if the running sync falls too
// far behind.
func (s *staging) syncInBackground() error {
	interval := int64(flushBytes)
	if s.flush.IsRunning() || s.direct {
		interval = maxFlushBytes
	}
	if s.n-s.flushFrom < interval {
		return nil
	}
	if err := s.awaitFlush(); err != nil {
		return err
	}
	s.flushFrom = s.n
	s.isFlushed = true
	f := s.f
	nameDurable := s.nameDurable
	s.in.index.enterGoroutine() // so that Close waits too
	return s.flush.Start(func() error {
		defer s.in.index.leave()
		return syncForResume(s.in.dirs.stage, f, nameDurable)
	})
}

// syncForResume makes the bytes of an incomplete stage file durable, and its entry in stage/ unless nameDurable is set.
func syncForResume(stage disk.Dir, f disk.File, nameDurable bool) error {
	if err := f.Sync(); err != nil {
		return err
	}
	if !nameDurable {
		if err := stage.Sync(); err != nil {
			return err
		}
	}
	disk.Crash(disk.PointPartialKept)
	return nil
}

// awaitFlush waits for the background sync. If the sync failed, the data is lost. The file must not
// be synced again, because a second sync would report success.
func (s *staging) awaitFlush() error {
	err := s.flush.Wait()
	if s.isFlushed && err == nil {
		s.nameDurable = true
	}
	return s.recordSync(err)
}

// recordSync records the result of a sync of the stage file.
func (s *staging) recordSync(err error) error {
	if err != nil && s.err == nil {
		s.in.publisher.syncFailed(err)
		s.err = diskError(err)
	}
	return s.err
}

// Announce implements spool.Staging.
func (s *staging) Announce(d spool.Digest) { s.arrival.Digest = &d }

// finalize completes S2. It verifies the size and digest, and sets the file's final attributes
// before the sync.
func (s *staging) finalize() error {
	if s.err != nil {
		return s.err
	}
	if s.arrival.Size >= 0 && s.n != s.arrival.Size {
		return fmt.Errorf("%w: %d of %d bytes", spool.ErrShort, s.n, s.arrival.Size)
	}
	s.row = s.rowOf(s.n, spool.Digest(s.hash.Sum(nil)))
	if s.arrival.Digest != nil && *s.arrival.Digest != s.row.digest {
		if s.resumed {
			return &spool.OffsetError{Have: 0}
		}
		return fmt.Errorf("%w: got %s, expected %s", spool.ErrDigest, s.row.digest, s.arrival.Digest)
	}
	if err := s.setAttributes(); err != nil {
		return diskError(err)
	}
	disk.Crash(disk.PointStageWritten)
	s.compareAhead()
	return nil
}

func (s *staging) rowOf(size int64, digest spool.Digest) row {
	r := row{
		key:            s.row.key,
		name:           s.arrival.Name,
		publishedAs:    s.in.layout.pathOf(s.arrival),
		size:           size,
		digest:         digest,
		idempotencyKey: s.arrival.Key,
	}
	r.provenance = Provenance{
		Sender:            s.arrival.Sender,
		Hops:              s.arrival.Hops,
		PossibleDuplicate: s.arrival.PossibleDuplicate,
		MTime:             s.arrival.MTime,
		Run:               s.arrival.Run,
	}
	r.publishedAt(s.in.cfg.seams.now())
	r.inOrder = s.arrival.InOrder && r.key.kind == keyItem
	if s.row.key.kind == keyForeign {
		r.expires = s.in.cfg.seams.now().Add(foreignKeyAge).UTC().Truncate(time.Second)
	}
	return r
}

func (s *staging) setAttributes() error {
	if err := s.writeTag(); err != nil {
		return err
	}
	mode := s.in.layout.modeOf(s.arrival)
	needsMode := s.in.chmod || mode != s.in.cfg.FileMode
	if needsMode || s.in.gid >= 0 {
		if err := s.f.SetOwner(mode, s.in.gid); err != nil {
			return err
		}
	}
	if s.arrival.MTime.IsZero() {
		return nil
	}
	return s.f.SetTimes(s.arrival.MTime)
}

// sync performs S3.
func (s *staging) sync() error {
	if err := s.awaitFlush(); err != nil || s.step >= stepSynced {
		return err
	}
	if s.n < s.arrival.Size && s.arrival.Size > largeFile {
		if err := s.f.Truncate(s.n); err != nil { // frees the preallocated space
			return diskError(err)
		}
	}
	err := s.in.syncer.syncFile(s.f)
	if err := s.recordSync(err); err != nil {
		return err
	}
	return s.closeDurable()
}

// closeDurable ends S3 for a synced file. It checks the error because a close can fail for lack of
// space.
func (s *staging) closeDurable() error {
	err := s.f.Close()
	s.f = nil
	if err != nil {
		s.err = diskError(err)
		return s.err
	}
	s.step = stepSynced
	disk.Crash(disk.PointStageSynced)
	return nil
}

// Publish implements spool.Staging.
func (s *staging) Publish() (spool.Receipt, error) {
	p := s.in.PublishAll([]spool.Staging{s})[0]
	return p.Receipt, p.Err
}

// sendResult sends the result to the waiting caller. Only the first result counts.
func (s *staging) sendResult(receipt spool.Receipt, err error) {
	select {
	case s.result <- spool.Result{Receipt: receipt, Err: err}:
	default:
	}
}

// hasOutcome reports whether the publisher has decided about the item.
func (s *staging) hasOutcome() bool { return s.step == stepRenamed || s.rejection != nil }

// Keep implements spool.Staging.
func (s *staging) Keep() error { return s.finish(s.keep) }

// Drop implements spool.Staging.
func (s *staging) Drop() error { return s.finish(s.drop) }

func (s *staging) finish(how func() error) error {
	if s.begin() != nil {
		return nil // already ended, or the inbox is closed and its next start handles the file
	}
	defer s.end()
	return how()
}

// begin must precede the work of Publish, Keep or Drop, which end the staging. Only its first call
// can succeed. After a nil error the caller must call end.
func (s *staging) begin() error {
	if s.ended {
		return spool.ErrClosed
	}
	s.ended = true
	if err := s.in.index.enter(); err != nil {
		s.close()
		return err
	}
	return nil
}

// end releases the staging's resources. It releases the item key last.
func (s *staging) end() {
	s.close()
	s.in.health.uploads.record(s.row.key, cmp.Or(s.failure, s.err))
	s.in.health.inUse.record(s.row.publishedAs, s.failure, s.in.cfg.seams.now)
	s.in.counts.receiving.Add(-1)
	if s.isOfRun() {
		s.in.runs.senders.addUploads(s.row.key.id().Spool, s.claims.key(), -1)
	}
	s.in.index.release(s.row.key)
	s.in.index.leave()
}

// close closes the file, if it is open, without making anything durable. It also releases the booked space.
func (s *staging) close() {
	s.releaseSpace(s.booked)
	_ = s.awaitFlush() // callers that need the data have already checked the result
	if s.f != nil {
		_ = s.f.Close()
		s.f = nil
	}
}

// reject keeps or drops the content of an unpublished item, depending on the error. It ignores
// failures: content that cannot be kept is sent again, and a stage file that cannot be removed is
// recorded in index.leftovers.
func (s *staging) reject(err error) {
	s.failure = err
	switch {
	case errors.Is(err, spool.ErrInDoubt): // the file may be PREPARED: only recovery may decide
	case errors.Is(err, spool.ErrShort), errors.Is(err, spool.ErrFull), errors.Is(err, spool.ErrUnavailable), errors.Is(err, spool.ErrInUse):
		_ = s.keep()
	default:
		_ = s.drop()
	}
}

// The items of one PublishAll call whose arrivals have InOrder set form a chain. Each step that can
// reject one item also rejects the rest of its chain, so the published items are always a prefix of
// the chain. A chain never spans two groups.

// linkInOrder makes each item that must be published in order follow the previous such item.
func linkInOrder(all []spool.Staging) {
	var previous *staging
	for _, one := range all {
		if s := one.(*staging); s.arrival.InOrder && !s.ended {
			s.follows = previous
			previous = s
		}
	}
}

// isBehindRejected reports whether the item's predecessor will not be published.
func (s *staging) isBehindRejected() bool { return s.follows != nil && s.follows.rejection != nil }

// mayBeRenamed reports whether the item's predecessor, if it has one, is in the inbox.
func (s *staging) mayBeRenamed() bool { return s.follows == nil || s.follows.step == stepRenamed }

// hasChain reports whether any item of a group follows another.
func hasChain(group []*staging) bool {
	return slices.ContainsFunc(group, func(s *staging) bool { return s.follows != nil })
}

// restoreOrder sorts the items that recovery must rename, and links them into one chain per outbox.
// An ordered outbox gives ascending seqs to its waiting files, even across epochs. undone lists the
// PREPARED items that recovery cannot publish.
func restoreOrder(staged []*staging, undone []itemKey) {
	slices.SortFunc(staged, func(a, b *staging) int {
		return cmp.Or(cmp.Compare(a.row.number(), b.row.number()), cmp.Compare(a.row.key.id().Seq, b.row.key.id().Seq))
	})
	last := map[spool.SpoolID]*staging{}
	for _, s := range staged {
		if !s.row.inOrder {
			continue
		}
		id := s.row.key.id()
		s.follows = last[id.Spool]
		last[id.Spool] = s
		if slices.ContainsFunc(undone, func(k itemKey) bool { return k.id().Spool == id.Spool && k.id().Seq < id.Seq }) {
			s.follows = &staging{} // a predecessor that is never renamed
		}
	}
}
