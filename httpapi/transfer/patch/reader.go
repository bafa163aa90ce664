package patch

import (
	"cmp"
	"crypto/hmac"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Target describes the bytes that a patch must yield.
type Target struct {
	Size   int64
	Digest spool.Digest
	Offset int64 // the first byte that is wanted; from 0 to Size
}

// Reader yields the target of an untrusted patch. It executes an instruction only after it has verified the
// segment's tag. It never reads outside the base or yields bytes beyond the target's size. It is not safe for
// concurrent use.
type Reader struct {
	body   io.Reader
	base   File
	target Target
	signer signer

	segment      [headerBytes + maxInstructionBytes + tagBytes]byte
	started      bool   // a segment has been read
	instructions []byte // the rest of the segment, starting with the content of a current insert
	offset       int64  // in the target
	left         int64  // bytes that the current instruction has yet to yield
	copying      bool   // the current instruction is a copy
	from         int64  // in the base
	err          error
}

// NewReader returns a reader of the target from its Offset on. body must begin with the segment that covers
// that offset, or with an earlier one.
//
// NewReader reads the whole base and nothing of body. It returns ErrBase unless proof fits the base. A wrong
// digest and a wrong proof take the same steps, so the result does not confirm a digest.
func NewReader(body io.Reader, base File, proof Proof, target Target) (*Reader, error) {
	secret := newSecretHash(base.Digest, target.Digest)
	if _, err := io.Copy(secret, io.NewSectionReader(base, 0, base.Size)); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBase, err)
	}
	s := newSigner(secret)
	if !hmac.Equal(s.proof(), proof[:]) {
		return nil, ErrBase
	}
	return &Reader{body: body, base: base, target: target, signer: s, offset: target.Offset}, nil
}

// Read implements io.Reader. Errors are final: ErrMalformed, ErrBase, or an error of the body. The bytes before
// an error are valid.
func (r *Reader) Read(p []byte) (int, error) {
	for r.left == 0 && r.err == nil {
		r.err = r.nextInstruction()
	}
	if r.err != nil {
		return 0, r.err
	}
	p = p[:min(int64(len(p)), r.left)]
	if !r.copying {
		copy(p, r.instructions)
	} else if err := readAt(r.base, p, r.from); err != nil {
		r.err = fmt.Errorf("%w: %w", ErrBase, err)
		return 0, r.err
	}
	r.advance(int64(len(p)))
	return len(p), nil
}

// advance consumes n bytes of the current instruction.
func (r *Reader) advance(n int64) {
	r.offset += n
	r.left -= n
	if r.copying {
		r.from += n
	} else {
		r.instructions = r.instructions[n:]
	}
}

// nextInstruction parses an instruction, and skips its bytes before the target's Offset.
func (r *Reader) nextInstruction() error {
	if len(r.instructions) == 0 {
		return r.nextSegment()
	}
	code, width := binary.Uvarint(r.instructions)
	n := int64(code >> 1)
	if width <= 0 || n == 0 || n > r.target.Size-r.offset {
		return ErrMalformed
	}
	r.instructions = r.instructions[width:]
	r.copying = code&1 == 1
	if r.copying {
		step, width := binary.Varint(r.instructions)
		if width <= 0 || step < -r.from || step > r.base.Size-r.from-n {
			return ErrMalformed
		}
		r.instructions = r.instructions[width:]
		r.from += step
	} else if n > int64(len(r.instructions)) {
		return ErrMalformed
	}
	r.left = n
	r.advance(min(n, max(0, r.target.Offset-r.offset)))
	return nil
}

// nextSegment reads and verifies a segment. It returns io.EOF if the body and the target end together.
func (r *Reader) nextSegment() error {
	if n, err := r.fill(r.segment[:headerBytes]); err != nil {
		if n == 0 && r.offset == r.target.Size && errors.Is(err, ErrMalformed) {
			return io.EOF
		}
		return err
	}
	start, length, err := parseHeader(r.segment[:])
	if err != nil {
		return err
	}
	end := headerBytes + length
	if _, err := r.fill(r.segment[headerBytes : end+tagBytes]); err != nil {
		return err
	}
	resumesInside := !r.started && start < r.offset
	follows := start == r.offset || resumesInside
	if !follows || !hmac.Equal(r.signer.tag(r.segment[:end]), r.segment[end:end+tagBytes]) {
		return ErrMalformed
	}
	r.started = true
	r.offset = start
	r.from = 0
	r.instructions = r.segment[headerBytes:end]
	return nil
}

// fill fills p from the body, and returns ErrMalformed if the body ends first. With io.ReadFull, that would look
// like a broken connection, and the sender would repeat the same patch.
func (r *Reader) fill(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		var m int
		m, err = r.body.Read(p[n:])
		n += m
	}
	switch {
	case n == len(p):
		return n, nil
	case errors.Is(err, io.EOF):
		return n, ErrMalformed
	}
	return n, err
}

// readAt fills p. It never returns io.EOF, which callers further up would take for a regular end.
func readAt(r io.ReaderAt, p []byte, offset int64) error {
	n, err := r.ReadAt(p, offset)
	switch {
	case n == len(p):
		return nil
	case errors.Is(err, io.EOF):
		return io.ErrUnexpectedEOF
	}
	return cmp.Or(err, io.ErrNoProgress)
}
