package fleet

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/network/consensus"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

// This file removes the workers of the command work that have vanished. A worker that returns registers again.

const (
	// expiryFactor times failover_after is how long a silent worker stays listed. Its jobs have moved long before.
	expiryFactor = 10
	// expiryInterval is the time between two searches for vanished workers.
	expiryInterval = 2 * time.Second
	// lastPollTime is how long a poll that a worker has sent before it left may take to arrive.
	lastPollTime = 5 * time.Second
)

// isVanishing reports whether a site is a worker that the leader will remove, unless it returns.
func isVanishing(s httpapi.Site, table fsm.Table) bool {
	_, expires := expiryOf(s, table)
	return expires
}

// expiryOf returns when the leader removes a site. A silent worker stays if its jobs must wait for it.
func expiryOf(s httpapi.Site, table fsm.Table) (at time.Time, expires bool) {
	switch {
	case s.WorkerOf == "":
		return at, false
	case s.IsLockedOut():
		return at, true
	case !s.Silent:
		return at, false
	}
	failoverAfter := failoverAfterOf(s, table)
	return s.SilentSince().Add(expiryFactor * failoverAfter), failoverAfter != fsm.FailoverNever
}

// failoverAfterOf returns the setting of a worker's pool. A worker that was interrupted while it left has no collector,
// so no job waits for it.
func failoverAfterOf(s httpapi.Site, table fsm.Table) time.Duration {
	var setting time.Duration
	if len(s.Collectors) > 0 {
		c, _ := table.Collector(fsm.CollectorID(s.Collectors[0]))
		setting = table.Clusters[c.Cluster].FailoverAfter
	} else if s.Rights != nil && len(s.Rights.Collect) > 0 {
		pool := table.Clusters[fsm.ClusterName(s.Rights.Collect[0])]
		setting = min(pool.FailoverAfter, fsm.DefaultFailoverAfter)
	}
	return cmp.Or(setting, fsm.DefaultFailoverAfter)
}

// ExpiryLoop removes the vanished workers while this member is the leader, until ctx ends.
func (t *Tracker) ExpiryLoop(ctx context.Context, network Collectors) {
	for ctx.Err() == nil {
		table, changed := t.cfg.Table()
		if !slices.ContainsFunc(table.Grants, fsm.Grant.IsForWorkers) && !t.book.hasWorkers() {
			select {
			case <-ctx.Done():
			case <-changed:
			}
			continue
		}
		t.book.dropTombstones()
		if t.cfg.Raft.Status().Role == consensus.RoleLeader {
			t.removeExpired(ctx, network, table)
		}
		await.Sleep(ctx, expiryInterval)
	}
}

func (t *Tracker) removeExpired(ctx context.Context, network Collectors, table fsm.Table) {
	for _, s := range t.List() {
		if at, expires := expiryOf(s, table); !expires || time.Now().Before(at) {
			continue
		}
		if err := t.removeListed(ctx, network, s); err != nil {
			t.cfg.Logger.Debug("cannot remove a vanished worker yet", "site", s.Name, "err", err)
			return
		}
		t.cfg.Logger.Info("worker removed", "site", s.Name, "last_contact", s.LastContact, "locked_out", s.IsLockedOut())
	}
}

// hasJustLeft reports whether a poll would list a worker again that has left meanwhile. A worker that has really
// returned is listed with a later poll.
func (e entry) hasJustLeft() bool {
	return e.Removed && e.WorkerOf != "" && time.Since(e.heard) < lastPollTime
}

// hasWorkers reports whether the book has a record of a worker, even a removed one.
func (b *Book) hasWorkers() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, e := range b.entries {
		if e.WorkerOf != "" {
			return true
		}
	}
	return false
}

// dropTombstones forgets the removals that are old enough.
func (b *Book) dropTombstones() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.dropTombstonesLocked(time.Now())
}

func (b *Book) dropTombstonesLocked(now time.Time) {
	for id, e := range b.entries {
		if e.Removed && now.Sub(e.heard) > e.tombstoneLifetime() {
			delete(b.entries, id)
			await.Signal(b.urgent)
		}
	}
}
