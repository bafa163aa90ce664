package sending

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// This file has the transitions that open or close a role. They run under Outboxes.changing.

const (
	// MaxFormer is the maximum number of former outboxes that are drained at the same time.
	MaxFormer = 16
	// formerTime is the minimum time for which a former outbox stays open, even if it is empty. A
	// producer may not have noticed the move yet.
	formerTime = 5 * time.Second
	// removeTime is how long another program may take to remove an outbox recursively.
	removeTime = time.Second
	// replacedCloseTime limits how long closing a removed outbox delays its replacement.
	replacedCloseTime = 2 * time.Second
)

// Moved returns a channel that receives a value when an outbox may have been replaced. The caller
// should then call Check soon.
func (o *Outboxes) Moved() <-chan struct{} { return o.moved }

// checkSoon requests a Check.
func (o *Outboxes) checkSoon() { await.Signal(o.moved) }

// Check detects outboxes whose directories were replaced, and switches to the new directories. It
// also opens pending and former outboxes, counts the files of closed ones, and samples free space. An outbox whose disk
// hangs delays only the first call that finds it hung, by diskguard.CheckWait.
func (o *Outboxes) Check() {
	o.changing.Lock()
	defer o.changing.Unlock()
	for _, d := range o.dirs.in() {
		r := d.role // the check of an earlier directory may have closed it
		switch {
		case r == nil || !r.responds(o.node.Mounts.Host()):
		case r.mustReopen.Load():
			o.closeToReopen(d)
		case d.state == stateDraining:
			o.checkDraining(d)
		case r.hostErr != nil:
			o.dirs.enter(d, statePending, nil, r.hostErr)
			r.closeWithin(o.life, replacedCloseTime)
		default:
			o.checkLocation(d)
		}
	}
	_ = o.openPending(diskguard.CheckWait) // Statuses reports the errors
	o.openWaiting()
	o.dirs.survey()
}

// closeToReopen closes the role of a directory, which the current check then opens again.
func (o *Outboxes) closeToReopen(d *outboxDir) {
	if d.state == stateDraining {
		o.postpone(d)
		return
	}
	r := d.role
	o.dirs.enter(d, statePending, nil, diskguard.ErrOpening)
	r.closeWithin(o.life, replacedCloseTime)
}

// run gives a directory a role that has just been opened.
func (o *Outboxes) run(d *outboxDir, next state, r *role) {
	o.dirs.enter(d, next, r, nil)
	o.Router.route() // the table may have changed since the role was opened
}

// attempt is one attempt to open an outbox. role and err are valid when done is closed.
type attempt struct {
	cfg      config.Uploader
	deadline time.Time // when the node stops waiting for it
	isMove   bool      // it begins with the move of a staging area
	done     chan struct{}
	role     *role
	err      error
}

// openPending tries to open every configured outbox that is not open, and waits at most timeout.
// It returns the errors of the outboxes that stay pending.
func (o *Outboxes) openPending(timeout time.Duration) error {
	o.dirs.followConfiguration()
	for _, d := range o.dirs.in(statePending, stateClosed) {
		o.collect(d)
	}
	pending := o.dirs.in(statePending)
	for _, d := range pending {
		if d.attempt == nil {
			o.beginAttempt(d, timeout)
		}
	}
	var errs []error
	for _, d := range pending {
		diskguard.ClosedBy(d.attempt.done, d.attempt.deadline)
		o.collect(d)
		errs = append(errs, d.cause)
	}
	return errors.Join(errs...)
}

// beginAttempt starts to open a pending directory.
func (o *Outboxes) beginAttempt(d *outboxDir, timeout time.Duration) {
	monitor := d.opening
	a := &attempt{cfg: d.cfg, deadline: time.Now().Add(timeout)}
	former := o.dirs.formerStaging(d.cfg)
	a.isMove = len(former) > 0
	if !a.isMove && errors.Is(d.cause, diskguard.ErrOpening) && o.opener.mayHaveNewPath(d.cfg) {
		o.dirs.enter(d, statePending, nil, errComparing)
	}
	a.done = diskguard.Background(func() {
		a.err = o.opener.moveStaging(o.life, a.cfg, former, monitor) // it may take longer than one operation may
		if a.err != nil {
			return
		}
		a.err = monitor.Run(func() (err error) {
			a.role, err = o.opener.openMounted(o.life, a.cfg)
			return err
		})
		if a.err == nil && time.Now().After(a.deadline) {
			o.checkSoon() // openPending has stopped waiting for the result
		}
	})
	d.attempt = a
}

