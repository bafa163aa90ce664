package sending

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

var (
	firstJob  = spool.NewTrackingID([]byte("first"))
	secondJob = spool.NewTrackingID([]byte("second"))
)

// fakeJobs is an inbox whose jobs await their results until they have ended.
type fakeJobs struct {
	ended   map[spool.TrackingID]bool
	readErr error
	fail    func(spool.TrackingID) (bool, error)
}

func (j *fakeJobs) ResultState(id spool.TrackingID) (spool.ResultState, error) {
	if j.readErr != nil || j.ended[id] {
		return spool.ResultsUnknown, j.readErr
	}
	return spool.ResultsAwaited, nil
}

func (j *fakeJobs) SetResultState(id spool.TrackingID, to spool.ResultState, _ spool.Failure) error {
	if to != spool.ResultsUnwanted {
		return nil
	}
	hasFailed, err := j.fail(id)
	j.ended[id] = hasFailed && err == nil
	return err
}

// resultsFixture is the outbox of a worker. Its loop does not run.
type resultsFixture struct {
	*Results
	t    *testing.T
	role *role
	jobs *fakeJobs
}

func newResultsFixture(t *testing.T, results map[string]spool.TrackingID) *resultsFixture {
	t.Helper()
	o, r := mustStartIn(t, emptyNetwork{})
	jobs := &fakeJobs{ended: map[spool.TrackingID]bool{}}
	o.node.Jobs = jobs
	o.node.AwaitSend = func(context.Context, spool.TrackingID) error { return nil }
	o.node.Catalog = func() httpapi.Catalog { return httpapi.Catalog{} }
	dir, err := disk.Open(r.cfg.Spool)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = dir.Close() }()
	for name, job := range results {
		f, err := dir.Create(name, 0o644)
		if err != nil {
			t.Skipf("the file system rejects %q: %v", name, err)
		}
		tagErr := f.SetTag(spool.TrackingTag + string(job))
		isTagged := f.Tag() != ""
		if err := errors.Join(tagErr, f.Close()); err != nil || !isTagged {
			t.Skipf("the file system has no extended attributes: %v", err)
		}
	}
	r.outbox.Rescan()
	nodetest.Eventually(t, "the results", func() (bool, string) {
		all, _ := r.outbox.Results(t.Context(), true)
		return len(all) == len(results), ""
	})
	return &resultsFixture{Results: newResults(o), t: t, role: r, jobs: jobs}
}

func (f *resultsFixture) mustCheck() {
	f.t.Helper()
	if err := f.check(f.t.Context(), f.role); err != nil {
		f.t.Fatal(err)
	}
}

func (f *resultsFixture) wantExisting(want map[string]bool) {
	f.t.Helper()
	for name, exists := range want {
		if _, err := os.Stat(filepath.Join(f.role.cfg.Spool, name)); exists != (err == nil) {
			f.t.Errorf("%q should exist: %t, but: %v", name, exists, err)
		}
	}
}

func TestJobLosesItsResultsOnlyAfterItHasFailedDurably(t *testing.T) {
	t.Parallel()
	f := newResultsFixture(t, map[string]spool.TrackingID{"caf\xe9": firstJob, "menu": firstJob, "other": secondJob})
	f.jobs.fail = func(spool.TrackingID) (bool, error) { return true, spool.ErrFull }
	if err := f.check(t.Context(), f.role); !errors.Is(err, spool.ErrFull) {
		t.Errorf("the check has returned %v", err)
	}
	f.wantExisting(map[string]bool{"caf\xe9": true, "menu": true, "other": true})
	f.jobs.fail = func(spool.TrackingID) (bool, error) { return true, nil }
	f.mustCheck()
	f.wantExisting(map[string]bool{"caf\xe9": false, "menu": false, "other": true})
}

func TestJobThatNoSenderRetainsKeepsItsResultsAndTakesNoRoom(t *testing.T) {
	t.Parallel()
	f := newResultsFixture(t, map[string]spool.TrackingID{"caf\xe9": firstJob, "menu": firstJob})
	f.jobs.fail = func(spool.TrackingID) (bool, error) { return false, nil }
	f.mustCheck()
	f.mustCheck()
	f.wantExisting(map[string]bool{"caf\xe9": true, "menu": true})
	if held := f.Held(); held != 0 {
		t.Errorf("%d jobs are held", held)
	}
}

