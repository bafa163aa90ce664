package network

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/internal/apierror"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// This file handles a member that has had a network, and starts without its state. A second network would deliver
// the member's files only to its own inboxes, so the member waits for the others or for an operator.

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
type networkWait struct {
	evidence string
	since    time.Time
}

// WaitForNetwork keeps a member from forming a network, except by [Member.FormAlone]. evidence is a clause that says
// why the member must have had a network. Call it before Open.
func (n *Network) WaitForNetwork(evidence string) { n.wait = networkWait{evidence, time.Now()} }

// expected returns the number of nodes that bootstrap the network. It is 1 if neither join nor
// bootstrap_expect is set, and 0 for a node that only joins.
func (s deps) expected() int {
	switch c := s.cfg.Network; {
	case s.wait.evidence != "":
		return 0
	case len(c.Join) == 0:
		return max(c.BootstrapExpect, 1)
	default:
		return c.BootstrapExpect
	}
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

// HasOtherNodes reports whether the member's network involves another member, a site or a foreign collector.
func (m *Member) HasOtherNodes() bool {
	if m.networkID() == "" {
		return false
	}
	self := m.id.Get().NodeID
	table, _ := m.tables.get()
	for _, cluster := range table.Clusters {
		for _, c := range cluster.Collectors {
			if c.Node != self {
				return true
			}
		}
	}
	hasMembers := len(m.peer.Servers()) > 1 || len(m.pool.Members()) > 1
	return hasMembers || len(table.Grants) > 0 || len(m.sites.List()) > 0
}
