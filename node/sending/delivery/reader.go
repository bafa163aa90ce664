package delivery

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math"
	"math/bits"
	"sync"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// reader opens queued files and turns them into offers. It is safe for concurrent use.
type reader struct {
	buffers buffers
	hashing chan struct{} // semaphore for hashPiece
	shared  sharedDigests
	hashed  atomic.Uint64 // calls of hashWhole
}

// hashMode says how a large file gets its digest.
type hashMode uint8

const (
	hashFirst    hashMode = iota // before it is sent
	hashShared                   // like hashFirst, but once for all queues; the collector detects later damage
	hashStreamed                 // while it is sent
	hashBorrowed                 // like hashStreamed, and a lent file is read from its original
)

// maxHashing limits the pieces of large files that are hashed at a time. A broadcast would otherwise need a
// buffer for each collector.
const maxHashing = 32

func newReader() *reader { return &reader{hashing: make(chan struct{}, maxHashing)} }

// open opens a file of a queue and builds its offer.
//
// A small file is hashed in memory and stays there if its size is at most schedule.MaxBufferedSize.
// Otherwise it is read again from the page cache when it is sent, and the collector's digest check
// detects any change. A large file stays open.
//
// If release is not nil, the caller must call it when the offer is no longer in use, even after an
// error.
func (r *reader) open(ctx context.Context, from *outbox.Queue, f *file, mode hashMode) (o link.Offer, release func(), err error) {
	open := from.Open
	if mode == hashBorrowed {
		open = from.Borrow
		mode = hashStreamed
	}
	src, err := open(f.item)
	if err != nil {
		return o, nil, err
	}
	tag := src.Tag()
	f.hasReceipt = src.HasReceipt()
	hasOwnReceipt := f.hasReceipt && !f.item.Shared() // the receipt of a shared file may belong to another queue
	mayHaveRun := hasOwnReceipt && !f.wasUnread
	o.Arrival = spool.Arrival{
		Key:               f.item.ID.String(),
		Name:              f.item.Name,
		Size:              src.Size(),
		MTime:             f.item.MTime,
		Hops:              spool.HopsOf(tag),
		Position:          src.Position(),
		Resent:            src.ResendSeq(),
		PossibleDuplicate: f.duplicate || mayHaveRun || spool.PossibleDuplicate(tag),
		IDSeed:            spool.OnwardSeed(tag),
	}
	if run := spool.RunOf(tag); run != nil && !src.IsResent() { // the inbox would drop a resent result as a repeat
		o.Run = run
	}
	if !schedule.IsLarge(src.Size()) {
		release, err = r.readSmall(&o, src)
		return o, release, err
	}
	o.Body = src
	release = func() { _ = src.Close() }
	if seal := src.Seal(); seal != nil && mode == hashStreamed { // the collector compares it, and a retry verifies the file
		o.Digest = seal
		return o, release, src.Unchanged()
	}
	if mode == hashStreamed && !src.Sealed() {
		hasher := src.NewHasher()
		o.Body = hasher
		o.LateDigest = hasher.Sum
		return o, release, src.Unchanged()
	}
	o.Digest, err = r.hashLarge(ctx, f, src, mode)
	if err != nil {
		return o, release, err
	}
	return o, release, src.Verify(*o.Digest)
}

// readSmall sets the digest and the body of a small file's offer. It takes ownership of src.
func (r *reader) readSmall(o *link.Offer, src *outbox.File) (release func(), err error) {
	buf := r.buffers.get(src.Size())
	o.Digest, err = readVerified(src, *buf)
	if src.Size() > schedule.MaxBufferedSize {
		r.buffers.put(buf)
		o.Body = src
		return func() { _ = src.Close() }, err
	}
	_ = src.Close()
	o.Body = bytes.NewReader(*buf)
	return func() { r.buffers.put(buf) }, err
}

// readVerified fills buf with a small file, and returns its digest if the file is unchanged and matches its record.
func readVerified(src *outbox.File, buf []byte) (*spool.Digest, error) {
	_, err := io.ReadFull(src, buf)
	if errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.EOF) {
		return nil, cmp.Or(src.Unchanged(), fmt.Errorf("%w: the file was truncated", outbox.ErrChanged))
	}
	if err != nil {
		return nil, err
	}
	if err := src.Unchanged(); err != nil {
		return nil, err
	}
	sum := spool.Digest(sha256.Sum256(buf))
	if err := src.Verify(sum); err != nil {
		return nil, err
	}
	return &sum, nil
}

