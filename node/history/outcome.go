package history

import (
	"bytes"
	"context"
	"encoding/json"
	"math"
	"slices"
	"time"
)

// Outcomes returns, for each delivery of a retained file among the events, the latest event that says what
// became of that delivery. The result is parallel to events, and zero for all other events.
//
//   - The delivery itself means that the sender has learned nothing since.
//   - Processed, Failed and Discarded are the collector's answers.
//   - Another Delivered event means that the file was published again, that another collector of the cluster has
//     confirmed it, or that its receipt has become final.
//   - Any other kind means that the file has left its queue before it was processed.
//
// An outcome may be much later than its delivery, so Outcomes reads forward until all are final. An element
// is also zero if the history was unreadable, or if the search took more than about a second.
func (l *Log) Outcomes(ctx context.Context, events []Event) []Event {
	s := outcomeSearch{deliveries: events, latest: make([]Event, len(events)), open: map[Entry][]int{}, seqs: map[string]bool{}}
	var since time.Time
	for i, e := range events {
		if e.Kind == Delivered && e.Retained {
			key := e.Entry()
			s.seqs[seqOf(e.ID)] = true
			s.open[key] = append(s.open[key], i)
			if since.IsZero() || e.At.Before(since) {
				since = e.At
			}
		}
	}
	if len(s.open) == 0 {
		return s.latest
	}
	isComplete := l.readSince(ctx, since, func(text []byte) bool {
		s.read(text)
		return len(s.open) > 0
	})
	if !isComplete {
		s.abandon()
	}
	return s.latest
}

// readSince passes the segments from a time on to read, until that returns false. It gives up at an unreadable segment,
// and after pageTime.
func (l *Log) readSince(ctx context.Context, since time.Time, read func(text []byte) bool) (isComplete bool) {
	ctx, cancel := context.WithTimeout(ctx, pageTime)
	defer cancel()
	var text []byte
	for _, p := range l.index() {
		if !p.overlaps(since, time.Time{}) {
			continue
		}
		var err error
		text, err = readSegment(l.files.path(p.number), text)
		if ctx.Err() != nil || (err != nil && !l.files.wasRemoved(p.number, err)) {
			return false
		}
		if needsMore := read(text); !needsMore {
			break
		}
	}
	return true
}

// EachResult visits the results that a collector has published, oldest first. It skips unreadable segments.
func (l *Log) EachResult(ctx context.Context, collector string, visit func(Event) error) error {
	if !l.Keeps() {
		return nil
	}
	var text []byte
	for _, p := range l.index() {
		text, _ = readSegment(l.files.path(p.number), text) // it is empty after an error
		for line := range bytes.Lines(text) {
			var e Event
			if !hasKind(line, Received) || !bytes.Contains(line, []byte(`,"input":"`)) || json.Unmarshal(line, &e) != nil {
				continue
			}
			if e.Spool != collector || e.Superseded {
				continue
			}
			if err := visit(e); err != nil {
				return err
			}
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	return nil
}

// outcomeSearch follows deliveries through the segments.
type outcomeSearch struct {
	deliveries []Event
	latest     []Event         // zero until the search has reached the delivery
	open       map[Entry][]int // the indexes of the deliveries whose outcome may still change
	seqs       map[string]bool // of the deliveries; a cheap pre-filter for lines
}

// read decodes only the lines of the open deliveries.
func (s *outcomeSearch) read(text []byte) {
	for line := range bytes.Lines(text) {
		id := fieldOf(line, `,"id":"`)
		if hasKind(line, Moved) && bytes.Contains(line, []byte(`,"former_id":"`)) {
			id = fieldOf(line, `,"former_id":"`)
		}
		if !s.seqs[string(id[bytes.LastIndexByte(id, '.')+1:])] {
			continue
		}
		key := EntryOf(string(id), string(fieldOf(line, `,"queue":"`)))
		indexes := s.open[key]
		var e Event
		if len(indexes) == 0 || json.Unmarshal(line, &e) != nil || e.Kind == Received || e.Kind == Withdrawn {
			continue
		}
		if indexes = slices.DeleteFunc(indexes, func(i int) bool { return s.advance(i, e) }); len(indexes) > 0 {
			s.open[key] = indexes
		} else {
			delete(s.open, key)
		}
	}
}

// advance applies an event of the same Entry to a delivery, and reports whether its outcome is final.
func (s *outcomeSearch) advance(i int, e Event) (isFinal bool) {
	isElsewhere := e.Queue != s.deliveries[i].Queue
	switch latest := &s.latest[i]; {
	case latest.Kind == "":
		if e.Kind == Delivered && !isElsewhere && e.At.Equal(s.deliveries[i].At) {
			*latest = e
		}
		return false
	case e.Kind == Delivered && e.Repeated && e.Retained && !isElsewhere: // the sender has only asked for its receipt again
		return false
	case e.Kind == Delivered && !e.Repeated: // the new publication has its own outcome
		*latest = e
		return true
	case isElsewhere && e.Kind.IsOutcome(): // a gap has hidden the other collector's delivery
		if latest.Kind != Failed {
			*latest = Event{At: e.At, Kind: Moved, To: e.Queue}
		}
		return true
	case latest.Kind == Failed && !e.Kind.IsOutcome():
		return true // the failure is the last that is known of this publication
	default:
		*latest = e
		return e.Kind != Failed
	}
}

// abandon forgets the outcomes that a later event could have changed.
func (s *outcomeSearch) abandon() {
	for _, indexes := range s.open {
		for _, i := range indexes {
			s.latest[i] = Event{}
		}
	}
}

// fieldOf returns the text of an encoded event from the given prefix to the next quotation mark.
func fieldOf(line []byte, prefix string) []byte {
	_, rest, _ := bytes.Cut(line, []byte(prefix))
	value, _, _ := bytes.Cut(rest, []byte(`"`))
	return value
}

// Withdrawals reports for each event whether it is a worker's publication of a file that was withdrawn later. The events
// must be sorted by time. It misses the withdrawals behind an unreadable segment or after about a second of searching,
// so a list then has a further record of those files.
func (l *Log) Withdrawals(ctx context.Context, events []Event) []bool {
	type publication struct{ inbox, id string }
	withdrawn := make([]bool, len(events))
	indexes := map[publication][]int{}
	for i, e := range events {
		if e.Kind == Received && e.Worker {
			key := publication{e.Spool, e.ID}
			indexes[key] = append(indexes[key], i)
		}
	}
	if len(indexes) == 0 {
		return withdrawn
	}
	l.readSince(ctx, events[0].At, func(text []byte) bool {
		for _, e := range eventsOf(text, []byte(`,"event":"`+Withdrawn+`"`), func(Event) bool { return true }, math.MaxInt) {
			for _, i := range indexes[publication{e.Spool, e.ID}] {
				withdrawn[i] = withdrawn[i] || !e.At.Before(events[i].At) // the file may have returned afterwards
			}
		}
		return true
	})
	return withdrawn
}
