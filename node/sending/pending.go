package sending

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// pendingOutbox is a configured outbox that is not open. The node reports it and keeps trying to open it.
type pendingOutbox struct {
	since   time.Time
	monitor disk.Monitor   // observes the attempts
	attempt *outboxAttempt // running or not collected yet, else nil; guarded by Outboxes.changing
	cause   error          // guarded by Outboxes.mu
}

// outboxAttempt is one attempt to open an outbox. role and err are valid when done is closed.
type outboxAttempt struct {
	cfg      config.Uploader
	deadline time.Time // when the node stops waiting for it
	done     chan struct{}
	role     *role
	err      error
}

// openPending tries to open every configured outbox that is not open, and waits at most timeout.
// It returns the errors of the outboxes that stay pending. The caller holds o.changing.
func (o *Outboxes) openPending(timeout time.Duration) error {
	for path, p := range o.allPending() {
		_ = o.collect(path, p) // if it failed, the new attempt below reports the error
	}
	var paths []string
	for _, c := range o.Configuration() {
		if o.at(c.Spool) == nil {
			paths = append(paths, c.Spool)
			o.beginAttempt(c, timeout)
		}
	}
	var errs []error
	pending := o.allPending()
	for _, path := range paths {
		diskguard.ClosedBy(pending[path].attempt.done, pending[path].attempt.deadline)
		errs = append(errs, o.collect(path, pending[path]))
	}
	return errors.Join(errs...)
}

func (o *Outboxes) allPending() map[string]*pendingOutbox {
	o.mu.Lock()
	defer o.mu.Unlock()
	return maps.Clone(o.pending)
}

// beginAttempt starts to open an outbox unless an attempt is running.
func (o *Outboxes) beginAttempt(c config.Uploader, timeout time.Duration) {
	p := o.allPending()[c.Spool]
	if p == nil {
		p = &pendingOutbox{since: time.Now(), cause: diskguard.ErrOpening}
		o.locked(func() { o.pending[c.Spool] = p })
	}
	if p.attempt != nil {
		return
	}
	a := &outboxAttempt{cfg: c, deadline: time.Now().Add(timeout)}
	a.done = diskguard.Background(func() {
		a.err = p.monitor.Run(func() (err error) {
			a.role, err = o.openMounted(c)
			return err
		})
		if a.err == nil && time.Now().After(a.deadline) {
			o.signal() // openPending has stopped waiting for the result
		}
	})
	p.attempt = a
}

// openMounted opens an outbox unless its file system or its archive's is not mounted, or either directory has a fault.
func (o *Outboxes) openMounted(c config.Uploader) (*role, error) {
	if c.HasDefaultSpool {
		if err := createDefaultSpool(c.Spool); err != nil {
			return nil, err
		}
	}
	if err := o.checkMounts(c); err != nil {
		return nil, err
	}
	if o.checkDirectory != nil {
		if err := cmp.Or(o.checkDirectory(c.Spool), o.checkDirectory(c.Archive)); err != nil {
			return nil, err
		}
	}
	return o.open(o.life, c)
}

func (o *Outboxes) checkMounts(c config.Uploader) error {
	if c.HasDefaultSpool { // it is wherever the data directory is
		return nil
	}
	if err := o.mounts.CheckSpool(c.Spool, outbox.ReadSpoolID); err != nil || c.Archive == "" {
		return err
	}
	return o.mounts.CheckArchive(c.Archive)
}

// collect applies the result of a finished attempt. It returns why the outbox is still pending, or nil.
func (o *Outboxes) collect(path string, p *pendingOutbox) (cause error) {
	a := p.attempt
	if a != nil && !diskguard.ClosedBy(a.done, time.Now()) {
		o.locked(func() { cause = p.cause })
		return cause
	}
	p.attempt = nil
	c, wanted := o.configured(path)
	switch {
	case a != nil && a.err == nil && wanted && c.SameButRules(a.cfg):
		o.adopt(a.role)
		return nil
	case a != nil && a.err == nil: // a reload has changed or removed the outbox meanwhile
		o.closeOrWarn(a.role)
	}
	o.locked(func() {
		if a != nil && a.err != nil {
			p.cause = a.err
		}
		if cause = p.cause; !wanted {
			delete(o.pending, path)
		}
	})
	return cause
}

// adopt adds an outbox that was pending to the running ones.
func (o *Outboxes) adopt(r *role) {
	r.log.Info("uploading", "path", r.cfg.Dir())
	o.locked(func() {
		o.roles = append(slices.Clone(o.roles), r)
		delete(o.pending, r.cfg.Spool)
	})
	if err := o.schedule(r.cfg); err != nil { // Load has checked the schedule
		r.log.Error("cannot schedule the rescans of the outbox", "err", err)
	}
	o.route()
}

// suspend closes an open outbox and makes it pending.
func (o *Outboxes) suspend(r *role, cause error) {
	o.locked(func() { o.pending[r.cfg.Spool] = &pendingOutbox{since: time.Now(), cause: cause} })
	o.closeAndRemove(r)
}

// closePending waits for the running attempts and closes the outboxes that they have opened.
func (o *Outboxes) closePending(ctx context.Context) error {
	var errs []error
	for _, p := range o.allPending() {
		if a := p.attempt; a != nil {
			errs = append(errs, diskguard.UnlessStalled(&p.monitor, func() error {
				if <-a.done; a.err != nil {
					return nil
				}
				return a.role.Close(ctx)
			}))
		}
	}
	return errors.Join(errs...)
}

// outboxDirs names the directories that an outbox uses.
func outboxDirs(c config.Uploader) string {
	return strings.TrimSuffix(c.Spool+" or "+c.Archive, " or ")
}

// recordMounts records the file systems of an outbox that has just been opened. It records nothing
// if a file system that was recorded earlier is not mounted. A former outbox may be opened in the
// directory underneath such a mount point, and recording that directory would overwrite the record
// of the missing file system.
func (o *Outboxes) recordMounts(r *role) {
	if o.checkMounts(r.cfg) != nil {
		return
	}
	o.mounts.Record(r.cfg.Spool, r.outbox.SpoolID().String())
	if r.cfg.Archive != "" {
		o.mounts.Record(r.cfg.Archive, "")
	}
}
