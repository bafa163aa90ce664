package transfer

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// delivery is one file on its way from a request into the inbox.
type delivery struct {
	Offer
	started time.Time
	scope   string // of the idempotency key

	// Of one that has a request of its own.
	offset   int64       // where the body begins; -1 when not said
	complete bool        // the body ends the file, as it does when nothing is said
	trailer  http.Header // what comes behind the body; its names are there before

	// Of a part of a batch, once it is whole and until it is published. It has one of the slots.
	staging spool.Staging
	number  int // in results
}

// scopedKey returns the idempotency key as the inbox knows it.
func (d *delivery) scopedKey() string { return spool.ScopedKey(d.scope, d.Key) }

// arrival describes the file to the inbox.
func (d *delivery) arrival() spool.Arrival {
	a := d.Arrival
	a.Key, a.PossibleDuplicate = d.scopedKey(), d.PossibleDuplicate
	return a
}

// put takes a whole file, or with "Upload-Complete: ?0" the beginning of one.
func (c *Collector) put(r *http.Request, body io.Reader) (answerFunc, error) {
	d, err := c.readDelivery(r)
	if err != nil {
		return nil, err
	}
	if r.Header.Get("Content-Range") != "" {
		return nil, fmt.Errorf("%w: Content-Range is not for PUT (RFC 9110, 14.5)", httpapi.ErrBadHeader)
	}
	if d.offset > 0 {
		return nil, fmt.Errorf("%w: %s is not for PUT", httpapi.ErrBadHeader, headerOffset)
	}
	if d.offset == 0 && d.Key != "" {
		// Where a part of the file is kept, that is the wrong offset. Without the header a
		// PUT begins anew.
		if p, err := c.cfg.Inbox().Progress(d.scopedKey()); err == nil && p.Receipt == nil && !p.Settled && p.Offset > 0 {
			return nil, &spool.OffsetError{Have: p.Offset}
		}
	}
	d.offset, d.Alone = 0, d.complete
	st, err := c.cfg.Inbox().Begin(d.arrival())
	return c.finish(d, st, err, body)
}

// patch takes the rest of a file, or a further piece of it.
func (c *Collector) patch(r *http.Request, body io.Reader) (answerFunc, error) {
	d, err := c.readDelivery(r)
	switch {
	case err != nil:
		return nil, err
	case r.Header.Get("Content-Type") != partialType:
		return nil, fmt.Errorf("%w: Content-Type is not %s", httpapi.ErrBadHeader, partialType)
	case d.Key == "":
		return nil, fmt.Errorf("%w: PATCH needs %s", httpapi.ErrBadHeader, headerKey)
	case d.offset < 0 || r.Header.Get(headerComplete) == "":
		return nil, fmt.Errorf("%w: PATCH needs %s and %s", httpapi.ErrBadHeader, headerOffset, headerComplete)
	}
	st, err := c.cfg.Inbox().Resume(d.arrival(), d.offset)
	return c.finish(d, st, err, body)
}

// readDelivery reads all that path and headers say, and refuses what can be
// refused without asking the inbox.
func (c *Collector) readDelivery(r *http.Request) (*delivery, error) {
	name, err := requestName(r)
	if err != nil {
		return nil, err
	}
	if err := c.checkName(name); err != nil {
		return nil, err
	}
	o, err := parseOffer(r.Header)
	if err != nil {
		return nil, err
	}
	d := &delivery{Offer: o, trailer: r.Trailer, started: time.Now(), scope: c.keyScope(r)}
	d.Name = name
	if err := d.readUpload(r.Header, r.ContentLength); err != nil {
		return nil, err
	}
	if !d.complete && d.Key == "" {
		return nil, fmt.Errorf("%w: %s: ?0 needs %s", httpapi.ErrBadHeader, headerComplete, headerKey)
	}
	return d, c.check(o)
}

// requestName reads the name from the path. A query is no part of a name, and
// to drop it would store the file under another one: a "?" is to be escaped.
func requestName(r *http.Request) (string, error) {
	if r.URL.RawQuery != "" || r.URL.ForceQuery {
		return "", fmt.Errorf("%w: has a query", spool.ErrName)
	}
	return unescapeName(r.URL.EscapedPath())
}

