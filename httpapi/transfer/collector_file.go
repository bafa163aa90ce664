package transfer

import (
	"crypto/sha256"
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

// delivery is one file that is being received.
type delivery struct {
	offerHeaders
	started   time.Time
	scopedKey string // the idempotency key as the inbox knows it
	offset    int64  // file offset of the body; -1 if unspecified
	complete  bool   // the body ends the file; true by default

	isFromStranger bool

	// For a file in its own request.
	inbox   func() Inbox // see Collector.inboxFor
	trailer http.Header  // the request's trailer; its names are known before the body is read

	// For a part of a batch.
	staging spool.Staging
	hasSlot bool // until it is published
	number  int  // index in results
}

// arrival describes the file to the inbox.
func (d *delivery) arrival() spool.Arrival {
	a := d.Arrival
	a.Key = d.scopedKey
	if d.hasAlias() {
		id, _ := spool.ParseID(d.Key) // only item ids get aliases
		a.StatedOutbox = id.Spool
	}
	return a
}

// hasAlias reports whether the inbox knows the file under another outbox id than its sender does.
func (d *delivery) hasAlias() bool { return spool.BareKey(d.scopedKey) != d.Key }

// put receives a whole file or, with "Upload-Complete: ?0", its beginning.
func (c *Collector) put(r *http.Request, body io.Reader) (responseFunc, error) {
	d, err := c.readDelivery(r)
	if err != nil {
		return nil, err
	}
	if r.Header.Get("Content-Range") != "" {
		return nil, fmt.Errorf("%w: Content-Range is not allowed in a PUT (RFC 9110, 14.5)", httpapi.ErrBadHeader)
	}
	if d.offset > 0 {
		return nil, fmt.Errorf("%w: %s must be 0 in a PUT; resume with PATCH", httpapi.ErrBadHeader, headerOffset)
	}
	if d.offset == 0 && d.Key != "" {
		// Offset 0 is wrong if the inbox has a partial upload. A PUT without Upload-Offset starts
		// over instead.
		if p, err := d.inbox().Progress(d.scopedKey); err == nil && p.Receipt == nil && !p.Settled && p.Offset > 0 {
			return nil, &spool.OffsetError{Have: p.Offset}
		}
	}
	d.offset = 0
	st, err := d.inbox().Begin(d.arrival())
	return c.finish(d, st, err, body)
}

// patch receives the rest of a file, or its next piece.
func (c *Collector) patch(r *http.Request, body io.Reader) (responseFunc, error) {
	d, err := c.readDelivery(r)
	switch {
	case err != nil:
		return nil, err
	case r.Header.Get("Content-Type") != partialType:
		return nil, fmt.Errorf("%w: Content-Type must be %s", httpapi.ErrBadHeader, partialType)
	case d.Key == "":
		return nil, fmt.Errorf("%w: PATCH needs %s", httpapi.ErrBadHeader, headerKey)
	case d.offset < 0 || r.Header.Get(headerComplete) == "":
		return nil, fmt.Errorf("%w: PATCH needs %s and %s", httpapi.ErrBadHeader, headerOffset, headerComplete)
	}
	st, err := d.inbox().Resume(d.arrival(), d.offset)
	return c.finish(d, st, err, body)
}

// readDelivery parses the path and headers, and makes the checks that precede Begin and Resume.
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
	d := &delivery{offerHeaders: o, trailer: r.Trailer, started: time.Now(), isFromStranger: c.isStranger(r)}
	keys := c.keySpaceOf(r)
	sender, err := senderOf(r, keys.sender)
	if err != nil {
		return nil, err
	}
	d.Name = name
	d.IgnoresLimit = isFromLegacyUploader(r)
	c.attribute(&d.Arrival, sender)
	length := r.ContentLength
	if r.Method == methodPatched {
		length = -1 // the length of a patch says nothing about the file
	}
	if err := d.readUpload(r.Header, length); err != nil {
		return nil, err
	}
	if !d.complete && d.Key == "" {
		return nil, fmt.Errorf("%w: %s: ?0 needs %s", httpapi.ErrBadHeader, headerComplete, headerKey)
	}
	d.scopedKey, err = c.check(o.Offer, keys)
	if err != nil {
		return nil, err
	}
	if err := c.checkPauseFor(r); err != nil {
		return nil, err
	}
	d.inbox, err = c.inboxFor(r, keys)
	if err != nil {
		return nil, err
	}
	uploadOf(r.Context()).acquire(d.scopedKey)
	return d, nil
}

// requestName returns the file name from the path. It rejects a query, because dropping it would
// store the file under another name. A "?" in a name must be escaped.
func requestName(r *http.Request) (string, error) {
	if r.URL.RawQuery != "" || r.URL.ForceQuery {
		return "", fmt.Errorf("%w: the URL has a query; escape \"?\" in a name as %%3F", spool.ErrName)
	}
	return unescapeName(r.URL.EscapedPath())
}

