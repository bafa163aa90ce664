package receiving

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

// oneJob is a worker's inbox with one unread job.
type oneJob struct {
	t      *testing.T
	role   *role
	worker transfer.Worker
	key    string
}

func newOneJob(t *testing.T) *oneJob {
	t.Helper()
	dir := disktest.MemDir(t)
	if err := inbox.CheckTags(dir); err != nil {
		t.Skip(err)
	}
	box, err := inbox.Open(t.Context(), inbox.Config{Dir: dir, AcknowledgeProcessed: true, Worker: true, Journal: eachJournal})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = box.Close() })
	r := &role{}
	r.cfg.Spool = dir
	r.cfg.Worker = true
	r.inbox.Store(box)
	r.each.status.Store(&EachStatus{})
	key := spool.ID{Spool: spool.NewSpoolID(), Epoch: 7, Seq: 1}.String()
	req := httptest.NewRequest(http.MethodPut, "/job", strings.NewReader("job"))
	req.Header.Set("Idempotency-Key", `"`+key+`"`)
	response := httptest.NewRecorder()
	transfer.NewCollector(transfer.CollectorConfig{
		ID:       "c1",
		Logger:   slog.New(slog.DiscardHandler),
		Network:  func() string { return "" },
		Inbox:    func() transfer.Inbox { return box },
		OutboxID: box.OutboxID,
	}).ServeHTTP(response, req)
	if response.Code/100 != 2 {
		t.Fatalf("the upload got %d %q", response.Code, response.Body)
	}
	var published inbox.Publication
	published.ID = key
	r.outcomes.published(published)
	return &oneJob{t: t, role: r, worker: r.newWorker(), key: key}
}

func (j *oneJob) act(action spool.WorkerAction) {
	j.t.Helper()
	if _, err := j.worker.Act(action, []string{j.key}); err != nil {
		j.t.Fatal(err)
	}
}

func (j *oneJob) count() Jobs {
	j.t.Helper()
	jobs, err := j.role.countJobs("node")
	if err != nil {
		j.t.Error(err)
	}
	return jobs
}

// A stopping worker would leave with the job if one count missed it.
func TestJobIsCountedWhileItsSenderRestoresIt(t *testing.T) {
	j := newOneJob(t)
	for round := range 1000 {
		j.act(spool.WorkerWithdraw)
		j.role.outcomes.forgetReturned()
		var isRestored atomic.Bool
		var counting sync.WaitGroup
		counting.Go(func() {
			for !isRestored.Load() {
				if j.count() == (Jobs{}) {
					t.Errorf("round %d: the count has missed the job", round)
					return
				}
			}
		})
		_, err := j.worker.Act(spool.WorkerRestore, []string{j.key})
		isRestored.Store(true)
		counting.Wait()
		if err != nil || t.Failed() {
			t.Fatal("stopped after", round, "rounds:", err)
		}
	}
}

// A worker waits for a withdrawal without a limit of its own. A sender with a damaged copy would repeat it for ever.
func TestWithdrawalCountsUntilTheSenderHasFailedTooOften(t *testing.T) {
	j := newOneJob(t)
	for returns := range harmlessReturns + 1 {
		j.act(spool.WorkerWithdraw)
		if got := j.count(); got != (Jobs{Withdrawn: 1}) {
			t.Errorf("withdrawn after %d returns: %+v", returns, got)
		}
		j.act(spool.WorkerRestore)
		if got := j.count(); got.Returned != 1 || got.Withdrawn != 0 {
			t.Errorf("restored after %d returns: %+v", returns, got)
		}
	}
	j.act(spool.WorkerWithdraw)
	if got := j.count(); got != (Jobs{Returned: 1}) {
		t.Errorf("withdrawn after too many returns: %+v", got)
	}
}
