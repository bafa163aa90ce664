package sending

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

const (
	// The pause after a check of the results is resultsPauseFactor times the duration of its scan, within these bounds.
	minResultsPause    = 500 * time.Millisecond
	maxResultsPause    = 30 * time.Second
	resultsPauseFactor = 20
	// obstaclePatience is how long a result waits for a directory that an inbox cannot write to. It covers a few trials.
	obstaclePatience = 3 * time.Minute
	// dropPatience is short, because a sender waits for Drop.
	dropPatience = 2 * time.Second
)

// Jobs is the inbox of the command work, as its outbox needs it.
type Jobs interface {
	// AwaitsResults reports whether a job needs the results that were seen before the call.
	AwaitsResults(spool.TrackingID) (bool, error)
	// FailJob durably fails a job that awaits its results. It returns false if the job must keep them.
	FailJob(spool.TrackingID, spool.Failure) (bool, error)
}

// Results makes the outbox of the command work follow the jobs. A result that fails for good fails its job. A job that
// has failed or was deleted loses its results. Safe for concurrent use.
//
// Only the inbox's journal says which results are needed, so the next start completes an interrupted removal.
type Results struct {
	outboxes *Outboxes
	jobs     Jobs
	gate     resultGate
	log      *slog.Logger
	held     atomic.Int64 // see Held

	// Loop owns these fields.
	unsent map[spool.TrackingID]bool // the jobs whose results had reached no inbox at the last check
	kept   map[spool.TrackingID]bool // the jobs that keep their failed results
	pause  time.Duration
}

// newResults returns the results of a node with at most one outbox.
func newResults(o *Outboxes) *Results {
	return &Results{
		outboxes: o,
		jobs:     o.node.Jobs,
		gate:     resultGate{life: o.life, jobs: o.node.Jobs, awaitSend: o.node.AwaitSend, isAsking: map[spool.TrackingID]bool{}},
		log:      o.node.Logger.With("component", "uploader"),
		kept:     map[spool.TrackingID]bool{},
	}
}

// Held returns the number of jobs whose results have reached no inbox. A job counts only from its second check on, so
// results that leave at once never slow a worker down. Held never waits for the disk.
func (rs *Results) Held() int {
	held := int(rs.held.Load())
	if held == 0 {
		return 0
	}
	unsent := 0
	for _, r := range rs.outboxes.dirs.roles() {
		st := r.outbox.Stats()
		unsent += st.Unclaimed + st.Claimed + st.Dead
	}
	return min(held, unsent) // the last check may be outdated
}

// Drop removes the results of jobs that no longer await them, wherever they are in the outbox. It cancels the retained
// results at their collectors, except that a running attempt continues.
//
// The removal of a queued result waits for the uploads in flight. Drop then returns after dropPatience, and Loop completes
// the removal. No further upload of these results begins meanwhile.
func (rs *Results) Drop(ctx context.Context, ids []spool.TrackingID) error {
	patient, cancel := context.WithTimeout(ctx, dropPatience)
	defer cancel()
	jobs := map[spool.TrackingID]bool{}
	for _, id := range ids {
		jobs[id] = true
	}
	for _, r := range rs.outboxes.dirs.roles() {
		if err := rs.dropNeedless(patient, r, jobs); err != nil && patient.Err() == nil {
			return err
		}
	}
	return ctx.Err()
}

// Loop checks the results until ctx ends.
func (rs *Results) Loop(ctx context.Context) {
	var lastError string
	for await.Sleep(ctx, max(minResultsPause, rs.pause)) {
		roles := rs.outboxes.dirs.roles()
		if len(roles) == 0 {
			continue
		}
		err := rs.check(ctx, roles[0])
		if err == nil || ctx.Err() != nil {
			lastError = ""
		} else if err.Error() != lastError {
			lastError = err.Error()
			rs.log.Warn("cannot check the results, so their jobs may stay unfinished", "err", err)
		}
	}
}

