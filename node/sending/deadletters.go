package sending

import (
	"context"
	"errors"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/history/deadletter"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// DeadLetters implements deadletter.Source.
func (o *Outboxes) DeadLetters(selects outbox.DeadSelector) (stores []deadletter.Store) {
	for _, r := range o.all() {
		stores = append(stores, r.deadLetters(selects), r.fetchDeadLetters(selects))
	}
	return stores
}

// deadLetters returns the selected dead letters of an outbox.
func (r *role) deadLetters(selects outbox.DeadSelector) deadletter.Store {
	matching := func(match func(httpapi.DeadFile) bool) func(outbox.Dead) bool {
		return func(d outbox.Dead) bool { return match(deadFile(r, d)) }
	}
	return deadletter.Store{
		Name: r.name,
		Each: func(ctx context.Context, visit func(spool.ID, httpapi.DeadFile) error) error {
			return r.outbox.DeadLetters().Each(ctx, selects, func(d outbox.Dead) error { return visit(d.ID, deadFile(r, d)) })
		},
		Retry: func(ctx context.Context, match func(httpapi.DeadFile) bool) error {
			_, err := r.uploader.Retry(ctx, selects, matching(match))
			if errors.Is(err, outbox.ErrDiffers) { // another request would fail too
				return httpapi.Problemf(httpapi.ErrConflict, "%v", err)
			}
			return err
		},
		Remove: func(ctx context.Context, match func(httpapi.DeadFile) bool) error {
			_, err := r.outbox.DeadLetters().Remove(ctx, selects, matching(match))
			return err
		},
	}
}

func deadFile(r *role, d outbox.Dead) httpapi.DeadFile {
	return httpapi.DeadFile{
		ID: d.ID.String(), Spool: r.name, Name: d.Name, Size: d.Size,
		Code: d.Reason.Code, Reason: d.Reason.Reason, Collector: d.Reason.Collector, Cluster: d.Reason.Cluster,
		Delivered: d.Reason.Delivered, Owed: d.Reason.Pending, Attempts: d.Reason.Attempts, At: d.Reason.At,
	}
}
