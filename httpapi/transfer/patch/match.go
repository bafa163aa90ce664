package patch

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"math/bits"
)

const (
	// minMatch is the shortest match that is worth a copy instruction.
	minMatch = 16
	// longMatch is the length from which a match is taken without a search for a better one. A shorter match
	// may be a string that every record of the file has.
	longMatch = 256
	// nearby is how far after the previous match the base is searched without the index.
	nearby = 1 << 10
	// maxSkip limits the bytes that are skipped between two probes, in strides of the index.
	maxSkip = 32
)

// match says that n bytes at the offset at in the target equal those at the offset from in the base.
type match struct{ at, from, n int64 }

func (m match) end() int64 { return m.at + m.n }

// shift returns the distance by which the bytes have moved.
func (m match) shift() int64 { return m.at - m.from }

// matcher finds the parts of the target that the base has too, from the first to the last.
type matcher struct {
	base, target *window
	index        index
	last         match
	probed       int64 // the offsets of the target below it are not looked up again
}

// next returns the next match. If there is none, it returns an empty match at the end of the target.
//
// The longer it finds nothing, the more it skips, so unrelated content costs little time. A match that begins in
// skipped bytes still covers them, because it is extended backward.
func (m *matcher) next() match {
	start := m.last.end()
	best := m.afterSmallEdit()
	if best.n < longMatch && m.probed <= max(start, best.end()) {
		best = m.probe(max(start, m.probed), best)
	}
	for best.n < minMatch {
		at := m.probed + min((m.probed-start)/16, maxSkip*m.index.stride)
		if at >= m.target.Size || m.target.err != nil {
			return match{at: m.target.Size}
		}
		best = m.probe(at, m.extend(at, at-m.last.shift())) // the edit may have overwritten bytes in place
	}
	m.last = best
	return best
}

// afterSmallEdit looks for a match just after the previous match in both files. The index of a large base is too
// sparse for edits that are close together.
func (m *matcher) afterSmallEdit() match {
	from := m.last.from + m.last.n
	for _, inserted := range [...]int64{0, 8, 32, 128} {
		at := m.last.end() + inserted
		if found := m.extend(at, from+inserted); found.n >= longMatch {
			return found
		}
		wanted := m.target.bytes(at, minMatch)
		if i := bytes.Index(m.base.bytes(from, nearby), wanted); i >= 0 && len(wanted) == minMatch {
			return m.extend(at, from+int64(i))
		}
	}
	return match{}
}

// probe looks up one stride of consecutive offsets, so it meets a sample however far the bytes have moved. It
// returns the longest match, which may be best.
func (m *matcher) probe(at int64, best match) match {
	for end := at + m.index.stride; at < end && best.n < longMatch; at++ {
		p := m.target.bytes(at, sampleBytes)
		if len(p) < sampleBytes {
			continue
		}
		s, from := m.index.find(p)
		if s == nil {
			continue
		}
		isRun := bytes.Equal(p[1:], p[:len(p)-1]) // its only slot is needed for longer runs
		found := m.extend(at, from)
		if found.n < longMatch && !isRun {
			*s = slot{} // a common string would otherwise cost a read of the base in every record
		}
		if found.n > best.n {
			best = found
		}
	}
	m.probed = at
	return best
}

// extend returns the longest match around a pair of offsets that does not overlap the previous match. It is
// empty if the bytes at the offsets differ.
func (m *matcher) extend(at, from int64) match {
	const step = 1 << 10
	found := match{at: at, from: from}
	for n := int64(step); n == step; found.n += n {
		n = commonPrefix(m.target.bytes(at+found.n, step), m.base.bytes(from+found.n, step))
	}
	if found.n == 0 {
		return match{}
	}
	for n := int64(step); n == step; {
		n = min(step, found.at-m.last.end(), found.from)
		n = commonSuffix(m.target.bytes(found.at-n, n), m.base.bytes(found.from-n, n))
		found = match{found.at - n, found.from - n, found.n + n}
	}
	return found
}

