package receiving

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/listen"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/cache"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
)

// collector is one running collector: its listeners, and its present role.
//
// A collector whose inbox cannot be opened still listens and registers. Senders therefore queue
// its files.
type collector struct {
	configured config.Collector
	former     fsm.CollectorID
	log        *slog.Logger
	started    time.Time
	server     *access.Server
	listener   *listen.Listener // nil if the collector opens no port
	contacted  atomic.Int64     // when a sender was last authorized, in Unix seconds; 0 for never
	check      diskguard.Task   // runs checkCollector

	role        atomic.Pointer[role] // replaced under Inboxes.mu, and under the lock checking of the former role
	isSwitching atomic.Bool          // set from the end of a role until the next one has tried to open the inbox
}

// role is the inbox of a collector with the settings that are in force. See served.go for when they change.
type role struct {
	*collector
	cfg       config.Collector
	handler   http.Handler
	inbox     atomic.Pointer[inbox.Inbox]   // inbox.Unavailable until the inbox is open
	ledger    atomic.Pointer[spool.SpoolID] // the id of its ledger; nil until the inbox is open
	monitor   disk.Monitor
	stalled   atomic.Bool       // the result of the last isStalled
	retention retentionObserver // used only with `acknowledge: processed`
	done      each.DoneLog      // the same
	outcomes  openOutcomes      // used only with the option worker
	isLeaving atomic.Bool       // see Inboxes.BeginLeaving
	worker    transfer.Worker   // nil without the option `worker`
	cache     *cache.Jobs       // nil unless cfg.IsOfWork
	syncs     *disk.Deferral    // likewise
	heldJobs  func() int        // see Config.HeldJobs; may be nil
	abandoner *abandoner        // set with cache
	isClosing atomic.Bool
	// awaitsRunner is set if the start of `bucket-relay each` would change cfg.
	awaitsRunner atomic.Bool

	checking longlock.Mutex               // held while the inbox may be replaced or closed
	open     func() (*inbox.Inbox, error) // nil after it has succeeded; guarded by checking
	closed   bool                         // guarded by checking
	each     eachWatcher
}

// openInbox opens the inbox of a collector, which includes crash recovery.
func (in *Inboxes) openInbox(r *role, log *slog.Logger) (*inbox.Inbox, error) {
	c := r.cfg
	if err := in.cfg.Mounts.CheckSpool(c.Spool, inbox.LedgerIDAt); err != nil {
		return nil, err
	}
	if check := in.cfg.CheckDirectory; check != nil {
		if err := check(c.Spool); err != nil {
			return nil, err
		}
	}
	if err := in.cfg.Mounts.RenewInherited(c.Spool, inbox.LedgerIDAt, inbox.RenewLedger); err != nil {
		return nil, err
	}
	if err := in.ledgers.checkOwner(c); err != nil {
		return nil, err
	}
	former, err := in.ledgers.formerDir(c, in.all, log)
	if err != nil {
		return nil, err
	}
	record := recorder{
		history:      in.cfg.History,
		collector:    string(c.ID),
		queue:        httpapi.QueueName(string(c.Cluster), string(c.ID)),
		asksToRetain: c.Acknowledge == config.AcknowledgeProcessed,
		isWorker:     c.Worker,
	}
	cfg := inbox.Config{
		Dir:                  c.Spool,
		OnConflict:           inbox.Conflict(c.OnConflict),
		Subdirectories:       c.Subdirectories,
		Tree:                 c.Tree,
		Results:              c.Results,
		BySender:             c.BySender,
		Numbered:             c.Numbered,
		FileMode:             c.FileMode,
		Group:                c.FileGroup,
		MaxFileBytes:         c.MaxFileBytes,
		ReserveBytes:         c.ReserveBytes,
		Logger:               log,
		Published:            in.publishedFunc(r, record),
		Recovered:            record.recovered,
		FormerResults:        func(visit func(inbox.FormerResult) error) error { return record.formerResults(in.life, visit) },
		TakenOver:            record.takenOver,
		Removed:              record.removed,
		AcknowledgeProcessed: r.acknowledgesProcessed(),
		Journal:              r.journal,
		JournalIsProof:       r.cache != nil,
		WasAway:              in.ledgers.wasAway(c),
		Monitor:              &r.monitor,
		Worker:               c.Worker,
		Cluster:              string(c.Cluster),
		Discarded:            record.discarded,
		Retries:              inbox.Retries{Find: each.FindRetry, Forget: each.ForgetRetries},
		OpenDir:              in.openDir, // the inbox opens its path again before it publishes a file
		CheckPath: func(hasUnread bool) error {
			return in.cfg.Mounts.CheckReplacement(c.Spool, inbox.LedgerIDAt, hasUnread)
		},
	}
	if c.Worker {
		cfg.Admits = r.admits
	}
	if former != "" {
		return inbox.OpenMoved(in.life, cfg, former)
	}
	return inbox.Open(in.life, cfg)
}

// openDir opens the directory of an inbox, unless the sandbox shows another directory or the directory is the node's own.
func (in *Inboxes) openDir(path string) (disk.Dir, error) {
	return in.cfg.Own.Wrap(in.cfg.Syncs.Wrap(in.cfg.Mounts.Host().Open))(path)
}

