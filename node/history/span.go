package history

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"time"
)

// disorder is how much older than an earlier line of its segment an event may be. An event that is
// older still starts a new segment. That happens if the clock is set back.
const disorder = time.Minute

// span is what the two ends of a segment say about it.
type span struct {
	segment
	since       time.Time // the segment and its successors are complete from this time; zero if unknown
	first, last time.Time // of its first and last event; zero if it has none
	follows     int64     // the size that the previous segment had; 0 if unknown
	hasHeader   bool
	torn        bool  // it ends within a line
	err         error // why it cannot be read

	// from and until bound the times of its events and gaps. A zero time is no bound. index sets them.
	from, until time.Time
}

// overlaps reports whether the segment may have events or gaps of a period. A zero time is no bound.
func (p span) overlaps(since, until time.Time) bool {
	return Gap{From: p.from, Until: p.until}.overlaps(since, until)
}

// index returns the spans of all segments, oldest first. It reads only the ends of the segments that have
// changed since the last call.
//
// A segment's bounds include the periods of its neighbors. Version 0.4.0 kept no order within a segment,
// and the lines that are missing at the end of a damaged segment may be as late as its successor.
func (s *segments) index() (all []span) {
	for _, one := range s.all() {
		if p := s.span(one); !s.wasRemoved(one.number, p.err) {
			all = append(all, p)
		}
	}
	var before []time.Time
	for i := range all {
		p := &all[i]
		times := append(slices.Concat(before, p.times()), nextTimes(all[i+1:])...)
		if len(times) > 0 && i > 0 {
			p.from = slices.MinFunc(times, time.Time.Compare).Add(-disorder)
		}
		if len(times) > 0 && i < len(all)-1 {
			p.until = slices.MaxFunc(times, time.Time.Compare).Add(disorder)
		}
		if own := p.times(); own != nil {
			before = own
		}
	}
	return all
}

// times returns the times of the first and the last event, or nil if there are none.
func (p span) times() []time.Time {
	if p.first.IsZero() {
		return nil
	}
	return []time.Time{p.first, p.last}
}

// nextTimes returns the times of the first segment that has events.
func nextTimes(all []span) []time.Time {
	for _, p := range all {
		if times := p.times(); times != nil {
			return times
		}
	}
	return nil
}

// span returns the span of a segment, without bounds.
func (s *segments) span(one segment) span {
	s.mu.Lock()
	p := s.spans[one.number]
	s.mu.Unlock()
	if p.segment == one {
		return p
	}
	p = span{segment: one}
	p.err = p.readEnds(s.path(one.number))
	if p.err == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.spans[one.number] = p
	}
	return p
}

// readEnds reads a block at each end of the segment. If either has no event, it reads the whole segment.
func (p *span) readEnds(path string) error {
	const block = 4 << 10
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	for _, length := range []int64{min(block, p.size), p.size} {
		head := make([]byte, length)
		tail := make([]byte, length)
		_, headErr := f.ReadAt(head, 0)
		_, tailErr := f.ReadAt(tail, p.size-length)
		if err := errors.Join(headErr, tailErr); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if err := checkFormat(path, head); err != nil {
			return err
		}
		p.parseHead(head)
		p.torn = length > 0 && tail[length-1] != '\n'
		for line := range bytes.Lines(tail) {
			if at, ok := timeText(line); ok {
				p.last = parseTime(at)
			}
		}
		if !p.first.IsZero() && !p.last.IsZero() {
			break
		}
	}
	return nil
}

// parseHead reads the lines up to the first event. A segment of an earlier release is complete from its
// first event.
func (p *span) parseHead(head []byte) {
	p.hasHeader = bytes.HasPrefix(head, []byte(header))
	for line := range bytes.Lines(head) {
		if text, ok := bytes.CutPrefix(line, []byte(sincePrefix)); ok {
			p.since = parseTime(bytes.TrimSpace(text))
		} else if text, ok := bytes.CutPrefix(line, []byte(followsPrefix)); ok {
			p.follows, _ = strconv.ParseInt(string(bytes.TrimSpace(text)), 10, 64) // 0 if the line is damaged
		} else if at, ok := timeText(line); ok {
			p.first = parseTime(at)
			break
		}
	}
	if p.since.IsZero() {
		p.since = p.first
	}
}

// checkFormat returns an error if a segment starts with the header of another format. A segment without
// a header is readable: after a power cut had left it empty, version 0.4.0 appended events to it.
func checkFormat(path string, head []byte) error {
	line, _, whole := bytes.Cut(head, []byte("\n"))
	if whole && bytes.HasPrefix(line, []byte(`{"history":`)) && bytes.HasSuffix(line, []byte("}")) && !bytes.HasPrefix(head, []byte(header)) {
		return fmt.Errorf("%s has an unsupported history format", path)
	}
	return nil
}

// beginning returns the time from which the history has all events outside its gaps. It is zero if
// that is unknown.
func beginning(all []span) time.Time {
	for _, p := range all {
		if !p.since.IsZero() {
			return p.since
		}
	}
	return time.Time{}
}

// lastTime returns the latest time that the last readable segment mentions, or zero.
func lastTime(all []span) time.Time {
	for _, p := range slices.Backward(all) {
		if !p.last.IsZero() {
			return p.last
		}
		if !p.since.IsZero() {
			return p.since
		}
	}
	return time.Time{}
}