// collect applies the result of a directory's finished attempt, if any.
func (o *Outboxes) collect(d *outboxDir) {
	a := d.attempt
	if a == nil || !diskguard.ClosedBy(a.done, time.Now()) {
		return
	}
	d.attempt = nil
	switch {
	case a.err != nil:
		o.dirs.enter(d, d.state, nil, a.err)
	case d.state == statePending && d.cfg.SameButRules(a.cfg):
		a.role.log.Info("uploading", "path", d.cfg.Dir())
		o.run(d, stateOpen, a.role)
		o.dirs.findPrevious(d)
		o.schedule(d, d.cfg)
	default: // a reload has changed or removed the outbox meanwhile
		a.role.closeWithin(o.life, replacedCloseTime)
	}
}

// checkLocation decides whether an outbox is open or away. If its directory was replaced, it opens the new one and
// drains the previous one alongside it.
func (o *Outboxes) checkLocation(d *outboxDir) {
	r := d.role
	err := r.outbox.CheckLocation()
	if err != nil {
		if unmounted := o.opener.checkMounts(d.cfg); unmounted != nil {
			o.dirs.enter(d, stateAway, r, unmounted)
			return
		}
	}
	isRemoved := errors.Is(err, outbox.ErrRemoved)
	if !isRemoved {
		d.removed = time.Time{}
	} else if d.removed.IsZero() {
		d.removed = time.Now()
	}
	switch {
	case err == nil:
		o.dirs.enter(d, stateOpen, r, nil)
	case isRemoved && time.Since(d.removed) < removeTime && r.outbox.IsAt(d.configuredPath):
		// Another program may still be removing the outbox recursively. Recreating the outbox's
		// directories now would make that removal fail.
	case errors.Is(err, outbox.ErrMoved):
		if next := o.openInPlace(d, err); next != nil {
			o.drainPrevious(d, next)
		}
	case isRemoved, errors.Is(err, outbox.ErrRemounted), errors.Is(err, spool.ErrClosed):
		ctx, cancel := context.WithTimeout(o.life, replacedCloseTime)
		defer cancel()
		closeErr := r.Close(ctx)
		if next := o.openInPlace(d, errors.Join(err, closeErr)); next != nil {
			o.run(d, stateOpen, next)
		}
	default:
		o.dirs.enter(d, stateAway, r, err)
	}
}

// openInPlace opens the directory now at an outbox's path. It returns nil if that is not usable yet.
func (o *Outboxes) openInPlace(d *outboxDir, cause error) *role {
	o.releasePath(d)
	next, err := o.opener.openMounted(o.life, d.cfg)
	if err != nil {
		o.dirs.enter(d, stateAway, d.role, fmt.Errorf("cannot use the directory that is now at the outbox's path: %w", err))
		return nil
	}
	d.role.log.Info("outbox was replaced; switched to the new directory", "why", cause)
	return next
}

// releasePath closes any other role whose directory is now at d's path. That happens when a link is
// switched back or two outboxes swap directories.
func (o *Outboxes) releasePath(d *outboxDir) {
	for _, other := range o.dirs.in(stateOpen, stateAway, stateDraining) {
		r := other.role
		switch {
		case other == d || !r.outbox.IsAt(d.configuredPath):
		case other.state == stateDraining:
			o.finishDraining(other)
		case errors.Is(r.outbox.CheckLocation(), outbox.ErrMoved):
			o.dirs.enter(other, stateAway, r, fmt.Errorf("its directory was moved to %s", d.configuredPath)) // Check reopens it in its turn
			r.closeWithin(o.life, replacedCloseTime)
		}
	}
}

// drainPrevious gives an outbox its next role, and adds its previous directory to the list. If MaxFormer directories are
// draining already, it closes the first empty one, or else the oldest.
func (o *Outboxes) drainPrevious(d *outboxDir, next *role) {
	d.role.copying.stop()
	if others := o.dirs.in(stateDraining); len(others) >= MaxFormer {
		if i := slices.IndexFunc(others, func(other *outboxDir) bool { return other.role.isDrained() }); i >= 0 {
			o.finishDraining(others[i])
		} else {
			o.postpone(others[0])
		}
	}
	former := o.formerRole(d.role.cfg, d.role)
	former.moved = time.Now()
	previous := &outboxDir{view: view{state: stateDraining, since: former.moved, cfg: d.cfg, configuredPath: d.configuredPath, role: former}}
	o.dirs.replaceRole(d, next, previous)
	o.run(d, stateOpen, next)
}

