package network

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/internal/apierror"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/network/consensus"
	"github.com/bucket-relay/bucket-relay/node/network/fleet"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

const (
	// contenderLifetime is how long a rejected registration counts as waiting. A registrar that is
	// still waiting repeats it twice in that time, at the delays of retry.Control.
	contenderLifetime = 11 * time.Second
	// clientLifetime is the same for a client node, which uses the delays of retry.Unavailable once the leader
	// has announced this lifetime. See withRetryAfter.
	clientLifetime = 61 * time.Second
	// inheritedLifetime replaces a contender's lifetime if the leader's term began less than that lifetime
	// ago, because a registrar cannot repeat its registration while there is no leader.
	inheritedLifetime = 10 * time.Minute
	// maxContenders bounds the memory for contenders. Further contenders are not recorded.
	maxContenders = 10_000
)

// contenders are the registrations that were recently rejected because another node owns the
// collector id. Every raft member reads them from the log, so they survive a leader change. Snapshots omit them.
// The zero value is empty. Safe for concurrent use.
type contenders struct {
	mu        sync.Mutex
	byID      map[fsm.CollectorID]contender
	term      uint64    // the last term in which this node was the leader
	termStart time.Time // when that term was first seen
}

type contender struct {
	put    fsm.CollectorPut
	holder string // the node that owned the id
	at     time.Time
}

func (c contender) lifetime() time.Duration {
	if c.put.External {
		return clientLifetime
	}
	return contenderLifetime
}

// recorder returns the callback for consensus.Config.Contested. It dates a contender by this node's
// clock, unless the log entry is older than start and therefore replayed.
func (c *contenders) recorder(start time.Time) func(fsm.CollectorPut, string, time.Time) {
	return func(put fsm.CollectorPut, holder string, at time.Time) {
		if at.After(start) {
			at = time.Now()
		}
		c.record(put, holder, at)
	}
}

func (c *contenders) record(put fsm.CollectorPut, holder string, at time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byID == nil {
		c.byID = map[fsm.CollectorID]contender{}
	}
	if len(c.byID) >= maxContenders {
		maps.DeleteFunc(c.byID, func(_ fsm.CollectorID, old contender) bool { return at.Sub(old.at) > old.lifetime() })
	}
	if len(c.byID) < maxContenders {
		c.byID[put.ID] = contender{put, holder, at}
	}
}

// lead records that this node is the leader of a term, and reports whether the term is young.
func (c *contenders) lead(term uint64, now time.Time) (young bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if term > c.term {
		c.term = term
		c.termStart = now
	}
	return now.Sub(c.termStart) <= contenderLifetime
}

// pending returns the registration that is waiting for the id of a collector.
func (c *contenders) pending(old fsm.Collector, now time.Time) (fsm.CollectorPut, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	last, found := c.byID[old.ID]
	lifetime := last.lifetime()
	if now.Sub(c.termStart) <= lifetime {
		lifetime = inheritedLifetime
	}
	return last.put, found && now.Sub(last.at) <= lifetime && last.holder == old.Node
}

func (c *contenders) forget(id fsm.CollectorID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.byID, id)
}

// proposer commits the leader's commands. It enforces the quota, and hands collectors over to their successors.
// Safe for concurrent use.
type proposer struct {
	peer   *consensus.Peer
	tables *tableStore
	sites  *fleet.Tracker
	log    *slog.Logger

	contenders *contenders
	quota      quota
}

// propose commits a command on the leader. It turns two commands into a handover: the
// registration of a collector's successor, and the deletion of a collector whose id another
// node is waiting for. Deleting first would let files bypass the collector until it is back.
func (p *proposer) propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	switch b := cmd.Body.(type) {
	case fsm.CollectorPut:
		done, err := p.quota.admit(p.peer.FSM(), b, httpapi.SiteOf(ctx))
		if err != nil {
			return fsm.Result{}, err
		}
		defer done()
		return p.proposePut(ctx, cmd, b)
	case fsm.CollectorDelete:
		if err := p.inheritContenders(ctx); err != nil {
			return fsm.Result{}, err
		}
		old, found := p.peer.FSM().Collector(b.ID)
		put, waiting := p.successorOf(old)
		isInCluster := b.Cluster == "" || b.Cluster == old.Cluster
		if found && waiting && isInCluster {
			return p.handOver(ctx, cmd, old, put)
		}
	}
	return p.peer.Propose(ctx, cmd)
}

// withRetryAfter adds to the conflict of a client node's registration how rarely the node may repeat it. Only
// the leader calls it.
func withRetryAfter(body fsm.Body, err error) error {
	put, _ := body.(fsm.CollectorPut)
	if !put.External || !errors.Is(apierror.From(err), httpapi.ErrConflict) {
		return err
	}
	p := httpapi.ProblemOf(apierror.From(err))
	p.RetryAfter = retry.Unavailable.Limit()
	return p
}

