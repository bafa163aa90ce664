package patch

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"

	"github.com/klauspost/compress/flate"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Encode writes the patch from base to target to w, in its stored form. It needs at most about 20 MiB of memory.
//
// It returns ErrNoGain unless the patch saves a tenth of the target, with and without compression. It returns
// ErrBase if the base is unreadable or lacks its digest. After any error, the caller discards the output.
func Encode(ctx context.Context, w io.Writer, base, target File) error {
	digest := sha256.New()
	secret := newSecretHash(base.Digest, target.Digest)
	m := &matcher{base: newWindow(ctx, base), target: newWindow(ctx, target)}
	m.index = newIndex(m.base, io.MultiWriter(digest, secret))
	switch {
	case m.base.err != nil:
		return cmp.Or(ctx.Err(), fmt.Errorf("%w: %w", ErrBase, m.base.err))
	case spool.Digest(digest.Sum(nil)) != base.Digest:
		return fmt.Errorf("%w: its content has changed", ErrBase)
	}
	s := newSigner(secret)
	if _, err := w.Write(s.proof()); err != nil {
		return err
	}
	samples := &sampler{every: 1}
	out := &segmentWriter{w: io.MultiWriter(w, samples), signer: s}
	if err := writeInstructions(out, m); err != nil {
		return err
	}
	if !gainsAfterCompression(out.written, samples.pieces, m.target) {
		return ErrNoGain
	}
	return m.target.err
}

// maxShare is the largest useful size of a patch, relative to its target.
const maxShare = 0.9

// writeInstructions copies the matches and inserts the bytes between them.
func writeInstructions(out *segmentWriter, m *matcher) error {
	for size := m.target.Size; out.end < size; {
		found := m.next()
		if err := cmp.Or(m.base.err, m.target.err, out.err); err != nil {
			return err
		}
		if float64(out.written+int64(len(out.instructions))+found.at-out.end) > maxShare*float64(size) {
			return ErrNoGain
		}
		for out.end < found.at && m.target.err == nil {
			out.insert(m.target.bytes(out.end, min(found.at-out.end, maxView)))
		}
		if found.n > 0 {
			out.copy(found.from, found.n)
		}
	}
	out.flush()
	return cmp.Or(m.target.err, out.err)
}

// maxSamples is the number of pieces from which a compressed size is estimated.
const maxSamples = 32

// sampler keeps evenly spaced writes, at most maxSamples.
type sampler struct {
	pieces        [][]byte
	writes, every int
}

// Write implements io.Writer.
func (s *sampler) Write(p []byte) (int, error) {
	if s.writes%s.every == 0 {
		if len(s.pieces) == maxSamples {
			for i := range maxSamples / 2 {
				s.pieces[i] = s.pieces[2*i]
			}
			s.pieces = s.pieces[:maxSamples/2]
			s.every = s.writes / (maxSamples / 2)
		}
		s.pieces = append(s.pieces, append([]byte(nil), p...))
	}
	s.writes++
	return len(p), nil
}

// gainsAfterCompression estimates whether a patch is still smaller than its target on a compressed connection.
// Unrelated files of one format share many short strings, which compression removes more cheaply than copies do.
func gainsAfterCompression(patchBytes int64, patchSamples [][]byte, target *window) bool {
	const negligible = 256 // bytes; less than the headers of the request
	if patchBytes <= negligible {
		return true
	}
	var samples [][]byte
	for at := int64(0); at < target.Size; at += max(maxView, target.Size/maxSamples) {
		samples = append(samples, append([]byte(nil), target.bytes(at, maxView)...))
	}
	return float64(patchBytes)*compressedShare(patchSamples) <= maxShare*float64(target.Size)*compressedShare(samples)
}

// compressedShare returns the size of the samples after DEFLATE, relative to their size before.
func compressedShare(samples [][]byte) float64 {
	var before, after byteCounter
	w, _ := flate.NewWriter(&after, 7) // the level of package compress, which is valid
	for _, p := range samples {
		_, _ = io.MultiWriter(w, &before).Write(p) // a byteCounter cannot fail
	}
	_ = w.Close()
	return float64(after) / float64(max(before, 1))
}

type byteCounter int64

// Write implements io.Writer.
func (c *byteCounter) Write(p []byte) (int, error) {
	*c += byteCounter(len(p))
	return len(p), nil
}

// Stored is a patch that Encode has written. It is safe for concurrent use through Locate and Body.ReadAt.
type Stored struct {
	Proof Proof
	Body  *io.SectionReader
}

// Open returns the patch in the first size bytes of r.
func Open(r io.ReaderAt, size int64) (*Stored, error) {
	const proofBytes = int64(len(Proof{}))
	if size < proofBytes {
		return nil, ErrMalformed
	}
	s := &Stored{Body: io.NewSectionReader(r, proofBytes, size-proofBytes)}
	return s, readAt(r, s.Proof[:], 0)
}

// Locate returns the position in Body from which the patch yields the target from offset on.
func (s *Stored) Locate(offset int64) (position int64, err error) {
	var header [headerBytes]byte
	for next := int64(0); next < s.Body.Size(); {
		if err := readAt(s.Body, header[:], next); err != nil {
			return 0, err
		}
		start, length, err := parseHeader(header[:])
		if err != nil || start > offset {
			return position, err
		}
		position = next
		next += int64(headerBytes + length + tagBytes)
	}
	return position, nil
}
