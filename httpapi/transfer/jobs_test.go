package transfer

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

// failedJobs reports each file as failed, with more text than a response allows.
type failedJobs struct{}

func (failedJobs) Act(_ context.Context, _ spool.WorkerAction, keys []string, _ spool.Sender) (jobs []spool.Job, _ error) {
	for _, key := range keys {
		jobs = append(jobs, spool.Job{
			Processing: spool.Processing{State: spool.ProcessingFailed, Reason: strings.Repeat("r", 500)},
			Age:        time.Hour,
			Failure:    spool.Failure{Code: strings.Repeat("c", 500), Attempts: 3, Cause: key + strings.Repeat("x", 5000), Output: strings.Repeat("x", 5000) + key},
		})
	}
	return jobs, nil
}

func TestLargestJobsFitIntoAResponse(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		s := serveCollector(t, newFakeInbox(t), func(c *Collector) { c.cfg.Jobs = failedJobs{} })
		var keys []string
		for seq := uint64(spool.MaxJobs); seq > 0; seq-- {
			keys = append(keys, spool.ID{Spool: spool.SpoolID{1}, Epoch: 1, Seq: seq}.String())
		}
		report, err := newTestClient(t).Act(t.Context(), link.Endpoint{Address: s.addr}, "cluster1", spool.JobExplain, keys)
		if err != nil {
			t.Fatal(err)
		}
		for i, job := range report.Jobs {
			f := job.Failure
			hasEnds := strings.HasPrefix(f.Cause, keys[i]+"x") && strings.HasSuffix(f.Output, keys[i])
			if !hasEnds || len(f.Cause+f.Output) != 2*maxFailureBytes || job.Age != time.Hour || f.Attempts != 3 {
				t.Fatalf("job %d: %+v", i, job)
			}
		}
	})
}

func TestCollectorWithoutJobsDeclines(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		s := serveCollector(t, newFakeInbox(t), func(*Collector) {})
		_, err := newTestClient(t).Act(t.Context(), link.Endpoint{Address: s.addr}, "cluster1", spool.JobDiscard, []string{"key"})
		if err == nil || link.ErrorOf(err).Code != link.CodeNotAcknowledged {
			t.Errorf("got %v", err)
		}
	})
}

func TestSenderWithoutCredentialsCannotActOnJobs(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		s := serveCollector(t, newFakeInbox(t), func(c *Collector) {
			c.cfg.Jobs = failedJobs{}
			c.cfg.Identify = func(*http.Request) spool.Sender { return spool.Sender{Proof: spool.ProofNone} }
		})
		_, err := newTestClient(t).Act(t.Context(), link.Endpoint{Address: s.addr}, "cluster1", spool.JobDiscard, []string{"key"})
		if err == nil || link.ErrorOf(err).Code != link.CodeNotAcknowledged {
			t.Errorf("got %v", err)
		}
	})
}

func FuzzDecodeJobs(f *testing.F) {
	jobs, _ := failedJobs{}.Act(f.Context(), spool.JobExplain, []string{"key"}, spool.Sender{})
	valid := encodeJobs(spool.JobExplain, nil, jobs)
	f.Add(valid[:len(valid)-checksumBytes])
	f.Add([]byte{0, 0})
	f.Add([]byte{2, 0, 2, 0})
	f.Add([]byte{3, 0, 1, 0x1b, 0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, records []byte) {
		jobs, err := decodeJobs(spool.JobExplain, nil, slices.Concat(records, checksumOf(nil, records)), 1)
		if err == nil && (jobs[0].State == "" || strings.ContainsFunc(jobs[0].Reason, notPrintable)) {
			t.Errorf("accepted %+v", jobs)
		}
		if _, err := decodeJobs(spool.JobExplain, []byte("other"), slices.Concat(records, checksumOf(nil, records)), 1); err == nil {
			t.Error("accepted the response to another query")
		}
	})
}
