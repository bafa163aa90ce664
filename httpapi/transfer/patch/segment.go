package patch

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"io"
	"slices"

	"github.com/bucket-relay/bucket-relay/spool"
)

const (
	headerBytes = 10
	tagBytes    = 16
	// maxInstructionBytes limits a segment, and so the bytes that a broken connection wastes.
	maxInstructionBytes = 16 << 10
	// maxCopyBytes is the longest encoding of a copy instruction.
	maxCopyBytes = 2 * binary.MaxVarintLen64
)

// File is one version of a file.
type File struct {
	io.ReaderAt
	Size   int64
	Digest spool.Digest
}

// Proof shows that the author of a patch has the content of the base.
type Proof = [sha256.Size]byte

// newSecretHash returns the hash that turns the content of the base into the secret of a patch.
func newSecretHash(base, target spool.Digest) hash.Hash {
	return hmac.New(sha256.New, slices.Concat(base[:], target[:]))
}

// signer computes the proof and the tags of one patch.
type signer struct{ mac hash.Hash }

func newSigner(secret hash.Hash) signer { return signer{hmac.New(sha256.New, secret.Sum(nil))} }

func (s signer) proof() []byte { return s.sum(nil) }

func (s signer) tag(segment []byte) []byte { return s.sum(segment)[:tagBytes] }

func (s signer) sum(message []byte) []byte {
	s.mac.Reset()
	s.mac.Write(message)
	return s.mac.Sum(nil)
}

// parseHeader returns the fields of a segment's header.
func parseHeader(header []byte) (start int64, length int, err error) {
	start = int64(binary.BigEndian.Uint64(header))
	length = int(binary.BigEndian.Uint16(header[8:]))
	if start < 0 || length == 0 || length > maxInstructionBytes {
		return 0, 0, ErrMalformed
	}
	return start, length, nil
}

// segmentWriter packs instructions into segments. It writes nothing after its first error.
type segmentWriter struct {
	w      io.Writer
	signer signer

	instructions []byte // of the open segment
	start, end   int64  // the part of the target that they yield
	copyEnd      int64  // the offset in the base after their last copy
	segment      []byte // reused by flush
	written      int64
	err          error
}

func (s *segmentWriter) insert(p []byte) {
	for len(p) > 0 {
		n := min(len(p), s.makeRoom())
		s.instructions = append(binary.AppendUvarint(s.instructions, uint64(n)<<1), p[:n]...)
		s.end += int64(n)
		p = p[n:]
	}
}

func (s *segmentWriter) copy(from, n int64) {
	s.makeRoom()
	s.instructions = binary.AppendVarint(binary.AppendUvarint(s.instructions, uint64(n)<<1|1), from-s.copyEnd)
	s.end += n
	s.copyEnd = from + n
}

// makeRoom ensures that another instruction fits, and returns how many bytes it may insert.
func (s *segmentWriter) makeRoom() int {
	const usable = maxInstructionBytes - maxCopyBytes
	if len(s.instructions) >= usable {
		s.flush()
	}
	return usable - len(s.instructions)
}

// flush ends the open segment.
func (s *segmentWriter) flush() {
	if len(s.instructions) > 0 && s.err == nil {
		b := binary.BigEndian.AppendUint64(s.segment[:0], uint64(s.start))
		b = append(binary.BigEndian.AppendUint16(b, uint16(len(s.instructions))), s.instructions...)
		s.segment = append(b, s.signer.tag(b)...)
		s.written += int64(len(s.segment))
		_, s.err = s.w.Write(s.segment)
	}
	s.instructions = s.instructions[:0]
	s.start = s.end
	s.copyEnd = 0
}
