package delivery

import (
	"cmp"
	"slices"
	"sync"
	"time"
	"unique"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/job"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// holder lists the retained files of a queue that one collector has. That is the queue's own collector or a
// stand-in. A method that uses the guarded fields needs mu held, unless its comment says that it takes mu.
type holder struct {
	env       *environment
	from      *queueDir // has the files
	to        *queue    // the queue of the collector
	isStandIn bool      // from belongs to another queue than to

	mu *sync.Mutex // of the queue that retains the files; guards the fields below
	holding
	target queryTarget

	moving    int       // files that a recall or an operator has reserved
	querying  bool      // a query is in flight, or the files that it has finished are being removed
	round     uint32    // counts the rounds of queries; see query.go
	queryAt   time.Time // when the next query is due
	askedAt   time.Time // when the last query has ended, with or without a response
	backoff   retry.Backoff
	isHurried bool // the worker has had news since the query in flight began
	// quickRetries is how many more failed queries are repeated within seconds, because the collector has just returned.
	quickRetries int
	// recoveries counts how often the receipts were forgotten since the collector last knew all files of a query.
	recoveries int
}

// holding is the part of a holder that is lost when the queue forgets the receipts.
type holding struct {
	files       []*retainedFile // oldest first
	bytes       int64
	failed      int // files in the state failed
	settled     int // the failed files that are not asked for any more
	failedLater int // the other failed files whose results have failed at a later stage
	behind      int // files in a final state; only an ordered queue keeps them

	laterStages map[string]int // the failed files by [job.Job.LaterStage], if they have one

	unstored  unstored
	immovable immovable

	query    *query          // the query whose response is awaited, or nil
	changed  []*retainedFile // the files whose state the last query has changed, oldest first
	distrust string          // why the loop must forget the receipts, or ""

	failure      *link.Error // of the last query; nil if it succeeded
	failures     int         // consecutive queries that have failed
	failingSince time.Time
}

// retainedFile is a file that has a receipt and is not removed yet. A queue has up to MaxRetained of them, so
// every field counts.
type retainedFile struct {
	outbox.RetainedFile
	current unique.Handle[job.Job] // zero for a new job before the first response
	round   uint32                 // the last round that has asked for the file or must not

	isReserved bool // a recall or an operator has reserved the file, so responses about it are ignored
}

func newRetainedFiles(retained []outbox.RetainedFile) []*retainedFile {
	files := make([]*retainedFile, len(retained))
	for i, f := range retained {
		files[i] = &retainedFile{RetainedFile: f}
	}
	return files
}

func (f *retainedFile) job() job.Job {
	if f.current == (unique.Handle[job.Job]{}) {
		return job.Job{}.Assign()
	}
	return f.current.Value()
}

// state returns the job's state in the terms of a query. It is zero before the first response.
func (f *retainedFile) state() spool.Processing { return f.job().Processing() }

// assign sets the job of a file that no holder lists yet.
func (f *retainedFile) assign(j job.Job) {
	if j != (job.Job{}) {
		f.current = unique.Make(j.Assign())
	}
}

// queryTarget is what a holder needs to know of its collector. It is a copy, because no goroutine may hold
// the mutexes of two queues.
type queryTarget struct {
	link           link.Link
	endpoint       link.Endpoint
	node           string
	listed, paused bool
	isWorker       bool
	isFollowed     bool // see worker.isFollowed
	isDraining     bool
	failsOver      bool // a worker's files go to the other workers when it is lost
	returns        int  // see collector.returns
}

func (t queryTarget) acceptsQueries() bool { return t.listed && !t.paused }

// setTarget applies news about the collector. An unreachable collector keeps its files, because it may only be
// rebooting. A collector that has returned is asked at once, because its inbox may be new.
func (h *holder) setTarget(t queryTarget, now time.Time) {
	if t.returns != h.target.returns && h.target.listed {
		h.queryAt = now
		h.quickRetries = retriesAfterReturn
		h.backoff.Reset()
	}
	if t.isWorker && t.isDraining && !h.target.isDraining {
		h.queryAt = now
	}
	h.target = t
	switch {
	case h.isDeparted(): // no query would end the report of a failure
		h.failure = nil
		h.failures = 0
	case !t.listed && len(h.files) > h.settled:
		h.distrust = causeUnlisted
	}
}

// hasLeft reports whether the collector is a worker that has left the table, and whose files may go to other workers.
func (t queryTarget) hasLeft() bool { return t.isWorker && t.failsOver && !t.listed }

// isDeparted reports whether the pool takes the holder's files back. Its failed files stay, so that an operator can list
// and retry them.
func (h *holder) isDeparted() bool {
	return h.target.hasLeft() && !slices.ContainsFunc(h.files, (*retainedFile).Fixed)
}

// keepsFailure reports whether the sender's record of a failed job outlasts the worker's inbox.
func (h *holder) keepsFailure(f *retainedFile) bool {
	return h.target.isWorker && !f.Fixed() && !h.env.outbox.Ordered() && f.job().StaysFailed()
}

// isFollowed reports whether the pool asks for the holder's files.
func (h *holder) isFollowed() bool { return h.target.isFollowed && !h.isStandIn }

// isLiveStandIn reports whether the holder is a stand-in that is in the table and responds to queries.
func (h *holder) isLiveStandIn() bool {
	return h.isStandIn && h.distrust == "" && h.failures < reportedFailures
}

// name names the collector for an operator.
func (h *holder) name() message.Text {
	return message.Collector(h.to.id, h.env.nodeName(h.target.node))
}

func (h *holder) idOf(f *retainedFile) spool.ID { return h.from.files.IDOf(&f.RetainedFile) }

// keyOf returns the idempotency key under which the collector knows a file.
func (h *holder) keyOf(f *retainedFile) string {
	if h.isStandIn {
		return standInKey(h.from.name, h.idOf(f))
	}
	return h.idOf(f).String()
}

// search returns the index at which the file with this id is or would be.
func (h *holder) search(id spool.ID) (i int, found bool) {
	return slices.BinarySearchFunc(h.files, id, func(f *retainedFile, id spool.ID) int { return h.from.files.Compare(h.idOf(f), id) })
}

// has reports whether the holder still lists a file.
func (h *holder) has(f *retainedFile) bool {
	i, found := h.search(h.idOf(f))
	return found && h.files[i] == f
}

// retain retains the files of a request whose receipts ask for it.
func (h *holder) retain(r *request, retained []*file, now time.Time) {
	h.target.node = r.node
	h.target.link = r.link
	files := newRetainedFiles(h.from.files.Retain(itemsOf(retained)))
	for i, f := range files {
		f.assign(retained[i].job)
	}
	h.add(files, now)
	if r.storeErr != nil {
		h.unstored = unstored{err: r.storeErr, upTo: h.idOf(h.files[len(h.files)-1]), since: cmp.Or(h.unstoredSince(), now)}
	}
}

// add adds files that have just got their receipts. If the holder was not waiting for the consumer, the
// pauses between queries start again at their minimum.
func (h *holder) add(files []*retainedFile, now time.Time) {
	if len(h.files) == h.failed+h.behind && h.target.link != nil {
		if h.recoveries <= 1 { // otherwise the pause keeps the repeats apart
			h.backoff.Reset()
		}
		if at := now.Add(h.nextPause()); len(h.files) == 0 || at.Before(h.queryAt) {
			h.queryAt = at
		}
	}
	for _, f := range files {
		f.round = h.round
		i, _ := h.search(h.idOf(f))
		h.files = slices.Insert(h.files, i, f)
		h.bytes += f.Size()
		h.env.outdated.request(f.Name())
	}
}

// removeAll removes pending or failed files, which must be sorted. It moves each other file at most once.
func (h *holder) removeAll(files []*retainedFile) {
	at := make([]int, 0, len(files)+1)
	for _, f := range files {
		i, _ := h.search(h.idOf(f))
		at = append(at, i)
		h.bytes -= f.Size()
		h.count(f.job(), -1)
	}
	at = append(at, len(h.files))
	kept := h.files[:at[0]]
	for j := range files {
		kept = append(kept, h.files[at[j]+1:at[j+1]]...)
	}
	clear(h.files[len(kept):])
	h.files = kept
	if len(h.files) == 0 { // no query would end the report of a failure
		h.clear()
	}
}

// setState records a response for a file that is not in a final state.
func (h *holder) setState(f *retainedFile, p spool.Processing) { h.setJob(f, f.job().Report(p)) }

// setJob changes the job of a file that is not in a final state.
func (h *holder) setJob(f *retainedFile, j job.Job) {
	hadFailed := f.job().State == job.Failed
	h.count(f.job(), -1)
	f.current = unique.Make(j)
	h.count(j, 1)
	if j.State == job.Failed && !hadFailed {
		h.env.outdated.request(f.Name())
	}
}

// count adds n to the counts that include a job.
func (h *holder) count(j job.Job, n int) {
	switch j.State {
	case job.Failed:
		h.failed += n
	case job.Done, job.Cancelled:
		h.behind += n
	}
	if stage := j.LaterStage(); stage != "" {
		if h.laterStages == nil {
			h.laterStages = map[string]int{}
		}
		h.laterStages[stage] += n
	}
	if j.IsSettled {
		h.settled += n
	} else if j.State == job.Failed && spool.IsLaterFailure(j.Reason) {
		h.failedLater += n
	}
}

// takeFinished removes and returns the files in a final state. An ordered queue finishes files only from its
// front, so that a repeat is an unbroken sequence.
func (h *holder) takeFinished() (finished []*retainedFile) {
	n := 0
	ordered := h.env.outbox.Ordered()
	for ; len(finished) < h.behind; n++ {
		if f := h.files[n]; f.state().State.Final() {
			finished = append(finished, f)
			h.bytes -= f.Size()
		} else if ordered {
			break
		}
	}
	kept := slices.DeleteFunc(h.files[:n], func(f *retainedFile) bool { return f.state().State.Final() })
	copy(h.files[len(finished):], kept) // closes the gap without moving the later files
	clear(h.files[:len(finished)])
	h.files = h.files[len(finished):]
	h.behind -= len(finished)
	if len(h.files) == 0 {
		// releases the backing array and ends the round
		h.files = nil
		h.changed = nil
	}
	return finished
}

// clear forgets all files. The response to a query in flight is then ignored.
func (h *holder) clear() { h.holding = holding{} }
