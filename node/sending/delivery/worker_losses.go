package delivery

import (
	"fmt"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
)

const (
	// maxLossesRunning is how many workers may vanish while a job is known to run there.
	maxLossesRunning = 3
	// maxLosses is how many workers may vanish with a job at all. It ends a job that kills its machine before a query sees it run.
	maxLosses = 10
	// maxSuspects bounds the memory for jobs that leave without an outcome, as by `queue drop`.
	maxSuspects = 100_000

	codeWorkersLost = "workers-lost"
)

// losses counts the limited workers that have vanished with each job, and fails a job that has been lost too often. A
// restart forgets the counts. It is safe for concurrent use.
type losses struct {
	mu       sync.Mutex // acquired after queue.mu
	suspects map[jobKey]suspect
}

// jobKey identifies a job through the moves that change its id.
type jobKey struct {
	cluster fsm.ClusterName
	name    string
	size    int64
}

// suspect is a job with which a worker has vanished.
type suspect struct {
	lost, lostRunning int
	lostAt            fsm.CollectorID // the last worker that has counted
	runningAt         fsm.CollectorID // according to the last response, or ""
}

func jobKeyOf(h *holder, f *retainedFile) jobKey { return jobKey{h.to.cluster, f.Name(), f.Size()} }

// record counts a loss for the unfinished files of a queue at the holders that isLost selects. Each worker counts once.
func (l *losses) record(q *queue, isLost func(*holder) bool) {
	failed := map[*query][]stateChange{}
	q.mu.Lock()
	for _, h := range q.retention.holders {
		if h.target.isLimited && h.target.failsOver && isLost(h) {
			failed[&query{holder: h, target: h.target}] = l.recordAt(h)
		}
	}
	q.mu.Unlock()
	for qu, changes := range failed {
		if len(changes) > 0 {
			q.env.events.outcomes(qu, changes)
		}
	}
}

// recordAt returns the files that have failed. Of the files that were not seen running, only the oldest fails, because
// the others may only have waited behind it. The caller must hold the mutex of the holder's queue.
func (l *losses) recordAt(h *holder) (changes []stateChange) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.suspects == nil || len(l.suspects) > maxSuspects {
		l.suspects = map[jobKey]suspect{}
	}
	for _, f := range h.files {
		key := jobKeyOf(h, f)
		s := l.suspects[key]
		if !isUnfinished(f) || f.state().State.Final() || f.isMoving || s.lostAt == h.to.id {
			continue
		}
		s.lostAt = h.to.id
		s.lost++
		if s.runningAt == h.to.id {
			s.lostRunning++
		}
		l.suspects[key] = s
		isLastResort := s.lost >= maxLosses && len(changes) == 0
		if s.lostRunning >= maxLossesRunning || isLastResort {
			delete(l.suspects, key)
			changes = append(changes, failAsLost(h, f, s.lost))
		}
	}
	return changes
}

func failAsLost(h *holder, f *retainedFile, workers int) stateChange {
	reason := fmt.Sprintf("%d workers have vanished with this job", workers)
	state := spool.Processing{State: spool.ProcessingFailed, Reason: reason}
	h.setState(f, state)
	failure := spool.Failure{
		Code:     codeWorkersLost,
		Attempts: workers,
		Cause:    reason + "; check whether it exhausts their memory or disk, or outlasts their machines, and then retry it",
	}
	h.remember(f, explanation{Failure: failure, at: time.Now(), hasText: true})
	return stateChange{f, state}
}

// follow forgets the suspects for which a query has found an outcome, and asks the worker which of the others it is running.
func (l *losses) follow(q *queue, qu *query, changes []stateChange) {
	if !qu.target.isWorker || l.forgetEnded(qu.holder, changes) == 0 {
		return
	}
	at := &jobsAt{collector: qu.holder.to, target: qu.target}
	isSuspect := func(h *holder, f *retainedFile) bool {
		return h == qu.holder && h.failure == nil && l.has(jobKeyOf(h, f))
	}
	for _, b := range selectBatches(q, isSuspect) {
		for i, job := range at.act(q.env.ctx, spool.JobExplain, b.idsOf(b.files)) {
			l.setRunning(jobKeyOf(b.holder, b.files[i]), b.holder.to.id, job.State == spool.ProcessingRunning)
		}
	}
}

// forgetEnded returns the number of remaining suspects.
func (l *losses) forgetEnded(h *holder, changes []stateChange) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range changes {
		if c.to.State != spool.ProcessingPending {
			delete(l.suspects, jobKeyOf(h, c.file))
		}
	}
	return len(l.suspects)
}

func (l *losses) has(key jobKey) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, has := l.suspects[key]
	return has
}

func (l *losses) setRunning(key jobKey, at fsm.CollectorID, isRunning bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s, has := l.suspects[key]
	if !has {
		return
	}
	s.runningAt = ""
	if isRunning {
		s.runningAt = at
	}
	l.suspects[key] = s
}
