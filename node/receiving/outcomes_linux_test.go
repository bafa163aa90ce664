package receiving

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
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

func TestJobThatItsSenderHasNotVerifiedCountsUntilItsRecall(t *testing.T) {
	j := newOneJob(t)
	for _, step := range []struct {
		action spool.WorkerAction
		want   Jobs
	}{
		{spool.WorkerKeep, Jobs{Unverified: 1}},
		{spool.WorkerRecall, Jobs{}},
	} {
		j.act(step.action)
		if got := j.count(); got != step.want {
			t.Errorf("after %s: %+v", step.action, got)
		}
	}
}
