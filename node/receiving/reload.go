package receiving

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// CloseRemoved closes the inboxes that were removed or changed. was and next are the old and the
// new configuration. It returns the inboxes that stay open, the ids of the collectors that no
// longer have an inbox, and descriptions of the failures.
func (in *Inboxes) CloseRemoved(
	ctx context.Context, was, next []config.Collector,
) (stay []config.Collector, orphans []fsm.CollectorID, failed []health.Failure) {
	in.SaveLedgers() // a moved inbox needs the records of its former directory
	for _, c := range was {
		if slices.Contains(next, c) {
			stay = append(stay, c)
			continue
		}
		id, err := in.drop(ctx, c)
		if err != nil {
			stay = append(stay, c)
			failed = append(failed, in.logFailure(c, "closed", err))
		} else if id != "" && !slices.ContainsFunc(next, func(one config.Collector) bool { return one.Spool == c.Spool || one.ID == id }) {
			orphans = append(orphans, id)
		}
	}
	return stay, orphans, failed
}

// OpenAdded opens the new and changed inboxes. Those are the entries of next that are missing from
// current. It returns current with the opened inboxes appended, and descriptions of the failures.
func (in *Inboxes) OpenAdded(ctx context.Context, current, next []config.Collector) (_ []config.Collector, failed []health.Failure) {
	for _, c := range next {
		if hasPath(current, c.Spool) {
			continue
		}
		if slices.ContainsFunc(current, func(one config.Collector) bool { return one.Cluster == c.Cluster && !hasPath(next, one.Spool) }) {
			failed = append(failed, in.logFailure(c, "opened", errPredecessorOpen))
			continue
		}
		if err := in.cfg.Network.AddLater(ctx, c); err != nil {
			failed = append(failed, in.logFailure(c, "opened", err))
			continue
		}
		current = append(current, c)
	}
	return current, failed
}

// errPredecessorOpen keeps a moved inbox from getting a new collector.
var errPredecessorOpen = errors.New("a removed inbox of its cluster is still open")

func hasPath(all []config.Collector, path string) bool {
	return slices.ContainsFunc(all, func(c config.Collector) bool { return c.Spool == path })
}

// RetryUnopened retries the inboxes that are not open and describes the remaining failures. A new
// collector opens its inbox when the network has assigned its port, so the call waits for that.
func (in *Inboxes) RetryUnopened(want []config.Collector) (lines []message.Text) {
	deadline := time.Now().Add(diskguard.ReloadWait)
	for _, c := range want {
		r := in.awaitRole(c.Spool, deadline)
		if r == nil {
			lines = append(lines, message.Format("inbox %s is not open yet: %s", message.InboxDir(c.Spool), in.notListeningReason(c.Spool)))
			continue
		}
		if r.stopReason() != "" {
			in.checkOne(r, diskguard.CheckWait)
		}
		if r.stopReason() == "" {
			continue
		}
		if issues := r.blockers(); len(issues) > 0 {
			lines = append(lines, message.Format("cannot open inbox %s: %s; %s",
				message.InboxDir(c.Spool), issues[0].ReasonText().Within(c.Spool), issues[0].RemedyText()))
		}
	}
	return lines
}

// awaitRole returns the collector of the inbox at path, or nil if it is not listening by the deadline.
func (in *Inboxes) awaitRole(path string, deadline time.Time) *role {
	for {
		in.mu.Lock()
		roles, added := in.roles, in.added
		in.mu.Unlock()
		if i := slices.IndexFunc(roles, func(r *role) bool { return r.cfg.Spool == path }); i >= 0 {
			return roles[i]
		}
		if !diskguard.ClosedBy(added, deadline) {
			return nil
		}
	}
}

// notListeningReason returns why the collector of the inbox at path is not listening.
func (in *Inboxes) notListeningReason(path string) message.Text {
	for _, r := range in.cfg.Network.Registrations() {
		if r.Spool == path && !r.OK() {
			return r.ReasonText()
		}
	}
	return message.OfError(diskguard.ErrOpening)
}

// drop closes an inbox and returns the id of its collector, or "" if it was not open. Requests in
// flight get diskguard.ReloadWait to finish.
func (in *Inboxes) drop(ctx context.Context, c config.Collector) (id fsm.CollectorID, err error) {
	ctx, cancel := context.WithTimeout(ctx, diskguard.ReloadWait)
	defer cancel()
	if err := in.cfg.Network.Drop(ctx, c.Spool); err != nil {
		return "", err
	}
	for _, r := range in.all() {
		if r.cfg.Spool != c.Spool {
			continue
		}
		if err := in.remove(ctx, r); err != nil { // the inbox is closed anyway, and senders retry aborted requests
			in.log.Warn("cannot close the inbox cleanly", "path", c.Spool, "err", err)
		}
		id = r.cfg.ID
		in.log.Info("inbox closed; senders keep the files for its collector queued", "path", c.Spool, "collector", r.cfg.ID)
	}
	return id, nil
}

func (in *Inboxes) logFailure(c config.Collector, wanted string, err error) health.Failure {
	in.log.Error("cannot apply the configuration to an inbox", "path", c.Spool, "wanted", wanted, "err", err)
	return health.Failure{
		Cause:  "inbox " + c.Spool,
		Reason: message.Format("inbox %s cannot be %s: %v", message.InboxDir(c.Spool), wanted, err),
	}
}