// check fails the jobs of failed results, counts the held jobs, and drops the results that are not needed.
func (rs *Results) check(ctx context.Context, r *role) error {
	st := r.outbox.Stats()
	if st.Unclaimed+st.Claimed+st.Retained+st.Dead+len(st.Rejected) == 0 {
		rs.count(nil)
		return nil
	}
	queues := r.uploader.Status()
	began := time.Now()
	unsent, err := r.scanResults(ctx, false)
	rs.pause = min(maxResultsPause, resultsPauseFactor*time.Since(began))
	if err != nil {
		return err
	}
	failures := rs.failuresOf(unsent)
	if slices.ContainsFunc(queues, hasFailedFiles) {
		if err := rs.addRetainedFailures(ctx, r, failures); err != nil {
			return err
		}
	}
	_, failErr := rs.fail(failures)
	rs.count(jobsAtNoInbox(unsent, queues))

	suspects := map[spool.TrackingID]bool{}
	for _, res := range unsent {
		suspects[res.Job] = true
	}
	for job := range failures {
		suspects[job] = true
	}
	return errors.Join(failErr, rs.dropNeedless(ctx, r, suspects))
}

func hasFailedFiles(q delivery.QueueStatus) bool { return q.Retained.Failed > 0 }

// count counts the jobs that were among the unsent jobs of the last check too.
func (rs *Results) count(unsent map[spool.TrackingID]bool) {
	var held int64
	for job := range unsent {
		if rs.unsent[job] && !rs.kept[job] {
			held++
		}
	}
	rs.unsent = unsent
	rs.held.Store(held)
}

// failuresOf returns one failure for each job with a dead letter, or with a result that the outbox never takes.
func (rs *Results) failuresOf(unsent []outbox.Result) map[spool.TrackingID]spool.Failure {
	failures := map[spool.TrackingID]spool.Failure{}
	for _, res := range unsent {
		switch dead := res.Dead; {
		case isUnsendable(res.Waits):
			cause := fmt.Sprintf("its result %q cannot be sent (%s)", res.Name, res.Waits.Text)
			failures[res.Job] = spool.Failure{Code: string(res.Waits.Code), Attempts: 1, Cause: cause}
		case dead == nil:
		case dead.Code == link.CodeUnwritable && time.Since(dead.At) < obstaclePatience:
		default:
			subject := fmt.Sprintf("its result %q", res.Name)
			if isRunRejected(res) { // the reason names the result that is at fault
				subject = "its results"
			}
			cause := fmt.Sprintf("%s cannot be delivered to %s: %s", subject, rs.placeOf(dead.Cluster, dead.Collector), dead.Reason)
			failures[res.Job] = spool.Failure{Code: dead.Code, Attempts: max(1, dead.Attempts), Cause: cause}
		}
	}
	return failures
}

// isRunRejected reports whether an inbox with the option results has rejected the whole run of a result.
func isRunRejected(res outbox.Result) bool {
	return res.Dead != nil && (res.Dead.Code == link.CodeResultNameTaken || res.Dead.Code == link.CodeRunLost)
}

func isUnsendable(why intake.Reason) bool {
	return why.Kind == intake.Intended || why.Code == intake.CodeNameEncoding || why.Code == intake.CodeInvalidName
}

// addRetainedFailures adds the jobs whose results have failed at their consumers.
func (rs *Results) addRetainedFailures(ctx context.Context, r *role, failures map[spool.TrackingID]spool.Failure) error {
	all, err := r.scanResults(ctx, true)
	if err != nil {
		return err
	}
	jobOf := map[spool.ID]spool.TrackingID{}
	for _, res := range all {
		if !rs.kept[res.Job] {
			jobOf[res.ID] = res.Job
		}
	}
	files := r.uploader.FailedFiles(func(e outbox.DeadEntry) bool { return jobOf[e.ID] != "" })
	return files.Each(ctx, func(f delivery.FailedFile) error {
		// The first colon of a reason begins the command's output; see httpapi.DeadFile.WithoutOutput.
		f.Cause = fmt.Sprintf("its result %q has failed at %s; %s", f.Name, rs.placeOf(string(f.Cluster), string(f.Collector)), f.Cause)
		if f.Note != nil {
			f.Cause += "; " + f.Note.String()
		}
		f.Attempts = max(1, f.Attempts)
		failures[jobOf[f.ID]] = f.Failure
		return nil
	})
}

