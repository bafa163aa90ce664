package history

import (
	"bufio"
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
)

// pageTime limits the time spent on one page, so that a long search never looks like a hung node.
const pageTime = time.Second

// ErrCursor is returned for a cursor that no page has returned.
var ErrCursor = errors.New("invalid cursor")

// Selection selects the events of kinds Delivered and Received.
type Selection struct {
	Since, Until time.Time        // Since is inclusive and Until exclusive; zero means no bound
	Matches      func(Event) bool // required
}

// Page is a part of the result of [Log.Deliveries].
type Page struct {
	Events []Event // oldest first; may be empty although Next is set
	Next   string  // cursor of the next page; "" on the last page
	// CompleteSince is the time from which the history has all events. It is zero if that is unknown.
	CompleteSince time.Time
	Missed        int64 // dropped events that may belong to the period; the sum of all pages counts
	Overtaken     bool  // unread events were removed after the previous page
}

// cursor is a position in the segments.
type cursor struct {
	segment uint64
	offset  int64
	last    uint64 // the newest segment at the first page, so that a slow reader comes to an end
}

const cursorForm = "%d-%d-%d"

// Deliveries returns up to limit selected events, from the start of the history or from the cursor of
// the previous page. It holds no lock and no file between pages.
func (l *Log) Deliveries(ctx context.Context, sel Selection, after string, limit int) (page Page, err error) {
	if after == "" {
		if err := l.flush(ctx); err != nil {
			return page, err
		}
		page.Missed = l.missed.Load()
	}
	numbers := l.files.all()
	if len(numbers) == 0 {
		return page, nil
	}
	page.CompleteSince, _ = l.files.beginning(numbers[0])
	s := scan{Selection: sel, page: &page, limit: limit, deadline: time.Now().Add(pageTime), at: cursor{numbers[0], 0, numbers[len(numbers)-1]}}
	if after != "" {
		if _, err := fmt.Sscanf(after, cursorForm, &s.at.segment, &s.at.offset, &s.at.last); err != nil || s.at.offset < 0 {
			return page, ErrCursor
		}
		page.Overtaken = s.at.segment < numbers[0]
	}
	for _, number := range numbers {
		if number < s.at.segment || number > s.at.last || page.Next != "" {
			continue
		}
		if number > s.at.segment {
			s.at.segment, s.at.offset = number, 0
		}
		if err = s.read(ctx, l.files.path(number)); errors.Is(err, fs.ErrNotExist) {
			page.Overtaken, err = true, nil
		} else if err != nil {
			break
		}
	}
	slices.SortStableFunc(page.Events, func(a, b Event) int { return a.At.Compare(b.At) })
	return page, err
}

// scan fills one page.
type scan struct {
	Selection
	page     *Page
	limit    int
	deadline time.Time
	at       cursor
	previous []byte // the time of the previous line, in timeForm
}

// read reads one segment from the cursor, and sets Next if the page is full.
func (s *scan) read(ctx context.Context, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	if _, err := f.Seek(s.at.offset, io.SeekStart); err != nil {
		return err
	}
	since, until := s.Since.UTC().AppendFormat(nil, timeForm), s.Until.UTC().AppendFormat(nil, timeForm)
	lines := bufio.NewReaderSize(f, chunk)
	for n := 1; ; n++ {
		if len(s.page.Events) >= s.limit || n%256 == 0 && (ctx.Err() != nil || time.Now().After(s.deadline)) {
			s.page.Next = fmt.Sprintf(cursorForm, s.at.segment, s.at.offset, s.at.last)
			return ctx.Err()
		}
		line, err := lines.ReadSlice('\n')
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil && !errors.Is(err, bufio.ErrBufferFull): // no event is that long
			return err
		case s.at.offset == 0 && string(line) != header:
			return fmt.Errorf("%s has an unsupported history format", path)
		}
		s.at.offset += int64(len(line))
		s.add(line, since, until)
	}
}

// add adds a line to the page if it is selected. Times in timeForm sort as text, so most lines outside
// the period need no decoding.
func (s *scan) add(line, since, until []byte) {
	rest, ok := bytes.CutPrefix(line, []byte(`{"at":"`))
	if !ok || len(rest) < len(since) {
		return
	}
	at := rest[:len(since)]
	isPast := func(at []byte) bool { return !s.Until.IsZero() && bytes.Compare(at, until) > 0 }
	followsPeriod := isPast(s.previous) // dropped events are recorded later than they happened
	s.previous = append(s.previous[:0], at...)
	var e Event
	if bytes.Compare(at, since) < 0 || followsPeriod && isPast(at) || json.Unmarshal(line, &e) != nil {
		return
	}
	switch {
	case e.Kind == missed:
		s.page.Missed += e.Size
	case e.Kind != Delivered && e.Kind != Received:
	case !e.At.Before(s.Since) && (s.Until.IsZero() || e.At.Before(s.Until)) && s.Matches(e):
		s.page.Events = append(s.page.Events, e)
	}
}
