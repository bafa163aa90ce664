package transfer

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// This file holds both ends of the actions for which [spool.WorkerAction.IsForJobs] is true. doc.go shows their format.

const (
	// jobsType is the Content-Type of the response.
	jobsType = "application/vnd.bucket-relay.jobs"
	// maxFailureBytes limits the cause of a failure, its output, and the last line of an attempt.
	maxFailureBytes = 1000
	// maxJobsBytes allows for a host and spool.MaxJobs records of the greatest length.
	maxJobsBytes = maxReasonBytes + spool.MaxJobs*(2*maxReasonBytes+3*maxFailureBytes+64) + checksumBytes
	// maxAgeMillis is about 35 years.
	maxAgeMillis = 1 << 40
	// perJob is added to the response timeout for each file, because a change of a dead letter needs several syncs.
	perJob = 100 * time.Millisecond
	// explainTimeout is short, because an operator waits for the list of failures.
	explainTimeout = firstByteTimeout + spool.MaxJobs*perPart
)

// jobStateCodes continues workerStateCodes.
var jobStateCodes = slices.Concat(workerStateCodes, []spool.ProcessingState{spool.ProcessingRunning})

// Jobs lets senders follow their files in an inbox with `acknowledge: processed`. It must be safe for concurrent use.
type Jobs interface {
	// Act applies an action to files, which it knows by their idempotency keys, and returns their states afterwards.
	// from decides whether the result may have what a command has printed.
	Act(ctx context.Context, action spool.WorkerAction, keys []string, from spool.Sender) ([]spool.Job, error)
}

// isJobsRequest reports whether a request has an action for jobs, and this collector offers it.
func (c *Collector) isJobsRequest(r *http.Request) bool {
	isOffered := c.cfg.Jobs != nil && r.Method == methodAsk && actionOf(r).IsForJobs()
	return isOffered && c.keySpaceOf(r).sender.Proof != spool.ProofNone // such a sender could name the files of another
}

// actOnJobs applies the action of a request, and responds with its jobs.
func (c *Collector) actOnJobs(r *http.Request, body io.Reader) (responseFunc, error) {
	query, keys, err := c.readKeys(r, body)
	if err != nil {
		return nil, err
	}
	if len(keys) > spool.MaxJobs {
		return nil, fmt.Errorf("%w: the request names more than %d files", httpapi.ErrBadBody, spool.MaxJobs)
	}
	jobs, err := c.cfg.Jobs.Act(r.Context(), actionOf(r), keys, c.keySpaceOf(r).sender)
	if err != nil {
		return nil, unavailable(err)
	}
	response := encodeJobs(actionOf(r), query, jobs)
	return func(w http.ResponseWriter) {
		w.Header().Set("Content-Type", jobsType)
		_, _ = w.Write(response) // the peer may have disconnected
	}, nil
}

// Act implements [link.Link.Act]. The request is safe for every kind of collector.
func (c *Client) Act(
	ctx context.Context, to link.Endpoint, cluster string, action spool.WorkerAction, keys []string,
) ([]spool.Job, error) {
	sorted, err := sortKeys(keys)
	if err != nil {
		return nil, badOffer(err)
	}
	timeout := explainTimeout
	if action != spool.JobExplain && action != spool.JobProgress && !action.IsForAttempts() {
		timeout += time.Duration(len(keys)) * perJob
	}
	query := encodeQuery(sorted)
	req := c.newRequest(methodAsk, to, string(action))
	resp, body, err := fetchUpTo(c.prepareQuery(ctx, req, to, cluster, query), c.pooled, req, to, timeout, maxJobsBytes)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode/100 != 2 {
		return nil, queryRejection(to, resp, body)
	}
	if resp.Header.Get("Content-Type") != jobsType {
		return nil, badStates(resp.StatusCode, "the response to a query does not come from an inbox")
	}
	inOrderSent, err := decodeJobs(action, query, body, len(keys))
	if err != nil {
		return nil, badStates(resp.StatusCode, err.Error())
	}
	jobs := make([]spool.Job, len(keys))
	for i, k := range sorted {
		jobs[k.index] = inOrderSent[i]
	}
	return jobs, nil
}