func commonPrefix(a, b []byte) int64 {
	if bytes.Equal(a, b) {
		return int64(len(a))
	}
	n := 0
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return int64(n)
}

func commonSuffix(a, b []byte) int64 {
	n := 0
	for n < len(a) && n < len(b) && a[len(a)-1-n] == b[len(b)-1-n] {
		n++
	}
	return int64(n)
}

const (
	sampleBytes = 32
	// maxIndexed is the most samples of a base. With two slots for each, the index takes 16 MiB.
	maxIndexed = 1 << 20
)

// index finds samples of the base by their content. It is a hash table in which the first sample keeps a slot.
type index struct {
	stride int64 // the distance between samples; a power of two
	slots  []slot
}

type slot struct {
	number uint32 // of the sample, from 1; 0 if the slot is empty
	check  uint32 // more bits of the hash, which spare most reads of the base
}

// newIndex reads the base once, and also writes it to hashes.
func newIndex(base *window, hashes io.Writer) index {
	x := index{stride: max(sampleBytes, int64(1)<<bits.Len64(uint64(max(0, base.Size-1)/maxIndexed)))}
	x.slots = make([]slot, 2*(base.Size/x.stride+1))
	next := int64(0)
	for at := int64(0); at < base.Size && base.err == nil; at += maxView {
		p := base.bytes(at, maxView)
		_, _ = hashes.Write(p) // a hash cannot fail
		for ; next+sampleBytes <= at+int64(len(p)); next += x.stride {
			if s, check := x.slotOf(p[next-at:]); s.number == 0 {
				*s = slot{uint32(next/x.stride) + 1, check}
			}
		}
	}
	return x
}

// find returns the slot of a sample that probably equals the start of p, and its offset in the base. The slot is
// nil if there is none.
func (x index) find(p []byte) (*slot, int64) {
	s, check := x.slotOf(p)
	if s.number == 0 || s.check != check {
		return nil, 0
	}
	return s, int64(s.number-1) * x.stride
}

func (x index) slotOf(p []byte) (s *slot, check uint32) {
	const multiplier = 0x9e3779b97f4a7c15 // 2⁶⁴ divided by the golden ratio
	var h uint64
	for i := 0; i < sampleBytes; i += 8 {
		h = (h ^ binary.LittleEndian.Uint64(p[i:])) * multiplier
		h ^= h >> 32
	}
	return &x.slots[(h>>32)*uint64(len(x.slots))>>32], uint32(h)
}

const (
	// maxView is the most bytes that a window returns at a time.
	maxView = 16 << 10
	// lookBehind is how many earlier bytes a window reads too, because matches are extended backward.
	lookBehind = 2 << 10
)

// window reads a file through one buffer. After an error or the end of ctx, the file appears empty.
type window struct {
	File
	canceled func() error
	buf      []byte
	start    int64 // of buf in the file
	err      error
}

func newWindow(ctx context.Context, f File) *window {
	return &window{File: f, canceled: ctx.Err, buf: make([]byte, 0, lookBehind+2*maxView)}
}

// bytes returns n bytes at offset, or fewer at the end of the file. n is at most maxView. The result is valid
// until the next call.
func (w *window) bytes(offset, n int64) []byte {
	if n = min(n, w.Size-offset); n <= 0 || w.err != nil {
		return nil
	}
	if offset < w.start || offset+n > w.start+int64(len(w.buf)) {
		w.start = max(0, offset-lookBehind)
		w.buf = w.buf[:min(int64(cap(w.buf)), w.Size-w.start)]
		w.err = w.canceled()
		if w.err != nil {
			return nil
		}
		w.err = readAt(w.File, w.buf, w.start)
		if w.err != nil {
			return nil
		}
	}
	return w.buf[offset-w.start:][:n]
}
