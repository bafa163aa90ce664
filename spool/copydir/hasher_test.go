package copydir

import (
	"crypto/sha256"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
)

func TestBackgroundHashCoversTheContentAndItsPrefix(t *testing.T) {
	data := make([]byte, 2*hashChunkBytes+bufferSize+1)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // never fails
	for _, prefixSize := range []int{1, hashChunkBytes, hashChunkBytes + 1, len(data)} {
		h := contentHasher{prefixSize: int64(prefixSize)}
		buffer := make([]byte, bufferSize) // Source.Read reuses its buffer too
		for piece := range slices.Chunk(data, bufferSize) {
			h.addInBackground(buffer[:copy(buffer, piece)])
		}
		prefix := sha256.Sum256(data[:prefixSize])
		if got := h.finish(); got.sha256 != sha256.Sum256(data) || got.prefix != ledger.Sum(prefix[:]) {
			t.Errorf("with a prefix of %d bytes, got %+v", prefixSize, got)
		}
	}
}
