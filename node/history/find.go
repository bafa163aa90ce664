package history

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Query selects the events of [Log.Find].
type Query struct {
	Name    string         // selects the events whose Name, As, Input or Via equals it, or that have it as an id
	Pattern *spool.Pattern // if not nil, it selects the events of which one of those matches it instead
	// Before continues a search; see [Found.Continue]. If it is not zero, the search skips the segments
	// that begin at or after it.
	Before time.Time
	Since  time.Time // if it is not zero, the search may skip older events
	Limit  int       // of events
}

// Found is the result of [Log.Find].
type Found struct {
	Events []Event   // oldest first
	More   bool      // older matching events exist
	Since  time.Time // time of the oldest event of any file; zero if there is none
	Gaps   []Gap     // the recorded gaps and broken segments of the part that was searched
	// Complete is the time from which the history has all events, except for its gaps. It is zero if unknown.
	Complete time.Time
	// Continue is set if the search ran out of time. It is the Before of a query for the rest.
	Continue time.Time
}

// selector returns a text that every selected line contains, and the exact test.
func (q Query) selector() (part []byte, matches func(Event) bool) {
	if p := q.Pattern; p != nil {
		part = appendQuoted(nil, p.Literal())
		matchesName := func(name string) bool { return name != "" && p.Matches(name) }
		return part[1 : len(part)-1], func(e Event) bool { return slices.ContainsFunc([]string{e.Name, e.As, e.Input, e.Via}, matchesName) }
	}
	if _, err := spool.ParseID(q.Name); err == nil { // a stand-in knows the file under another id with the same end
		claim := ClaimOf(q.Name)
		return []byte("." + seqOf(q.Name) + `"`), func(e Event) bool {
			return e.Name == q.Name || e.As == q.Name || ClaimOf(e.ID) == claim || ClaimOf(e.FormerID) == claim
		}
	}
	part = appendQuoted([]byte{':'}, q.Name) // the colon excludes JSON field names
	input := spool.ShortenPath(q.Name)
	if input != q.Name { // only the end is common to both forms
		_, size := utf8.DecodeRuneInString(input)
		part = appendQuoted(nil, input[size:])[1:]
	}
	return part, func(e Event) bool {
		isFile := e.Name == q.Name || e.As == q.Name || e.ID == q.Name
		isResult := e.Input == input || e.Via == input
		return q.Name != "" && (isFile || isResult)
	}
}

// Find returns the latest selected events. It sees all events added before the call. It searches from
// the newest segment backwards until ctx ends, and always searches at least one segment. It returns an
// error only if ctx ends before the search can begin.
func (l *Log) Find(ctx context.Context, q Query) (out Found, err error) {
	if l == nil {
		return out, nil
	}
	select {
	case l.finding <- struct{}{}:
		defer func() { <-l.finding }()
	case <-ctx.Done():
		return out, ctx.Err()
	}
	if err := l.flush(ctx); err != nil {
		return out, err
	}
	return l.find(ctx, q), nil
}

func (l *Log) find(ctx context.Context, q Query) (out Found) {
	all := l.index()
	out.Complete = beginning(all)
	if times := nextTimes(all); times != nil {
		out.Since = times[0]
	}
	for _, g := range append(brokenSegments(all), l.pendingGap()) {
		if g.exists() && q.Before.IsZero() { // a continued search has reported them
			out.Gaps = addGap(out.Gaps, g)
		}
	}
	// Order the segments by time, so that one time separates the searched segments from the rest.
	all = slices.DeleteFunc(all, func(p span) bool {
		beginsTooLate := !q.Before.IsZero() && !p.first.Before(q.Before)
		return p.first.IsZero() || beginsTooLate || !p.overlaps(q.Since, time.Time{})
	})
	slices.SortStableFunc(all, func(a, b span) int { return a.first.Compare(b.first) })
	part, matches := q.selector()
	var text []byte
	for i, p := range slices.Backward(all) {
		var err error
		if text, err = readSegment(l.files.path(p.number), text); err != nil && !l.files.wasRemoved(p.number, err) {
			out.Gaps = addGap(out.Gaps, between(p.first, p.last, causeUnreadable+err.Error()))
		}
		out.addGaps(text, p.since)
		out.add(eventsOf(text, part, matches, q.Limit+1-len(out.Events)), q.Limit)
		if out.More {
			break
		}
		if ctx.Err() != nil && i > 0 && all[i-1].first.Before(p.first) {
			out.Continue = p.first
			break
		}
	}
	return out
}