// readUpload reads what the Upload- headers say. With the length of the body, -1 for a
// chunked one, it finds the size of the whole file, or -1. They must not contradict each other.
func (d *delivery) readUpload(h http.Header, contentLength int64) error {
	d.offset, d.Size, d.complete = -1, -1, true
	p := headerParser{h: h}
	p.read(headerOffset, func(s string) (err error) { d.offset, err = parseCount(s); return })
	p.read(headerLength, func(s string) (err error) { d.Size, err = parseCount(s); return })
	p.read(headerComplete, func(s string) (err error) { d.complete, err = parseBool(s); return })
	switch end := max(d.offset, 0) + contentLength; {
	case p.err != nil || contentLength < 0:
		return p.err
	case contentLength > maxCount:
		return fmt.Errorf("%w: %d bytes", httpapi.ErrTooLarge, contentLength)
	case d.Size >= 0 && (end > d.Size || d.complete && end != d.Size):
		return fmt.Errorf("%w: %s contradicts the length of the body", httpapi.ErrBadHeader, headerLength)
	case d.complete:
		d.Size = end
	}
	return nil
}

// finish runs a delivery from the inbox's decision to the answer.
func (c *Collector) finish(d *delivery, st spool.Staging, err error, body io.Reader) (answerFunc, error) {
	var published Receipt
	if err == nil {
		published, err = c.take(d, st, body)
	}
	receipt, err := c.receipt(published, err, d.Name)
	if err != nil {
		return nil, err
	}
	if !d.complete && !receipt.Duplicate {
		// How much is kept is the inbox's word and not a sum of ours: it may have found a
		// small piece not worth keeping.
		p, err := c.cfg.Inbox().Progress(d.scopedKey())
		if errors.Is(err, spool.ErrUnknown) {
			p, err = spool.Progress{Size: -1}, nil
		}
		return tellProgress(p), err
	}
	c.logDelivery(receipt, d.started)
	return func(w http.ResponseWriter) {
		answer, _ := json.Marshal(receipt) // strings and numbers always marshal
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(statusOf(receipt))
		_, _ = w.Write(append(answer, '\n')) // the peer may be gone: nobody to tell
	}, nil
}

// take reads the body and ends st in the one way that fits.
func (c *Collector) take(d *delivery, st spool.Staging, body io.Reader) (Receipt, error) {
	defer func() { _ = st.Drop() }() // does nothing after Publish and Keep
	if _, err := c.receive(st, body, d.offset, d.Size); err != nil {
		if d.Key != "" && isCut(err) {
			err = errors.Join(err, st.Keep())
		}
		return Receipt{}, err
	}
	if !d.complete {
		return Receipt{}, st.Keep()
	}
	if err := d.readTrailer(st); err != nil {
		return Receipt{}, errors.Join(err, st.Keep())
	}
	return st.Publish()
}

// readTrailer passes on a digest that came behind the body. One that was
// announced and is not there was lost on the way, like bytes that are missing.
// A proxy may have dropped the trailer alone, or the header Trailer with it.
func (d *delivery) readTrailer(st spool.Staging) error {
	lines, announced := d.trailer[headerDigest]
	if !announced && !d.digestFollows {
		return nil
	}
	m, err := parseOffer(http.Header{headerDigest: lines})
	if err != nil {
		return fmt.Errorf("trailer: %w", err)
	}
	if m.Digest == nil {
		return fmt.Errorf("%w: the trailer has no SHA-256", httpapi.ErrShort)
	}
	if d.Digest != nil && *d.Digest != *m.Digest {
		return fmt.Errorf("%w: header and trailer have another %s", httpapi.ErrShort, headerDigest)
	}
	st.Announce(*m.Digest)
	return nil
}

// head tells how far an upload has come.
func (c *Collector) head(r *http.Request) (answerFunc, error) {
	if _, err := requestName(r); err != nil {
		return nil, err
	}
	m, err := parseOffer(r.Header)
	if err != nil {
		return nil, err
	}
	if m.Key == "" {
		return nil, fmt.Errorf("%w: HEAD needs %s", httpapi.ErrBadHeader, headerKey)
	}
	if err := c.check(m); err != nil {
		return nil, err
	}
	p, err := c.cfg.Inbox().Progress(spool.ScopedKey(c.keyScope(r), m.Key))
	return tellProgress(p), err
}

