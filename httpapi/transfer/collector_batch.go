package transfer

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// publishWindow is the most parts of a batch that are published together. It equals the batch size
// of the uploaders. maxStagedParts limits the open files of all batches of a collector.
const (
	publishWindow  = 512
	maxStagedParts = 2048
)

// slotWait is how long a batch waits for a slot.
const slotWait = time.Second

// batch receives many files in one request and responds with one line per file. Parts are staged as
// they arrive and then published together, so that they share syncs and one group commit. Once the
// first part is read, the status is 200 regardless of the results. A bad part does not affect the
// others, and a broken connection loses only the incomplete parts.
func (c *Collector) batch(r *http.Request, body io.Reader) (responseFunc, error) {
	boundary, err := batchBoundary(r.Header.Get("Content-Type"))
	if err != nil {
		return nil, err
	}
	o, err := parseOffer(r.Header)
	if err != nil {
		return nil, err
	}
	if r.ContentLength > maxBatchBytes {
		return nil, fmt.Errorf("%w: the batch exceeds %d bytes", httpapi.ErrTooLarge, maxBatchBytes)
	}
	if err := c.check(o.Offer); err != nil {
		return nil, err
	}
	b := &batchRun{Collector: c, peer: r.RemoteAddr, scope: c.keyScope(r), upload: uploadOf(r.Context())}
	defer b.drop()
	b.readParts(newBatchReader(io.LimitReader(body, maxBatchBytes), boundary))
	b.publish()
	// Drain the body, still at the minimum rate. Otherwise a peer that is still writing would miss
	// the response and resend published files.
	_, _ = io.Copy(io.Discard, io.LimitReader(body, maxBatchBytes))
	return func(w http.ResponseWriter) {
		w.Header().Set("Content-Type", resultsType)
		_, _ = w.Write(encodeResults(b.results)) // the peer may have disconnected
	}, nil
}

// batchRun is the state of a batch that is being received. One goroutine owns it.
type batchRun struct {
	*Collector
	upload         *upload
	slotsExhausted bool // the batch has waited for a slot in vain
	peer           string
	scope          string         // of the idempotency keys
	results        []spool.Result // one for each part so far
	waiting        []*delivery    // complete, but not yet published
}

// readParts reads the batch to its end or to a fatal error. The part with that error gets a result,
// so that the sender knows why the remaining parts have none.
func (b *batchRun) readParts(parts *batchReader) {
	for {
		h, err := parts.next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err == nil && len(b.results) == maxBatchParts {
			err = fmt.Errorf("%w: the batch has more than %d parts", httpapi.ErrTooLarge, maxBatchParts)
		}
		b.results = append(b.results, spool.Result{})
		part := &delivery{number: len(b.results) - 1, started: time.Now(), scope: b.scope}
		if err != nil {
			b.setResult(part, spool.Receipt{}, err)
			if errors.Is(err, errPart) {
				continue
			}
			return
		}
		if part.Offer, err = b.readPart(h); err == nil {
			err = b.stage(part, parts)
		}
		if err != nil {
			b.setResult(part, spool.Receipt{}, err)
		}
		if _, err := io.Copy(io.Discard, parts); err != nil {
			return // parts after a truncated part get no result
		}
		// A sender may stall in several batches at once, so no batch holds more slots than remain
		// free.
		if len(b.waiting) >= min(publishWindow, cap(b.slots)/4, cap(b.slots)-len(b.slots)) {
			b.publish()
		}
	}
}

// stage writes a part to the inbox and adds it to b.waiting.
func (b *batchRun) stage(part *delivery, body io.Reader) (err error) {
	b.upload.claim(part.scopedKey())
	part.hasSlot = b.acquireSlot()
	whole := false
	defer func() {
		if !whole && part.hasSlot {
			<-b.slots
		}
	}()
	if part.staging, err = b.cfg.Inbox().Begin(part.arrival()); err != nil {
		return err
	}
	defer func() {
		if !whole {
			_ = part.staging.Drop() // the inbox retries when it recovers
		}
	}()
	n, err := b.receive(part.staging, io.LimitReader(body, maxBatchPartBytes+1), 0, part.Size)
	switch {
	case err != nil:
		return err
	case n > maxBatchPartBytes:
		return fmt.Errorf("%w: the part exceeds %d bytes", httpapi.ErrTooLarge, maxBatchPartBytes)
	case part.Size >= 0 && n != part.Size:
		return fmt.Errorf("%w: received %d bytes, but Content-Length is %d", httpapi.ErrShort, n, part.Size)
	}
	whole = true
	b.waiting = append(b.waiting, part)
	return nil
}

