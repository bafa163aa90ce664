package network

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/internal/apierror"
	"github.com/bucket-relay/bucket-relay/node/network/consensus"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// This file explains why a member has no working network, and ends its wait for a network.

const (
	// waitGrace is how long a member waits for its network before that is a fault. Running members dial an absent
	// one at least every 30 s.
	waitGrace = 40 * time.Second
	// formTime bounds the wait for the first leader and the id of a new network.
	formTime = 20 * time.Second
)

const remedyOthers = "If the network has another member, start it; it finds this node at its former address, and otherwise this node needs network.join. "

var remedyWait = message.Format("if the disk of data_dir is not mounted, mount it and restart this node. "+remedyOthers+
	"If no other member is left, stop this node and run %s; without a backup, or if the network is new, run %s",
	message.Run("backup restore", message.Choice("FILE")), message.Run("sites adopt"))

// networkWait says why a member must not form a network. The zero value permits it.
//
// A member that has had a network may start without its state. A second network would deliver the member's files
// only to its own inboxes, so the member waits for the others or for an operator.
type networkWait struct {
	evidence string
	since    time.Time
}

// reason returns why this member is not ready, or "" if it is ready.
func (m *Member) reason(peer consensus.Status) string {
	refusals := m.pool.Refusals()
	alone := m.pool.Reason()
	for _, r := range refusals {
		if r.Fatal {
			return r.Reason
		}
	}
	if alone != "" && len(refusals) > 0 {
		return alone // the node is configured to join a network that it does not belong to
	}
	if c := m.waitCondition(); !c.OK() {
		return c.Reason
	}
	reason := peer.Reason
	if peer.Role == consensus.RoleFollower {
		following := m.follower.status()
		if following == "" {
			return "" // a node outside raft needs only the table
		}
		reason = cmp.Or(reason, following)
	}
	if reason != "" && alone != "" {
		return reason + "; " + alone
	}
	return reason
}

// IsWaiting reports whether the member has no network, and must not form one by itself.
func (m *Member) IsWaiting() bool {
	return m.wait.evidence != "" && m.networkID() == "" && !m.peer.Status().HasState
}

// waitCondition describes a waiting member that no member of a network has found. Otherwise it is healthy.
func (m *Member) waitCondition() spool.Condition {
	hasNetwork := func(one membership.Member) bool { return one.Reachable() && (one.HasState || one.NetworkID != "") }
	if !m.IsWaiting() || slices.ContainsFunc(m.pool.Members(), hasNetwork) {
		return spool.Condition{}
	}
	reason := fmt.Sprintf("this member waits for its network and sends no files: data_dir %s holds no network, and %s", m.cfg.DataDir, m.wait.evidence)
	if sites := m.orphans.CallerNames(); sites != "" {
		reason += "; these sites contact it: " + sites
	}
	if alone := m.pool.Reason(); alone != "" {
		reason += "; " + alone
	}
	return spool.Waiting(spool.CodeNetwork, reason, remedyWait)
}

// waitFault reports a member that has waited for its network for waitGrace.
func (m *Member) waitFault() spool.Condition {
	c := m.waitCondition()
	if c.OK() || time.Since(m.wait.since) < waitGrace {
		return spool.Condition{}
	}
	c.Status = spool.StatusStuck
	return c
}

// tablelessFault reports a member that knows its network, and has found no member with the table for waitGrace. That is
// the state after `backup restore --rejoin` if the other members are lost too.
func (m *Member) tablelessFault() spool.Condition {
	hasLog := func(one membership.Member) bool { return one.Reachable() && one.HasState }
	lacksTable := m.networkID() != "" && m.tables.isEmpty() && !m.peer.Status().HasState
	if !lacksTable || time.Since(m.opened) < waitGrace || slices.ContainsFunc(m.pool.Members(), hasLog) {
		return spool.Condition{}
	}
	return spool.Stuck(spool.CodeNetwork, "this member has no table and sends no files, because it reaches no member that has the table",
		message.Format("check the network path to the other members. "+remedyOthers+"If no other member is left, stop this node, move its data_dir away, and run %s",
			message.Run("backup restore", message.Choice("FILE")).With("--alone")))
}

// splitFault reports that network.join names members of another network. The larger side is
// healthy, so only a side that is no larger than the other reports it.
func (m *Member) splitFault() spool.Condition {
	foreign := m.pool.ForeignSeeds()
	if len(foreign) == 0 {
		return spool.Condition{}
	}
	own := 0
	for _, one := range m.pool.Members() {
		if one.Reachable() {
			own++
		}
	}
	if own > len(foreign) {
		return spool.Condition{}
	}
	reason := fmt.Sprintf("network.join lists %s, which belongs to another network; this node's data_dir holds network %s, and networks never merge",
		strings.Join(foreign, " and "), m.id.Get().NetworkID)
	return spool.Stuck(spool.CodeNetwork, reason, "if network.join is wrong, correct it and restart. Otherwise choose the network to keep, stop every node of the other networks, "+
		"set their network.join to a member that stays, move their data_dir away and start them again. Their outboxes and inboxes stay; their cluster settings and token records are lost")
}

// FormAlone ends the wait with a new network of which this node is the only member. It returns when that network
// accepts changes.
func (m *Member) FormAlone(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, formTime)
	defer cancel()
	if err := m.peer.FormAlone(ctx); err != nil {
		return fmt.Errorf("%w: %w", httpapi.ErrConflict, err)
	}
	defer m.resumed.fire() // the registrars need not wait for their backoff
	for {
		err := m.Confirm(ctx) // waits for a leader
		isElecting := errors.Is(err, httpapi.ErrNoLeader) || errors.Is(err, httpapi.ErrNoQuorum)
		if !isElecting || ctx.Err() != nil {
			return apierror.From(err)
		}
	}
}
