package sending

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

const (
	// removeTime is how long another program may take to remove an outbox recursively.
	removeTime = time.Second
	// replacedCloseTime limits how long closing a removed outbox delays its replacement.
	replacedCloseTime = 2 * time.Second
)

// Moved returns a channel that receives a value when an outbox may have been replaced. The caller
// should then call Check soon.
func (o *Outboxes) Moved() <-chan struct{} { return o.moved }

// signal requests a Check.
func (o *Outboxes) signal() {
	select {
	case o.moved <- struct{}{}:
	default:
	}
}

// Check detects outboxes whose directories were replaced, and switches to the new directories. It
// also opens pending and former outboxes, counts the files of closed ones, and samples free space. An outbox whose disk
// hangs delays only the first call that finds it hung, by diskguard.CheckWait.
func (o *Outboxes) Check() {
	o.changing.Lock()
	defer o.changing.Unlock()
	for _, r := range o.all() {
		switch {
		case !r.responds(o.mounts.Host()):
		case !slices.Contains(o.all(), r): // closed while an earlier role was handled
		case r.former:
			o.checkFormer(r)
		case r.hostErr != nil:
			o.suspend(r, r.hostErr)
		default:
			o.checkOne(r)
		}
	}
	_ = o.openPending(diskguard.CheckWait) // Statuses reports the errors
	o.openFormers()
	o.saveFormers()
	o.checkClosed()
	o.checkStrays()
}

// checkOne opens the directory at an outbox's path if it was replaced. The previous directory is
// drained alongside it.
func (o *Outboxes) checkOne(r *role) {
	err := r.outbox.CheckLocation()
	if err != nil {
		cfg, _ := o.configured(r.cfg.Spool)
		if unmounted := o.checkMounts(cfg); unmounted != nil {
			r.setAway(unmounted)
			return
		}
	}
	if !errors.Is(err, outbox.ErrRemoved) {
		r.removed = time.Time{}
	} else if r.removed.IsZero() {
		r.removed = time.Now()
	}
	switch {
	case !r.removed.IsZero() && time.Since(r.removed) < removeTime && r.outbox.IsAt(r.cfg.Spool):
		// Another program may still be removing the outbox recursively. Recreating the outbox's
		// directories now would make that removal fail.
	case errors.Is(err, outbox.ErrMoved):
		if next := o.openInPlace(r, err); next != nil {
			o.replace(r, next, o.formerRole(r.cfg, r))
		}
	case errors.Is(err, outbox.ErrRemoved), errors.Is(err, spool.ErrClosed):
		closeErr := o.closeSoon(r)
		if next := o.openInPlace(r, errors.Join(err, closeErr)); next != nil {
			o.replace(r, next, nil)
		}
	default:
		r.setAway(err)
	}
}

// openInPlace opens the directory now at an outbox's path. It returns nil if that is not usable yet.
func (o *Outboxes) openInPlace(r *role, cause error) *role {
	o.releasePath(r)
	cfg, _ := o.configured(r.cfg.Spool)
	next, err := o.openMounted(cfg)
	if err != nil {
		r.setAway(fmt.Errorf("cannot use the directory that is now at the outbox's path: %w", err))
		return nil
	}
	r.log.Info("outbox was replaced; switched to the new directory", "why", cause)
	return next
}

// releasePath closes any other role whose directory is now at r's path. That happens when a link is
// switched back or two outboxes swap directories.
func (o *Outboxes) releasePath(r *role) {
	for _, other := range o.all() {
		if other == r || !other.outbox.IsAt(r.cfg.Spool) || !other.former && !errors.Is(other.outbox.CheckLocation(), outbox.ErrMoved) {
			continue
		}
		if other.former {
			o.replace(other, nil, nil)
		} else {
			other.setAway(fmt.Errorf("its directory was moved to %s", r.cfg.Spool)) // Check reopens it in its turn
		}
		o.closeOrWarn(other)
	}
}

// closeSoon closes a role with a timeout of replacedCloseTime.
func (o *Outboxes) closeSoon(r *role) error {
	ctx, cancel := context.WithTimeout(o.life, replacedCloseTime)
	defer cancel()
	return r.Close(ctx)
}

// replace removes the role "old" from o.roles. If replacement is not nil, it takes that position.
// If former is not nil, it is appended; it is the role that drains the outbox's previous directory.
func (o *Outboxes) replace(old, replacement, former *role) {
	o.locked(func() {
		roles := slices.Clone(o.roles)
		at := slices.Index(roles, old)
		if replacement != nil {
			roles[at] = replacement
		} else {
			roles = slices.Delete(roles, at, at+1)
		}
		if former != nil {
			roles = append(roles, former)
		}
		o.roles = roles
	})
	o.route() // the table may have changed since the role was opened
}
