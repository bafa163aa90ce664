package receiving

import (
	"context"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
)

// replacement returns what a sender needs to know before it skips an outdated job.
func (in *Inboxes) replacement(ctx context.Context, r *role) transfer.Replacement {
	if !r.cfg.Worker {
		if r.cfg.ReplacesResults() {
			return transfer.ReplacesResults
		}
		return transfer.ReplacesNothing
	}
	out, hasResults := r.outputDirectory()
	isOrdered := r.cfg.Numbered
	if isOrdered || !hasResults || in.cfg.AreResultsReplaced == nil {
		return transfer.ReplacesNothing
	}
	if areReplaced := in.cfg.AreResultsReplaced(ctx, out); !areReplaced {
		return transfer.ReplacesNothing
	}
	return transfer.ReplacesJobs
}

// outputDirectory returns where the consumer of a worker puts its results. For the command work, that is "", which stands
// for the node's only outbox. ok is false unless each job has results, because the command may be an importer.
func (r *role) outputDirectory() (path string, ok bool) {
	watch := each.Watch{Inbox: r.cfg.Spool}
	serving, err := unlessStalled(&r.monitor, watch.Serving)
	if err != nil || serving.MayDrop {
		return "", false
	}
	if r.cfg.IsOfWork {
		return "", true
	}
	return serving.RealOut, serving.RealOut != ""
}