// hashLarge returns the digest of a large file. It is cached for as long as the file is unchanged.
func (r *reader) hashLarge(ctx context.Context, f *file, src *outbox.File, mode hashMode) (_ *spool.Digest, err error) {
	if err := src.Unchanged(); err != nil {
		return nil, err
	}
	if f.digest != nil {
		return f.digest, nil
	}
	hashWhole := func() (*spool.Digest, error) { return r.hashWhole(ctx, src) }
	if mode == hashShared {
		f.digest, err = r.shared.get(src.ContentID(), hashWhole)
	} else {
		f.digest, err = hashWhole()
	}
	return f.digest, err
}

// hashWhole returns the digest of a file that is unchanged and matches its record.
func (r *reader) hashWhole(ctx context.Context, src *outbox.File) (*spool.Digest, error) {
	r.hashed.Add(1)
	hasher := src.NewHasher()
	for offset := int64(0); offset < src.Size(); offset += schedule.MaxSmallSize {
		if err := r.hashPiece(ctx, hasher, offset); err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
	}
	sum, err := hasher.Sum()
	if err != nil {
		return nil, err
	}
	if err := src.Verify(sum); err != nil {
		return nil, err
	}
	return &sum, nil
}

// hashPiece hashes the piece of a file at an offset. It may return io.EOF at the end. Files take turns by piece, so
// a huge file delays no other.
func (r *reader) hashPiece(ctx context.Context, hasher outbox.Hasher, offset int64) error {
	select {
	case r.hashing <- struct{}{}:
		defer func() { <-r.hashing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	buf := r.buffers.get(schedule.MaxSmallSize)
	defer r.buffers.put(buf)
	_, err := hasher.ReadAt(*buf, offset)
	return cmp.Or(ctx.Err(), err)
}

// buffers pools the memory for small files in flight, to reduce garbage. Buffers are not cleared
// between uses. It is safe for concurrent use, and the zero value is ready.
type buffers struct {
	classes [classCount]sync.Pool // of *[]byte, each class twice as large as the one before
}

const (
	smallestClass = 10 // 1 KiB, as a power of two
	classCount    = 9  // up to schedule.MaxSmallSize
)

// classOf returns the class that n bytes fit into.
func classOf(n int64) int { return max(0, bits.Len64(uint64(max(0, n-1)))-smallestClass) }

// get returns a buffer of n bytes. n must not exceed schedule.MaxSmallSize.
func (b *buffers) get(n int64) *[]byte {
	class := classOf(n)
	if p, ok := b.classes[class].Get().(*[]byte); ok {
		*p = (*p)[:n]
		return p
	}
	buf := make([]byte, n, 1<<(class+smallestClass))
	return &buf
}

// put returns a buffer to the pool. The caller must not use it afterwards.
func (b *buffers) put(p *[]byte) { b.classes[classOf(int64(cap(*p)))].Put(p) }

// maxSharedDigests limits the files whose digests are remembered. A full table forgets a random file.
const maxSharedDigests = 4096

// sharedDigests lets the queues of a shared file hash it once. It is safe for concurrent use, and the zero value is ready.
type sharedDigests struct {
	mu    sync.Mutex
	files map[outbox.ContentID]*sharedDigest
}

type sharedDigest struct {
	mu  longlock.Mutex // held while the file is hashed
	sum *spool.Digest
}

// get returns the result of the first successful call of hash for the content.
func (s *sharedDigests) get(id outbox.ContentID, hash func() (*spool.Digest, error)) (*spool.Digest, error) {
	return s.entry(id).get(hash)
}

func (d *sharedDigest) get(hash func() (*spool.Digest, error)) (_ *spool.Digest, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.sum == nil {
		d.sum, err = hash()
	}
	return d.sum, err
}

func (s *sharedDigests) entry(id outbox.ContentID) *sharedDigest {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d := s.files[id]; d != nil {
		return d
	}
	if s.files == nil {
		s.files = map[outbox.ContentID]*sharedDigest{}
	}
	for other := range s.files {
		if len(s.files) < maxSharedDigests {
			break
		}
		delete(s.files, other)
	}
	s.files[id] = &sharedDigest{}
	return s.files[id]
}

// OpenFiles is the budget of file descriptors for the batches of a process: a quarter of its
// open-file limit. It is safe for concurrent use.
type OpenFiles struct {
	mu   sync.Mutex // acquired after queue.mu
	free int        // may be negative, because each queue may always open a few files
}

// NewOpenFiles returns a budget for the process's open-file limit. A limit of 0 means unlimited.
func NewOpenFiles(limit int) *OpenFiles {
	if limit == 0 {
		limit = math.MaxInt
	}
	return &OpenFiles{free: limit / 4}
}

// reserve calls start with the number of free descriptors, and subtracts the descriptors of the
// resulting request. start must not block.
func (o *OpenFiles) reserve(start func(free int) (schedule.Request[*file], bool)) (schedule.Request[*file], bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	r, ok := start(o.free)
	o.free -= r.Descriptors
	return r, ok
}

// release returns the descriptors of a finished request.
func (o *OpenFiles) release(n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.free += n
}