// placeOf names a collector for the job's sender, which may not know its id.
func (rs *Results) placeOf(cluster, collector string) string {
	return cmp.Or(rs.outboxes.node.Catalog().Name(collector), "cluster "+cluster)
}

// fail fails the jobs that await their results, and returns them.
func (rs *Results) fail(failures map[spool.TrackingID]spool.Failure) (map[spool.TrackingID]bool, error) {
	failed := map[spool.TrackingID]bool{}
	var errs []error
	for job, failure := range failures {
		isAwaited, err := rs.jobs.AwaitsResults(job)
		if err != nil || !isAwaited || rs.kept[job] {
			errs = append(errs, err)
			continue
		}
		hasFailed, err := rs.jobs.FailJob(job, failure)
		switch {
		case err != nil:
			errs = append(errs, fmt.Errorf("record that a job has failed: %w", err))
		case hasFailed:
			failed[job] = true
			rs.log.Warn("a job has failed after its command", "reason", failure.Cause)
		default: // the outbox raises the alarm
			rs.kept[job] = true
		}
	}
	return failed, errors.Join(errs...)
}

// dropNeedless drops the results of the suspects that do not await them. It asks again after the scan, because a job may
// have run a second time.
func (rs *Results) dropNeedless(ctx context.Context, r *role, suspects map[spool.TrackingID]bool) error {
	if err := rs.removeAwaiting(suspects); err != nil || len(suspects) == 0 {
		return err
	}
	all, err := r.scanResults(ctx, true)
	if err != nil {
		return err
	}
	if err := rs.removeAwaiting(suspects); err != nil {
		return err
	}
	return r.dropResults(ctx, slices.DeleteFunc(all, func(res outbox.Result) bool { return !suspects[res.Job] }))
}

func (rs *Results) removeAwaiting(jobs map[spool.TrackingID]bool) error {
	for job := range jobs {
		isAwaited, err := rs.jobs.AwaitsResults(job)
		if err != nil {
			return err
		}
		if isAwaited {
			delete(jobs, job)
		}
	}
	return nil
}

// scanResults is like [outbox.Outbox.Results], but stops waiting for a disk that hangs.
func (r *role) scanResults(ctx context.Context, withRetained bool) ([]outbox.Result, error) {
	var all []outbox.Result // belongs to the scan's goroutine after a stall
	err := diskguard.UnlessStalled(r.monitor, func() (err error) {
		all, err = r.outbox.Results(ctx, withRetained)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list the results: %w", err)
	}
	return all, nil
}

// jobsAtNoInbox returns the jobs of the unsent results, unless a result is shared and one of its collectors has it.
func jobsAtNoInbox(unsent []outbox.Result, queues []delivery.QueueStatus) map[spool.TrackingID]bool {
	collectors := 0
	for _, q := range queues {
		if q.Routed && q.State != delivery.StateGone && q.State != delivery.StateDraining {
			collectors++
		}
	}
	jobs := map[spool.TrackingID]bool{}
	lacking := map[outbox.Inode]int{} // the collectors that lack a file
	for _, res := range unsent {
		lacking[res.Inode]++
		if !res.IsShared || lacking[res.Inode] >= collectors {
			jobs[res.Job] = true
		}
	}
	return jobs
}

// dropResults removes results in the order in which files move. The failed results go last, because they make the next
// start look at their job.
func (r *role) dropResults(ctx context.Context, results []outbox.Result) error {
	if len(results) == 0 {
		return nil
	}
	var unclaimed []outbox.Inode
	isQueued := map[outbox.Inode]bool{} // or may be by now
	hasID := map[spool.ID]bool{}
	for _, res := range results {
		hasID[res.ID] = true
		if res.ID == (spool.ID{}) {
			unclaimed = append(unclaimed, res.Inode)
		}
		if res.Dead == nil {
			isQueued[res.Inode] = true
		}
	}
	if err := r.outbox.RemoveUnclaimed(unclaimed); err != nil {
		return err
	}
	for _, cluster := range r.uploader.NamedClusters() {
		if len(isQueued) == 0 { // a withdrawal would interrupt the other results
			break
		}
		_, err := r.uploader.Withdraw(ctx, delivery.Withdrawal{
			Cluster: cluster,
			Matches: func(string) bool { return true },
			Selects: func(it outbox.Item) bool { return isQueued[it.Inode()] },
			GivesUp: true, // such a result is never sent again, so it would never get a receipt
		})
		if err != nil {
			return err
		}
	}
	selects := func(e outbox.DeadEntry) bool { return hasID[e.ID] }
	if err := r.uploader.FailedFiles(selects).GiveUp(ctx); err != nil {
		return err
	}
	_, err := r.outbox.DeadLetters().Remove(ctx, selects, func(outbox.Dead) bool { return true })
	return err
}

// resultGate decides whether the results of a job may be sent now. Safe for concurrent use.
type resultGate struct {
	life      context.Context // ends the waits
	jobs      Jobs
	awaitSend func(context.Context, spool.TrackingID) error // see Config.AwaitSend
	waits     sync.WaitGroup

	mu       sync.Mutex
	isAsking map[spool.TrackingID]bool // guarded by mu: the jobs with a wait
}

// allows implements delivery.Config.MaySendResult.
func (g *resultGate) allows(job spool.TrackingID) bool {
	if isAwaited, _ := g.jobs.AwaitsResults(job); !isAwaited { // Results.Loop drops the result, or reports the error
		return false
	}
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	if g.awaitSend(ended, job) == nil {
		return true
	}
	g.ask(job)
	return false
}

// ask waits for the job's sender in the background. Only a wait makes the worker ask, and counts the sender's silence.
func (g *resultGate) ask(job spool.TrackingID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.isAsking[job] || g.life.Err() != nil {
		return
	}
	g.isAsking[job] = true
	g.waits.Go(func() {
		_ = g.awaitSend(g.life, job) // the next call of allows gets the verdict
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.isAsking, job)
	})
}

