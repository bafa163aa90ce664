package sending

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Reloaded describes what a reload could not do.
type Reloaded struct {
	Left    []message.Text   // files that stay in removed outboxes
	Failed  []health.Failure // failures that need an operator
	Retried []message.Text   // outboxes that are not open, which Check retries
}

// Reload applies a new list of outboxes. New rules and filters apply in place. An outbox with other
// changed settings is closed and reopened. A new outbox that cannot be opened stays pending.
//
// Reload calls the function "between" after all removed or changed outboxes are closed and before
// any is opened.
func (o *Outboxes) Reload(next []config.Uploader, between func()) (done Reloaded) {
	o.changing.Lock()
	defer o.changing.Unlock()
	o.recordAllOpen()
	was := o.Configuration()
	isOld := func(c config.Uploader) bool { return indexOf(was, c.Spool) >= 0 }
	o.routing.Lock() // route must not see the new names without their pauses
	if err := o.pauses.rename(newNames(was, next)); err != nil {
		done.Failed = append(done.Failed, health.Failure{Cause: "pauses", Reason: message.Format("cannot keep the pauses of renamed outboxes (%v); pause them again", err)})
	}
	o.locked(func() {
		o.cfg = slices.DeleteFunc(slices.Clone(next), func(c config.Uploader) bool { return !isOld(c) })
	})
	o.routing.Unlock()
	for _, r := range o.all() {
		if indexOf(next, r.cfg.Spool) < 0 {
			done.Left = append(done.Left, o.drop(r)...)
		}
	}
	changed := slices.DeleteFunc(slices.Clone(next), func(c config.Uploader) bool {
		i := indexOf(was, c.Spool)
		return i < 0 || c.SameButRules(was[i])
	})
	for _, c := range changed {
		o.closeChanged(c)
	}
	between()
	o.locked(func() { o.cfg = slices.Clone(next) })
	_ = o.openPending(diskguard.ReloadWait) // Statuses reports the errors
	for _, c := range changed {
		done.Retried = append(done.Retried, o.reopen(c)...)
	}
	o.route()
	o.saveFormers()
	o.checkClosed()
	for _, s := range o.pendingStatuses() {
		done.Retried = append(done.Retried, message.Format("cannot open outbox %s: %s; %s",
			message.OutboxDir(s.Path), s.Issues[0].ReasonText().Within(s.Path), s.Issues[0].RemedyText()))
	}
	return done
}

func indexOf(all []config.Uploader, spool string) int {
	return slices.IndexFunc(all, func(c config.Uploader) bool { return c.Spool == spool })
}

// newNames maps the old names of renamed outboxes to their new names.
func newNames(was, next []config.Uploader) map[string]string {
	names := map[string]string{}
	for _, c := range next {
		if i := indexOf(was, c.Spool); i >= 0 && was[i].Name != c.Name {
			names[was[i].Name] = c.Name
		}
	}
	return names
}

// drop closes an outbox that was removed from the configuration, and describes any files left in it.
func (o *Outboxes) drop(r *role) []message.Text {
	o.rescans.Remove(o.scans[r.cfg.Spool])
	delete(o.scans, r.cfg.Spool)
	path := r.path()
	r.copying.stop()
	ctx, cancel := context.WithTimeout(o.life, diskguard.ReloadWait)
	defer cancel()
	if err := r.uploader.Close(ctx); err != nil {
		r.log.Warn("cannot close the outbox cleanly", "err", err)
	}
	st, _ := r.stats()
	if r.former {
		o.postpone(r)
	} else {
		o.closeAndRemove(r)
	}
	var warnings []message.Text
	if files := st.Unclaimed + st.Claimed + st.Dead - countIntended(st); files > 0 {
		r.log.Warn("outbox was removed from the configuration but still has unsent files", "path", path, "files", files)
		warnings = append(warnings, message.Format("unsent files that stay in %s until it is configured as an outbox again: %d", cmp.Or(r.cfg.Copy, path), files))
	}
	if st.Retained > 0 {
		r.log.Warn("outbox was removed from the configuration but still retains files", "path", path, "files", st.Retained)
		warnings = append(warnings, message.Format("delivered and not processed files that stay in %s until it is configured as an outbox again: %d", path, st.Retained))
	}
	return warnings
}

// closeChanged closes an outbox whose settings have changed.
func (o *Outboxes) closeChanged(c config.Uploader) {
	r := o.at(c.Spool)
	if r == nil {
		return
	}
	ctx, cancel := context.WithTimeout(o.life, diskguard.ReloadWait)
	defer cancel()
	if err := errors.Join(r.Close(ctx), o.schedule(c)); err != nil {
		r.log.Warn("cannot close the outbox cleanly", "err", err)
	}
}

// reopen opens an outbox that closeChanged has closed. It returns a description of any failure, and
// Check retries.
func (o *Outboxes) reopen(c config.Uploader) (failed []message.Text) {
	r := o.at(c.Spool)
	if r == nil {
		return nil
	}
	next, err := o.openMounted(c)
	if err != nil {
		r.setAway(fmt.Errorf("cannot open the outbox with its new settings: %w", err))
		return []message.Text{message.Format("cannot open outbox %s with its new settings: %s; the node keeps retrying",
			message.OutboxDir(c.Spool), message.OfError(err).Within(c.Spool))}
	}
	o.replace(r, next, nil)
	return nil
}
