package history

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"time"
)

// Outcomes returns, for each delivery of a retained file among the events, the latest event that says what
// became of that delivery. The result is parallel to events, and zero for all other events.
//
//   - The delivery itself means that the sender has learned nothing since.
//   - Processed, Failed and Discarded are the collector's answers.
//   - Another Delivered event means that the file was published again, or that its receipt has become final.
//   - Any other kind means that the file has left its queue before it was processed.
//
// An outcome may be much later than its delivery, so Outcomes reads forward until all are final. An element
// is also zero if the history was unreadable, or if the search took more than about a second.
func (l *Log) Outcomes(ctx context.Context, events []Event) []Event {
	s := outcomeSearch{deliveries: events, latest: make([]Event, len(events)), open: map[string][]int{}}
	var since time.Time
	for i, e := range events {
		if e.Kind == Delivered && e.Retained {
			key := string(appendFileKey(nil, e.appendTo(nil)))
			if s.open[key] = append(s.open[key], i); since.IsZero() || e.At.Before(since) {
				since = e.At
			}
		}
	}
	if len(s.open) == 0 {
		return s.latest
	}
	ctx, cancel := context.WithTimeout(ctx, pageTime)
	defer cancel()
	var text []byte
	for _, p := range l.index() {
		if len(s.open) == 0 || !p.overlaps(since, time.Time{}) {
			continue
		}
		var err error
		if text, err = readSegment(l.files.path(p.number), text); ctx.Err() != nil || err != nil && !l.files.wasRemoved(p.number, err) {
			s.abandon()
			break
		}
		s.read(text)
	}
	return s.latest
}

// outcomeSearch follows deliveries through the segments.
type outcomeSearch struct {
	deliveries []Event
	latest     []Event          // zero until the search has reached the delivery
	open       map[string][]int // by file key, the indexes of the deliveries whose outcome may still change
}

// read decodes only the lines of the open deliveries.
func (s *outcomeSearch) read(text []byte) {
	var key []byte
	for line := range bytes.Lines(text) {
		key = appendFileKey(key[:0], line)
		indexes := s.open[string(key)]
		var e Event
		if len(indexes) == 0 || json.Unmarshal(line, &e) != nil || e.Kind == Received {
			continue
		}
		if indexes = slices.DeleteFunc(indexes, func(i int) bool { return s.advance(i, e) }); len(indexes) > 0 {
			s.open[string(key)] = indexes
		} else {
			delete(s.open, string(key))
		}
	}
}

// advance applies an event of the same file and queue to a delivery, and reports whether its outcome is final.
func (s *outcomeSearch) advance(i int, e Event) (isFinal bool) {
	switch latest := &s.latest[i]; {
	case latest.Kind == "":
		if e.Kind == Delivered && e.At.Equal(s.deliveries[i].At) {
			*latest = e
		}
		return false
	case e.Kind == Delivered && e.Repeated && e.Retained: // the sender has only asked for its receipt again
		return false
	case e.Kind == Delivered && !e.Repeated: // the new publication has its own outcome
		*latest = e
		return true
	case latest.Kind == Failed && e.Kind != Failed && e.Kind != Processed && e.Kind != Discarded:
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

// appendFileKey appends the id and the queue of an encoded event.
func appendFileKey(key, line []byte) []byte {
	for _, field := range [...]string{`,"id":"`, `,"queue":"`} {
		_, line, _ = bytes.Cut(line, []byte(field))
		value, _, _ := bytes.Cut(line, []byte(`"`))
		key = append(append(key, value...), ' ')
	}
	return key
}