func TestOnlyTheResultsOfEndedJobsAreDropped(t *testing.T) {
	t.Parallel()
	f := newResultsFixture(t, map[string]spool.TrackingID{"a": firstJob, "b": secondJob})
	f.jobs.readErr = os.ErrPermission
	if err := f.Drop(t.Context(), []spool.TrackingID{firstJob}); !errors.Is(err, os.ErrPermission) {
		t.Errorf("without the journal, Drop has returned %v", err)
	}
	f.wantExisting(map[string]bool{"a": true, "b": true})

	f.jobs.readErr = nil
	f.jobs.ended[firstJob] = true
	if err := f.Drop(t.Context(), []spool.TrackingID{firstJob, secondJob}); err != nil {
		t.Fatal(err)
	}
	f.wantExisting(map[string]bool{"a": false, "b": true})

	f.jobs.ended[secondJob] = true // as after a crash before Drop
	f.mustCheck()
	f.wantExisting(map[string]bool{"b": false})
}

func TestJobIsHeldFromItsSecondCheck(t *testing.T) {
	t.Parallel()
	f := newResultsFixture(t, map[string]spool.TrackingID{"a1": firstJob, "a2": firstJob, "b": secondJob})
	for _, want := range []int{0, 2} {
		f.mustCheck()
		if held := f.Held(); held != want {
			t.Errorf("%d jobs are held, want %d", held, want)
		}
	}
}

func TestSharedResultIsHeldOnlyWhileEveryCollectorLacksIt(t *testing.T) {
	t.Parallel()
	queues := []delivery.QueueStatus{{Routed: true}, {Routed: true}, {Routed: true, State: delivery.StateGone}, {}}
	atOne := outbox.Result{Inode: outbox.Inode{Name: "a"}, Job: firstJob, IsShared: true}
	atNone := outbox.Result{Inode: outbox.Inode{Name: "b"}, Job: secondJob, IsShared: true}
	if jobs := jobsAtNoInbox([]outbox.Result{atOne, atNone, atNone}, queues); len(jobs) != 1 || !jobs[secondJob] {
		t.Errorf("the held jobs are %v", jobs)
	}
}

func TestUnwritableResultFailsItsJobOnlyAfterSomeTrials(t *testing.T) {
	t.Parallel()
	rf := resultFailures{placeOf: func(cluster, _ string) string { return cluster }}
	failures := rf.failedJobs(foundResults{unsent: []outbox.Result{
		{Job: firstJob, Dead: &outbox.Reason{Code: link.CodeUnwritable, At: time.Now()}},
		{Job: secondJob, Dead: &outbox.Reason{Code: link.CodeUnwritable, At: time.Now().Add(-obstaclePatience)}},
	}}, false)
	if len(failures) != 1 || failures[secondJob].Code != link.CodeUnwritable {
		t.Errorf("the failures are %+v", failures)
	}
}

func TestGateWaitsForEachJobOnceAndInTheBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		confirmed := make(chan struct{})
		var hasLease atomic.Bool
		var waits atomic.Int64
		jobs := &fakeJobs{ended: map[spool.TrackingID]bool{}}
		g := resultGate{life: t.Context(), jobs: jobs, isAsking: map[spool.TrackingID]bool{}}
		g.awaitSend = func(ctx context.Context, job spool.TrackingID) error {
			if job != firstJob || hasLease.Load() {
				return nil
			}
			if ctx.Err() == nil {
				waits.Add(1)
				<-confirmed
			}
			return ctx.Err()
		}
		for range 3 {
			if g.allows(firstJob) || !g.allows(secondJob) {
				t.Fatal("only the second job has a lease")
			}
		}
		synctest.Wait()
		if n := waits.Load(); n != 1 {
			t.Errorf("%d waits for one job", n)
		}
		hasLease.Store(true)
		close(confirmed)
		synctest.Wait()
		if !g.allows(firstJob) {
			t.Error("the results of a confirmed job wait")
		}
		jobs.ended[firstJob] = true
		if g.allows(firstJob) {
			t.Error("the results of an ended job may be sent")
		}
	})
}