// Latest returns up to limit of the latest events of all files, oldest first. It reads only as many
// segments as it needs.
func (l *Log) Latest(ctx context.Context, limit int) (events []Event, err error) {
	if l == nil {
		return nil, nil
	}
	select {
	case l.finding <- struct{}{}:
		defer func() { <-l.finding }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	errs := []error{l.flush(ctx)}
	var text []byte
	for _, one := range slices.Backward(l.files.all()) {
		if len(events) >= limit || ctx.Err() != nil {
			break
		}
		text, err = readSegment(l.files.path(one.number), text)
		if !l.files.wasRemoved(one.number, err) {
			errs = append(errs, err)
		}
		events = append(lastOf(text, limit-len(events)), events...)
	}
	return events, errors.Join(errs...)
}

// lastOf returns up to limit of the last events in text, oldest first.
func lastOf(text []byte, limit int) (events []Event) {
	for len(text) > 0 && len(events) < limit {
		start := bytes.LastIndexByte(text[:len(text)-1], '\n') + 1
		var e Event
		if json.Unmarshal(text[start:], &e) == nil && e.Name != "" {
			events = append(events, e)
		}
		text = text[:start]
	}
	slices.Reverse(events)
	return events
}

// add prepends older events and keeps only the newest limit events.
func (f *Found) add(older []Event, limit int) {
	f.Events = append(older, f.Events...)
	if n := len(f.Events) - limit; n > 0 {
		f.Events = f.Events[n:]
		f.More = true
	}
}

// readSegment reads a segment into buf and returns its complete lines.
func readSegment(path string, buf []byte) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return buf[:0], err
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil {
		return buf[:0], err
	}
	buf = slices.Grow(buf[:0], int(info.Size()))[:info.Size()]
	n, err := io.ReadFull(f, buf)
	if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) { // a write to a full disk may have truncated the file
		return buf[:0], err
	}
	buf = buf[:bytes.LastIndexByte(buf[:n], '\n')+1]
	if err := checkFormat(path, buf); err != nil {
		return buf[:0], err
	}
	return buf, nil
}

// eventsOf returns up to limit of the last events in text that contain part and match, oldest first.
func eventsOf(text, part []byte, matches func(Event) bool, limit int) (events []Event) {
	for _, line := range slices.Backward(linesWith(text, part)) {
		var e Event
		if len(events) >= limit {
			break
		}
		if json.Unmarshal(line, &e) == nil && matches(e) {
			events = append(events, e)
		}
	}
	slices.Reverse(events)
	return events
}

// addGaps adds the gaps that are recorded in the text of a segment that is complete from the given time.
func (f *Found) addGaps(text []byte, since time.Time) {
	for _, line := range linesWith(text, appendQuoted([]byte(`"event":`), string(missed))) {
		var e Event
		if json.Unmarshal(line, &e) == nil {
			f.Gaps = addGap(f.Gaps, gapOf(e, since))
		}
	}
}

// linesWith returns the lines of text that contain part.
func linesWith(text, part []byte) (lines [][]byte) {
	for {
		i := bytes.Index(text, part)
		if i < 0 || len(text) == 0 {
			return lines
		}
		end := lineEnd(text, i)
		lines = append(lines, text[bytes.LastIndexByte(text[:i], '\n')+1:end])
		text = text[end:]
	}
}

// lineEnd returns the offset just past the line that contains the offset at.
func lineEnd(text []byte, at int) int { return at + bytes.IndexByte(text[at:], '\n') + 1 }