// endpoint returns the inbox that handles a request.
func (r *role) endpoint() transfer.Inbox {
	box := r.inbox.Load()
	switch {
	case r.stalled.Load():
		return stalledInbox{box, r.acknowledgesProcessed()}
	case r.cache != nil:
		return cachingInbox{observedInbox{trackingInbox{box, &r.monitor}, &r.retention, &r.outcomes}, r}
	case r.acknowledgesProcessed():
		return observedInbox{trackingInbox{box, &r.monitor}, &r.retention, &r.outcomes}
	}
	return box
}

// baseOpener returns transfer.CollectorConfig.OpenBase. Only an inbox that replaces files accepts patches.
func (r *role) baseOpener() func(spool.Arrival) (spool.Base, error) {
	if !r.cfg.IsMirror() {
		return nil
	}
	return func(a spool.Arrival) (spool.Base, error) { return r.inbox.Load().OpenBase(a) }
}

// outboxID implements transfer.CollectorConfig.OutboxID.
func (r *role) outboxID(id spool.SpoolID, from spool.Sender, bind bool) (spool.SpoolID, error) {
	return r.inbox.Load().OutboxID(id, from, bind)
}

// stalledInbox rejects new uploads while the disk hangs. Otherwise each upload would block a
// thread, and its sender would wait for a timeout before it tries another collector.
type stalledInbox struct {
	*inbox.Inbox
	acknowledgesProcessed bool
}

var errInboxStalled = fmt.Errorf("%w: %w", spool.ErrUnavailable, diskguard.ErrStalled)

func (stalledInbox) Begin(spool.Arrival) (spool.Staging, error) { return nil, errInboxStalled }

func (stalledInbox) Resume(spool.Arrival, int64) (spool.Staging, error) { return nil, errInboxStalled }

func (stalledInbox) Progress(string) (spool.Progress, error) {
	return spool.Progress{}, errInboxStalled
}

func (stalledInbox) States([]string) ([]spool.Processing, error) { return nil, errInboxStalled }

func (stalledInbox) Knows(string) (bool, error) { return false, errInboxStalled }

func (s stalledInbox) AcknowledgesProcessed() bool { return s.acknowledgesProcessed }

// checkOne checks one inbox and waits at most timeout for the result.
func (in *Inboxes) checkOne(c *collector, timeout time.Duration) {
	c.check.Run(timeout, func() { in.checkCollector(c) })
}

// checkCollector checks the role of a collector, and then the role that replaces it, if there is one.
func (in *Inboxes) checkCollector(c *collector) {
	defer c.isSwitching.Store(false)
	for isReplaced := true; isReplaced; {
		r := c.role.Load()
		in.checkRole(r)
		isReplaced = c.role.Load() != r
	}
}

// checkRole opens the inbox, or follows it to a new directory, unless the role is closed. It replaces a role whose settings
// are outdated.
func (in *Inboxes) checkRole(r *role) {
	r.checking.Lock()
	defer r.checking.Unlock()
	if r.closed {
		return
	}
	_ = r.monitor.Run(func() error { // the inbox reports the error
		if isOpen := r.open == nil; isOpen {
			// Only a working directory says whether it is served. A new one must first get the record of deliveries.
			if err := r.checkLocked(in.life, in.cfg.Mounts); err == nil && r.inbox.Load().Err() == nil {
				in.followRunnerLocked(r)
			}
			return nil
		}
		if isReplaced := in.followRunnerLocked(r); isReplaced { // outdated settings would make senders release their files
			return nil
		}
		return r.checkLocked(in.life, in.cfg.Mounts)
	})
}

func (r *role) checkLocked(life context.Context, mounts *diskguard.Mounts) error {
	defer r.refreshEachLocked()
	box, err := r.nextInboxLocked(life)
	if box == nil {
		return err
	}
	previous := r.inbox.Swap(box)
	if err != nil || box.Err() != nil {
		return err
	}
	id, err := box.LedgerID()
	if err != nil {
		return err
	}
	isReopened := previous != box // perhaps with the same ledger on another disk
	if was := r.ledger.Load(); isReopened || was == nil || *was != id {
		r.ledger.Store(&id)
		mounts.Record(r.cfg.Spool, id.String())
	}
	return nil
}

// nextInboxLocked returns the inbox that handles requests from now on. With an error, it may return an inbox that
// reports the error, or nil if the present inbox stays.
func (r *role) nextInboxLocked(life context.Context) (*inbox.Inbox, error) {
	if r.open == nil {
		return r.inbox.Load().Follow(life)
	}
	box, err := r.open()
	if err != nil {
		return inbox.Unavailable(err), err
	}
	r.open = nil
	return box, nil
}

// Close stops listening, lets running requests finish until ctx ends, aborts the others, and closes
// the inbox. Senders retry the files that were not acknowledged.
func (c *collector) Close(ctx context.Context) error {
	c.role.Load().isClosing.Store(true)
	return errors.Join(c.server.Close(ctx), c.closeInbox())
}

// closeInbox closes the inbox. If its disk is hung, closing continues in the background.
func (c *collector) closeInbox() error {
	r := c.role.Load()
	err := diskguard.UnlessStalled(&r.monitor, func() error {
		r.checking.Lock()
		defer r.checking.Unlock()
		r.closed = true
		return r.inbox.Load().Close()
	})
	if err != nil {
		return spool.ErrorAt("close inbox", r.cfg.Spool, err)
	}
	if c.role.Load() != r { // a check has replaced the role meanwhile
		return c.closeInbox()
	}
	return nil
}
