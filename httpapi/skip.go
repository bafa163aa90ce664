package httpapi

import (
	"context"
	"net/http"
)

// QueueSkip is a request to make the first file of an ordered queue a dead letter, so that the later
// files are sent without it.
type QueueSkip struct {
	Spool string `json:"spool,omitempty"` // the outbox; optional if the node has only one
	Queue string `json:"queue"`
	// Name is the name that the first file must have. If it is empty, the first file is skipped only if
	// it blocks the queue.
	Name   string `json:"name,omitempty"`
	DryRun bool   `json:"dry_run,omitempty"` // return the file without skipping it
}

// QueueSkipped describes the file that was skipped, or would be in a dry run.
type QueueSkipped struct {
	Name   string `json:"name"`
	ID     string `json:"id"`               // the id of the dead letter
	Reason string `json:"reason,omitempty"` // the file's last failure
}

func (a *admin) skipInQueue(w http.ResponseWriter, r *http.Request) error {
	var s QueueSkip
	if err := readBody(r, &s); err != nil {
		return err
	}
	if err := (QueueChange{Queue: s.Queue}).Check(); err != nil {
		return err
	}
	skipped, err := a.cfg.Node.SkipInQueue(r.Context(), s)
	if err != nil {
		return err
	}
	if !s.DryRun {
		a.cfg.Logger.Info("queue changed by request", "change", "first file skipped", "outbox", s.Spool, "queue", s.Queue,
			"item", skipped.ID, "name", skipped.Name, "peer", r.RemoteAddr)
	}
	return writeJSON(w, skipped)
}

// SkipInQueue makes the first file of an ordered queue a dead letter. It returns ErrNotFound if there
// is no such queue, and ErrConflict if the queue is not ordered or has another file in front.
func (c *Client) SkipInQueue(ctx context.Context, skip QueueSkip) (QueueSkipped, error) {
	return post[QueueSkipped](ctx, c, "/v1/queues/skip", skip)
}
