package delivery

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// This file asks the holders what they are doing, while an operator looks. The responses change no job.

const (
	// maxWatched limits the files of a holder that one look asks for.
	maxWatched = 32 * spool.MaxJobs
	// failurePause separates the searches for a failed attempt. A holder whose load shows no failures is asked in every
	// failureRounds-th search, unless it reports each change of its load at once.
	failurePause   = time.Second
	failureRounds  = 5
	failureTimeout = 3 * time.Second
	// recentFailure is how long before a wait a job may have failed, and still count as its first failure.
	recentFailure = time.Minute
	// correctionTime is how long a wait needs to find a corrected file, and to end the failure of its earlier version.
	correctionTime = 3 * time.Second
)

// Watched is what one collector has reported about the unfinished jobs of an outbox.
type Watched struct {
	Cluster   fsm.ClusterName
	Collector fsm.CollectorID
	Host      string // as stated by a worker; may be empty
	Running   []RunningJob
	Sending   int // jobs whose results are on their way
	// Unknown counts the jobs that the collector has not reported on, and Why says why, as in "does not respond".
	Unknown int
	Why     string

	failure FailedAttempt // the first one
}

// RunningJob is a running attempt. Its number includes the attempts at earlier workers, and is 0 if it is unknown.
type RunningJob struct {
	Name string
	spool.Attempt
}

// FailedAttempt is an attempt that has failed. Its Attempts is its number. The zero value stands for none.
type FailedAttempt struct {
	Name      string
	Collector message.Text
	spool.Failure
}

