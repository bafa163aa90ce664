package status

import (
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/sending"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
)

// outboxIssues returns the issues of an outbox. The notice of a queue that lacks its worker becomes a warning after the
// same time as a stopped consumer at the worker itself, which cannot report while it is absent.
func (r *Reporter) outboxIssues(s sending.Status) []health.Issue {
	issues := slices.Clone(s.Issues)
	for i, issue := range issues {
		if issue.Kind != health.KindQueue || issue.Status != spool.StatusWaiting {
			continue
		}
		at := slices.IndexFunc(s.Queues, func(q delivery.QueueStatus) bool { return q.LacksWorker && q.Name == issue.Name })
		if at < 0 || !connector.IsOverdue(r.sampler.withSince(issue).Since) {
			continue
		}
		if r.isLate(s.Queues[at]) {
			issues[i].Condition = issue.WithCode(spool.CodeWorkerStopped)
			issues[i].IsMinor = false
		}
	}
	return issues
}

// isLate reports whether a file has waited too long, without the time that silent_after allows.
func (r *Reporter) isLate(q delivery.QueueStatus) bool {
	queues := []httpapi.Queue{{Cluster: string(q.Cluster), Collector: string(q.Collector), LateS: new(q.Late.Seconds())}}
	r.deductNights(queues)
	return *queues[0].LateS >= connector.StuckAfter.Seconds()
}