// encodeJobs returns the response to a query. It keeps the start of a long cause, and the end of a long output.
func encodeJobs(action spool.WorkerAction, query []byte, jobs []spool.Job) []byte {
	var b []byte
	if action.IsForAttempts() && len(jobs) > 0 {
		b = appendString(b, printableReason(jobs[0].Host))
	}
	for _, job := range jobs {
		b = append(b, byte(max(0, slices.Index(jobStateCodes, job.State)))) // the sender rejects 0
		b = appendAge(b, job.Age)
		switch {
		case action == spool.JobProgress:
			b = appendProgress(b, job)
		case action.IsForAttempts():
			b = appendAttempt(b, job.Attempt)
		case job.State != spool.ProcessingFailed:
			continue
		}
		f := job.Failure
		b = appendString(b, printableReason(job.Reason))
		b = appendString(b, printableReason(f.Code))
		b = binary.AppendUvarint(b, uint64(min(max(0, f.Attempts), maxStated)))
		b = appendString(b, f.Cause[:min(len(f.Cause), maxFailureBytes)])
		b = appendString(b, f.Output[max(0, len(f.Output)-maxFailureBytes):])
	}
	return append(b, checksumOf(query, b)...)
}

// decodeJobs parses the response to a query for n files. It returns either n jobs or an error.
func decodeJobs(action spool.WorkerAction, query, body []byte, n int) ([]spool.Job, error) {
	end := len(body) - checksumBytes
	if end < 0 || !bytes.Equal(body[end:], checksumOf(query, body[:end])) {
		return nil, errors.New("the response is incomplete or does not match the query")
	}
	jobs := make([]spool.Job, n)
	r := fieldReader{rest: body[:end]}
	var host string
	if action.IsForAttempts() {
		host = r.string(maxReasonBytes)
		r.require(!strings.ContainsFunc(host, notPrintable))
	}
	for i := range jobs {
		job := &jobs[i]
		job.Host = host
		job.State = jobStateCodes[r.number(uint64(len(jobStateCodes)-1))]
		job.Age = r.age()
		r.require(job.State != "")
		switch {
		case action == spool.JobProgress:
			r.readProgress(job)
		case action.IsForAttempts():
			job.Attempt = r.attempt()
		case job.State != spool.ProcessingFailed:
			continue
		}
		job.Reason = r.string(maxReasonBytes)
		job.Failure.Code = r.string(maxReasonBytes)
		job.Failure.Attempts = int(r.number(maxStated))
		job.Failure.Cause = strings.ToValidUTF8(r.string(maxFailureBytes), "?")
		job.Failure.Output = strings.ToValidUTF8(r.string(maxFailureBytes), "?")
		r.require(!strings.ContainsFunc(job.Reason+job.Failure.Code, notPrintable))
	}
	if !r.complete() {
		return nil, fmt.Errorf("the response does not have a valid state for each of the %d files", n)
	}
	return jobs, nil
}

// appendProgress appends the fields that only [spool.JobProgress] reports.
func appendProgress(b []byte, job spool.Job) []byte {
	var retry int64
	if job.AwaitsRetry {
		retry = 1 + min(max(0, job.RetryIn.Milliseconds()), maxAgeMillis-1)
	}
	b = binary.AppendUvarint(b, uint64(min(max(0, job.Interrupted), maxStated)))
	return binary.AppendUvarint(b, uint64(retry))
}

func (r *fieldReader) readProgress(job *spool.Job) {
	job.Interrupted = int(r.number(maxStated))
	if retry := r.number(maxAgeMillis); retry > 0 {
		job.AwaitsRetry = true
		job.RetryIn = time.Duration(retry-1) * time.Millisecond
	}
}

// appendAttempt keeps the end of a long line.
func appendAttempt(b []byte, a spool.Attempt) []byte {
	b = binary.AppendUvarint(b, uint64(min(max(0, a.Number), maxStated)))
	b = appendAge(b, a.Age)
	return appendString(b, a.LastLine[max(0, len(a.LastLine)-maxFailureBytes):])
}

func (r *fieldReader) attempt() (a spool.Attempt) {
	a.Number = int(r.number(maxStated))
	a.Age = r.age()
	a.LastLine = strings.ToValidUTF8(r.string(maxFailureBytes), "?")
	return a
}

func appendAge(b []byte, age time.Duration) []byte {
	return binary.AppendUvarint(b, uint64(min(max(0, age.Milliseconds()), maxAgeMillis)))
}

func (r *fieldReader) age() time.Duration {
	return time.Duration(r.number(maxAgeMillis)) * time.Millisecond
}