// Watch asks all holders of unfinished jobs at once, and waits for each at most timeout.
func (u *Uploader) Watch(ctx context.Context, timeout time.Duration) ([]Watched, error) {
	ctx, leave, err := u.enter(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	return watchAll(ctx, u.selectUnfinished(maxWatched), timeout), nil
}

// InvitesWorkers reports whether the outbox may send to a cluster that has an invitation for workers.
func (u *Uploader) InvitesWorkers() bool {
	routes := u.routes()
	return slices.ContainsFunc(routes.Selectable(), routes.Table.InvitesWorkers)
}

// AwaitsRetries reports whether the workers run nothing, and one of them has a job that awaits its retry.
func (u *Uploader) AwaitsRetries() bool {
	retrying := 0
	for _, q := range u.allQueues() {
		load := q.worker.load()
		if load.Running > 0 {
			return false
		}
		retrying += load.Retrying
	}
	return retrying > 0
}

// selectUnfinished returns the oldest jobs of each holder that have not ended.
func (u *Uploader) selectUnfinished(limit int) []*jobsAt {
	selected := map[*holder]int{}
	return selectJobs(u.allQueues(), func(h *holder, f *retainedFile) bool {
		if f.job().HasEnded() || selected[h] == limit {
			return false
		}
		selected[h]++
		return true
	})
}

// watchAll has no limit like forEachCollector, because silent collectors would use up the time of the others.
func watchAll(ctx context.Context, all []*jobsAt, timeout time.Duration) []Watched {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	watched := make([]Watched, len(all))
	var wg sync.WaitGroup
	for i, at := range all {
		wg.Go(func() {
			w := &watched[i]
			w.ask(ctx, at)
			switch {
			case at.failure == nil:
			case at.hasDeclined():
				w.Why = "lacks the option `processed`"
			case !at.target.listed:
				w.Why = "has left the table"
			case ctx.Err() != nil:
				w.Why = "does not respond within " + timeout.String()
			default:
				w.Why = "does not respond (" + at.failure.Cause() + ")"
			}
		})
	}
	wg.Wait()
	return watched
}

// ask skips the rest of a holder's files after a batch that only waits, because a consumer takes the oldest files first.
func (w *Watched) ask(ctx context.Context, at *jobsAt) {
	w.Cluster = at.collector.cluster
	w.Collector = at.collector.id
	isExhausted := map[*holder]bool{}
	for _, b := range at.batches {
		if isExhausted[b.holder] {
			continue
		}
		reports := at.act(ctx, spool.JobWatch, b.idsOf(b.files))
		if reports == nil {
			w.Unknown += len(b.files)
			continue
		}
		w.add(at, b, reports)
		isExhausted[b.holder] = !slices.ContainsFunc(reports, func(report spool.Job) bool {
			return report.State != spool.ProcessingPending || report.Failure.Code != ""
		})
	}
}

func (w *Watched) add(at *jobsAt, b *jobBatch, reports []spool.Job) {
	earlier := b.holder.earlierAttempts(b.files)
	for i, report := range reports {
		name := b.files[i].Name()
		w.Host = report.Host
		if report.Attempt.Number > 0 {
			report.Attempt.Number += earlier[i]
		}
		switch report.State {
		case spool.ProcessingRunning:
			w.Running = append(w.Running, RunningJob{Name: name, Attempt: report.Attempt})
		case spool.ProcessingOutputPending:
			w.Sending++
		}
		if report.Failure.Code != "" && w.failure.Name == "" {
			report.Failure.Attempts += earlier[i]
			w.failure = FailedAttempt{Name: name, Collector: at.name(), Failure: report.Failure}
		}
	}
}

// earlierAttempts returns how many attempts of each file have failed at other workers. It takes mu.
func (h *holder) earlierAttempts(files []*retainedFile) []int {
	h.mu.Lock()
	defer h.mu.Unlock()
	attempts := make([]int, len(files))
	for i, f := range files {
		attempts[i] = f.job().Attempts
	}
	return attempts
}

// failureSearch finds the first failed attempt for a Follower. One goroutine uses it.
type failureSearch struct {
	uploader *Uploader
	since    time.Time // jobs that have failed earlier do not count
	failed   int       // the failed jobs at the last search
}

// run returns when it has found a failed attempt, or ctx ends.
func (s *failureSearch) run(ctx context.Context) (found FailedAttempt) {
	if s.uploader.cfg.IsCopied && !await.Sleep(ctx, correctionTime) {
		return found
	}
	for round := 0; ; round++ {
		found = s.amongUnfinished(ctx, round%failureRounds == 0)
		if found.Name == "" {
			found = s.amongFailed(ctx)
		}
		if found.Name != "" || !await.Sleep(ctx, failurePause) {
			return found
		}
	}
}

// amongUnfinished finds a job that will be retried.
func (s *failureSearch) amongUnfinished(ctx context.Context, isFullRound bool) FailedAttempt {
	all := slices.DeleteFunc(s.uploader.selectUnfinished(spool.MaxJobs), func(at *jobsAt) bool {
		load := at.collector.worker.load()
		showsFailures := load.Retrying > 0 || load.State == spool.ConsumerFailing
		mayHideFailures := isFullRound && !at.target.isFollowed
		return !showsFailures && !mayHideFailures
	})
	for _, w := range watchAll(ctx, all, failureTimeout) {
		if w.failure.Name != "" {
			return w.failure
		}
	}
	return FailedAttempt{}
}

var errFound = errors.New("the search has found a file")

// amongFailed finds a job that has had its last attempt. It asks no collector unless the number of such jobs has changed.
func (s *failureSearch) amongFailed(ctx context.Context) (found FailedAttempt) {
	before := s.failed
	s.failed = 0
	for _, q := range s.uploader.allQueues() {
		s.failed += q.retention.countFailed()
	}
	if s.failed == before {
		return found
	}
	ctx, cancel := context.WithTimeout(ctx, failureTimeout)
	defer cancel()
	files := s.uploader.FailedFiles(func(outbox.DeadEntry) bool { return true })
	_ = files.Each(ctx, func(f FailedFile) error { // the end of the wait lists the failures in any case
		if f.At.Before(s.since) {
			return nil
		}
		found = FailedAttempt{Name: f.Name, Collector: message.Collector(f.Collector, ""), Failure: f.Failure}
		return errFound
	})
	return found
}

func (rt *retention) countFailed() (failed int) {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	for _, h := range rt.holders {
		failed += h.failed
	}
	return failed
}
