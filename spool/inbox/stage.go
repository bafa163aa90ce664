package inbox

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io/fs"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

const (
	// foreignKeyAge is how long a key that is not ours is remembered.
	foreignKeyAge = 24 * time.Hour
	// largeFile is the size in bytes from which the file system is asked for the room
	// before the bytes come, and while they come where their number is not known.
	largeFile = 1 << 20
	// flushBytes is how much of a large file is written before a sync in the
	// background begins, unless one is running still. Less at a time is better for
	// the small files beside it, whose own syncs wait for what the disk has to do.
	flushBytes = 1 << 20
	// maxFlushBytes is how much is written while one is running. What it covers is
	// at most as much, so at most twice this is not on stable storage. With the two pieces of
	// 1 MiB that are being read and written, a cut or a kill costs at most 8 MiB.
	//
	// The sync is also what begins the write-out. To begin it earlier, with
	// sync_file_range(2), would not help: the sync under way waits for all of the
	// file that is being written out, so for the next stretch too.
	maxFlushBytes = 3 << 20
	// directFrom is the size in bytes from which a file is written past the system's memory, and its
	// next reader has to wait for the disk: see DESIGN.md. There is nothing to write out then, so a
	// sync begins every maxFlushBytes.
	directFrom = 1 << 30
	// hashApart is the size in bytes from which a piece is hashed by a goroutine
	// of its own while it is written. It takes about as long as the write; for a
	// smaller piece the handing over would cost more than it saves.
	hashApart = 256 << 10
)

// staging is one item on its way into the inbox, from its first byte to its receipt. See
// spool.Staging. Whoever receives the bytes has it first, then the publisher's goroutine. One
// that a recovery has found is whole: it has a row, and nothing else.
type staging struct {
	in    *Inbox
	whole spool.Arrival
	row   // but for the key empty until all is there

	f       disk.File // nil once it is closed, and while the file may go into the spare or is there
	text    []byte    // of a file that went into the spare, should it need a stage file after all
	hash    hash.Hash
	n       int64 // bytes in the file
	resumed bool  // some of them came before this staging
	durable bool  // all n bytes are synced, and the file is closed
	err     error // the first failure; nothing is written or synced after it
	failure error // what Publish returned
	ended   bool
	doubts  uint64 // how many syncs of all had failed before its first byte

	direct  bool       // written past the system's memory
	checked int64      // of unknown size: n at the last look at the free space
	flushed int64      // n when the last background sync began
	flush   chan error // capacity 1; the result of the background sync under way, else nil
	named   bool       // its entry in stage/ is durable: S4 is over

	refusal error             // why it was not published, definitely
	answer  chan spool.Result // capacity 1; read once
}

// stageNew begins a file for a key that the caller owns.
func (in *Inbox) stageNew(k itemKey, a spool.Arrival) (*staging, error) {
	if err := in.room(a.Size); err != nil {
		return nil, err
	}
	s := &staging{in: in, row: row{key: k}, whole: a, hash: sha256.New(), doubts: in.publisher.doubts.Load()}
	if s.mayUseSpare() {
		return s, nil // its first bytes decide
	}
	if err := s.create(); err != nil {
		in.recordUpload(k, err)
		return nil, err
	}
	if err := s.reserve(); err != nil {
		in.recordUpload(k, err)
		return nil, errors.Join(err, s.drop())
	}
	return s, nil
}

// create is S1: an empty file in stage/.
func (s *staging) create() error {
	in := s.in
	create := func() (err error) {
		s.f, err = in.dirs.stage.Create(s.key.stageName(), stageMode(in.cfg.FileMode))
		return err
	}
	err := create()
	if errors.Is(err, fs.ErrExist) {
		// Parts of an earlier try. Nobody else uses them, as the key is ours,
		// and they have no row, or the caller would not be here.
		if err = in.removeStage(s.key); err == nil {
			err = create()
		}
	}
	if err != nil {
		return diskError(err)
	}
	in.index.begun(s.key)
	disk.Crash(disk.PointStageCreated)
	return nil
}

