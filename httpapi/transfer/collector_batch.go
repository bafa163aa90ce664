package transfer

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// publishGroup is the most parts of a batch that are published together. It equals the batch size
// of the uploaders. maxStagedParts limits the open files of all batches of a collector.
const (
	publishGroup   = 512
	maxStagedParts = 2048
)

// slotWait is how long a batch waits for a slot.
const slotWait = time.Second

// batch receives many files in one request and responds with a result for each. Parts are staged as
// they arrive and then published together, so that they share syncs and one group commit. Once the
// first part is read, the status is 200 regardless of the results. A bad part does not affect the
// others, unless the batch is in order. A broken connection loses only the incomplete parts.
func (c *Collector) batch(r *http.Request, body io.Reader) (responseFunc, error) {
	parts, err := newPartReader(r.Header.Get("Content-Type"), io.LimitReader(body, maxBatchBytes))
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
	keys := c.keySpaceOf(r)
	if _, err := c.check(o.Offer, keys); err != nil {
		return nil, err
	}
	sender, err := senderOf(r, keys.sender)
	if err != nil {
		return nil, err
	}
	inbox, err := c.inboxFor(r, keys)
	if err != nil {
		return nil, err
	}
	b := &batchRun{
		Collector:      c,
		inbox:          inbox,
		peer:           r.RemoteAddr,
		keys:           keys,
		sender:         sender,
		upload:         uploadOf(r.Context()),
		inOrder:        isInOrder(r),
		isFromStranger: c.isStranger(r),
	}
	defer b.drop()
	b.readParts(parts)
	b.publish()
	// Drain the body, still at the minimum rate. Otherwise a peer that is still writing would miss
	// the response and resend published files.
	_, _ = io.Copy(io.Discard, io.LimitReader(body, maxBatchBytes))
	return func(w http.ResponseWriter) {
		for i := range b.results {
			announceRetain(w.Header(), b.results[i].Receipt)
		}
		if _, compact := parts.(*compactReader); compact {
			w.Header().Set("Content-Type", compactResultsType)
			_, _ = w.Write(encodeCompactResults(b.shownID(), b.results)) // the peer may have disconnected
			return
		}
		w.Header().Set("Content-Type", resultsType)
		_, _ = w.Write(encodeResults(b.results))
	}, nil
}

// isInOrder reports whether a request asks that no file be published after a failed file.
func isInOrder(r *http.Request) bool { return r.Header.Get(headerInOrder) == formatBool(true) }

// partReader reads the files of a batch in one of its formats.
type partReader interface {
	// nextPart skips the rest of the current file and describes the next. rejected is an error that
	// concerns only that file. err is final, and it is io.EOF after the last file.
	nextPart() (o link.Offer, rejected, err error)
	// Read reads the content of the current file.
	io.Reader
}

// newPartReader returns the reader for a batch with the given Content-Type.
func newPartReader(contentType string, body io.Reader) (partReader, error) {
	if contentType == compactType || contentType == positionsType {
		return newCompactReader(body), nil
	}
	boundary, err := batchBoundary(contentType)
	if err != nil {
		return nil, err
	}
	return newBatchReader(body, boundary), nil
}

// batchRun is the state of a batch that is being received. One goroutine owns it.
type batchRun struct {
	*Collector
	inbox          func() Inbox // see Collector.inboxFor
	upload         *upload
	slotsExhausted bool // a wait for a slot has timed out
	inOrder        bool // the first failure ends the batch
	failed         bool // a part has been rejected
	isFromStranger bool
	peer           string
	keys           keySpace
	sender         requestSender
	results        []spool.Result // one for each part so far
	waiting        []*delivery    // complete, but not yet published
}

// shownID returns the collector's id for the response.
func (b *batchRun) shownID() string {
	if b.isFromStranger {
		return ""
	}
	return b.cfg.ID
}

// readParts reads the batch to its end or to a fatal error. The part with that error gets a result,
// so that the sender knows why the remaining parts have none.
func (b *batchRun) readParts(parts partReader) {
	for {
		o, rejected, err := parts.nextPart()
		if errors.Is(err, io.EOF) {
			return
		}
		b.results = append(b.results, spool.Result{})
		part := &delivery{number: len(b.results) - 1, started: time.Now(), complete: true, isFromStranger: b.isFromStranger}
		if err != nil {
			b.setResult(part, spool.Receipt{}, err)
			return
		}
		if part.number == maxBatchParts {
			b.setResult(part, spool.Receipt{}, fmt.Errorf("%w: the batch has more than %d parts", httpapi.ErrTooLarge, maxBatchParts))
			return
		}
		part.Offer = o
		if rejected != nil {
			b.setResult(part, spool.Receipt{}, rejected)
		} else if err := b.receivePart(part, parts); err != nil {
			b.setResult(part, spool.Receipt{}, err)
		}
		if _, err := io.Copy(io.Discard, parts); err != nil {
			return // parts after a truncated part get no result
		}
		// A sender may stall in several batches at once, so no batch holds more slots than remain
		// free.
		if len(b.waiting) >= min(publishGroup, cap(b.slots)/4, cap(b.slots)-len(b.slots)) {
			b.publish()
		}
	}
}

// receivePart admits a part and stages its content.
func (b *batchRun) receivePart(part *delivery, body io.Reader) error {
	if err := b.admit(part); err != nil {
		return err
	}
	return b.stage(part, body)
}

// stage writes a part to the inbox and adds it to b.waiting.
func (b *batchRun) stage(part *delivery, body io.Reader) (err error) {
	b.upload.acquire(part.scopedKey)
	part.hasSlot = b.acquireSlot()
	whole := false
	defer func() {
		if !whole && part.hasSlot {
			<-b.slots
		}
	}()
	if b.inOrder && b.failed { // checked after acquireSlot, which may publish the earlier parts
		return spool.ErrBehind
	}
	arrival := part.arrival()
	arrival.InOrder = b.inOrder
	b.attribute(&arrival, b.sender)
	part.staging, err = b.inbox().Begin(arrival)
	if err != nil {
		return b.checkRepeat(part, err, body)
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

// acquireSlot reports whether it got a slot for the next part. Slow senders may hold all slots, so
// after one wait has timed out, the batch does not wait again. It then has one file open at a time,
// like a PUT.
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

// admit makes the checks of a part that precede Begin.
func (b *batchRun) admit(part *delivery) (err error) {
	if err := b.checkName(part.Name); err != nil {
		return err
	}
	part.scopedKey, err = b.check(part.Offer, b.keys)
	if err != nil {
		return err
	}
	return b.checkPause() // for each part, because an early response could break the connection and leave all files in doubt
}

// publish publishes the waiting parts.
func (b *batchRun) publish() {
	files := make([]spool.Staging, len(b.waiting))
	for i, part := range b.waiting {
		files[i] = part.staging
	}
	if len(files) > 0 {
		for i, p := range b.inbox().PublishAll(files) {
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
	receipt, err := b.receipt(r, err, part)
	if err != nil {
		p := httpapi.ProblemOf(err)
		if b.isFromStranger {
			p = concealProblem(p)
		}
		b.results[part.number].Err = p
		b.failed = true
		b.logRejection(p, err, "peer", b.peer, "item", part.Key, "name", part.Name)
		return
	}
	b.results[part.number].Receipt = receipt
	b.logDelivery(receipt, part.started)
}
