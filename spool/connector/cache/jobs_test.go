package cache

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

const testLease = 30 * time.Second

// machine is a worker whose connection and wall clock a test controls.
type machine struct {
	*Jobs
	isOffline atomic.Bool
	slept     atomic.Int64 // a time.Duration
}

func testMachine(t *testing.T, test func(*testing.T, *machine)) {
	synctest.Test(t, func(t *testing.T) {
		m := &machine{}
		m.Jobs = New(Config{Tries: 3, LeaseTime: func() time.Duration { return testLease }, IsConnected: func() bool { return !m.isOffline.Load() }})
		m.now = func() time.Time { return time.Now().Add(time.Duration(m.slept.Load())) }
		go m.WatchLoop(t.Context())
		test(t, m)
	})
}

// wantWait fails the test unless a wait succeeds after about the given time.
func wantWait(t *testing.T, what string, want time.Duration, wait func(context.Context) error) {
	t.Helper()
	began := time.Now()
	err := wait(t.Context())
	if got := time.Since(began); err != nil || (got-want).Abs() > tick {
		t.Errorf("%s: waited for %s, want %s (%v)", what, got, want, err)
	}
}

func (m *machine) sending(id spool.TrackingID) func(context.Context) error {
	return func(ctx context.Context) error { return m.AwaitSend(ctx, id) }
}

func (m *machine) running(id spool.TrackingID) func(context.Context) error {
	return func(ctx context.Context) error {
		run, _ := m.Claim(ctx, id, 0)
		defer run.End()
		return run.Await(ctx)
	}
}

func TestResultsNeedALease(t *testing.T) {
	testMachine(t, func(t *testing.T, m *machine) {
		m.Upload("a")
		wantWait(t, "after the upload", 0, m.sending("a"))
		wantWait(t, "without an id", 0, m.sending(""))
		time.Sleep(testLease)
		time.AfterFunc(time.Minute, func() { m.Renew("a") })
		wantWait(t, "after the lease", time.Minute, m.sending("a"))
		time.AfterFunc(time.Minute, func() { m.Abandon("b") })
		if err := m.AwaitSend(t.Context(), "b"); !errors.Is(err, ErrAbandoned) || m.Asking() != 0 {
			t.Errorf("got %v, and %d jobs ask", err, m.Asking())
		}
	})
}

func TestGoneSenderCostsOneWait(t *testing.T) {
	testMachine(t, func(t *testing.T, m *machine) {
		time.AfterFunc(time.Second, func() { m.Renew("of another sender") })
		wantWait(t, "the first run", patience, m.running("a"))
		wantWait(t, "its results", 0, m.sending("a"))
		wantWait(t, "the second run", 0, m.running("b"))
		wantWait(t, "a job whose sender has responded", patience, m.running("of another sender"))
	})
}

func TestResultsWaitForTimeWithAConnection(t *testing.T) {
	testMachine(t, func(t *testing.T, m *machine) {
		m.isOffline.Store(true)
		wantWait(t, "the run", patience, m.running("a"))
		time.AfterFunc(time.Hour, func() { m.isOffline.Store(false) })
		wantWait(t, "the results", time.Hour+patience, m.sending("a"))
	})
}

func TestSuspensionEndsTheLeases(t *testing.T) {
	testMachine(t, func(t *testing.T, m *machine) {
		wantWait(t, "before", patience, m.running("of a gone sender"))
		m.Upload("a")
		m.slept.Add(int64(time.Hour))
		m.Renew("a") // has waited in a socket
		time.AfterFunc(time.Minute, func() { m.Renew("a", "of a gone sender") })
		var other sync.WaitGroup
		defer other.Wait()
		other.Go(func() { wantWait(t, "a job of a gone sender", time.Minute, m.running("of a gone sender")) })
		wantWait(t, "a job with a lease", time.Minute, m.running("a"))
		if got := m.AwakeFor(); got != time.Minute {
			t.Errorf("awake for %s", got)
		}
	})
}

func TestIsolatedJobBeginsWithoutAReport(t *testing.T) {
	testMachine(t, func(t *testing.T, m *machine) {
		m.Abandon("a")
		m.Isolate("a")
		m.Upload("a")
		wantWait(t, "the run", maxAnnounceTime, m.running("a"))
	})
}

func TestRecordsDoNotAccumulate(t *testing.T) {
	testMachine(t, func(t *testing.T, m *machine) {
		m.Upload("done")
		m.Abandon("abandoned")
		if !m.RecordDone("done") || m.RecordDone("abandoned") {
			t.Error("only a job that is not abandoned can be done")
		}
		synctest.Sleep(maxIdle + 2*pruneInterval)
		if len(m.jobs) > 0 {
			t.Errorf("%d jobs remain", len(m.jobs))
		}
	})
}

// The order arrives before the runner has recovered the job. The response to it, or a repeated upload, renews the lease.
func TestCancelledJobBeginsNoRunDespiteItsLease(t *testing.T) {
	testMachine(t, func(t *testing.T, m *machine) {
		m.Cancel("a")
		m.Upload("a")
		if err := m.running("a")(t.Context()); !errors.Is(err, ErrAbandoned) {
			t.Errorf("the run of a cancelled job gives %v", err)
		}
		m.Upload("a")
		wantWait(t, "after its deletion and a new upload", 0, m.running("a"))
	})
}
