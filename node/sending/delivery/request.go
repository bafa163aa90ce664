package delivery

import (
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool"
)

// minResumedSize is the size of the smallest file whose upload is resumed.
const minResumedSize = 8 << 10

// request reads the files that a schedule has chosen and sends them. It runs in its own goroutine, which owns the
// files meanwhile. The queue that has the files starts the request, and acts on its results (finish.go).
type request struct {
	schedule.Request[*file]
	env       *environment
	from      *queueDir // has the files
	to        *queue    // the queue of the receiving collector
	toStandIn bool      // from belongs to another queue than to

	period *sendPeriod // in which the files were chosen
	turn   patchTurn
	after  string // idempotency key of the last retained file of an ordered queue, or ""

	// The receiving collector when the request started:
	link                 link.Link
	generation           int
	node                 string
	legacy               bool
	hasEarlierWatermarks bool
	hasFollowUps         bool
	failure              *link.Error // nil unless the request is a trial
	receipts             receiptKind

	// Set by send:
	closesEarlier bool           // the request carried the final watermarks of all earlier epochs
	results       []spool.Result // one per file
	took          time.Duration
	windowClosed  bool // the end of the send window interrupted the request

	synced   bool  // the files were synced before they were sent; see syncAhead
	storeErr error // why the retained files or their receipts may not be durable
}

// isResumable reports whether the request is an upload that can be resumed, if its file has the given size.
func (r *request) isResumable(size int64) bool {
	return len(r.Files) == 1 && !r.legacy && size >= minResumedSize
}

// begin counts the request as in flight, and takes its turn among the requests for the same names. It never waits for
// the disk.
func (r *request) begin() {
	r.env.requests.Add(1)
	r.turn = r.env.patcher.enqueue(r.to.name, r.Files)
}

// perform sends the files and sets one result for each. The caller must hold no lock.
func (r *request) perform() {
	r.turn.await(r.sendContext())
	r.syncAhead()
	r.send()
	r.env.runs.settle(r)
	r.env.patcher.endTurn(r.turn)
	r.recordConflicts()
	r.storeReceipts()
	r.examineDiffering()
}

// end counts the request as finished, and records its receipts in the history. It must precede the removal of the files.
func (r *request) end(now time.Time) {
	r.env.requests.Add(-1)
	r.env.events.delivered(r, now)
	if slices.ContainsFunc(r.results, func(result spool.Result) bool { return result.Receipt.UsesPositions }) {
		r.env.outbox.ArchivePositions()
	}
}

// send opens the files and sends the readable ones. It closes them before it returns, so that
// their resources are free when the next request starts.
func (r *request) send() {
	began := time.Now()
	r.results = make([]spool.Result, len(r.Files))
	opened := r.openAll()
	t := transmission{
		r:      r,
		env:    r.env,
		files:  opened.files,
		offers: opened.offers,
	}
	t.run()
	for n, result := range t.results {
		r.results[opened.indexes[n]] = result
	}
	opened.release()
	r.took = time.Since(began) - t.local
	r.windowClosed = r.interrupted()
}

// keyOf returns the idempotency key under which the receiving collector knows a file.
func (r *request) keyOf(f *file) string { return r.idOf(f).String() }

func (r *request) idOf(f *file) spool.ID {
	if r.toStandIn {
		return standInID(r.from.name, f.item.ID)
	}
	return f.item.ID
}

// watermarks returns the watermarks for the receiving collector. Once it has the final ones of
// earlier epochs, it gets only the watermark of the current epoch.
func (r *request) watermarks() (watermarks []spool.Watermark) {
	if r.hasFollowUps {
		return nil
	}
	if r.toStandIn {
		return standInWatermarks(r.from.files)
	}
	watermarks, r.closesEarlier = r.from.files.Watermarks(!r.hasEarlierWatermarks)
	return watermarks
}

// retains reports whether the queue keeps the i-th file until it is processed.
func (r *request) retains(i int) bool { return r.results[i].Err == nil && r.results[i].Receipt.Retain }

