package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// pendingOutbox is a configured outbox that is not open. The node reports it and keeps trying to open it.
type pendingOutbox struct {
	since   time.Time
	monitor disk.Monitor   // observes the attempts
	attempt *outboxAttempt // running or not collected yet, else nil; guarded by outboxes.changing
	cause   error          // guarded by outboxes.mu
}

// outboxAttempt is one attempt to open an outbox. role and err are valid when done is closed.
type outboxAttempt struct {
	cfg      config.Uploader
	deadline time.Time // when the node stops waiting for it
	done     chan struct{}
	role     *uploaderRole
	err      error
}

// start opens the configured outboxes and starts their schedules. An outbox that cannot be opened
// stays pending. Only an outbox that another process has locked fails the start.
func (o *outboxes) start(ctx context.Context) error {
	o.changing.Lock()
	defer o.changing.Unlock()
	if err := o.openPending(openWait); errors.Is(err, spool.ErrLocked) {
		return err
	}
	o.rescans.Start()
	return ctx.Err()
}

// openPending tries to open every configured outbox that is not open, and waits at most timeout.
// It returns the errors of the outboxes that stay pending. The caller holds o.changing.
func (o *outboxes) openPending(timeout time.Duration) error {
	for path, p := range o.allPending() {
		_ = o.collect(path, p) // the next attempt decides
	}
	var paths []string
	for _, c := range o.configuration() {
		if o.at(c.Spool) == nil {
			paths = append(paths, c.Spool)
			o.beginAttempt(c, timeout)
		}
	}
	var errs []error
	pending := o.allPending()
	for _, path := range paths {
		closedBy(pending[path].attempt.done, pending[path].attempt.deadline)
		errs = append(errs, o.collect(path, pending[path]))
	}
	return errors.Join(errs...)
}

func (o *outboxes) allPending() map[string]*pendingOutbox {
	o.mu.Lock()
	defer o.mu.Unlock()
	return maps.Clone(o.pending)
}

// beginAttempt starts to open an outbox unless an attempt is running.
func (o *outboxes) beginAttempt(c config.Uploader, timeout time.Duration) {
	p := o.allPending()[c.Spool]
	if p == nil {
		p = &pendingOutbox{since: time.Now(), cause: errOpening}
		o.change(func() { o.pending[c.Spool] = p })
	}
	if p.attempt != nil {
		return
	}
	a := &outboxAttempt{cfg: c, deadline: time.Now().Add(timeout)}
	a.done = background(func() {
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

// openMounted opens an outbox unless its file system or its archive's is not mounted.
func (o *outboxes) openMounted(c config.Uploader) (*uploaderRole, error) {
	if err := o.checkMounts(c); err != nil {
		return nil, err
	}
	return o.open(o.life, c)
}

func (o *outboxes) checkMounts(c config.Uploader) error {
	if err := o.mounts.checkSpool(c.Spool, outbox.IDAt); err != nil || c.Archive == "" {
		return err
	}
	return o.mounts.checkArchive(c.Archive)
}

// collect applies the result of a finished attempt. It returns why the outbox is still pending, or nil.
func (o *outboxes) collect(path string, p *pendingOutbox) (cause error) {
	a := p.attempt
	if a != nil && !closedBy(a.done, time.Now()) {
		o.change(func() { cause = p.cause })
		return cause
	}
	p.attempt = nil
	c, wanted := o.configured(path)
	switch {
	case a != nil && a.err == nil && wanted && c.SameButRules(a.cfg):
		o.adopt(a.role)
		return nil
	case a != nil && a.err == nil: // a reload has changed or removed the outbox meanwhile
		o.closeFormer(a.role)
	}
	o.change(func() {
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
func (o *outboxes) adopt(r *uploaderRole) {
	r.log.Info("uploading", "path", r.cfg.Spool)
	o.change(func() {
		o.roles = append(slices.Clone(o.roles), r)
		delete(o.pending, r.cfg.Spool)
	})
	if err := o.schedule(r.cfg); err != nil { // Load has checked the schedule
		r.log.Error("outbox has no schedule", "err", err)
	}
	o.route()
}

// closePending waits for the running attempts and closes the outboxes that they have opened.
func (o *outboxes) closePending(ctx context.Context) error {
	var errs []error
	for _, p := range o.allPending() {
		if a := p.attempt; a != nil {
			errs = append(errs, unlessStalled(&p.monitor, func() error {
				if <-a.done; a.err != nil {
					return nil
				}
				return a.role.Close(ctx)
			}))
		}
	}
	return errors.Join(errs...)
}

// pendingReport is the report of a pending outbox.
type pendingReport struct {
	spool   httpapi.Spool
	trouble trouble
}

// reportPending reports the configured outboxes that are not open.
func (o *outboxes) reportPending() (reports []pendingReport) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, c := range o.cfg {
		p := o.pending[c.Spool]
		if p == nil {
			continue
		}
		s := httpapi.Spool{Name: c.Name, Kind: httpapi.KindOutbox, Path: c.Spool, Targets: []httpapi.Target{}}
		t := spoolTrouble(s, p.cause, p.since)
		if isStalled(&p.monitor) {
			t = stallTrouble(s, outboxDirs(c))
		}
		s.State = t.reason
		reports = append(reports, pendingReport{s, t})
	}
	return reports
}

// unopened describes the pending outboxes for the result of a reload.
func (o *outboxes) unopened() (lines []string) {
	for _, p := range o.reportPending() {
		lines = append(lines, fmt.Sprintf("outbox %s can't be opened: %s; %s", p.spool.Path, p.trouble.reason, p.trouble.remedy))
	}
	return lines
}

// outboxDirs names the directories that an outbox uses.
func outboxDirs(c config.Uploader) string {
	return strings.TrimSuffix(c.Spool+" or "+c.Archive, " or ")
}

// recordMounts notes the file systems of an outbox that has just been opened. A former outbox may be
// opened in a bare mount point, and must not replace the record of the missing file system.
func (o *outboxes) recordMounts(r *uploaderRole) {
	if o.checkMounts(r.cfg) != nil {
		return
	}
	o.mounts.record(r.cfg.Spool, r.outbox.SpoolID().String())
	if r.cfg.Archive != "" {
		o.mounts.record(r.cfg.Archive, "")
	}
}

// responds updates the free space of an outbox and reports whether its disk responded in time.
func (r *uploaderRole) responds() bool {
	return r.check.run(checkWait, func() {
		_ = r.monitor.Run(func() error { // the caller repeats InPlace and handles the error
			r.look()
			return r.outbox.InPlace()
		})
	})
}
