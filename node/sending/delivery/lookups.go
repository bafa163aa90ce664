package delivery

import (
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

// A restart forgets all receipts. Sending up to MaxRetained small files again would cost their bytes, and new
// files would wait behind them. The queue therefore looks up its receipts: when the collector has repeated one, the
// queue asks for the next files instead of sending them. Large files need no lookup, because their uploads resume.

// lookupState says whether a queue looks up receipts. Only urgent files are sent meanwhile.
type lookupState uint8

const (
	lookupOff lookupState = iota
	lookupDue
	lookupInFlight
)

// mayHaveReceipt reports whether the file may have had a receipt that the queue has forgotten.
func (f *file) mayHaveReceipt() bool { return f.item.FromEarlierRun || f.item.Released }

// mayLookUp reports whether a query may replace the upload of the file.
func (f *file) mayLookUp() bool {
	return f.mayHaveReceipt() && !f.lookedUp && !schedule.IsLarge(f.item.Size)
}

// lookups recovers the forgotten receipts of one queue.
type lookups struct {
	env   *environment
	queue *queue // has the files

	mu       *sync.Mutex // the queue's mutex; guards the fields below
	schedule *schedule.Schedule[*file]
	state    lookupState
}

func newLookups(q *queue) *lookups {
	return &lookups{
		env:      q.env,
		queue:    q,
		mu:       &q.mu,
		schedule: q.schedule,
	}
}

// beginLocked makes a lookup due, because the collector has repeated a forgotten receipt.
func (ls *lookups) beginLocked() {
	if ls.state == lookupOff {
		ls.state = lookupDue
	}
}

// isActiveLocked reports whether a lookup is due or in flight.
func (ls *lookups) isActiveLocked() bool { return ls.state != lookupOff }

// start starts a lookup if one is due. It ends the lookups when no waiting file needs one.
func (ls *lookups) start() {
	q := ls.queue
	ls.mu.Lock()
	defer ls.mu.Unlock()
	period := ls.env.period.Load()
	if ls.state != lookupDue || q.order.sending != nil || !q.mayAskLocked(period) {
		return
	}
	ls.state = lookupOff
	ordered := ls.env.outbox.Ordered()
	waitsForDelayedFile := ordered && ls.schedule.NumDelayed() > 0
	if !q.collector.healthy() || q.retention.holdsOrderLocked() || waitsForDelayedFile {
		return
	}
	room := link.MaxAsk
	files := ls.schedule.Remove(func(f *file, isDelayed bool) bool {
		if room > 0 && !isDelayed && f.mayLookUp() {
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
	ls.state = lookupInFlight
	if ordered {
		q.order.sending = new(*files[0])
	}
	r := q.newRequestLocked(schedule.Request[*file]{Files: files, InOrder: ordered}, q.dir, period)
	ls.env.spawn(func() { ls.run(r) })
}

// run retains those files of the request that the collector knows. The others return to the schedule.
func (ls *lookups) run(r *request) {
	q := ls.queue
	r.results = r.lookUpReceipts()
	r.storeReceipts()
	t := &triage{now: time.Now()}
	ls.mu.Lock()
	var unknown []*file
	for i, f := range r.Files {
		f.lookedUp = true
		if r.results[i].Err != nil {
			unknown = append(unknown, f)
		}
	}
	q.retainLocked(r, t)
	ls.schedule.Requeue(unknown)
	q.order.sending = nil
	ls.state = lookupOff
	if len(unknown) < len(r.Files) {
		ls.state = lookupDue
	}
	await.Signal(q.wake)
	ls.mu.Unlock()
	ls.env.events.delivered(r, t.now)
}

// lookUpReceipts returns a repeated receipt for each file that the collector knows, and an error for the others.
func (r *request) lookUpReceipts() []spool.Result {
	results := slices.Repeat([]spool.Result{{Err: link.ErrBehind}}, len(r.Files))
	keys := make([]string, len(r.Files))
	for i, f := range r.Files {
		keys[i] = r.keyOf(f)
	}
	states, err := r.link.Ask(r.env.ctx, string(r.from.cluster), keys)
	if err != nil {
		return slices.Repeat([]spool.Result{{Err: err}}, len(r.Files)) // the uploads report the failure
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
		return spool.Result{Err: link.ErrBehind}
	}
	return spool.Result{Receipt: spool.Receipt{ID: key, Size: o.Size, SHA256: *o.Digest, Duplicate: true, Retain: true}}
}