// formerRole returns a role that takes over the parts of r, to drain a former directory of the outbox c.
func (o *Outboxes) formerRole(c config.Uploader, r *role) *role {
	name := c.Name + " (replaced)"
	hasName := func(other *role) bool { return other.name == name }
	for i := 2; slices.ContainsFunc(o.dirs.roles(), hasName); i++ {
		name = fmt.Sprintf("%s (replaced %d)", c.Name, i)
	}
	r.outbox.Loans().Orphan()
	r.outbox.Rescan()
	return &role{
		cfg:      c,
		name:     name,
		outbox:   r.outbox,
		uploader: r.uploader,
		links:    r.links,
		tallies:  r.tallies,
		rate:     r.rate,
		monitor:  r.monitor,
		log:      r.log,
		former:   true,
	}
}

// checkDraining closes a draining directory that is empty or gone.
func (o *Outboxes) checkDraining(d *outboxDir) {
	switch err := d.role.outbox.CheckIntact(); {
	case errors.Is(err, outbox.ErrGone):
		o.finishDraining(d)
	case errors.Is(err, outbox.ErrRemoved):
		o.postpone(d) // reopening recreates its directories
	case time.Since(d.role.moved) >= formerTime && d.role.isDrained():
		o.finishDraining(d)
	}
}

// finishDraining closes and forgets a draining directory.
func (o *Outboxes) finishDraining(d *outboxDir) {
	r := d.role
	o.dirs.forget(d)
	r.closeWithin(o.life, replacedCloseTime)
}

// postpone closes a draining directory, which then waits to be reopened.
func (o *Outboxes) postpone(d *outboxDir) {
	o.dirs.updateRecord(d)
	if d.path == "" {
		o.finishDraining(d)
		return
	}
	r := d.role
	o.dirs.enter(d, stateWaiting, nil, nil)
	r.closeWithin(o.life, replacedCloseTime)
}

// openWaiting starts to drain the waiting directories, up to MaxFormer.
func (o *Outboxes) openWaiting() {
	for _, d := range o.dirs.in(stateWaiting) {
		if len(o.dirs.in(stateDraining)) >= MaxFormer {
			return
		}
		switch r, err := o.openFormer(d); {
		case err != nil:
			o.dirs.enter(d, stateWaiting, nil, err)
		case r == nil:
			o.dirs.forget(d)
		default:
			o.run(d, stateDraining, r)
		}
	}
}

// openFormer opens a waiting directory. It returns neither a role nor an error if the directory needs no draining.
func (o *Outboxes) openFormer(d *outboxDir) (*role, error) {
	id, err := outbox.ReadSpoolID(d.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if id.String() != d.record.ID {
		return nil, o.missingFormer(d)
	}
	if slices.ContainsFunc(o.dirs.roles(), func(r *role) bool { return r.outbox.IsAt(d.path) }) {
		return nil, nil // it is an outbox again
	}
	if err := o.opener.checkArchive(d.cfg); err != nil {
		return nil, err
	}
	there := d.cfg
	there.Spool = d.path
	there.Copy = ""
	r, err := o.opener.open(o.life, there)
	if err != nil {
		return nil, err
	}
	return o.formerRole(d.cfg, r), nil
}

// missingFormer returns the error for a former outbox that is not at its path. It returns nil if the
// directory was empty or is open at another path.
func (o *Outboxes) missingFormer(d *outboxDir) error {
	if d.isDrained || slices.ContainsFunc(o.dirs.roles(), func(r *role) bool { return r.outbox.SpoolID().String() == d.record.ID }) {
		return nil
	}
	return &spool.RemedyError{
		Err: errors.New("that directory cannot be found: a mount hides it, or it was unmounted, moved or removed"),
		Remedy: message.Format("make it visible at %s again until its files are sent, for example by unmounting the file system that hides it; "+
			"to abandon the files, stop the node, delete the entry %q from %s and start the node", d.path, d.formerKey, o.dirs.files.formers.File()),
	}
}