// reserve asks the file system for the room of a large file at once, so that
// it shows now, and not after a gigabyte, that there is none.
func (s *staging) reserve() error {
	if s.whole.Size <= largeFile {
		return nil
	}
	s.direct = s.whole.Size >= s.in.cfg.seams.directFrom && s.f.Direct()
	if err := s.f.Reserve(s.whole.Size); disk.IsFull(err) { // another failure is for the writes to find
		return diskError(err)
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
		s.err = s.mayGrow(int64(len(p)))
	}
	if s.err != nil || len(p) == 0 {
		return 0, s.err
	}
	if s.f == nil {
		if int64(len(p)) == s.whole.Size && s.in.publisher.fillSpare(s, p) {
			return len(p), nil
		}
		if s.err = s.create(); s.err != nil {
			return 0, s.err
		}
	}
	n, err := s.store(p)
	s.n += int64(n)
	if err != nil {
		s.err = diskError(err)
		return n, s.err
	}
	if s.n != s.whole.Size {
		disk.Crash(disk.PointStageHalf)
	}
	return n, s.flushSome()
}

// mayGrow checks the limits for n more bytes.
func (s *staging) mayGrow(n int64) error {
	size, limit := s.n+n, s.in.cfg.MaxFileBytes
	switch {
	case s.whole.Size >= 0 && size > s.whole.Size:
		return fmt.Errorf("%w: more than the %d bytes that were announced", spool.ErrTooLarge, s.whole.Size)
	case s.whole.Size >= 0:
		return nil
	case limit > 0 && size > limit:
		return fmt.Errorf("%w: at most %d bytes are taken", spool.ErrTooLarge, limit)
	case size-s.checked < largeFile:
		return nil
	}
	s.checked = size
	return s.in.room(n)
}

// store adds p to the file and to its digest, at the same time if p is large.
// After an error the digest is of no use, and the item can only be dropped.
func (s *staging) store(p []byte) (int, error) {
	if len(p) < hashApart {
		n, err := s.f.Write(p)
		s.hash.Write(p[:n])
		return n, err
	}
	var hashing sync.WaitGroup
	hashing.Go(func() { s.hash.Write(p) })
	n, err := s.f.Write(p)
	hashing.Wait() // p is the caller's again after this
	return n, err
}

// flushSome keeps a background sync running in a large file. It waits for one
// that is too slow.
func (s *staging) flushSome() error {
	fresh := s.n - s.flushed
	running := s.flush != nil && len(s.flush) == 0
	if fresh < flushBytes || (running || s.direct) && fresh < maxFlushBytes {
		return nil
	}
	if err := s.awaitFlush(); err != nil {
		return err
	}
	s.flushed = s.n
	s.flush = make(chan error, 1)
	s.in.index.also()
	go func(f disk.File, named bool, done chan<- error) { // waited for by awaitFlush and by Close
		defer s.in.index.leave()
		err := f.Sync()
		if err == nil && !named { // its name counts as much as its bytes
			err = s.in.dirs.stage.Sync()
		}
		if err == nil {
			disk.Crash(disk.PointPartialKept)
		}
		done <- err
	}(s.f, s.named, s.flush)
	return nil
}

// awaitFlush waits for the background sync. If it failed, the bytes are gone:
// the file must not be synced again, as a second sync would report success.
func (s *staging) awaitFlush() error {
	if s.flush == nil {
		return s.err
	}
	err := <-s.flush
	s.flush = nil
	s.named = s.named || err == nil
	return s.synced(err)
}

// synced judges the result of a sync of the stage file.
func (s *staging) synced(err error) error {
	if err != nil && s.err == nil {
		s.in.publisher.syncFailed(err)
		s.err = diskError(err)
	}
	return s.err
}

// Announce implements spool.Staging.
func (s *staging) Announce(d spool.Digest) { s.whole.Digest = &d }

// finalize is S2: it checks what came and gives the file what readers of the inbox
// shall see, before it is synced.
func (s *staging) finalize() error {
	if s.err != nil {
		return s.err
	}
	if s.whole.Size >= 0 && s.n != s.whole.Size {
		return fmt.Errorf("%w: %d of %d bytes", spool.ErrShort, s.n, s.whole.Size)
	}
	if s.text != nil {
		if err := s.leaveSpare(); err != nil {
			return err
		}
	}
	s.row = s.rowOf(s.n, spool.Digest(s.hash.Sum(nil)))
	if !s.hasDigest() {
		if s.resumed {
			return &spool.OffsetError{Have: 0}
		}
		return fmt.Errorf("%w: it is %s, not %s", spool.ErrDigest, s.digest, s.whole.Digest)
	}
	if err := s.setAttributes(s.f); err != nil {
		return diskError(err)
	}
	disk.Crash(disk.PointStageWritten)
	return nil
}

