package patch

import (
	"encoding/binary"
	"io"
	"math/bits"
)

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
