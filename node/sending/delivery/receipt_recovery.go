package delivery

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// This file recovers forgotten receipts. A lookup asks the queue's own collector, and a search asks all workers.
//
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

// search finds the holders of files that may have moved between workers, after the queue has lost their receipts. It would
// otherwise send them to its own collector, and they would run twice. It runs in its own goroutine, which owns the files.
type search struct {
	queue   *queue
	files   []*file
	workers []*queue             // the listed collectors, with the queue's own last
	states  [][]spool.Processing // by worker and file; nil for a worker that has not responded
}

// searches starts the searches of one queue, which share one deadline. The queue's mutex guards it.
type searches struct {
	queue *queue
	until time.Time // how long searches wait for silent workers; zero before the first search
}

// isNeededLocked reports whether another worker may have a file that was just loaded.
func (ss *searches) isNeededLocked(it outbox.Item) bool {
	if it.Fixed {
		return false
	}
	return ss.queue.dir.files.MovedEarlier(it) || (it.Released && ss.queue.retention.hasOtherWorkerLocked())
}

// startLocked starts to search for files that were just loaded.
func (ss *searches) startLocked(files []*file, now time.Time) {
	q := ss.queue
	for batch := range slices.Chunk(files, link.MaxAsk) {
		if ss.until.IsZero() {
			ss.until = now.Add(min(q.collector.failoverAfter, fsm.DefaultFailoverAfter))
		}
		s := &search{queue: q, files: batch}
		until := ss.until
		q.env.spawn(func() { s.run(until) })
	}
}

// run asks all workers. While a file is missing, it waits for the silent ones until the given time, because the
// workers may have lost power together with the sender.
func (s *search) run(until time.Time) {
	q := s.queue
	cl := q.uploader.clusterView(q.cluster)
	listed := cl.listed
	s.workers = slices.DeleteFunc(slices.Clone(listed), func(w *queue) bool { return w == q })
	if slices.Contains(listed, q) {
		s.workers = append(s.workers, q)
	}
	s.states = make([][]spool.Processing, len(s.workers))
	s.ask(func(w *queue) bool { return !w.worker.isSilent() })
	var backoff retry.Backoff
	for !s.isComplete() && time.Now().Before(until) && await.Sleep(q.env.ctx, backoff.Next(retry.Poll)) {
		s.ask(func(*queue) bool { return true })
	}
	byHolder := map[*queue][]*file{}
	for i, f := range s.files {
		holder := s.keepOneCopy(i, cl.invitesWorkers)
		byHolder[holder] = append(byHolder[holder], f)
	}
	for holder, files := range byHolder {
		q.resumeAt(holder, files)
	}
}

// ask asks the selected workers that have not responded yet.
func (s *search) ask(selects func(*queue) bool) {
	var wg sync.WaitGroup
	for n, w := range s.workers {
		if s.states[n] != nil || !selects(w) {
			continue
		}
		keys := make([]string, len(s.files))
		for i, f := range s.files {
			keys[i] = s.queue.idAt(w, f.item.ID).String()
		}
		wg.Go(func() {
			states, err := w.worker.act(spool.WorkerInspect, keys)
			if err != nil && link.ErrorOf(err).Code == link.CodeNotAcknowledged {
				states = slices.Repeat([]spool.Processing{{State: spool.ProcessingUnknown}}, len(keys))
			}
			s.states[n] = states
		})
	}
	wg.Wait()
}

// isComplete reports whether all workers have responded, or every file is in an inbox or beyond it.
func (s *search) isComplete() bool {
	if !slices.ContainsFunc(s.states, func(states []spool.Processing) bool { return states == nil }) {
		return true
	}
	for i := range s.files {
		if _, progress := s.bestCopy(i); progress < copyPublished {
			return false
		}
	}
	return true
}

// copyProgress orders the copies of a file at different workers.
type copyProgress uint8

const (
	copyMissing copyProgress = iota
	copyWithdrawn
	copyPublished
	copyFinished
)

func (s *search) progressOf(worker, file int) copyProgress {
	if s.states[worker] == nil {
		return copyMissing
	}
	switch state := s.states[worker][file].State; {
	case state == spool.ProcessingUnknown:
		return copyMissing
	case state.Withdrawn():
		return copyWithdrawn
	case state.Final():
		return copyFinished
	}
	return copyPublished
}

// bestCopy returns the worker that has come furthest with a file, or the queue itself if no worker knows the file.
func (s *search) bestCopy(file int) (best *queue, progress copyProgress) {
	best = s.queue
	for n, w := range s.workers {
		if p := s.progressOf(n, file); p > progress {
			best = w
			progress = p
		}
	}
	return best, progress
}

// keepOneCopy schedules the follow-ups that the earlier run has not sent, and returns the file's holder. With hasCaches,
// any silent worker gets a removal, because it would run its copy when it returns. Caches hold few files, so that is cheap.
func (s *search) keepOneCopy(file int, hasCaches bool) *queue {
	best, bestProgress := s.bestCopy(file)
	for n, w := range s.workers {
		id := []spool.ID{s.queue.idAt(w, s.files[file].item.ID)}
		progress := s.progressOf(n, file)
		isSilent := s.states[n] == nil
		switch {
		case w == best && progress == copyWithdrawn:
			w.worker.addFollowUps(spool.WorkerRestore, id)
		case w == best:
		case progress != copyMissing, isSilent && w == s.queue:
			w.worker.addFollowUps(spool.WorkerRemove, id)
		case isSilent && hasCaches:
			if bestProgress != copyMissing || s.queue.isIntact(s.queue.env.ctx, s.files[file].item) {
				w.worker.addFollowUps(spool.WorkerRemove, id)
			}
		}
	}
	return best
}

// resumeAt retains the files that another worker has. The other files enter the schedule.
func (q *queue) resumeAt(holder *queue, files []*file) {
	r := holder.newRequest(schedule.Request[*file]{Files: files}, q.dir)
	r.results = slices.Repeat([]spool.Result{{Err: link.ErrBehind}}, len(files))
	if r.toStandIn && q.env.cfg.MaxAge <= 0 {
		for i, f := range files {
			r.results[i] = r.repeatReceipt(f, r.keyOf(f))
		}
		r.storeReceipts()
	}
	now := time.Now()
	q.env.events.delivered(r, now)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.retainLocked(r, &triage{now: now})
	for i, f := range files {
		if r.results[i].Err != nil {
			q.schedule.Add(f)
		}
	}
	await.Signal(q.wake)
}