func (s *staging) rowOf(size int64, digest spool.Digest) row {
	r := row{key: s.key, name: s.whole.Name, publishedAs: s.whole.Name, size: size, digest: digest, text: s.whole.Key}
	if s.key.kind == keyForeign {
		r.expires = s.in.cfg.seams.now().Add(foreignKeyAge).UTC().Truncate(time.Second)
	}
	return r
}

// hasDigest reports whether the row has the digest that was announced, if one was.
func (s *staging) hasDigest() bool { return s.whole.Digest == nil || *s.whole.Digest == s.digest }

func (s *staging) setAttributes(f disk.File) error {
	if tag := s.in.tagOf(s.key, s.whole); tag != "" {
		if err := f.SetTag(tag); err != nil && disk.IsFull(err) {
			return err // another failure only costs the loop check of a later node, and newerThere
		}
	}
	if s.in.chmod || s.in.gid >= 0 {
		if err := f.SetOwner(s.in.cfg.FileMode, s.in.gid); err != nil {
			return err
		}
	}
	if s.whole.MTime.IsZero() {
		return nil
	}
	return f.SetTimes(s.whole.MTime)
}

// sync is S3.
func (s *staging) sync() error {
	if err := s.awaitFlush(); err != nil || s.durable {
		return err
	}
	if s.n < s.whole.Size && s.whole.Size > largeFile {
		if err := s.f.Truncate(s.n); err != nil { // gives reserved room back
			return diskError(err)
		}
	}
	s.in.publisher.syncs <- struct{}{}
	err := s.f.Sync()
	<-s.in.publisher.syncs
	if err := s.synced(err); err != nil {
		return err
	}
	return s.closeDurable()
}

// closeDurable ends S3 for a file that is synced. A close can fail for want of space, so it counts.
func (s *staging) closeDurable() error {
	err := s.f.Close()
	s.f = nil
	if err != nil {
		s.err = diskError(err)
		return s.err
	}
	s.durable = true
	disk.Crash(disk.PointStageSynced)
	return nil
}

// Publish implements spool.Staging.
func (s *staging) Publish() (spool.Receipt, error) {
	p := s.in.PublishAll([]spool.Staging{s})[0]
	return p.Receipt, p.Err
}

// Keep implements spool.Staging.
func (s *staging) Keep() error { return s.finish(s.keep) }

// Drop implements spool.Staging.
func (s *staging) Drop() error { return s.finish(s.drop) }

func (s *staging) finish(how func() error) error {
	if s.begin() != nil {
		return nil // ended before, or the inbox is closed and its next start sees to the file
	}
	defer s.end()
	return how()
}

// begin starts the one call that ends the staging.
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

// end gives back all that the staging holds; the key last.
func (s *staging) end() {
	s.close()
	if p := s.in.publisher; s.text != nil { // the next spare is due
		p.spare.holder.CompareAndSwap(s, nil)
		p.signal()
	}
	s.in.recordUpload(s.key, cmp.Or(s.failure, s.err))
	s.in.index.release(s.key)
	s.in.index.leave()
}

// close closes the file, if it is open, without making anything durable.
func (s *staging) close() {
	_ = s.awaitFlush() // whoever wanted the bytes has asked before
	if s.f != nil {
		_ = s.f.Close()
		s.f = nil
	}
}

// refuse sees to the bytes of an item that was not published. Its sender is told why;
// what can't be kept comes again, and what can't be removed is a leftover.
func (s *staging) refuse(why error) {
	s.failure = why
	switch {
	case errors.Is(why, spool.ErrInDoubt): // the file may be PREPARED: only recovery may decide
	case errors.Is(why, spool.ErrShort), errors.Is(why, spool.ErrFull), errors.Is(why, spool.ErrUnavailable):
		_ = s.keep()
	default:
		_ = s.drop()
	}
}
