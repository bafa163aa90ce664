package delivery

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// request is one request to a collector. It carries small files or one large file, and runs in its
// own goroutine.
type request struct {
	peer  transfer.Peer
	node  string   // the node that runs the collector
	kind  peerKind // the collector's kind when the request started
	batch []*delivery
	full  bool // the batch is full
	era   int  // the limiter's era when the request started
	// standIn is the queue of the collector that the request goes to, if that is not the files' own collector.
	standIn *queue
}

// start begins as many requests as may run now.
func (q *queue) start() {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	q.resume(now)
	if !q.listed || q.u.closing.Load() {
		return
	}
	for {
		batch := q.takeLocked(now, q.u.cfg.MaxConn)
		if batch == nil {
			return
		}
		r := &request{peer: q.peer, node: q.node, kind: q.kind, batch: batch, era: q.limit.era,
			full: batch[0].item.Size > smallFile || len(batch) >= q.batchSizeLocked() || bytesOf(batch) >= q.batchBytesLocked()}
		if q.kind == peerUnknown || q.breaker.open() {
			r.era = noEra // a trial request says nothing about throughput
		}
		q.count(batch, 1)
		q.u.sending.Add(1)
		q.u.wg.Go(func() { q.deliver(r) })
	}
}

// streams reports whether a file is hashed while it is sent instead of beforehand. A resumed upload
// needs the digest in advance.
func (d *delivery) streams() bool {
	return d.item.Size >= streamed && d.attempts == 0 && !d.resume && d.digest == nil
}

// deliver runs one request: it reads the files, sends them and processes the results.
func (q *queue) deliver(r *request) {
	began := time.Now()
	results := make([]transfer.Result, len(r.batch))
	offers := make([]transfer.Offer, 0, len(r.batch))
	sent := make([]*transfer.Result, 0, len(r.batch)) // the result of each offer
	marks, closes := q.marks()
	if r.standIn != nil {
		marks = q.standInMarks()
	}
	var releases []func()
	for i, d := range r.batch {
		o, release, err := q.open(d, r.kind != peerOriginal && d.streams())
		if release != nil {
			releases = append(releases, release)
		}
		if err != nil {
			results[i].Err = &transfer.SendError{Outcome: transfer.Refused, Code: transfer.CodeSource, Err: err}
			continue
		}
		o.Settled = marks
		if r.standIn != nil {
			o.Key, o.PossibleDuplicate = q.standInKey(d.item.ID), true
		}
		d.flagged = o.PossibleDuplicate
		o.Resume = r.kind != peerOriginal && d.resume && o.Size >= resumable
		offers, sent = append(offers, o), append(sent, &results[i])
	}
	q.u.exchange(r.peer, offers, sent)
	for _, release := range releases { // free resources before the next request can start
		release()
	}
	if r.standIn != nil {
		q.judgeStandIn(r, results)
		return
	}
	q.judge(r, results, time.Since(began), closes)
}

// marks returns the watermarks for the collector. closes reports that they are final for every
// earlier epoch. Once the collector has those, it gets only the current epoch's watermark.
func (q *queue) marks() (out []spool.Mark, closes bool) {
	q.mu.Lock()
	told := q.toldEarlier
	q.mu.Unlock()
	return q.files.Marks(!told)
}

// exchange sends the offers in one request and stores the results in sent.
func (u *Uploader) exchange(peer transfer.Peer, offers []transfer.Offer, sent []*transfer.Result) {
	if len(offers) == 1 {
		sent[0].Receipt, sent[0].Err = u.send.Put(u.ctx, peer, offers[0])
	}
	if len(offers) <= 1 {
		return
	}
	results, err := u.send.PutBatch(u.ctx, peer, offers)
	for i, to := range sent {
		if i < len(results) {
			*to = results[i]
		} else {
			to.Err = cmp.Or(err, errNoAnswer)
		}
	}
}

// errNoAnswer is the result for a file that the collector's response omits.
var errNoAnswer = errors.New("no answer for this file")

