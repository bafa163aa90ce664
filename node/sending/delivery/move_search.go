package delivery

import (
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

// newRequest is newRequestLocked for a caller without the mutex.
func (q *queue) newRequest(scheduled schedule.Request[*file], from *queueDir) *request {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.newRequestLocked(scheduled, from, q.env.period.Load())
}
