package sending

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

const (
	// The pause after a check of the results is resultsPauseFactor times its duration, within these bounds. The command
	// work has the lower minimum, because its capacity depends on the check.
	minWorkPause       = 500 * time.Millisecond
	minResultsPause    = 2 * time.Second
	maxResultsPause    = 30 * time.Second
	resultsPauseFactor = 20
	// dropPatience is short, because a sender waits for Drop.
	dropPatience = 2 * time.Second
)

// Jobs is the inboxes of the node, as its outboxes need them.
type Jobs interface {
	// ResultState returns the state of a job's results. Unless it is open, it applies to all results that were seen
	// before the call.
	ResultState(spool.TrackingID) (spool.ResultState, error)
	// SetResultState durably changes a state that is open, and ignores any other job. The results of a job that no sender
	// retains become failing instead of unwanted.
	SetResultState(spool.TrackingID, spool.ResultState, spool.Failure) error
}

// Results makes the outboxes follow the jobs of `each` and `work`. A result that fails or is discarded fails its job. A job
// that was deleted or has failed for good loses its results, and their dead letters at the next stage. Safe for concurrent use.
//
// Only the inbox's journal says which results are needed, so the next start completes an interrupted removal.
type Results struct {
	outboxes *Outboxes
	jobs     Jobs
	// isCache is set for the command work. It has one inbox and one outbox, and no operator.
	isCache   bool
	gate      resultGate
	log       *slog.Logger
	held      atomic.Int64 // see Held
	isLeaving atomic.Bool  // see BeginLeaving

	checking longlock.Mutex            // guards the fields below
	unsent   map[spool.TrackingID]bool // the jobs whose results had reached no inbox at the last check
	failures map[*role]*resultFailures
	lastErr  string
	scanTime time.Duration // of the last check, without its requests
}

