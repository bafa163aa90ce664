package sending

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

const (
	// obstaclePatience is how long a result waits for a directory that an inbox cannot write to. It covers a few trials.
	obstaclePatience = 3 * time.Minute
	// plainRescan is the interval at which failed files are read again although their number is the same, and none was a result.
	plainRescan = 10 * time.Minute

	codeResultDiscarded = "result-discarded"
)

// resultFailures keeps the jobs of the inboxes in step with the failed results of one outbox. It is not safe for
// concurrent use.
//
// A job keeps a failed result for as long as an operator can retry that result, and the job's failure ends with the
// result's. Otherwise the failure is final, and the job's sender must repeat it.
type resultFailures struct {
	role    *role
	jobs    Jobs
	placeOf func(cluster, collector string) string
	isCache bool

	// reported has the states that were requested for the jobs whose results had failed at the last check. Only these
	// failures can end here, because an outbox that has just opened does not know yet which retained files have failed.
	reported map[spool.TrackingID]spool.ResultState
	plain    failedCounts // of the last scan, if it has found no result
	rescanAt time.Time
}

// failedCounts counts the files of an outbox that have failed.
type failedCounts struct{ dead, rejected, retained int }

// foundResults is the result of a scan.
type foundResults struct {
	unsent    []outbox.Result // only the rejected ones, except in a cache
	retained  []outbox.Result // have failed at their consumers
	isSettled map[spool.ID]bool
	queues    []delivery.QueueStatus
}

// scan finds the results that have failed. It costs nothing while an outbox is empty, or has no failed file outside a cache.
func (rf *resultFailures) scan(ctx context.Context) (found foundResults, err error) {
	r := rf.role
	st := r.outbox.Stats()
	if st.Unclaimed+st.Claimed+st.Retained+st.Dead+len(st.Rejected) == 0 {
		return found, nil
	}
	if rf.isCache || st.Retained > 0 {
		found.queues = r.uploader.Status()
	}
	counts := failedCounts{dead: st.Dead, rejected: len(st.Rejected)}
	for _, q := range found.queues {
		counts.retained += q.Retained.Failed
	}
	listUnsent := func() ([]outbox.Result, error) { return r.outbox.RejectedResults(ctx) }
	switch {
	case rf.isCache:
		listUnsent = func() ([]outbox.Result, error) { return r.outbox.Results(ctx, false) }
	case counts == failedCounts{}, counts == rf.plain && time.Now().Before(rf.rescanAt):
		return found, nil
	}
	found.unsent, err = r.scanResults(listUnsent, rf.isCache)
	if err != nil {
		return found, err
	}
	if counts.retained > 0 {
		entries, isSettled := r.uploader.FailedFiles(outbox.AllDead).Entries()
		found.isSettled = isSettled
		found.retained, err = r.scanResults(func() ([]outbox.Result, error) { return r.outbox.ResultsAmong(ctx, entries) }, rf.isCache)
	}
	rf.plain = failedCounts{}
	if err == nil && len(found.unsent)+len(found.retained) == 0 {
		rf.plain = counts
		rf.rescanAt = time.Now().Add(plainRescan)
	}
	return found, err
}

func hasFailedFiles(q delivery.QueueStatus) bool { return q.Retained.Failed > 0 }

// failedJob is a job with failed results.
type failedJob struct {
	spool.Failure // zero until a holder has explained a retained result
	state         spool.ResultState
	results       []spool.ID
}

// jobChanges is what a check must do.
type jobChanges struct {
	failed, retried map[spool.TrackingID]*failedJob
	recovered       []spool.TrackingID
	suspects        map[spool.TrackingID]bool // may not need their results
	err             error                     // of the first job whose state is unknown
}

// compare compares the failed results with the states of their jobs.
func (rf *resultFailures) compare(found foundResults, isLeaving bool) jobChanges {
	c := jobChanges{
		failed:   map[spool.TrackingID]*failedJob{},
		retried:  map[spool.TrackingID]*failedJob{},
		suspects: map[spool.TrackingID]bool{},
	}
	jobs := rf.failedJobs(found, isLeaving)
	for id := range rf.reported {
		if jobs[id] == nil {
			c.recovered = append(c.recovered, id)
		}
	}
	for id, job := range jobs {
		state, err := rf.jobs.ResultState(id)
		becomesFinal := job.state == spool.ResultsUnwanted && rf.reported[id] != job.state
		switch {
		case err != nil:
			c.err = cmp.Or(c.err, err)
		case state == spool.ResultsRetried:
			c.retried[id] = job
		case state == spool.ResultsAwaited, state == spool.ResultsFailing && becomesFinal:
			c.failed[id] = job
			c.suspects[id] = true
		case isNeedless(state, rf.isCache):
			c.suspects[id] = true
		case rf.reported[id] == spool.ResultsUnknown:
			rf.record(id, spool.ResultsFailing)
		}
	}
	return c
}

func (rf *resultFailures) record(id spool.TrackingID, state spool.ResultState) {
	if rf.reported == nil {
		rf.reported = map[spool.TrackingID]spool.ResultState{}
	}
	rf.reported[id] = state
}

