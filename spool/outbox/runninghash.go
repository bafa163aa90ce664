package outbox

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"hash"
	"io"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/loan"
)

// A file becomes due for sealing while a long transfer is still sending it. The sender and the sealer then share
// one running hash. The sealer does not wait for the transfer, but reads ahead from where the sender has got to.
// The sender's remaining reads add nothing, so each byte is hashed once.

// runningHash is the SHA-256 of the beginning of one version of a file. It is safe for concurrent use.
type runningHash struct {
	version   disk.Stat
	exclusive bool // as in Item

	mu     sync.Mutex
	hash   hash.Hash
	hashed int64 // bytes
	// early is the part that was read while a write could have left the modification time as it is.
	early hashedPrefix
}

// hashedPrefix is the digest of the first size bytes of a file.
type hashedPrefix struct {
	size int64
	sum  spool.Digest
}

// readAt reads from the file, and hashes the bytes that continue the hash.
func (r *runningHash) readAt(file io.ReaderAt, p []byte, offset int64) (int, error) {
	isEarly := !r.exclusive && mayChangeUnseen(r.version.MTime, time.Now())
	n, err := file.ReadAt(p, offset)
	r.mu.Lock()
	defer r.mu.Unlock()
	known := r.hashed - offset
	if known < 0 || known >= int64(n) {
		return n, err
	}
	_, _ = r.hash.Write(p[known:n]) // a hash cannot fail
	r.hashed = offset + int64(n)
	if isEarly {
		r.early = r.prefixLocked()
	}
	return n, err
}

func (r *runningHash) prefixLocked() hashedPrefix {
	return hashedPrefix{size: r.hashed, sum: spool.Digest(r.hash.Sum(nil))}
}

func (r *runningHash) offset() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.hashed
}

// finish reads the part of the file that is not hashed yet, and returns the digest of the whole file. It calls
// check after every largeFile bytes and at the end, and stops at the first error.
func (r *runningHash) finish(file io.ReaderAt, check func() error) (spool.Digest, error) {
	size := r.version.Size
	checked := r.offset()
	buf := make([]byte, min(size-checked, 128<<10))
	for offset := checked; offset < size; offset = r.offset() {
		piece := buf[:min(int64(len(buf)), size-offset)]
		if n, err := r.readAt(file, piece, offset); n < len(piece) {
			return spool.Digest{}, cmp.Or(check(), unexpectedEOF(err))
		}
		if offset-checked < largeFile {
			continue
		}
		if err := check(); err != nil {
			return spool.Digest{}, err
		}
		checked = offset
	}
	r.mu.Lock()
	whole := r.prefixLocked()
	r.mu.Unlock()
	return whole.sum, check()
}

func unexpectedEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// describes reports whether the hash is of the present content of a file. It reads the early part again, because
// a seal without a late write would make the file look corrupt.
func (r *runningHash) describes(f disk.File) bool {
	if !isSameVersion(r.version, f.Opened()) {
		return false
	}
	r.mu.Lock()
	early := r.early
	r.mu.Unlock()
	if early.size == 0 {
		return true
	}
	h := sha256.New()
	_, err := io.Copy(h, io.NewSectionReader(f, 0, early.size))
	return err == nil && spool.Digest(h.Sum(nil)) == early.sum
}

// transferHashes has the running hashes of the unsealed files in long transfers. It is safe for concurrent use, and
// the zero value is ready.
type transferHashes struct {
	mu    sync.Mutex
	files map[digestID]*transferHash
}

// transferHash lasts while any queue has the file open, because only one queue hashes a shared file.
type transferHash struct {
	opened int
	latest *runningHash // nil until a queue begins to hash
}

func (t *transferHashes) open(id digestID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.files == nil {
		t.files = map[digestID]*transferHash{}
	}
	if t.files[id] == nil {
		t.files[id] = &transferHash{}
	}
	t.files[id].opened++
}

func (t *transferHashes) close(id digestID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.files[id].opened--
	if t.files[id].opened == 0 {
		delete(t.files, id)
	}
}

// share offers a hash to the sealer, if its file is in a long transfer.
func (t *transferHashes) share(id digestID, r *runningHash) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if file := t.files[id]; file != nil {
		file.latest = r
	}
}

// lookup returns the running hash of a file, or nil.
func (t *transferHashes) lookup(id digestID) *runningHash {
	t.mu.Lock()
	defer t.mu.Unlock()
	if file := t.files[id]; file != nil {
		return file.latest
	}
	return nil
}

// Hasher reads a [File] and computes its SHA-256 from those reads. It is safe for concurrent use.
type Hasher struct {
	file *File
	hash *runningHash
}

// NewHasher starts a new hash of the file. If the file is sealed while it is open, the seal continues this hash, and
// the digest may then cover bytes that only the sealer has read.
func (f *File) NewHasher() Hasher {
	r := &runningHash{version: f.item.stat, exclusive: f.item.exclusive, hash: sha256.New()}
	if !f.Sealed() {
		f.item.queue.o.sealing.hashes.share(f.item.digestID(), r)
	}
	return Hasher{file: f, hash: r}
}

// ReadAt implements [io.ReaderAt]. Reads may repeat or skip a part of the file.
func (h Hasher) ReadAt(p []byte, offset int64) (int, error) { return h.hash.readAt(h.file, p, offset) }

// Sum returns the digest of the whole file, and first reads any part that is not hashed yet. It returns the errors
// of [File.Unchanged] and [loan.Borrowed.Confirm].
func (h Hasher) Sum() (spool.Digest, error) {
	sum, err := h.hash.finish(h.file, h.file.Unchanged)
	original, isBorrowed := h.file.file.(loan.Borrowed)
	if err != nil || !isBorrowed {
		return sum, err
	}
	return sum, original.Confirm(sum)
}
