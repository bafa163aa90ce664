package patch

import "bytes"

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