// open opens a file and builds its offer.
//
// A small file is hashed in memory and stays there if its size is at most heldFile. Otherwise it is
// read again from the page cache when it is sent, and the collector's digest check detects any
// change. A large file stays open and is hashed either while it is sent or once beforehand.
//
// If release is not nil, the caller must call it when the offer is no longer in use.
func (q *queue) open(d *delivery, stream bool) (offer transfer.Offer, release func(), err error) {
	f, err := q.files.Open(d.item)
	if err != nil {
		return transfer.Offer{}, nil, err
	}
	tag := f.Tag()
	o := transfer.Offer{
		Arrival: spool.Arrival{Key: d.item.ID.String(), Name: d.item.Name, Size: f.Size(), MTime: d.item.MTime, Hops: spool.HopsOf(tag)},
		Cluster: string(q.cluster), PossibleDuplicate: d.duplicate || spool.PossibleDuplicate(tag),
	}
	closeFile := func() { _ = f.Close() }
	if f.Size() > smallFile && stream && !f.Sealed() { // a sealed file is verified before it is sent
		o.Body, o.Unchanged = f, f.Unchanged
		return o, closeFile, f.Unchanged()
	}
	if f.Size() > smallFile {
		o.Digest, err = q.u.hashLarge(d, f)
		if err == nil {
			err = f.Verify(*o.Digest)
		}
		o.Body = f
		return o, closeFile, err
	}
	if text, is := f.InMemory(); is {
		sum := spool.Digest(sha256.Sum256(text))
		o.Digest, o.Body = &sum, bytes.NewReader(text)
		return o, nil, errors.Join(f.Verify(sum), f.Close())
	}
	lent, err := q.u.readSmall(f)
	sum := spool.Digest(sha256.Sum256(*lent))
	o.Digest = &sum
	if err == nil {
		err = f.Verify(sum)
	}
	if f.Size() > heldFile {
		q.u.buffers.put(lent)
		o.Body = f
		return o, closeFile, err
	}
	_ = f.Close()
	o.Body = bytes.NewReader(*lent)
	return o, func() { q.u.buffers.put(lent) }, err
}

// readSmall reads a whole file into a pooled buffer. The caller must return the buffer, even after
// an error.
func (u *Uploader) readSmall(f *outbox.File) (lent *[]byte, err error) {
	lent = u.buffers.get(f.Size())
	if _, err = io.ReadFull(f, *lent); err == nil {
		err = f.Unchanged()
	}
	if errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.EOF) {
		err = fmt.Errorf("%w: it became shorter", outbox.ErrChanged)
	}
	return lent, err
}

// hashLarge returns the digest of a large file, from memory if the file did
// not change since it was last hashed.
func (u *Uploader) hashLarge(d *delivery, f *outbox.File) (*spool.Digest, error) {
	if err := f.Unchanged(); err != nil {
		return nil, err
	}
	if d.digest != nil {
		return d.digest, nil
	}
	h := sha256.New()
	if _, err := Copy(u.ctx, h, f); err != nil {
		return nil, err
	}
	if err := f.Unchanged(); err != nil {
		return nil, err
	}
	sum := spool.Digest(h.Sum(nil))
	d.digest = &sum
	return d.digest, nil
}

// Copy is like io.Copy but stops when ctx is done.
func Copy(ctx context.Context, w io.Writer, r io.Reader) (n int64, err error) {
	buf := make([]byte, 256<<10)
	for {
		if err := ctx.Err(); err != nil {
			return n, err
		}
		k, err := r.Read(buf)
		if k > 0 {
			if _, werr := w.Write(buf[:k]); werr != nil {
				return n, werr
			}
			n += int64(k)
		}
		if errors.Is(err, io.EOF) {
			return n, nil
		}
		if err != nil {
			return n, err
		}
	}
}

// buffers pools the memory for small files in flight, up to 4 MiB per batch, to reduce garbage.
// Buffers are not cleared between uses. It is safe for concurrent use, and the zero value is ready.
type buffers struct {
	classes [classCount]sync.Pool // of *[]byte, each class twice as large as the one before
}

const (
	smallestClass = 10 // 1 KiB, as a power of two
	classCount    = 9  // up to smallFile
)

// classOf returns the class that n bytes fit into.
func classOf(n int64) int { return max(0, bits.Len64(uint64(max(0, n-1)))-smallestClass) }

// get returns a buffer of n bytes. n must not exceed smallFile.
func (b *buffers) get(n int64) *[]byte {
	class := classOf(n)
	if p, ok := b.classes[class].Get().(*[]byte); ok {
		*p = (*p)[:n]
		return p
	}
	fresh := make([]byte, n, 1<<(class+smallestClass))
	return &fresh
}

// put returns a buffer to the pool. The caller must not use it afterwards.
func (b *buffers) put(p *[]byte) { b.classes[classOf(int64(cap(*p)))].Put(p) }