// tellProgress answers 200 for what is published, and 204 otherwise.
func tellProgress(p spool.Progress) answerFunc {
	return func(w http.ResponseWriter) {
		h, done := w.Header(), p.Settled || p.Receipt != nil
		h.Set(headerComplete, formatBool(done))
		if !p.Settled { // of a settled one the size is forgotten
			h.Set(headerOffset, formatCount(p.Offset))
			if p.Size >= 0 {
				h.Set(headerLength, formatCount(p.Size))
			}
		}
		if done {
			w.WriteHeader(http.StatusOK)
			return
		}
		w.WriteHeader(http.StatusNoContent)
	}
}

const (
	smallBuffer = 128 << 10
	// largeFrom is the size in bytes from which a body is read into two large buffers, one
	// of which is written meanwhile. An inbox hashes such a piece while it writes it, so
	// that network, disk and processor are busy at the same time. Each piece ends at a multiple of
	// largeBuffer in the file: whole pages can be written past the system's memory.
	largeFrom   = 4 << 20
	largeBuffer = 1 << 20
	// maxLarge is how many bodies a collector reads so at the same time. With
	// more of them there is work for every core anyway.
	maxLarge = 4
)

var (
	smallBuffers = sync.Pool{New: func() any { return new([smallBuffer]byte) }}
	largeBuffers = sync.Pool{New: func() any { return new([2][largeBuffer]byte) }}
)

// receive writes a body to w until io.EOF: what a file of size bytes, or -1, has from offset on.
func (c *Collector) receive(w io.Writer, r io.Reader, offset, size int64) (int64, error) {
	if size-offset >= largeFrom {
		select {
		case c.large <- struct{}{}:
			defer func() { <-c.large }()
			buf := largeBuffers.Get().(*[2][largeBuffer]byte)
			defer largeBuffers.Put(buf)
			return fill(w, r, buf[0][:largeBuffer-offset%largeBuffer], buf[1][:])
		default: // enough are
		}
	}
	buf := smallBuffers.Get().(*[smallBuffer]byte)
	defer smallBuffers.Put(buf)
	if left := size - offset; left > 0 && left < smallBuffer {
		return fill(w, r, buf[:left], nil) // they are written when they are there; the end of the body may come later
	}
	return fill(w, r, buf[:], nil)
}

// fill writes r to w until io.EOF and returns how many bytes that were. What
// was read before an error is written first, so that it can be kept. With another
// buffer it reads the next piece into that while one is written.
//
// Errors of r other than [httpapi.ErrTooSlow] become [spool.ErrShort]; those of w are
// returned as they are.
func fill(w io.Writer, r io.Reader, buf, other []byte) (total int64, err error) {
	written := func() error { return nil } // waits for the write under way
	for {
		n, readErr := readFull(r, buf)
		if err := written(); err != nil {
			return total, err
		}
		total += int64(n)
		if readErr == nil && other != nil {
			written = writeBeside(w, buf)
			buf, other = other, buf[:cap(buf)]
			continue
		}
		if n > 0 {
			if _, err := w.Write(buf[:n]); err != nil {
				return total, err
			}
		}
		switch {
		case readErr == nil:
		case errors.Is(readErr, io.EOF):
			return total, nil
		case errors.Is(readErr, httpapi.ErrTooSlow):
			return total, readErr
		default:
			return total, fmt.Errorf("%w: %w", spool.ErrShort, readErr)
		}
	}
}

// writeBeside writes p in a goroutine and returns the function that waits for it. A panic
// is one of the caller, as it would be without the goroutine: net/http catches it there.
func writeBeside(w io.Writer, p []byte) (wait func() error) {
	done := make(chan struct{})
	var err error
	var panicked any
	go func() {
		defer close(done)
		defer func() { panicked = recover() }()
		_, err = w.Write(p)
	}()
	return func() error {
		<-done
		if panicked != nil {
			panic(panicked)
		}
		return err
	}
}

// readFull fills buf as far as r goes. Unlike io.ReadFull it returns r's own
// error beside the bytes that came before it.
func readFull(r io.Reader, buf []byte) (int, error) {
	n := 0
	for n < len(buf) {
		m, err := r.Read(buf[n:])
		n += m
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

// isCut reports whether an error is of the connection and not of the file: the
// bytes that came are good.
func isCut(err error) bool {
	return errors.Is(err, spool.ErrShort) || errors.Is(err, httpapi.ErrTooSlow)
}