// readUpload parses the Upload- headers and checks them against contentLength, which is -1 for a
// chunked body. It sets d.Size to the size of the whole file, or to -1 if that is unknown.
func (d *delivery) readUpload(h http.Header, contentLength int64) error {
	d.offset = -1
	d.Size = -1
	d.complete = true
	p := headerParser{h: h}
	p.read(headerOffset, func(s string) (err error) { d.offset, err = parseCount(s); return })
	p.read(headerLength, func(s string) (err error) { d.Size, err = parseCount(s); return })
	p.read(headerComplete, func(s string) (err error) { d.complete, err = parseBool(s); return })
	end := max(d.offset, 0) + contentLength
	endsEarly := d.complete && end < d.Size
	switch {
	case p.err != nil || contentLength < 0:
		return p.err
	case contentLength > maxCount:
		return fmt.Errorf("%w: %d bytes", httpapi.ErrTooLarge, contentLength)
	case d.Size >= 0 && (end > d.Size || endsEarly):
		return fmt.Errorf("%w: %s contradicts the length of the body", httpapi.ErrBadHeader, headerLength)
	case d.complete:
		d.Size = end
	}
	return nil
}

// storeIfBegun stores the body and returns the receipt. If Begin or Resume has failed with beginErr, it stores nothing,
// and only a duplicate gets a receipt.
func (c *Collector) storeIfBegun(d *delivery, st spool.Staging, beginErr error, body io.Reader) (spool.Receipt, error) {
	if beginErr != nil {
		return c.receipt(spool.Receipt{}, c.checkRepeat(d, beginErr, body), d)
	}
	published, err := c.store(d, st, body)
	return c.receipt(published, err, d)
}

// finish completes a delivery, given the result of Begin or Resume, and returns the response.
func (c *Collector) finish(d *delivery, st spool.Staging, beginErr error, body io.Reader) (responseFunc, error) {
	receipt, err := c.storeIfBegun(d, st, beginErr, body)
	if err != nil {
		return nil, err
	}
	if !d.complete && !receipt.Duplicate {
		// Ask the inbox for the offset instead of computing it, because the inbox may have
		// discarded a small piece.
		p, err := d.inbox().Progress(d.scopedKey)
		if errors.Is(err, spool.ErrUnknown) {
			p = spool.Progress{Size: -1}
			err = nil
		}
		return progressResponse(p), err
	}
	c.logDelivery(receipt, d.started)
	return func(w http.ResponseWriter) {
		body, _ := json.Marshal(receipt) // strings and numbers always marshal
		w.Header().Set("Content-Type", "application/json")
		announceRetain(w.Header(), receipt)
		w.WriteHeader(statusOf(receipt))
		_, _ = w.Write(append(body, '\n')) // the peer may have disconnected
	}, nil
}

// store reads the body and then publishes, keeps or drops st.
func (c *Collector) store(d *delivery, st spool.Staging, body io.Reader) (spool.Receipt, error) {
	defer func() { _ = st.Drop() }() // does nothing after Publish and Keep
	if _, err := c.receive(st, body, d.offset, d.Size); err != nil {
		if d.Key != "" && isInterrupted(err) {
			err = errors.Join(err, st.Keep())
		}
		return spool.Receipt{}, err
	}
	if !d.complete {
		return spool.Receipt{}, st.Keep()
	}
	if err := d.readTrailer(st); err != nil {
		return spool.Receipt{}, errors.Join(err, st.Keep())
	}
	return st.Publish()
}

// readTrailer passes a digest from the trailer to the inbox. An announced digest that is missing
// counts as a short body. A proxy may have dropped the trailer, with or without the Trailer header.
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
		return fmt.Errorf("%w: %s differs between header and trailer", httpapi.ErrShort, headerDigest)
	}
	st.Announce(*m.Digest)
	return nil
}

// head responds with the progress of an upload.
func (c *Collector) head(r *http.Request) (responseFunc, error) {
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
	key, err := c.check(m.Offer, c.keySpaceOf(r).forQuery())
	if err != nil {
		return nil, err
	}
	uploadOf(r.Context()).acquire(key)
	p, err := c.cfg.Inbox().Progress(key)
	return progressResponse(p), err
}