// acquireSlot reports whether it got a slot for the next part. Slow senders may hold all slots, so a
// batch waits in vain only once. It then has one file open at a time, like a PUT.
func (b *batchRun) acquireSlot() bool {
	select {
	case b.slots <- struct{}{}:
		return true
	default:
	}
	b.publish() // release this batch's slots before waiting, so that batches cannot deadlock
	if b.slotsExhausted {
		return false
	}
	select {
	case b.slots <- struct{}{}:
		return true
	case <-time.After(slotWait):
		b.slotsExhausted = true
		return false
	}
}

// readPart parses and checks the headers of a part.
func (b *batchRun) readPart(h http.Header) (link.Offer, error) {
	if len(h["Content-Location"]) != 1 {
		return link.Offer{}, fmt.Errorf("%w: a part needs exactly one Content-Location", httpapi.ErrBadHeader)
	}
	name, err := unescapeName(h.Get("Content-Location"))
	if err == nil {
		err = b.checkName(name)
	}
	if err != nil {
		return link.Offer{}, err
	}
	size := int64(-1)
	p := headerParser{h: h}
	p.read("Content-Length", func(s string) (err error) { size, err = parseCount(s); return })
	if err := errors.Join(p.err, checkTransferEncoding(h)); err != nil {
		return link.Offer{}, err
	}
	if size > maxBatchPartBytes {
		return link.Offer{}, fmt.Errorf("%w: the part has %d bytes, and the limit is %d", httpapi.ErrTooLarge, size, maxBatchPartBytes)
	}
	o, err := parseOffer(h)
	if err != nil {
		return link.Offer{}, err
	}
	if o.digestFollows {
		return link.Offer{}, fmt.Errorf("%w: %s is not allowed in a part, which has no trailer", httpapi.ErrBadHeader, headerDigestFollows)
	}
	o.Name, o.Size = name, size
	return o.Offer, b.check(o.Offer)
}

// checkTransferEncoding rejects MIME transfer encodings, because base64 text would be stored undecoded.
func checkTransferEncoding(h http.Header) error {
	switch h.Get("Content-Transfer-Encoding") {
	case "", "binary", "8bit", "7bit":
		return nil
	}
	return fmt.Errorf("%w: Content-Transfer-Encoding", httpapi.ErrEncodedBody)
}

// publish publishes the waiting parts.
func (b *batchRun) publish() {
	files := make([]spool.Staging, len(b.waiting))
	for i, part := range b.waiting {
		files[i] = part.staging
	}
	if len(files) > 0 {
		for i, p := range b.cfg.Inbox().PublishAll(files) {
			b.setResult(b.waiting[i], p.Receipt, p.Err)
		}
	}
	b.drop()
}

// drop releases the slots of the waiting parts. After a panic, it also discards their staged files.
func (b *batchRun) drop() {
	for _, part := range b.waiting {
		_ = part.staging.Drop() // does nothing after PublishAll
		if part.hasSlot {
			<-b.slots
		}
	}
	b.waiting = nil
}

// setResult records the result of a part: a receipt or an error.
func (b *batchRun) setResult(part *delivery, r spool.Receipt, err error) {
	receipt, err := b.receipt(r, err, part.Name)
	if err != nil {
		p := httpapi.ProblemOf(err)
		b.results[part.number].Err = p
		b.logRejection(p, err, "peer", b.peer, "item", part.Key, "name", part.Name)
		return
	}
	b.results[part.number].Receipt = receipt
	b.logDelivery(receipt, part.started)
}
