package transfer

import (
	"context"
	"math"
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
			Processing:  spool.Processing{State: spool.ProcessingFailed, Reason: strings.Repeat("r", 500)},
			Age:         time.Hour,
			Attempt:     spool.Attempt{Number: math.MaxInt, Age: math.MaxInt64, LastLine: strings.Repeat("x", 5000)},
			Host:        strings.Repeat("h", 500),
			Interrupted: maxStated,
			AwaitsRetry: true,
			RetryIn:     math.MaxInt64,
			Failure:     spool.Failure{Code: strings.Repeat("c", 500), Attempts: 3, Cause: key + strings.Repeat("x", 5000), Output: strings.Repeat("x", 5000) + key},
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
		for _, action := range []spool.WorkerAction{spool.JobExplain, spool.JobProgress, spool.JobWatch} {
			jobs, err := newTestClient(t).Act(t.Context(), link.Endpoint{Address: s.addr}, "cluster1", action, keys)
			if err != nil {
				t.Fatal(err)
			}
			for i, job := range jobs {
				f := job.Failure
				hasEnds := strings.HasPrefix(f.Cause, keys[i]+"x") && strings.HasSuffix(f.Output, keys[i])
				if !hasEnds || len(f.Cause+f.Output) != 2*maxFailureBytes || job.Age != time.Hour || f.Attempts != 3 {
					t.Fatalf("job %d: %+v", i, job)
				}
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
		jobs, err = decodeJobs(spool.JobProgress, nil, slices.Concat(records, checksumOf(nil, records)), 1)
		if err == nil && (jobs[0].State == "" || jobs[0].RetryIn < 0) {
			t.Errorf("accepted the progress %+v", jobs)
		}
		if _, err := decodeJobs(spool.JobExplain, []byte("other"), slices.Concat(records, checksumOf(nil, records)), 1); err == nil {
			t.Error("accepted the response to another query")
		}
	})
}

func TestProgressHasTheRunsOfEveryJob(t *testing.T) {
	in := func(state spool.ProcessingState) spool.Processing { return spool.Processing{State: state} }
	jobs := []spool.Job{
		{Processing: in(spool.ProcessingUnknown)},
		{Processing: in(spool.ProcessingRunning), Interrupted: 2},
		{Processing: in(spool.ProcessingPending), AwaitsRetry: true},
		{
			Processing:  in(spool.ProcessingPending),
			AwaitsRetry: true,
			RetryIn:     time.Millisecond,
			Failure:     spool.Failure{Code: "x", Attempts: 3, Cause: "c", Output: "o"},
		},
	}
	const want = "\x01\x00\x00\x00\x00\x00\x00\x00\x00" + "\x09\x00\x02\x00\x00\x00\x00\x00\x00" +
		"\x02\x00\x00\x01\x00\x00\x00\x00\x00" + "\x02\x00\x00\x02\x00\x01x\x03\x01c\x01o"
	body := encodeJobs(spool.JobProgress, nil, jobs)
	if got := string(body[:len(body)-checksumBytes]); got != want {
		t.Errorf("encoded as %q", got)
	}
	if got, err := decodeJobs(spool.JobProgress, nil, body, len(jobs)); err != nil || !slices.Equal(got, jobs) {
		t.Errorf("decoded as %+v, %v", got, err)
	}
	if _, err := decodeJobs(spool.JobExplain, nil, body, len(jobs)); err == nil {
		t.Error("accepted as the response to another action")
	}
}

func TestAttemptsKeepTheirFormat(t *testing.T) {
	jobs := []spool.Job{
		{
			Processing: spool.Processing{State: spool.ProcessingRunning},
			Host:       "desk",
			Attempt:    spool.Attempt{Number: 2, Age: 5 * time.Millisecond, LastLine: "f=1"},
		},
		{
			Processing: spool.Processing{State: spool.ProcessingPending},
			Host:       "desk",
			Failure:    spool.Failure{Code: "x", Attempts: 3, Cause: "c", Output: "o"},
		},
	}
	const want = "\x04desk" + "\x09\x00\x02\x05\x03f=1\x00\x00\x00\x00\x00" + "\x02\x00\x00\x00\x00\x00\x01x\x03\x01c\x01o"
	body := encodeJobs(spool.JobWatch, nil, jobs)
	if got := string(body[:len(body)-checksumBytes]); got != want {
		t.Errorf("encoded as %q", got)
	}
	if got, err := decodeJobs(spool.JobWatch, nil, body, len(jobs)); err != nil || !slices.Equal(got, jobs) {
		t.Errorf("decoded as %+v, %v", got, err)
	}
	records := []byte(strings.Replace(want, "desk", "de\nk", 1))
	if _, err := decodeJobs(spool.JobWatch, nil, slices.Concat(records, checksumOf(nil, records)), len(jobs)); err == nil {
		t.Error("accepted a host with a newline")
	}
}