// onlyConfirms reports whether the i-th file was sent only because the queue had forgotten its receipt, and the
// collector still had it. Such an offer is flagged, but it has published nothing.
func (r *request) onlyConfirms(i int) bool {
	f := r.Files[i]
	return r.repeatsOwnReceipt(i) && f.attempts == 0 && r.from.mayHaveRetained(f)
}

// repeatsOwnReceipt reports whether the queue's own collector already had the i-th file.
func (r *request) repeatsOwnReceipt(i int) bool {
	return r.results[i].Receipt.Duplicate && !r.toStandIn
}

// afterUnknown reports whether the collector has rejected the request because it lacks an earlier file. That
// counts against neither the collector nor the files.
func (r *request) afterUnknown() bool {
	return r.after != "" && slices.ContainsFunc(r.results, func(result spool.Result) bool {
		return result.Err != nil && link.ErrorOf(result.Err).Code == link.CodeAfterUnknown
	})
}

// summarize returns what the schedule needs to measure throughput. Local failures are ignored.
func (r *request) summarize() schedule.Result {
	summary := schedule.Result{Took: r.took}
	failed, responded := false, false
	for i, f := range r.Files {
		if err := r.results[i].Err; err == nil {
			summary.Files++
			summary.Bytes += f.item.Size - f.patch.saved
		} else if e := link.ErrorOf(err); !e.Local() {
			failed = true
			responded = responded || e.FileSpecific() || e.Code == link.CodeAtLimit
		}
	}
	summary.Failed = failed && !responded
	return summary
}

// recoveryTime is how long a trial request must keep reading its file to show that the link works again. A
// request without progress fails sooner on a LAN, and reads nothing while it waits on a slow link.
//
// The trial request after a broken connection may carry a file that takes hours. The collector must not
// count as failing for that long.
const recoveryTime = 10 * time.Second

// watchRecovery returns the body for an offer. If the collector's link had broken before the request, the
// body marks the collector as healthy once it has been read for recoveryTime. Other failures need a
// response, because they may recur at the end of the upload.
func (r *request) watchRecovery(o link.Offer) io.ReaderAt {
	brokenLink := r.failure != nil && r.failure.Interrupted()
	if !brokenLink || o.BodySize() <= schedule.MaxBufferedSize { // a smaller file is read before the link connects
		return o.Body
	}
	return &watchedBody{
		ReaderAt:  o.Body,
		firstRead: sync.OnceValue(time.Now),
		onProgress: sync.OnceFunc(func() {
			r.to.updateCollector(func(c *collector) {
				if c.failure == r.failure && c.generation == r.generation {
					c.markHealthy()
				}
			})
		}),
	}
}

// watchedBody calls onProgress for each read that comes recoveryTime or more after the first read.
type watchedBody struct {
	io.ReaderAt
	firstRead  func() time.Time
	onProgress func()
}

// ReadAt implements io.ReaderAt.
func (b *watchedBody) ReadAt(p []byte, offset int64) (int, error) {
	if time.Since(b.firstRead()) >= recoveryTime {
		b.onProgress()
	}
	return b.ReaderAt.ReadAt(p, offset)
}

const (
	// codeGated is the code of a file that Config.MaySendResult keeps back. That is no failure and no attempt.
	codeGated = "asking"
	// gatePause is the time until such a file is checked again.
	gatePause = 250 * time.Millisecond
)

var errGated = errors.New("the worker waits until the sender of its job confirms that the job is still wanted")

// isGated reports whether a file is a result that must not be sent yet. It never waits for the job's sender, because the
// other files of the request would wait too.
func (r *request) isGated(f *file) bool {
	maySend := r.env.cfg.MaySendResult
	if maySend == nil {
		return false
	}
	src, err := r.from.files.Open(f.item)
	if err != nil {
		return false // the reader gets the same error
	}
	job := spool.TrackingIDOf(src.Tag())
	_ = src.Close() // only read
	return job != "" && !maySend(job)
}

func wasGated(err error) bool { return errors.Is(err, errGated) }

// delayGated returns a file that was kept back to the schedule.
func (t *triage) delayGated(f *file) {
	f.code = codeGated
	f.reason = errGated.Error()
	f.standIn.retryAt = t.now.Add(gatePause) // a request to a stand-in also takes delayed files
	t.schedule.Delay(f, t.now.Add(gatePause))
}