func newResults(o *Outboxes) *Results {
	return &Results{
		outboxes: o,
		jobs:     o.node.Jobs,
		isCache:  o.node.AwaitSend != nil,
		gate:     resultGate{life: o.life, jobs: o.node.Jobs, awaitSend: o.node.AwaitSend, isAsking: map[spool.TrackingID]bool{}},
		log:      o.node.Logger.With("component", "uploader"),
		failures: map[*role]*resultFailures{},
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

// BeginLeaving makes all failures final, because a worker that has left cannot report their end. It handles the present
// failures before it returns.
func (rs *Results) BeginLeaving(ctx context.Context) {
	rs.isLeaving.Store(true)
	rs.checkAll(ctx)
}

// Loop checks the results until ctx ends.
func (rs *Results) Loop(ctx context.Context) {
	minPause := minResultsPause
	if rs.isCache {
		minPause = minWorkPause
	}
	for pause := minPause; await.Sleep(ctx, pause); {
		pause = min(maxResultsPause, max(minPause, resultsPauseFactor*rs.checkAll(ctx)))
	}
}

// checkAll checks each outbox, logs a new error, and returns the time that the scans have taken.
func (rs *Results) checkAll(ctx context.Context) time.Duration {
	rs.checking.Lock()
	defer rs.checking.Unlock()
	rs.scanTime = 0
	if len(rs.outboxes.node.RetainingHere()) == 0 { // no file of an inbox is a job
		return 0
	}
	roles := rs.outboxes.dirs.roles()
	maps.DeleteFunc(rs.failures, func(r *role, _ *resultFailures) bool { return !slices.Contains(roles, r) })
	var errs []error
	for _, r := range roles {
		errs = append(errs, rs.check(ctx, r))
	}
	if err := errors.Join(errs...); err == nil || ctx.Err() != nil {
		rs.lastErr = ""
	} else if err.Error() != rs.lastErr {
		rs.lastErr = err.Error()
		rs.log.Warn("cannot check the results, so their jobs may not end", "err", err)
	}
	return rs.scanTime
}

// check updates the jobs of an outbox's failed results, counts the held jobs, and drops the results that are not needed.
func (rs *Results) check(ctx context.Context, r *role) error {
	if rs.failures[r] == nil {
		rs.failures[r] = &resultFailures{role: r, jobs: rs.jobs, placeOf: rs.placeOf, isCache: rs.isCache}
	}
	failures := rs.failures[r]
	began := time.Now()
	found, err := failures.scan(ctx)
	if err != nil {
		return err
	}
	changes := failures.compare(found, rs.isLeaving.Load())
	rs.scanTime += time.Since(began)
	applyErr := failures.apply(ctx, changes)
	suspects := changes.suspects
	if rs.isCache {
		rs.count(jobsAtNoInbox(found.unsent, found.queues), failures.reported)
		for _, res := range found.unsent {
			suspects[res.Job] = true
		}
	}
	return errors.Join(applyErr, rs.dropNeedless(ctx, r, suspects))
}

// count counts the jobs that have not failed, and were among the unsent jobs of the last check too.
func (rs *Results) count(unsent map[spool.TrackingID]bool, failed map[spool.TrackingID]spool.ResultState) {
	var held int64
	for job := range unsent {
		if _, hasFailed := failed[job]; rs.unsent[job] && !hasFailed {
			held++
		}
	}
	rs.unsent = unsent
	rs.held.Store(held)
}

// failDiscarded implements outbox.Config.BeforeDiscard.
func (rs *Results) failDiscarded(res outbox.Result) error {
	cluster, collector, _ := outbox.CutQueueName(res.Queue)
	if res.IsShared && rs.outboxes.node.Network.Loopback().Former(fsm.CollectorID(collector)).IsReservation {
		return nil // that inbox has never existed; see Router.release
	}
	cause := fmt.Sprintf("its result %q for cluster %s was discarded", res.Name, cluster)
	return rs.jobs.SetResultState(res.Job, spool.ResultsIncomplete, spool.Failure{Code: codeResultDiscarded, Attempts: 1, Cause: cause})
}

// placeOf names a collector for the job's sender, which may not know its id.
func (rs *Results) placeOf(cluster, collector string) string {
	return cmp.Or(rs.outboxes.node.Catalog().Name(collector), "cluster "+cluster)
}

// dropNeedless drops the results of the suspects that do not need them. It asks again after the scan, because a job may
// have run a second time.
func (rs *Results) dropNeedless(ctx context.Context, r *role, suspects map[spool.TrackingID]bool) error {
	if err := rs.keepNeedless(suspects); err != nil || len(suspects) == 0 {
		return err
	}
	all, err := r.scanResults(func() ([]outbox.Result, error) { return r.outbox.Results(ctx, true) }, rs.isCache)
	if err != nil {
		return err
	}
	if err := rs.keepNeedless(suspects); err != nil {
		return err
	}
	return r.dropResults(ctx, slices.DeleteFunc(all, func(res outbox.Result) bool { return !suspects[res.Job] }), rs.isLeaving.Load())
}

// keepNeedless removes the jobs that may need their results.
func (rs *Results) keepNeedless(jobs map[spool.TrackingID]bool) error {
	for job := range jobs {
		state, err := rs.jobs.ResultState(job)
		if err != nil {
			return err
		}
		if !isNeedless(state, rs.isCache) {
			delete(jobs, job)
		}
	}
	return nil
}

// isNeedless reports whether results may be deleted. A cache forgets a job that its sender has taken back. On any other
// node, an unknown job may belong to a lost inbox or to another node, so its results may be the only copy.
func isNeedless(state spool.ResultState, isCache bool) bool {
	return state == spool.ResultsUnwanted || (state == spool.ResultsUnknown && isCache)
}

// scanResults returns the results of scan, but stops waiting for a disk that hangs. Unless the outbox belongs to a cache,
// which has no other files, it omits the results that no runner follows.
func (r *role) scanResults(scan func() ([]outbox.Result, error), isCache bool) ([]outbox.Result, error) {
	var all []outbox.Result // belongs to the scan's goroutine after a stall
	err := diskguard.UnlessStalled(r.monitor, func() (err error) {
		all, err = scan()
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list the results in the outbox %s: %w", r.name, err)
	}
	return slices.DeleteFunc(all, func(res outbox.Result) bool { return !isCache && !res.IsLinked }), nil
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
// start look at their job. Their dead letters at the next stage go with them, unless only the worker's stop is the cause.
func (r *role) dropResults(ctx context.Context, results []outbox.Result, isLeaving bool) error {
	if len(results) == 0 {
		return nil
	}
	var unclaimed []outbox.Inode
	_, failed := r.uploader.FailedFiles(outbox.AllDead).Entries()
	isQueued := map[outbox.Inode]bool{} // or may be by now
	hasID := map[spool.ID]bool{}
	for _, res := range results {
		hasID[res.ID] = true
		if res.ID == (spool.ID{}) {
			unclaimed = append(unclaimed, res.Inode)
		}
		if _, hasFailed := failed[res.ID]; res.Dead == nil && !hasFailed {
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
	files := r.uploader.FailedFiles(selects)
	remove := func(ctx context.Context) error {
		return files.Remove(ctx, func(delivery.FailedFile) bool { return true })
	}
	if isLeaving {
		remove = files.GiveUp
	}
	if err := remove(ctx); err != nil {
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
	if state, err := g.jobs.ResultState(job); err != nil || isNeedless(state, true) { // Results.Loop drops the result, or reports the error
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
