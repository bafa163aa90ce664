package receiving

import (
	"context"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
)

// replacement returns what a sender needs to know before it skips an outdated job.
func (in *Inboxes) replacement(ctx context.Context, r *role) transfer.Replacement {
	if !r.cfg.Worker {
		if r.cfg.ReplacesResults() {
			return transfer.ReplacesResults
		}
		return transfer.ReplacesNothing
	}
	out, hasOut := r.outputDirectory()
	isOrdered := r.cfg.Numbered
	if isOrdered || !hasOut || in.cfg.AreResultsReplaced == nil {
		return transfer.ReplacesNothing
	}
	if areReplaced := in.cfg.AreResultsReplaced(ctx, out); !areReplaced {
		return transfer.ReplacesNothing
	}
	return transfer.ReplacesJobs
}

// outputDirectory returns where the consumer of a worker puts its results. For the command work, that is "", which stands
// for the node's only outbox.
func (r *role) outputDirectory() (path string, ok bool) {
	if r.cfg.IsOfWork {
		return "", true
	}
	path = r.each.status.Load().Serving.RealOut
	return path, path != ""
}
