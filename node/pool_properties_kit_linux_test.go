package node

import (
	"fmt"
	"time"
)

// poolEvent is an entry of the log from which the properties of a pool are checked.
type poolEvent struct {
	kind        poolEventKind
	job, worker string
	at          time.Time
}

type poolEventKind int

const (
	jobSubmitted poolEventKind = iota
	jobBegun                   // a broken worker begins no job
	jobEnded                   // with or without success
	jobInterrupted
	workerFailed
	workerRecovered
)

func (p *pool) record(kind poolEventKind, job, worker string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.log = append(p.log, poolEvent{kind: kind, job: job, worker: worker, at: time.Now()})
}

// events returns the log so far.
func (p *pool) events() []poolEvent {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.log[:len(p.log):len(p.log)]
}

// attemptsOf returns the workers that have begun a job, in order.
func (p *pool) attemptsOf(job string) (workers []string) {
	for _, e := range p.events() {
		if e.kind == jobBegun && e.job == job {
			workers = append(workers, e.worker)
		}
	}
	return workers
}

// waitingJobs replays a log. It has the jobs that need a slot, with the start of their waits. The backoff of a job that
// has failed by its own fault is no such wait.
type waitingJobs map[string]time.Time

func (w waitingJobs) apply(e poolEvent) {
	switch e.kind {
	case jobSubmitted, jobInterrupted:
		w[e.job] = e.at
	case jobBegun:
		delete(w, e.job)
	}
}

// wantNoIdleSlot checks that no worker has had a free slot for longer than limit, while one job waited throughout.
func (p *pool) wantNoIdleSlot(limit time.Duration) {
	p.t.Helper()
	waiting := waitingJobs{}
	free := map[string]int{}
	freeSince := map[string]time.Time{} // of the healthy workers with a free slot
	hasFailed := map[string]bool{}
	for _, w := range p.workers {
		free[w.name] = w.slots
		freeSince[w.name] = time.Time{}
	}
	var longest time.Duration
	var example string
	for _, e := range p.events() {
		for worker, idle := range freeSince {
			for job, since := range waiting {
				if both := min(e.at.Sub(idle), e.at.Sub(since)); both > longest {
					longest = both
					example = fmt.Sprintf("%s beside %s until %s", job, worker, e.at.Format(time.TimeOnly))
				}
			}
		}
		waiting.apply(e)
		switch e.kind {
		case jobSubmitted:
			continue
		case jobBegun:
			free[e.worker]--
		case jobEnded, jobInterrupted:
			free[e.worker]++
		case workerFailed, workerRecovered:
			hasFailed[e.worker] = e.kind == workerFailed
		}
		if _, wasFree := freeSince[e.worker]; !wasFree {
			freeSince[e.worker] = e.at
		}
		if free[e.worker] <= 0 || hasFailed[e.worker] {
			delete(freeSince, e.worker)
		}
	}
	p.t.Logf("the longest wait beside a free slot is %s of %s: %s", longest, limit, example)
	if longest > limit {
		p.t.Error("a slot has stayed idle while a job waited")
	}
}

// wantNoStarvation checks that no job is overtaken by more than three times the pool's largest backlog. Only jobs count
// that were submitted when it had waited for grace.
func (p *pool) wantNoStarvation(grace time.Duration) {
	p.t.Helper()
	waiting := waitingJobs{}
	overtaken := map[string]int{}
	worst := ""
	slots := 0
	for _, w := range p.workers {
		slots += w.slots
	}
	limit := 0
	for _, e := range p.events() {
		submitted, isFirstAttempt := waiting[e.job]
		waiting.apply(e)
		limit = max(limit, 3*(len(waiting)+slots))
		if e.kind != jobBegun || !isFirstAttempt {
			continue
		}
		for job, since := range waiting {
			if submitted.Sub(since) > grace {
				overtaken[job]++
			}
			if overtaken[job] > overtaken[worst] {
				worst = job
			}
		}
	}
	p.t.Logf("%q is overtaken most, by %d jobs of %d", worst, overtaken[worst], limit)
	if overtaken[worst] > limit {
		p.t.Error("a job has starved")
	}
}

func jobName(n int) string { return fmt.Sprintf("job-%04d", n) }
