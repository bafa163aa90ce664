package receiving

import (
	"net/http"
	"slices"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

// While `bucket-relay each` serves an inbox, the inbox has the settings of [config.Collector.Served]. The journal records that,
// so it does not matter which process starts first. When the settings change, the collector gets a new role, which opens the
// inbox again. The listeners and their connections stay.

// handlerOf returns the handler of a collector. A request waits for a due change of the role, so that a sender retains even
// the first file after the start of `bucket-relay each`.
func (in *Inboxes) handlerOf(c *collector) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		if c.role.Load().hasNewRunner() || c.isSwitching.Load() {
			in.checkOne(c, diskguard.CheckWait)
		}
		c.role.Load().handler.ServeHTTP(w, req)
	}
}

// hasNewRunner reports whether `bucket-relay each` has started since the last check, and that changes the role's settings.
func (r *role) hasNewRunner() (isServed bool) {
	if !r.awaitsRunner.Load() || r.stalled.Load() || r.inbox.Load().Err() != nil {
		return false
	}
	_ = r.monitor.Run(func() (err error) { // the inbox's status reports a journal that cannot be read
		isServed, err = each.IsServed(r.cfg.Spool)
		return err
	})
	return isServed
}

// followRunnerLocked replaces a role whose settings are outdated, and reports whether it has.
func (in *Inboxes) followRunnerLocked(r *role) (isReplaced bool) {
	served := in.servedSettings(r.configured)
	if served == r.configured && served == r.cfg {
		r.awaitsRunner.Store(false)
		return false
	}
	isServed, err := in.isServedLocked(r)
	if err != nil { // the inbox's status reports a journal or a disk that fails
		return false
	}
	wanted := r.configured
	if isServed {
		wanted = served
	}
	if wanted == r.cfg {
		r.awaitsRunner.Store(served != r.cfg)
		return false
	}
	r.log.Info("the settings of the inbox follow its consumer", "each", isServed,
		"processed", wanted.Acknowledge == config.AcknowledgeProcessed, "worker", wanted.Worker)
	r.isSwitching.Store(true)
	r.isClosing.Store(true)
	r.closed = true
	if err := r.inbox.Load().Close(); err != nil { // the inbox is closed anyway, and senders retry aborted requests
		r.log.Warn("cannot close the inbox cleanly", "path", r.cfg.Spool, "err", err)
	}
	in.replaceRole(r, in.newRole(r.collector, wanted))
	return true
}

// isServedLocked reports whether `bucket-relay each` serves an inbox. A lost disk takes the journal with it, so the node records
// the ledger of each served inbox. An inbox with another ledger at that path is served too, and gets a new journal.
func (in *Inboxes) isServedLocked(r *role) (bool, error) {
	path := r.cfg.Spool
	isServed, err := each.IsServed(path)
	recorded := in.served.Get(path)
	if err != nil || (!isServed && recorded == "") {
		return false, err
	}
	if isOpen := r.open == nil; !isOpen { // the path may be a bare mount point, so nothing is written
		ledger, _ := inbox.LedgerIDAt(path) // an empty directory has none
		return isServed || ledger.String() != recorded, nil
	}
	ledger := r.ledger.Load().String()
	switch {
	case isServed:
	case ledger == recorded: // after `each --stop`
		return false, in.served.Change(func(all map[string]string) { delete(all, path) })
	default:
		if err := each.Expect(path); err != nil {
			return false, err
		}
	}
	if ledger != recorded {
		if err := in.served.Put(map[string]string{path: ledger}); err != nil {
			r.log.Debug("cannot record that the inbox is served", "err", err) // the status reports the data directory
		}
	}
	return true, nil
}

// servedSettings returns the settings that an inbox has while it is served.
func (in *Inboxes) servedSettings(c config.Collector) config.Collector {
	if !config.SupportsProcessed(c.Spool) {
		return c
	}
	var mode fsm.Mode
	if in.cfg.Mode != nil {
		mode = in.cfg.Mode(c.Cluster)
	}
	return c.Served(mode)
}

func (in *Inboxes) replaceRole(former, next *role) {
	in.mu.Lock()
	next.role.Store(next)
	if i := slices.Index(in.roles, former); i >= 0 { // otherwise the collector does not listen yet, or is being removed
		in.roles = slices.Replace(slices.Clone(in.roles), i, i+1, next)
	}
	in.mu.Unlock()
	if in.cfg.Reopened != nil {
		in.cfg.Reopened()
	}
}
