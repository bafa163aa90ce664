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
	watch := each.Watch{Inbox: r.cfg.Spool}
	serving, err := unlessStalled(&r.monitor, watch.Serving)
	mayBeImporter := serving.MayDrop || (serving.RealOut == "" && !r.cfg.IsOfWork)
	switch {
	case err != nil, mayBeImporter, r.cfg.Numbered, in.cfg.ReplacementBehind == nil:
		return transfer.ReplacesNothing
	case r.cfg.IsOfWork:
		return in.cfg.ReplacementBehind(ctx, "")
	case serving.KeepsVersions:
		return transfer.ReplacesCopiedJobs
	}
	return in.cfg.ReplacementBehind(ctx, serving.RealOut)
}
