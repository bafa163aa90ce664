package delivery

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

// A restart forgets all receipts. Sending up to MaxRetained small files again would cost their bytes, and new
// files would wait behind them. The queue therefore recalls its receipts: when the collector has repeated one, the
// queue asks for the next files instead of sending them. Large files need no recall, because their uploads resume.

// recallState says whether a queue recalls receipts. Only urgent files are sent meanwhile.
type recallState uint8

const (
	recallOff recallState = iota
	recallDue
	recallInFlight
)

// mayHaveReceipt reports whether the file may have had a receipt that the queue has forgotten.
func (f *file) mayHaveReceipt() bool { return f.item.FromEarlierRun || f.item.Released }

// recallable reports whether a query may replace the upload of the file.
func (f *file) recallable() bool {
	return f.mayHaveReceipt() && !f.recalled && !schedule.IsLarge(f.item.Size)
}

// recalls recovers the forgotten receipts of one queue.
type recalls struct {
	env   *environment
	queue *queue // has the files

	mu       *sync.Mutex // the queue's mutex; guards the fields below
	schedule *schedule.Schedule[*file]
	state    recallState
}

func newRecalls(q *queue) *recalls {
	return &recalls{
		env:      q.env,
		queue:    q,
		mu:       &q.mu,
		schedule: q.schedule,
	}
}

// beginLocked makes a recall due, because the collector has repeated a forgotten receipt.
func (rc *recalls) beginLocked() {
	if rc.state == recallOff {
		rc.state = recallDue
	}
}

// isActiveLocked reports whether a recall is due or in flight.
func (rc *recalls) isActiveLocked() bool { return rc.state != recallOff }

// start starts a recall if one is due. It ends the recalls when no waiting file needs one.
func (rc *recalls) start() {
	q := rc.queue
	rc.mu.Lock()
	defer rc.mu.Unlock()
	period := rc.env.period.Load()
	if rc.state != recallDue || q.order.sending != nil || !q.mayAskLocked(period) {
		return
	}
	rc.state = recallOff
	ordered := rc.env.outbox.Ordered()
	waitsForDelayedFile := ordered && rc.schedule.NumDelayed() > 0
	if !q.collector.healthy() || q.retention.holdsOrderLocked() || waitsForDelayedFile {
		return
	}
	room := link.MaxAsk
	files := rc.schedule.Remove(func(f *file, isDelayed bool) bool {
		if room > 0 && !isDelayed && f.recallable() {
			room--
			return true
		}
		if ordered {
			room = 0
		}
		return false
	})
	if len(files) == 0 {
		return
	}
	rc.state = recallInFlight
	if ordered {
		q.order.sending = new(*files[0])
	}
	r := q.newRequestLocked(schedule.Request[*file]{Files: files, InOrder: ordered}, q.dir, period)
	rc.env.spawn(func() { rc.run(r) })
}

// run retains those files of the request that the collector knows. The others return to the schedule.
func (rc *recalls) run(r *request) {
	q := rc.queue
	r.results = r.recallReceipts()
	r.storeReceipts()
	t := &triage{now: time.Now()}
	rc.mu.Lock()
	var unknown []*file
	for i, f := range r.Files {
		f.recalled = true
		if r.results[i].Err != nil {
			unknown = append(unknown, f)
		}
	}
	q.retainLocked(r, t)
	rc.schedule.Requeue(unknown)
	q.order.sending = nil
	rc.state = recallOff
	if len(unknown) < len(r.Files) {
		rc.state = recallDue
	}
	await.Signal(q.wake)
	rc.mu.Unlock()
	rc.env.events.delivered(r, t.now)
}

// recallReceipts returns a repeated receipt for each file that the collector knows, and an error for the others.
func (r *request) recallReceipts() []spool.Result {
	results := slices.Repeat([]spool.Result{{Err: link.ErrBehind}}, len(r.Files))
	keys := make([]string, len(r.Files))
	for i, f := range r.Files {
		keys[i] = f.item.ID.String()
	}
	states, err := r.link.Ask(r.env.ctx, string(r.from.cluster), keys)
	if err != nil {
		return results // the uploads report the failure
	}
	for i, f := range r.Files {
		if states[i].State != spool.ProcessingUnknown {
			results[i] = r.repeatReceipt(f, keys[i])
		}
		if results[i].Err != nil && r.InOrder {
			break
		}
	}
	return results
}

// repeatReceipt builds the receipt of a file that the collector knows. A query compares no digest, so the file
// must match its stored receipt. A file without one is sent, and the collector compares it.
func (r *request) repeatReceipt(f *file, key string) spool.Result {
	o, release, err := r.env.reader.open(r.env.ctx, r.from.files, f, hashFirst)
	if release != nil {
		defer release()
	}
	if err != nil || !f.hasReceipt {
		return spool.Result{Err: cmp.Or(err, error(link.ErrBehind))}
	}
	return spool.Result{Receipt: spool.Receipt{ID: key, Size: o.Size, SHA256: *o.Digest, Duplicate: true, Retain: true}}
}
