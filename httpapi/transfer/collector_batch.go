package transfer

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// publishWindow is how many parts of a batch are published together, as many as
// our uploaders send; maxStagedParts is how many files all batches of a collector have open.
const (
	publishWindow  = 512
	maxStagedParts = 2048
)

// batch takes many files in one request and answers a line for each. Parts are
// staged one after the other as they arrive, and then published together, so
// that they share syncs and one group commit. Once the batch has begun, the answer is
// 200, whatever becomes of its parts: a bad part costs only itself, and a cut
// costs only the parts that were not whole.
func (c *Collector) batch(r *http.Request, body io.Reader) (answerFunc, error) {
	boundary, err := batchBoundary(r.Header.Get("Content-Type"))
	if err != nil {
		return nil, err
	}
	o, err := parseOffer(r.Header)
	if err != nil {
		return nil, err
	}
	if r.ContentLength > maxBatchBytes {
		return nil, fmt.Errorf("%w: batch of more than %d bytes", httpapi.ErrTooLarge, maxBatchBytes)
	}
	if err := c.check(o); err != nil {
		return nil, err
	}
	b := &batchRun{Collector: c, peer: r.RemoteAddr, scope: c.keyScope(r)}
	defer b.drop()
	b.readParts(newBatchReader(io.LimitReader(body, maxBatchBytes), boundary))
	b.publish()
	// A peer that still writes would be cut off from the answer, and send again what
	// is published. It is still held to the rate.
	_, _ = io.Copy(io.Discard, io.LimitReader(body, maxBatchBytes)) // of no use to anybody
	return func(w http.ResponseWriter) {
		w.Header().Set("Content-Type", answersType)
		_, _ = w.Write(encodeResults(b.results)) // the peer may be gone: nobody to tell
	}, nil
}

// batchRun is a batch being received, by one goroutine.
type batchRun struct {
	*Collector
	peer    string
	scope   string      // of the idempotency keys
	results []Result    // one for each part so far
	waiting []*delivery // whole, and not yet published
}

// readParts reads the batch to its end, or to where it breaks. The part in
// which it breaks is answered, so that the sender knows why the rest is not.
func (b *batchRun) readParts(parts *batchReader) {
	for {
		h, err := parts.next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err == nil && len(b.results) == maxBatchParts {
			err = fmt.Errorf("%w: more than %d parts", httpapi.ErrTooLarge, maxBatchParts)
		}
		b.results = append(b.results, Result{})
		part := &delivery{number: len(b.results) - 1, started: time.Now(), scope: b.scope}
		if err != nil {
			b.conclude(part, Receipt{}, err)
			if errors.Is(err, errPart) {
				continue
			}
			return
		}
		if part.Offer, err = b.readPart(h); err == nil {
			err = b.stage(part, parts)
		}
		if err != nil {
			b.conclude(part, Receipt{}, err)
		}
		if _, err := io.Copy(io.Discard, parts); err != nil {
			return // what is behind a part that was cut has no answer
		}
		// A sender may stall, with several batches: none holds more slots than it leaves free.
		if len(b.waiting) >= min(publishWindow, cap(b.slots)/4, cap(b.slots)-len(b.slots)) {
			b.publish()
		}
	}
}

// stage writes a part to the inbox and leaves it waiting there.
func (b *batchRun) stage(part *delivery, body io.Reader) (err error) {
	select {
	case b.slots <- struct{}{}:
	default: // waits with none of its own held back, so that batches cannot wait for each other
		b.publish()
		b.slots <- struct{}{}
	}
	whole := false
	defer func() {
		if !whole {
			<-b.slots
		}
	}()
	if part.staging, err = b.cfg.Inbox().Begin(part.arrival()); err != nil {
		return err
	}
	defer func() {
		if !whole {
			_ = part.staging.Drop() // the inbox tries again when it recovers
		}
	}()
	n, err := b.receive(part.staging, io.LimitReader(body, maxBatchPartBytes+1), 0, part.Size)
	switch {
	case err != nil:
		return err
	case n > maxBatchPartBytes:
		return fmt.Errorf("%w: more than %d bytes", httpapi.ErrTooLarge, maxBatchPartBytes)
	case part.Size >= 0 && n != part.Size:
		return fmt.Errorf("%w: %d bytes of %d", httpapi.ErrShort, n, part.Size)
	}
	whole = true
	b.waiting = append(b.waiting, part)
	return nil
}

// readPart reads what the headers of a part say of its file.
func (b *batchRun) readPart(h http.Header) (Offer, error) {
	if len(h["Content-Location"]) != 1 {
		return Offer{}, fmt.Errorf("%w: a part needs one Content-Location", httpapi.ErrBadHeader)
	}
	name, err := unescapeName(h.Get("Content-Location"))
	if err == nil {
		err = b.checkName(name)
	}
	if err != nil {
		return Offer{}, err
	}
	size := int64(-1)
	p := headerParser{h: h}
	p.read("Content-Length", func(s string) (err error) { size, err = parseCount(s); return })
	if err := errors.Join(p.err, plainTransfer(h)); err != nil {
		return Offer{}, err
	}
	if size > maxBatchPartBytes {
		return Offer{}, fmt.Errorf("%w: part of %d bytes, more than %d", httpapi.ErrTooLarge, size, maxBatchPartBytes)
	}
	o, err := parseOffer(h)
	if err != nil {
		return Offer{}, err
	}
	if o.digestFollows {
		return Offer{}, fmt.Errorf("%w: %s in a part, which has no trailer", httpapi.ErrBadHeader, headerDigestFollows)
	}
	o.Name, o.Size = name, size
	return o, b.check(o)
}

// plainTransfer refuses the encodings of mail: base64 would become the file.
func plainTransfer(h http.Header) error {
	switch h.Get("Content-Transfer-Encoding") {
	case "", "binary", "8bit", "7bit":
		return nil
	}
	return fmt.Errorf("%w: Content-Transfer-Encoding", httpapi.ErrEncodedBody)
}

// publish publishes the parts that wait.
func (b *batchRun) publish() {
	files := make([]spool.Staging, len(b.waiting))
	for i, part := range b.waiting {
		files[i] = part.staging
	}
	if len(files) > 0 {
		for i, p := range b.cfg.Inbox().PublishAll(files) {
			b.conclude(b.waiting[i], p.Receipt, p.Err)
		}
	}
	b.drop()
}

// drop gives back the slots of the parts that wait, and what the inbox still has of them
// after a panic.
func (b *batchRun) drop() {
	for _, part := range b.waiting {
		_ = part.staging.Drop() // does nothing after PublishAll
		<-b.slots
	}
	b.waiting = nil
}

// conclude answers a part with a receipt, or with what was in its way.
func (b *batchRun) conclude(part *delivery, r Receipt, err error) {
	receipt, err := b.receipt(r, err, part.Name)
	if err != nil {
		p := httpapi.ProblemOf(err)
		b.results[part.number].Err = p
		b.logRefusal(p, err, "peer", b.peer, "item", part.Key, "name", part.Name)
		return
	}
	b.results[part.number].Receipt = receipt
	b.logDelivery(receipt, part.started)
}
