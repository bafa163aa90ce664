package history

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Found is the result of [Log.Find].
type Found struct {
	Events []Event   // oldest first
	More   bool      // older matching events exist
	Since  time.Time // time of the oldest event of any file; zero if there is none
	Missed int64     // events of any file that were dropped since then
}

// Find returns up to limit of the latest events whose Name, As or ID equals name. It sees all events
// added before the call. It may return partial results together with an error.
func (l *Log) Find(ctx context.Context, name string, limit int) (Found, error) {
	part := appendQuoted([]byte{':'}, name) // the colon excludes JSON field names
	return l.find(ctx, part, func(e Event) bool { return e.Name == name || e.As == name || e.ID == name }, limit)
}

// FindPattern is like Find for the events whose Name or As matches a pattern.
func (l *Log) FindPattern(ctx context.Context, p spool.Pattern, limit int) (Found, error) {
	part := appendQuoted(nil, p.Literal())
	return l.find(ctx, part[1:len(part)-1], func(e Event) bool { return e.Name != "" && p.Matches(e.Name) || e.As != "" && p.Matches(e.As) }, limit)
}

// find decodes only the lines that contain part.
func (l *Log) find(ctx context.Context, part []byte, matches func(Event) bool, limit int) (out Found, err error) {
	if l == nil {
		return out, nil
	}
	select {
	case l.finding <- struct{}{}:
		defer func() { <-l.finding }()
	case <-ctx.Done():
		return out, ctx.Err()
	}
	errs := []error{l.flush(ctx)}
	out.Missed = l.missed.Load()
	var text []byte
	numbers := l.files.all()
	for i, number := range slices.Backward(numbers) {
		if ctx.Err() != nil {
			errs = append(errs, ctx.Err())
			break
		}
		text, err = readSegment(l.files.path(number), text)
		if errors.Is(err, fs.ErrNotExist) { // the oldest segment was removed concurrently
			break
		}
		errs = append(errs, err)
		out.Missed += missedIn(text)
		out.add(eventsOf(text, part, matches, limit+1-len(out.Events)), limit)
		if i == 0 || out.Since.IsZero() {
			out.Since = firstTime(text, out.Since)
		}
	}
	return out, errors.Join(errs...)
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
	for _, number := range slices.Backward(l.files.all()) {
		if len(events) >= limit || ctx.Err() != nil {
			break
		}
		text, err = readSegment(l.files.path(number), text)
		if !errors.Is(err, fs.ErrNotExist) { // the oldest segment may be removed concurrently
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
		f.Events, f.More = f.Events[n:], true
	}
}

// readSegment reads a segment into buf and returns its complete lines, without the header.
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
	if rest, ours := bytes.CutPrefix(buf, []byte(header)); ours {
		return rest, nil
	}
	if len(buf) == 0 { // truncated within the header
		return buf, nil
	}
	return buf[:0], fmt.Errorf("%s has an unsupported history format", path)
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

// missedIn returns the total number of dropped events recorded in text.
func missedIn(text []byte) (n int64) {
	for _, line := range linesWith(text, appendQuoted([]byte(`"event":`), string(missed))) {
		var e Event
		if json.Unmarshal(line, &e) == nil {
			n += e.Size
		}
	}
	return n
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

// firstTime returns the time of the first event in text, or the given default if there is none.
func firstTime(text []byte, fallback time.Time) time.Time {
	for len(text) > 0 {
		end := lineEnd(text, 0)
		var e Event
		if json.Unmarshal(text[:end], &e) == nil && !e.At.IsZero() {
			return e.At
		}
		text = text[end:]
	}
	return fallback
}
