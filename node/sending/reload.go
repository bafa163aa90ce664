package sending

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Reloaded describes what a reload could not do.
type Reloaded struct {
	Left    []message.Text   // files that stay in removed outboxes, or are still moving
	Failed  []health.Failure // failures that need an operator
	Retried []message.Text   // outboxes that are not open, which Check retries
}

// droppedOutbox is an outbox that a reload has removed, with the warnings that apply if its files stay there.
type droppedOutbox struct {
	dir      *outboxDir
	warnings []message.Text
}

// Reload applies a new list of outboxes. New rules and filters apply in place. An outbox with other
// changed settings is closed and reopened. A new outbox that cannot be opened stays pending.
//
// Reload calls the function "between" after all removed or changed outboxes are closed and before
// any is opened.
func (o *Outboxes) Reload(next []config.Uploader, between func()) (done Reloaded) {
	o.changing.Lock()
	defer o.changing.Unlock()
	was := o.Configuration()
	isOld := func(c config.Uploader) bool { return indexOf(was, c.Spool) >= 0 }
	kept := slices.DeleteFunc(slices.Clone(next), func(c config.Uploader) bool { return !isOld(c) })
	if err := o.Router.reconfigure(kept, newNames(was, next)); err != nil {
		done.Failed = append(done.Failed, health.Failure{Cause: "pauses", Reason: message.Format("cannot keep the pauses of renamed outboxes (%v); pause them again", err)})
	}
	var dropped []droppedOutbox
	for _, d := range o.dirs.in() {
		if indexOf(next, d.configuredPath) < 0 {
			dropped = append(dropped, droppedOutbox{dir: d, warnings: o.drop(d, isMoving(d.cfg, next))})
		}
	}
	changed := slices.DeleteFunc(slices.Clone(next), func(c config.Uploader) bool {
		i := indexOf(was, c.Spool)
		return i < 0 || c.SameButRules(was[i])
	})
	var reopening []*outboxDir
	for _, c := range changed {
		if d := o.dirs.currentAt(c.Spool); d != nil && d.role != nil {
			d.role.closeWithin(o.life, diskguard.ReloadWait)
			o.schedule(d, c)
			reopening = append(reopening, d)
		}
	}
	between()
	o.followCopies(spoolsOf(was), next)
	o.dirs.setConfiguration(slices.Clone(next))
	for _, d := range o.dirs.in(stateDraining) {
		if o.dirs.isReusedFormer(d) {
			o.postpone(d)
		}
	}
	_ = o.openPending(diskguard.ReloadWait) // Statuses reports the errors
	for _, d := range reopening {
		done.Retried = append(done.Retried, o.reopen(d)...)
	}
	o.Router.route()
	o.dirs.survey()
	for _, d := range dropped {
		if hasMoved := d.dir.record.Copy != "" && d.dir.left.isEnded; !hasMoved {
			done.Left = append(done.Left, d.warnings...)
		}
	}
	for _, d := range o.dirs.in(statePending) {
		if d.isMovingIn() {
			done.Left = append(done.Left, message.Format("the staging area of %s is still moving to %s; copying continues afterwards", d.cfg.Copy, d.configuredPath))
			continue
		}
		s := d.pendingStatus()
		if d.awaitsCopiedDir() {
			done.Left = append(done.Left, message.Format("%s; %s", s.Issues[0].ReasonText(), s.Issues[0].RemedyText()))
			continue
		}
		done.Retried = append(done.Retried, message.Format("cannot open outbox %s: %s; %s",
			message.OutboxDir(s.Path), s.Issues[0].ReasonText().Within(s.Path), s.Issues[0].RemedyText()))
	}
	return done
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
func (o *Outboxes) drop(d *outboxDir, filesFollow bool) []message.Text {
	o.rescans.Remove(d.rescans)
	r := d.role
	if r == nil {
		return nil
	}
	path := r.path()
	r.copying.stop()
	ctx, cancel := context.WithTimeout(o.life, diskguard.ReloadWait)
	defer cancel()
	if err := r.uploader.Close(ctx); err != nil {
		r.log.Warn("cannot close the outbox cleanly", "err", err)
	}
	st, _ := r.stats()
	files := st.Unclaimed + st.Claimed + st.Dead - countIntended(st)
	if d.state == stateDraining {
		o.postpone(d)
	} else {
		o.dirs.setHadFiles(d, files+st.Retained > 0) // the first count may fail
		o.dirs.enter(d, stateClosed, nil, nil)
		r.closeWithin(o.life, replacedCloseTime)
	}
	if filesFollow {
		return nil
	}
	var warnings []message.Text
	if files > 0 {
		r.log.Warn("outbox was removed from the configuration but still has unsent files", "path", path, "files", files)
		warnings = append(warnings, message.Format("unsent files that stay in %s until it is configured as an outbox again: %d", cmp.Or(r.cfg.Copy, path), files))
	}
	if st.Retained > 0 {
		r.log.Warn("outbox was removed from the configuration but still retains files", "path", path, "files", st.Retained)
		warnings = append(warnings, message.Format("delivered and not processed files that stay in %s until it is configured as an outbox again: %d", path, st.Retained))
	}
	return warnings
}

// reopen opens an outbox that was closed for its new settings. It returns a description of any failure, and
// Check retries.
func (o *Outboxes) reopen(d *outboxDir) (failed []message.Text) {
	next, err := o.opener.openMounted(o.life, d.cfg)
	if err != nil {
		o.dirs.enter(d, stateAway, d.role, fmt.Errorf("cannot open the outbox with its new settings: %w", err))
		return []message.Text{message.Format("cannot open outbox %s with its new settings: %s; the node keeps retrying",
			message.OutboxDir(d.configuredPath), message.OfError(err).Within(d.configuredPath))}
	}
	o.run(d, stateOpen, next)
	return nil
}
