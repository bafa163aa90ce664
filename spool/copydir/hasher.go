package copydir

import (
	"crypto/sha256"
	"hash"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
)

// hashChunkBytes is the amount that contentHasher hands to a goroutine. A smaller chunk would not repay the handoff.
const hashChunkBytes = 1 << 20

// contentHasher computes the digests of one version. The zero value is ready. A version uses either add or addInBackground.
type contentHasher struct {
	prefixSize int64 // see content.prefix

	filling []byte // the bytes that no goroutine has got yet
	running sync.WaitGroup

	// The running goroutine owns these fields.
	chunk  []byte
	digest hash.Hash // nil before the first call of add
	hashed int64
	prefix ledger.Sum
}

func (h *contentHasher) add(p []byte) {
	if h.digest == nil {
		h.digest = sha256.New()
	}
	toPrefix := h.prefixSize - h.hashed
	h.hashed += int64(len(p))
	if toPrefix > 0 && toPrefix <= int64(len(p)) {
		h.digest.Write(p[:toPrefix])
		h.prefix = ledger.Sum(h.digest.Sum(nil))
		p = p[toPrefix:]
	}
	h.digest.Write(p)
}

// addInBackground is like add, but lets the caller read and write further bytes while they are hashed. The caller must
// call finish.
func (h *contentHasher) addInBackground(p []byte) {
	h.filling = append(h.filling, p...)
	if len(h.filling) < hashChunkBytes {
		return
	}
	h.running.Wait()
	h.chunk, h.filling = h.filling, h.chunk
	h.filling = h.filling[:0]
	h.running.Go(func() { h.add(h.chunk) })
}

// finish describes all bytes that have been added.
func (h *contentHasher) finish() content {
	h.running.Wait()
	h.add(h.filling)
	sum := spool.Digest(h.digest.Sum(nil))
	return content{sha256: sum, digest: ledger.Sum(sum[:]), prefix: h.prefix}
}