// inheritContenders makes sure that a young leader has applied the log of earlier terms.
func (p *proposer) inheritContenders(ctx context.Context) error {
	if !p.contenders.lead(p.peer.Status().Term, time.Now()) {
		return nil
	}
	return p.peer.Confirm(ctx)
}

func (p *proposer) proposePut(ctx context.Context, cmd fsm.Command, put fsm.CollectorPut) (fsm.Result, error) {
	if put.ID == "" || put.Node == "" {
		return p.peer.Propose(ctx, cmd)
	}
	old, found := p.peer.FSM().Collector(put.ID)
	if !found && put.Port != 0 { // the predecessor may have had a random id
		old, found = p.peer.FSM().CollectorAt(put.Address, put.Port)
	}
	hasOtherOwner := found && old.Node != put.Node
	isSuccessor := hasOtherOwner && (p.succeeds(put, old) || p.inherits(ctx, put, old))
	if isSuccessor && !p.portTaken(put, old) {
		return p.handOver(ctx, cmd, old, put)
	}
	return p.peer.Propose(ctx, cmd)
}

// succeeds reports whether a registration takes over a collector of another node without an
// operator's consent. That is so for a member that replaces a dead member of the same name, for
// a client node's first token, and for a wiped client node without a token.
func (p *proposer) succeeds(put fsm.CollectorPut, old fsm.Collector) bool {
	if !old.External {
		return !put.External && p.peer.Successor(old.Node) == put.Node
	}
	if isFirstToken(put, old) {
		return true
	}
	absent, _ := p.tables.absentees()
	_, isAbsent := absent[old.ID]
	mayBeWiped := isAbsent && put.External && isTokenlessClient(old)
	isSameCollector := put.ID == old.ID && put.Cluster == old.Cluster
	isSameAddress := put.Address == old.Address && (put.Port == 0 || put.Port == old.Port)
	return mayBeWiped && isSameCollector && isSameAddress
}

// inherits reports whether a registration comes from the new device of the site that owns a collector.
func (p *proposer) inherits(ctx context.Context, put fsm.CollectorPut, old fsm.Collector) bool {
	return put.External && keyring.IsClient(put.Node) && put.Cluster == old.Cluster &&
		p.sites.Inherits(p.peer.FSM().View().Table, old, fleet.Heir{Site: httpapi.SiteOf(ctx), Token: put.Token})
}

// isTokenlessClient reports whether a collector belongs to a client node without a key pair.
func isTokenlessClient(c fsm.Collector) bool {
	return c.External && c.Node != "" && !keyring.IsClient(c.Node)
}

// isFirstToken reports whether a client node registers a collector again after it got its first
// token. The token gives it a new node id, and it cannot prove that it owned the old one.
func isFirstToken(put fsm.CollectorPut, old fsm.Collector) bool {
	return keyring.IsClient(put.Node) && isTokenlessClient(old) && put.ID == old.ID && put.Cluster == old.Cluster
}

// successorOf returns the waiting registration that would succeed if a collector were deleted.
func (p *proposer) successorOf(old fsm.Collector) (fsm.CollectorPut, bool) {
	put, waiting := p.contenders.pending(old, time.Now())
	if !waiting || p.portTaken(put, old) {
		return put, false
	}
	table, _ := p.tables.get()
	return put, !table.IsRevoked(put.Token)
}

// portTaken reports whether a third collector has the port that a successor requests.
func (p *proposer) portTaken(put fsm.CollectorPut, old fsm.Collector) bool {
	other, found := p.peer.FSM().CollectorAt(put.Address, put.Port)
	return found && other.ID != old.ID
}

// handOver replaces a collector by its successor, under the request id of cmd.
func (p *proposer) handOver(ctx context.Context, cmd fsm.Command, old fsm.Collector, put fsm.CollectorPut) (fsm.Result, error) {
	cmd.Body = fsm.CollectorReplace{ID: old.ID, Node: old.Node, Successor: put}
	res, err := p.peer.Propose(ctx, cmd)
	if err == nil {
		p.contenders.forget(old.ID)
		p.log.Info("collector handed over to its successor", "collector", put.ID,
			"from", p.peer.DisplayName(old.Node), "to", p.peer.DisplayName(put.Node))
	}
	return res, err
}

// handOverContested hands over those collectors of a node that other nodes are waiting for. The
// leader calls it before it removes the node.
func (p *proposer) handOverContested(ctx context.Context, node string) error {
	if err := p.inheritContenders(ctx); err != nil {
		return err
	}
	for _, cluster := range p.peer.FSM().View().Table.Clusters {
		for _, old := range cluster.Collectors {
			if put, waiting := p.successorOf(old); waiting && old.Node == node {
				if _, err := p.handOver(ctx, fsm.Command{}, old, put); err != nil {
					return err
				}
			}
		}
	}
	return nil
}
