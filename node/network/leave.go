package network

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/internal/apierror"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/consensus"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// leaveTime bounds how long a leaving node tries to get itself removed.
const leaveTime = 15 * time.Second

// resolve finds a node by its id or its name.
func (m *Member) resolve(node string) (string, error) {
	left := m.left() // the names of these nodes can be reused
	var found []string
	for _, one := range m.Members().Members {
		if one.NodeID == node {
			return node, nil
		}
		if strings.EqualFold(one.Name, node) && !left[one.NodeID] {
			found = append(found, one.NodeID)
		}
	}
	switch len(found) {
	case 0:
		return "", fmt.Errorf("%w: the network has no node %q", httpapi.ErrNotFound, node)
	case 1:
		return found[0], nil
	}
	return "", fmt.Errorf("%w: several nodes are named %q; specify one by its id: %s",
		httpapi.ErrConflict, node, strings.Join(found, ", "))
}

// RemoveMember removes a node that will not return. It rejects the
// removal of a live node unless that node is leaving.
func (m *Member) RemoveMember(ctx context.Context, node string) error {
	id, err := m.resolve(node)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(m.pool.Members(), func(one membership.Member) bool {
		return one.NodeID == id && one.Reachable() && one.Intent != membership.IntentLeave
	}) {
		return message.Errorf("%w: node %s is alive and would rejoin; run %s on that node instead", httpapi.ErrConflict, node, message.Run("leave").Mention())
	}
	name := m.peer.DisplayName(id) // unknown after the removal
	err = m.longAtLeader(ctx,
		func(ctx context.Context) error {
			if err := m.handOverContested(ctx, id); err != nil {
				return err
			}
			return m.peer.Remove(ctx, id)
		},
		func(ctx context.Context, c *httpapi.Client) error { return c.RemoveMember(ctx, id) })
	if err == nil {
		m.pool.Forget(id)
		m.log.Info("node removed from the network", "node", name)
	}
	return err
}

// leave permanently removes this node from the network. It first announces the intent by gossip, so
// that the leader does not add the node again, and then asks the leader to remove it. The local
// state is deleted only afterwards. After an error the node is still a member.
func (m *Member) leave(ctx context.Context) error {
	self := m.id.Get().NodeID
	if !slices.ContainsFunc(m.pool.Members(), func(one membership.Member) bool { return one.NodeID != self && one.Reachable() }) {
		return fmt.Errorf("%w: no other member is reachable to take over the network", httpapi.ErrQuorumRisk)
	}
	// Store the marker before contacting other nodes. After a crash, the node then restarts with a
	// new identity instead of as a removed node that considers itself a member.
	if err := m.id.SetLeaving(true); err != nil {
		return err
	}
	m.pool.Update(func(meta *membership.Meta) { meta.Intent = membership.IntentLeave })
	ctx, cancel := context.WithTimeout(ctx, leaveTime)
	defer cancel()
	if err := m.awaitRemoval(ctx, self); err != nil {
		m.pool.Update(func(meta *membership.Meta) { meta.Intent = membership.IntentNone })
		return errors.Join(err, m.id.SetLeaving(false))
	}
	if err := m.pool.Leave(ctx); err != nil {
		m.log.Warn("left the network, but cannot announce it by gossip", "err", err)
	}
	return nil
}

// awaitRemoval asks the leader to remove this node. A leader first transfers its leadership.
func (m *Member) awaitRemoval(ctx context.Context, self string) error {
	var last error
	var backoff retry.Backoff
	for {
		err := m.requestRemoval(ctx, self)
		if err == nil {
			return nil
		}
		if !errors.Is(err, context.DeadlineExceeded) || last == nil {
			last = err
		}
		// A leader retries: it may be the only voter, and its leaving gets another node promoted.
		if errors.Is(err, httpapi.ErrQuorumRisk) && m.peer.Status().Role != consensus.RoleLeader {
			return err
		}
		if sleep(ctx, backoff.Next(retry.Poll)); ctx.Err() != nil {
			return last
		}
	}
}

func (m *Member) requestRemoval(ctx context.Context, self string) error {
	if m.peer.Status().Role == consensus.RoleLeader {
		if err := m.peer.Transfer(ctx, ""); err != nil {
			return apierror.From(err)
		}
	}
	c, err := m.leaderClient()
	if errors.Is(err, errNoLeader) {
		return m.noLeader(ctx, err, false)
	}
	if err != nil {
		return err
	}
	err = c.RemoveMember(httpapi.Forward(ctx, datadir.NewID()), self)
	if errors.Is(err, httpapi.ErrNotFound) {
		return nil // the reconcile loop has already removed this node
	}
	return err
}
