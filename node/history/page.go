package history

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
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
	// CompleteSince is the time from which the history has all events, except for its gaps. It is zero if
	// that is unknown.
	CompleteSince time.Time
	FromStart     bool  // the node had no deliveries before CompleteSince
	Gaps          []Gap // the gaps that overlap the period; each is on one page
	Overtaken     bool  // unread events were removed after the previous page
}

// cursor is a position in the segments.
type cursor struct {
	segment uint64
	offset  int64
	last    uint64 // the newest segment at the first page, so that a slow reader comes to an end
}

const cursorForm = "%d-%d-%d"

// Deliveries returns up to limit selected events, from the start of the period or from the cursor of
// the previous page. It reads only the segments of the period and their neighbors. A segment that
// cannot be read is a gap, not an error. Deliveries holds no lock and no file between pages.
func (l *Log) Deliveries(ctx context.Context, sel Selection, after string, limit int) (page Page, err error) {
	s := scan{Selection: sel, since: formatTime(sel.Since), until: formatTime(sel.Until), page: &page, limit: limit}
	if after == "" {
		if err := l.flush(ctx); err != nil {
			return page, err
		}
		s.addGap(l.pendingGap())
	} else if _, err := fmt.Sscanf(after, cursorForm, &s.at.segment, &s.at.offset, &s.at.last); err != nil || s.at.offset < 0 {
		return page, ErrCursor
	}
	all := l.index()
	if len(all) == 0 {
		return page, nil
	}
	page.CompleteSince = beginning(all)
	page.FromStart = all[0].number == 1 && l.isFirst.Load()
	if after == "" {
		s.at = cursor{all[0].number, 0, all[len(all)-1].number}
		for _, g := range brokenSegments(all) {
			s.addGap(g)
		}
	}
	page.Overtaken = s.at.segment < all[0].number
	s.deadline = time.Now().Add(pageTime)
	for i, p := range all {
		isInRange := s.at.segment <= p.number && p.number <= s.at.last
		if !isInRange || page.Next != "" || p.err != nil || !p.overlaps(sel.Since, sel.Until) {
			continue
		}
		if p.number > s.at.segment {
			s.at.segment = p.number
			s.at.offset = 0
		}
		if s.at.offset == 0 {
			s.previous = append(s.previous[:0], formatTime(lastTime(all[:i]))...)
		}
		switch err := s.read(ctx, l.files.path(p.number)); {
		case ctx.Err() != nil:
			return page, ctx.Err()
		case l.files.wasRemoved(p.number, err):
			page.Overtaken = true
		case err != nil:
			s.addGap(between(parseTime(s.previous), resumption(all[i+1:]), causeUnreadable+err.Error()))
		}
		s.endDamage(resumption(all[i+1:]))
	}
	slices.SortStableFunc(page.Events, func(a, b Event) int { return a.At.Compare(b.At) })
	return page, nil
}

// scan fills one page.
type scan struct {
	Selection
	since, until []byte // the period, in timeForm
	page         *Page
	limit        int
	deadline     time.Time
	at           cursor
	previous     []byte // the time of the previous event, in timeForm
	damaged      bool   // unreadable lines follow the previous event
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
	lines := bufio.NewReaderSize(f, chunk)
	for n := 1; ; n++ {
		isFull := len(s.page.Events) >= s.limit
		isOutOfTime := n%256 == 0 && (ctx.Err() != nil || time.Now().After(s.deadline))
		if !s.damaged && (isFull || isOutOfTime) {
			s.page.Next = fmt.Sprintf(cursorForm, s.at.segment, s.at.offset, s.at.last)
			return nil
		}
		line, err := lines.ReadSlice('\n')
		switch {
		case errors.Is(err, io.EOF): // the writer is adding the rest of the line, or brokenSegments has reported it
			return nil
		case err != nil && !errors.Is(err, bufio.ErrBufferFull): // no event is that long
			return err
		}
		s.at.offset += int64(len(line))
		s.add(line)
	}
}

// add adds a line to the page if it is selected or records a gap. Most lines outside the period need no
// decoding.
func (s *scan) add(line []byte) {
	at, ok := timeText(line)
	if !ok {
		s.damaged = s.damaged || !isPreamble(line)
		return
	}
	var e Event
	inPeriod := bytes.Compare(at, s.since) >= 0 && (s.Until.IsZero() || bytes.Compare(at, s.until) <= 0)
	if (inPeriod || hasKind(line, missed)) && json.Unmarshal(line, &e) != nil {
		s.damaged = true
		return
	}
	if s.damaged {
		s.endDamage(parseTime(at))
	}
	switch {
	case e.Kind == missed:
		s.addGap(gapOf(e, parseTime(s.previous)))
	case e.Kind != Delivered && e.Kind != Received:
	case !e.At.Before(s.Since) && (s.Until.IsZero() || e.At.Before(s.Until)) && s.Matches(e):
		s.page.Events = append(s.page.Events, e)
	}
	s.previous = append(s.previous[:0], at...)
}

// endDamage reports the unreadable lines since the previous event, if there are any.
func (s *scan) endDamage(next time.Time) {
	if s.damaged {
		s.damaged = false
		s.addGap(between(parseTime(s.previous), next, causeDamage))
	}
}

func (s *scan) addGap(g Gap) {
	if g.exists() && g.overlaps(s.Since, s.Until) {
		s.page.Gaps = addGap(s.page.Gaps, g)
	}
}

// isPreamble reports whether a line that is not an event belongs in a segment. Version 0.4.0 wrote an
// empty line at each start.
func isPreamble(line []byte) bool {
	isComment := bytes.HasPrefix(line, []byte("# ")) && bytes.IndexByte(line, 0) < 0
	return len(line) == 1 || string(line) == header || isComment
}
