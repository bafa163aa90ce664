package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
)

// changeTime limits how long requests in flight may delay a reload. Canceled transfers resume later.
const changeTime = 5 * time.Second

// configuration returns the current configuration of all outboxes.
func (o *outboxes) configuration() []config.Uploader {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.cfg)
}

// reload applies a new list of outboxes. New rules and filters apply in place. An outbox with other
// changed settings is closed and reopened. A new outbox that cannot be opened stays pending.
//
// between is called after all removed or changed outboxes are closed and before any is opened.
func (o *outboxes) reload(next []config.Uploader, between func()) (done reloadedRoles) {
	o.changing.Lock()
	defer o.changing.Unlock()
	was := o.configuration()
	isOld := func(c config.Uploader) bool { return indexOf(was, c.Spool) >= 0 }
	o.routing.Lock() // route must not see the new names without their pauses
	if err := o.pauses.rename(newNames(was, next)); err != nil {
		done.failed = append(done.failed, fmt.Sprintf("outboxes with new names do not stay paused, pause them again: %v", err))
	}
	o.change(func() {
		o.cfg = slices.DeleteFunc(slices.Clone(next), func(c config.Uploader) bool { return !isOld(c) })
	})
	o.routing.Unlock()
	for _, r := range o.all() {
		if indexOf(next, r.cfg.Spool) < 0 {
			done.left = append(done.left, o.drop(r)...)
		}
	}
	changed := slices.DeleteFunc(slices.Clone(next), func(c config.Uploader) bool {
		i := indexOf(was, c.Spool)
		return i < 0 || c.SameButRules(was[i])
	})
	for _, c := range changed {
		o.closeFor(c)
	}
	between()
	o.change(func() { o.cfg = slices.Clone(next) })
	_ = o.openPending(changeTime) // reportPending has the errors
	for _, c := range changed {
		done.tried = append(done.tried, o.reopen(c)...)
	}
	o.route()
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
func (o *outboxes) drop(r *uploaderRole) []string {
	o.rescans.Remove(o.scans[r.cfg.Spool])
	delete(o.scans, r.cfg.Spool)
	path := r.path()
	ctx, cancel := context.WithTimeout(o.life, changeTime)
	defer cancel()
	if err := r.uploader.Close(ctx); err != nil {
		r.log.Warn("outbox is not closed well", "err", err)
	}
	st := r.outbox.Stats()
	if r.former {
		o.putOff(r)
	} else {
		o.dropFormer(r)
	}
	files := st.Ahead + st.Claimed + st.Dead - meantToStay(st)
	if files <= 0 {
		return nil
	}
	r.log.Warn("outbox is not in the configuration any more, and files wait there", "path", path, "files", files)
	return []string{fmt.Sprintf("files that wait in %s stay there, and nobody sends them until it is an outbox again: %d", path, files)}
}

// at returns the role of the outbox at path, or nil.
func (o *outboxes) at(path string) *uploaderRole {
	for _, r := range o.all() {
		if !r.former && r.cfg.Spool == path {
			return r
		}
	}
	return nil
}

// closeFor closes an outbox whose settings have changed.
func (o *outboxes) closeFor(c config.Uploader) {
	r := o.at(c.Spool)
	if r == nil {
		return
	}
	ctx, cancel := context.WithTimeout(o.life, changeTime)
	defer cancel()
	if err := errors.Join(r.Close(ctx), o.schedule(c)); err != nil {
		r.log.Warn("outbox is not closed well", "err", err)
	}
}

// reopen opens an outbox that closeFor has closed. It returns a description of any failure, and
// follow retries.
func (o *outboxes) reopen(c config.Uploader) (failed []string) {
	r := o.at(c.Spool)
	if r == nil {
		return nil
	}
	next, err := o.openMounted(c)
	if err != nil {
		r.setAway(fmt.Errorf("it can't be opened with its new settings: %w", err))
		return []string{fmt.Sprintf("outbox %s can't be opened with its new settings, and is tried again by itself: %v", c.Spool, err)}
	}
	o.replace(r, next, nil)
	return nil
}