// progressResponse responds 200 if the file is published, and 204 otherwise.
func progressResponse(p spool.Progress) responseFunc {
	return func(w http.ResponseWriter) {
		h := w.Header()
		done := p.Settled || p.Receipt != nil
		h.Set(headerComplete, formatBool(done))
		if !p.Settled { // the size of a settled file is no longer known
			h.Set(headerOffset, formatCount(p.Offset))
			if p.Size >= 0 {
				h.Set(headerLength, formatCount(p.Size))
			}
		}
		if p.Receipt != nil && !p.Settled {
			announceRetain(h, *p.Receipt)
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
	// largeFrom is the size in bytes from which a body is double-buffered: one large buffer is
	// filled while the other is written. The inbox hashes each piece as it writes, so network, disk
	// and CPU work in parallel. Each piece ends at a multiple of largeBuffer in the file, so that
	// whole pages can be written past the page cache.
	largeFrom   = 4 << 20
	largeBuffer = 1 << 20
	// maxLarge is how many bodies a collector double-buffers at a time. With more bodies in flight,
	// all cores are busy anyway.
	maxLarge = 4
)

var (
	smallBuffers = sync.Pool{New: func() any { return new([smallBuffer]byte) }}
	largeBuffers = sync.Pool{New: func() any { return new([2][largeBuffer]byte) }}
)

// receive copies a body to w until io.EOF. The body starts at offset in a file of size bytes. size
// is -1 if it is unknown.
func (c *Collector) receive(w io.Writer, r io.Reader, offset, size int64) (int64, error) {
	if size-offset >= largeFrom {
		select {
		case c.large <- struct{}{}:
			defer func() { <-c.large }()
			buf := largeBuffers.Get().(*[2][largeBuffer]byte)
			defer largeBuffers.Put(buf)
			return fill(w, r, buf[0][:largeBuffer-offset%largeBuffer], buf[1][:])
		default: // all large buffers are in use
		}
	}
	buf := smallBuffers.Get().(*[smallBuffer]byte)
	defer smallBuffers.Put(buf)
	if left := size - offset; left > 0 && left < smallBuffer {
		return fill(w, r, buf[:left], nil) // write the data as soon as it is complete; the body may end later
	}
	return fill(w, r, buf[:], nil)
}

// fill copies r to w until io.EOF and returns the number of bytes. It writes any data that was read
// before an error, so that the upload can resume. If other is not nil, fill reads the next piece
// into one buffer while it writes the other.
//
// Errors of r other than [httpapi.ErrTooSlow] become [spool.ErrShort]. Errors of w are returned
// unchanged.
func fill(w io.Writer, r io.Reader, buf, other []byte) (total int64, err error) {
	written := func() error { return nil } // waits for the pending write
	for {
		n, readErr := readFull(r, buf)
		if err := written(); err != nil {
			return total, err
		}
		total += int64(n)
		if readErr == nil && other != nil {
			written = writeAsync(w, buf)
			buf, other = other, buf
			other = other[:cap(other)]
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

// writeAsync writes p in a goroutine and returns a function that waits for the write. That
// function re-raises any panic in the caller's goroutine, where net/http recovers it.
func writeAsync(w io.Writer, p []byte) (wait func() error) {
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

// readFull reads from r until buf is full. Unlike io.ReadFull, it returns r's error unchanged,
// together with the number of bytes read before it.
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

// isInterrupted reports whether err comes from the connection rather than the file, so that the bytes
// received so far are valid.
func isInterrupted(err error) bool {
	return errors.Is(err, spool.ErrShort) || errors.Is(err, httpapi.ErrTooSlow)
}

// maxExcessBytes is how much of a repeat is discarded beyond the size of the published file. A longer body breaks the
// connection.
const maxExcessBytes = 1 << 30

// checkRepeat returns beginErr, the error of Begin or Resume, unless that error would confirm a file that the inbox does
// not have. The inbox has compared only the headers with the published file. If they have no digest, checkRepeat reads
// and compares the body.
func (c *Collector) checkRepeat(d *delivery, beginErr error, body io.Reader) error {
	delivered, isRepeat := errors.AsType[*spool.DeliveredError](beginErr)
	if !isRepeat || d.Digest != nil || d.senderChecksReceipt() {
		return beginErr
	}
	published := delivered.Receipt
	rest := published.Size - d.offset
	hash := sha256.New()
	n, err := c.receive(hash, io.LimitReader(body, rest+1), d.offset, d.Size)
	if err != nil {
		return err
	}
	if n > rest {
		_, _ = io.CopyN(io.Discard, body, maxExcessBytes) // a sender that is still writing would miss the response, and retry
		return fmt.Errorf("%w: the body is longer than the published file", spool.ErrDigestConflict)
	}
	if d.complete && n < rest {
		return fmt.Errorf("%w: the body is shorter than the published file", spool.ErrDigestConflict)
	}
	isWholeFile := d.offset == 0 && n == rest // the inbox knows no digest of a piece
	if isWholeFile && spool.Digest(hash.Sum(nil)) != published.SHA256 {
		return fmt.Errorf("%w: the body differs from the published file", spool.ErrDigestConflict)
	}
	return beginErr
}

// senderChecksReceipt reports whether an outbox sends the file with its digest in the trailer. The outbox compares that
// digest with the receipt, so it need not send a large file twice.
func (d *delivery) senderChecksReceipt() bool {
	_, err := spool.ParseID(d.Key)
	return err == nil && d.digestFollows
}
