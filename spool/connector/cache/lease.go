package cache

import (
	"context"
	"maps"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

const (
	// tick is the unit in which waits are counted, so that the time in which the process is stopped does not count.
	tick = 500 * time.Millisecond
	// patience is how long a job asks before its sender counts as gone.
	patience = 90 * time.Second
	// warnAfter is how long a job asks before the log says so.
	warnAfter = 10 * time.Second
	// staleTime is how long after a suspension a request may still date from before it.
	staleTime = time.Second
	// The state of a job is deleted if nothing has concerned the job for maxIdle. That at worst makes the job ask.
	maxIdle       = 24 * time.Hour
	pruneInterval = time.Minute
)

// purpose is what a job needs its lease for.
type purpose int

const (
	toRun purpose = iota
	toSend
	purposes
)

type lease struct {
	isExempt  bool
	renewedAt time.Time
	renewal   uint64                  // the value of leases.renewals after the renewal; 0 if there was none
	askedFrom uint64                  // the number of the first renewal after the job has begun to ask
	waited    [purposes]time.Duration // since the renewal; toSend counts only the time with a connection
}

// leases has what the leases of all jobs share.
type leases struct {
	length   time.Duration
	asking   map[*job]int // the number of waits for each job
	renewals uint64
	// goneBefore excuses the jobs whose last renewal has a lower number. Their senders have ignored a whole wait.
	goneBefore [purposes]uint64

	tickedAt   time.Time
	awakeSince time.Time // the start, or the end of the last suspension
	staleUntil time.Time
}

// AwaitSend waits until the results of a job may be sent. It returns at once while the job has a lease, and for the
// id "". The error is ErrAbandoned or ctx.Err(). A later call continues the wait.
func (j *Jobs) AwaitSend(ctx context.Context, id spool.TrackingID) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.awaitLeaseLocked(ctx, j.jobLocked(id), toSend)
}

// WasRenewedWithin reports whether the sender of a job has named it within the last d.
func (j *Jobs) WasRenewedWithin(id spool.TrackingID, d time.Duration) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	job := j.jobs[id]
	return job != nil && !job.lease.renewedAt.IsZero() && j.elapsed(job.lease.renewedAt) < d
}

// AwakeFor returns the time since the start or the last suspension. Senders may not have reached the worker before.
func (j *Jobs) AwakeFor() time.Duration {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.detectSuspensionLocked()
	return j.elapsed(j.leases.awakeSince)
}

// WatchLoop counts the waits until ctx ends.
func (j *Jobs) WatchLoop(ctx context.Context) {
	for waited := tick; await.Sleep(ctx, tick); waited += tick {
		isLate, isGone := j.tick(j.cfg.LeaseTime(), j.cfg.IsConnected())
		if isLate {
			j.cfg.Logger.Warn("a job waits until its sender confirms that no other worker has got it", "at_most", patience)
		}
		if isGone {
			j.cfg.Logger.Warn("a sender has not confirmed its jobs, so they continue and may run twice", "duration", patience)
		}
		if waited%pruneInterval == 0 {
			j.prune()
		}
	}
}

// tick reports whether a wait has just reached warnAfter, and whether one has reached patience.
func (j *Jobs) tick(length time.Duration, isConnected bool) (isLate, isGone bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.detectSuspensionLocked()
	l := &j.leases
	l.length = length
	l.tickedAt = j.now()
	for job := range l.asking {
		job.lease.waited[toRun] += tick
		if isConnected {
			job.lease.waited[toSend] += tick
		}
		isLate = isLate || job.lease.waited[toRun] == warnAfter
		for p, waited := range job.lease.waited {
			if waited >= patience && l.goneBefore[p] < job.lease.askedFrom {
				l.goneBefore[p] = job.lease.askedFrom
				isGone = true
			}
		}
	}
	if isGone {
		j.broadcastLocked()
	}
	return isLate, isGone
}

func (j *Jobs) prune() {
	j.mu.Lock()
	defer j.mu.Unlock()
	maps.DeleteFunc(j.jobs, func(_ spool.TrackingID, job *job) bool {
		return time.Since(job.touched) > maxIdle && j.leases.asking[job] == 0 && j.runOfLocked(job) == nil
	})
}

// detectSuspensionLocked notices that the process or its machine has been stopped. A request from before that time may
// still wait in a socket, and a sender that was gone may have returned.
func (j *Jobs) detectSuspensionLocked() {
	l := &j.leases
	if j.elapsed(l.tickedAt) <= tick+max(tick, l.length/2) {
		return
	}
	l.tickedAt = j.now()
	l.awakeSince = l.tickedAt
	l.staleUntil = time.Now().Add(staleTime)
	l.goneBefore = [purposes]uint64{}
	for _, job := range j.jobs {
		job.lease.waited = [purposes]time.Duration{}
	}
}

func (j *Jobs) renewLocked(job *job) {
	j.detectSuspensionLocked()
	if time.Now().Before(j.leases.staleUntil) {
		return
	}
	j.leases.renewals++
	job.lease = lease{isExempt: job.lease.isExempt, renewedAt: j.now(), renewal: j.leases.renewals}
}

// awaitLeaseLocked returns nil as soon as the job may continue.
func (j *Jobs) awaitLeaseLocked(ctx context.Context, job *job, p purpose) error {
	l := &j.leases
	for {
		j.detectSuspensionLocked()
		hasLease := !job.lease.renewedAt.IsZero() && j.elapsed(job.lease.renewedAt) < l.length
		isSenderGone := job.lease.renewal < l.goneBefore[p]
		switch {
		case job.isAbandoned:
			return ErrAbandoned
		case hasLease, isSenderGone, job.lease.isExempt:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		}
		if job.lease.askedFrom == 0 {
			job.lease.askedFrom = l.renewals + 1
		}
		l.asking[job]++
		j.awaitChangeLocked(ctx)
		l.asking[job]--
		if l.asking[job] <= 0 {
			delete(l.asking, job)
		}
	}
}

// awaitChangeLocked releases the lock until the state changes or ctx ends.
func (j *Jobs) awaitChangeLocked(ctx context.Context) {
	changed := j.changed
	j.mu.Unlock()
	defer j.mu.Lock()
	select {
	case <-changed:
	case <-ctx.Done():
	}
}

// elapsed is like time.Since, and includes the time in which the machine was suspended. The monotonic clock stands
// still then, and the wall clock may be set back.
func (j *Jobs) elapsed(since time.Time) time.Duration {
	now := j.now()
	return max(now.Sub(since), now.Round(0).Sub(since.Round(0)))
}
