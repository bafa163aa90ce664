package sending

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/history/deadletter"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// Handlers returns the handlers of the admin API that change outboxes, or list their jobs.
func (o *Outboxes) Handlers() admin.Handlers {
	return admin.Handlers{
		"GET /v1/jobs":             o.serveJobs,
		"POST /v1/queues/move":     o.serveMove,
		"POST /v1/queues/drop":     o.serveDrop,
		"POST /v1/queues/skip":     o.serveSkip,
		"POST /v1/queues/withdraw": o.serveWithdraw,
		"POST /v1/pause":           o.Router.servePause,
		"POST /v1/resume":          o.Router.serveResume,
		"POST /v1/wait":            o.serveWait,
		"POST /v1/resend":          o.serveResend,
	}
}

// serveMove moves the files of a queue to another queue, or routes them again.
func (o *Outboxes) serveMove(w http.ResponseWriter, r *admin.Request) error {
	return o.changeQueue(w, r, "queued files moved", func(u *delivery.Uploader, c httpapi.QueueChange) (delivery.Changed, error) {
		if c.DryRun {
			return u.CountMove(r.Context(), c.Queue, c.To)
		}
		return u.Move(r.Context(), c.Queue, c.To, c.Before)
	})
}

// serveDrop deletes the files of a queue.
func (o *Outboxes) serveDrop(w http.ResponseWriter, r *admin.Request) error {
	return o.changeQueue(w, r, "queued files dropped", func(u *delivery.Uploader, c httpapi.QueueChange) (delivery.Changed, error) {
		switch {
		case c.To != "":
			return delivery.Changed{}, httpapi.Problemf(httpapi.ErrInvalid, "the field to applies only to a move, not to a drop")
		case c.DryRun:
			return u.Count(r.Context(), c.Queue)
		}
		return u.Drop(r.Context(), c.Queue, c.Before)
	})
}

// changeQueue serves a move or a drop. It has no timeout. The counted changes are durable when it responds.
func (o *Outboxes) changeQueue(
	w http.ResponseWriter,
	r *admin.Request,
	action string,
	change func(*delivery.Uploader, httpapi.QueueChange) (delivery.Changed, error),
) error {
	var c httpapi.QueueChange
	if err := r.Decode(&c); err != nil {
		return err
	}
	if err := c.Check(); err != nil {
		return err
	}
	if now := time.Now().UTC(); c.Before.IsZero() || c.Before.After(now) {
		c.Before = now
	}
	box, err := o.outboxOf(c.Spool)
	if err != nil {
		return err
	}
	done, err := change(box.uploader, c)
	if err != nil {
		return queueProblem(err)
	}
	if !c.DryRun {
		r.ChangeLog().Info("queue changed by request",
			"change", action, "outbox", c.Spool, "queue", c.Queue, "to", c.To, "files", done.Files, "left", done.Left,
			"delivered", done.Delivered)
	}
	return admin.WriteJSON(w, httpapi.QueueChanged{
		Files:      done.Files,
		Left:       done.Left,
		Delivered:  done.Delivered,
		AtStandIns: done.AtStandIns,
		Time:       c.Before,
	})
}

// serveSkip makes the first file of an ordered queue a dead letter.
func (o *Outboxes) serveSkip(w http.ResponseWriter, r *admin.Request) error {
	var s httpapi.QueueSkip
	if err := r.Decode(&s); err != nil {
		return err
	}
	if err := (httpapi.QueueChange{Queue: s.Queue}).Check(); err != nil {
		return err
	}
	box, err := o.outboxOf(s.Spool)
	if err != nil {
		return err
	}
	skipped, err := box.uploader.Skip(r.Context(), s.Queue, s.Name, s.DryRun)
	if err != nil {
		return queueProblem(err)
	}
	if !s.DryRun {
		r.ChangeLog().Info("queue changed by request", "change", "first file skipped",
			"outbox", s.Spool, "queue", s.Queue, "item", skipped.ID.String(), "name", skipped.Name)
	}
	return admin.WriteJSON(w, httpapi.QueueSkipped{Name: skipped.Name, ID: skipped.ID.String(), Reason: skipped.Reason})
}

// queueProblem gives the error of an operation on a queue its code in the admin API.
func queueProblem(err error) error {
	switch {
	case errors.Is(err, delivery.ErrNoQueue):
		return fmt.Errorf("%w: %w", httpapi.ErrNotFound, err)
	case errors.Is(err, delivery.ErrTarget):
		return fmt.Errorf("%w: %w", httpapi.ErrInvalid, err)
	case errors.Is(err, delivery.ErrNotSkipped):
		return fmt.Errorf("%w: %w", httpapi.ErrConflict, err)
	}
	return httpapi.OrUnavailable(err)
}

// outboxOf returns the outbox with the given name, or the only outbox if name is empty.
func (o *Outboxes) outboxOf(name string) (*role, error) {
	roles := o.dirs.roles()
	for _, r := range roles {
		isImplied := name == "" && len(roles) == 1
		if r.name == name || isImplied {
			return r, nil
		}
	}
	if name == "" {
		return nil, fmt.Errorf("%w: the node has %d outboxes; specify one", httpapi.ErrInvalid, len(roles))
	}
	return nil, unknownOutbox(name)
}

// unknownOutbox returns the error for a name that no outbox has.
func unknownOutbox(name string) error {
	return message.Errorf("%w: the node has no outbox named %s; %s lists the names", httpapi.ErrNotFound, name, message.Run("spools"))
}

// DeadLetters implements deadletter.Source.
func (o *Outboxes) DeadLetters(selects outbox.DeadSelector) (stores []deadletter.Store) {
	for _, r := range o.dirs.roles() {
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
		ID:        d.ID.String(),
		Spool:     r.name,
		Name:      d.Name,
		Size:      d.Size,
		Code:      d.Reason.Code,
		Reason:    d.Reason.Reason,
		Collector: d.Reason.Collector,
		Cluster:   d.Reason.Cluster,
		Delivered: d.Reason.Delivered,
		Owed:      d.Reason.Pending,
		Attempts:  d.Reason.Attempts,
		At:        d.Reason.At,
	}
}