const (
	// rejectedPause is the interval at which the number of dead letters is checked.
	rejectedPause = 5 * time.Second
	// rejectedRescan is the interval at which the dead letters are read although their number is the same.
	rejectedRescan = 10 * time.Minute
)

// LastingJobs is the inboxes with the option worker on a node that the command work has not started.
type LastingJobs interface {
	Jobs
	// HasWorker reports whether the node has such an inbox now.
	HasWorker() bool
}

// FailRejectedLoop fails the jobs whose runs an inbox has rejected, until ctx ends.
//
// A lasting worker keeps a rejected result as a dead letter, which its operator can retry. An inbox with the option
// results rejects a whole run instead, so that job fails at its sender, like a job of the command work.
func (o *Outboxes) FailRejectedLoop(ctx context.Context, jobs LastingJobs) {
	rs := &Results{outboxes: o, jobs: jobs, log: o.node.Logger.With("component", "uploader"), kept: map[spool.TrackingID]bool{}}
	checked := map[*role]int{} // the number of dead letters at the last check
	rescan := time.Now().Add(rejectedRescan)
	for await.Sleep(ctx, max(rejectedPause, rs.pause)) {
		if time.Now().After(rescan) {
			clear(checked)
			rescan = time.Now().Add(rejectedRescan)
		}
		if !jobs.HasWorker() {
			continue
		}
		began := time.Now()
		for _, r := range o.dirs.roles() {
			dead := r.outbox.Stats().Dead
			if dead == checked[r] {
				continue
			}
			checked[r] = dead
			if err := rs.failRejected(ctx, r); err != nil && ctx.Err() == nil {
				rs.log.Warn("cannot fail the jobs of rejected results, so the results stay dead letters", "outbox", r.name, "err", err)
			}
		}
		rs.pause = resultsPauseFactor * time.Since(began)
	}
}

// failRejected fails the jobs of an outbox's rejected runs, and drops their results. It drops nothing of a job that no
// inbox of this node awaits, because no sender may have that job.
func (rs *Results) failRejected(ctx context.Context, r *role) error {
	all, err := r.scanResults(ctx, false)
	if err != nil {
		return err
	}
	rejected := slices.DeleteFunc(all, func(res outbox.Result) bool { return !isRunRejected(res) })
	failed, failErr := rs.fail(rs.failuresOf(rejected))
	return errors.Join(failErr, rs.dropNeedless(ctx, r, failed))
}