// failedJobs returns the jobs of the failed results, with the states that they should have.
func (rf *resultFailures) failedJobs(found foundResults, isLeaving bool) map[spool.TrackingID]*failedJob {
	jobs := map[spool.TrackingID]*failedJob{}
	add := func(res outbox.Result, isFinal bool) *failedJob {
		job := cmp.Or(jobs[res.Job], &failedJob{state: spool.ResultsFailing})
		jobs[res.Job] = job
		job.results = append(job.results, res.ID)
		if isFinal {
			job.state = spool.ResultsUnwanted
		}
		return job
	}
	for _, res := range found.unsent {
		if failure, hasFailed := rf.failureOf(res); hasFailed {
			add(res, rf.isCache || isRunRejected(res)).Failure = failure
		}
	}
	for _, res := range found.retained {
		add(res, isLeaving || (rf.isCache && found.isSettled[res.ID]))
	}
	return jobs
}

// failureOf describes a dead letter, or a result that the outbox never takes.
func (rf *resultFailures) failureOf(res outbox.Result) (_ spool.Failure, hasFailed bool) {
	dead := res.Dead
	switch {
	case isUnsendable(res.Waits):
		cause := fmt.Sprintf("its result %q cannot be sent (%s)", res.Name, res.Waits.Text)
		return spool.Failure{Code: string(res.Waits.Code), Attempts: 1, Cause: cause}, true
	case dead == nil, dead.Code == link.CodeUnwritable && time.Since(dead.At) < obstaclePatience:
		return spool.Failure{}, false
	}
	subject := fmt.Sprintf("its result %q", res.Name)
	if isRunRejected(res) { // the reason names the result that is at fault
		subject = "its results"
	}
	cause := fmt.Sprintf("%s cannot be delivered to %s: %s", subject, rf.placeOf(dead.Cluster, dead.Collector), dead.Reason)
	return spool.Failure{Code: dead.Code, Attempts: max(1, dead.Attempts), Cause: cause}, true
}

// isRunRejected reports whether an inbox has rejected the whole run of a result. A retry of that result cannot succeed.
func isRunRejected(res outbox.Result) bool {
	return res.Dead != nil && (res.Dead.Code == link.CodeResultNameTaken || res.Dead.Code == link.CodeRunLost)
}

func isUnsendable(why intake.Reason) bool {
	return why.Kind == intake.Intended || why.Code == intake.CodeNameEncoding || why.Code == intake.CodeInvalidName
}

// apply makes the changes, except that it drops no result. It continues after a failure.
func (rf *resultFailures) apply(ctx context.Context, c jobChanges) error {
	firstErr := cmp.Or(c.err, rf.explain(ctx, c.failed))
	for id, job := range c.failed {
		if job.Cause == "" { // an operator has just acted at the next stage
			continue
		}
		if err := rf.jobs.SetResultState(id, job.state, job.Failure); err != nil {
			firstErr = cmp.Or(firstErr, fmt.Errorf("record that a job has failed: %w", err))
			continue
		}
		rf.record(id, job.state)
		cause, _, _ := strings.Cut(job.Cause, ": ") // the rest may be the output of another node's command
		rf.role.log.Warn("a job has failed after its command", "reason", cause)
	}

	// A job whose results could not be retried fails again at the next check.
	firstErr = cmp.Or(firstErr, rf.retry(ctx, c.retried))
	if ctx.Err() != nil {
		return ctx.Err()
	}
	for _, id := range slices.AppendSeq(c.recovered, maps.Keys(c.retried)) {
		if err := rf.jobs.SetResultState(id, spool.ResultsAwaited, spool.Failure{}); err != nil {
			firstErr = cmp.Or(firstErr, fmt.Errorf("record that the failure of a job has ended: %w", err))
			continue
		}
		delete(rf.reported, id)
	}
	return firstErr
}

// explain asks the next stage why the retained results of jobs have failed.
func (rf *resultFailures) explain(ctx context.Context, jobs map[spool.TrackingID]*failedJob) error {
	if len(jobs) == 0 {
		return nil
	}
	jobOf := jobsByResult(jobs)
	files := rf.role.uploader.FailedFiles(func(e outbox.DeadEntry) bool { return jobOf[e.ID] != nil })
	return files.Each(ctx, func(f delivery.FailedFile) error {
		// The first colon of a reason begins the command's output; see httpapi.DeadFile.WithoutOutput.
		f.Cause = fmt.Sprintf("its result %q has failed at %s; %s", f.Name, rf.placeOf(string(f.Cluster), string(f.Collector)), f.Cause)
		if f.Note != nil {
			f.Cause += "; " + f.Note.String()
		}
		f.Attempts = max(1, f.Attempts)
		jobOf[f.ID].Failure = f.Failure
		return nil
	})
}

// retry retries the failed results of jobs.
func (rf *resultFailures) retry(ctx context.Context, jobs map[spool.TrackingID]*failedJob) error {
	if len(jobs) == 0 {
		return nil
	}
	jobOf := jobsByResult(jobs)
	selects := func(e outbox.DeadEntry) bool { return jobOf[e.ID] != nil }
	_, deadErr := rf.role.uploader.Retry(ctx, selects, func(outbox.Dead) bool { return true })
	retainedErr := rf.role.uploader.FailedFiles(selects).Retry(ctx, func(delivery.FailedFile) bool { return true })
	if err := errors.Join(deadErr, retainedErr); err != nil {
		return fmt.Errorf("retry the results of jobs: %w", err)
	}
	return nil
}

func jobsByResult(jobs map[spool.TrackingID]*failedJob) map[spool.ID]*failedJob {
	jobOf := map[spool.ID]*failedJob{}
	for _, job := range jobs {
		for _, id := range job.results {
			jobOf[id] = job
		}
	}
	return jobOf
}
