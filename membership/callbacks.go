package membership

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"
)

// callbacks implements memberlist's delegates. memberlist holds its own lock during most calls, so
// the methods may take the pool's lock but must not do I/O, wait or call memberlist.
type callbacks struct {
	*Pool
	self string // the gossip name of the instance of memberlist
}

// replacedLocked reports whether the pool has another instance by now. The timers and streams of an instance
// outlive its shutdown.
func (c callbacks) replacedLocked() bool { return c.self != c.name }

// NodeMeta implements memberlist.Delegate.
func (c callbacks) NodeMeta(int) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.meta // copy-on-write
}

// The remaining methods of memberlist.Delegate do nothing, because only metadata is gossiped.

func (callbacks) NotifyMsg([]byte)                {}
func (callbacks) GetBroadcasts(int, int) [][]byte { return nil }
func (callbacks) LocalState(bool) []byte          { return nil }
func (callbacks) MergeRemoteState([]byte, bool)   {}

// NotifyAlive implements memberlist.AliveDelegate. An error rejects the node. It is called for
// every message about a node, even a known one.
func (c callbacks) NotifyAlive(n *memberlist.Node) error {
	if n.Name == c.self {
		return nil
	}
	m, err := decodeMember(n)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.replacedLocked() {
		return errSuperseded
	}
	if err != nil {
		if c.rejectLocked(m, err) {
			c.changedLocked()
		}
		return err
	}
	changed := c.recordGenerationLocked(m)
	err = c.admitLocked(m)
	switch {
	case err == nil:
		changed = c.table.setResponsive(n.Name, false) || changed
	case errors.Is(err, errOtherGeneration):
		changed = c.table.drop(n.Name) || changed // it was admitted before it had a raft log
	case errors.Is(err, errOtherNetwork):
		changed = c.table.drop(n.Name) // it was admitted before it had a network id
		changed = c.rejectLocked(m, err) || changed
	default:
		changed = c.rejectLocked(m, err) || changed
	}
	if changed {
		c.changedLocked()
	}
	return err
}

// admitLocked returns the reason to reject a node with valid metadata, or nil to admit it.
func (p *Pool) admitLocked(m Member) error {
	self := p.table.self
	switch {
	case otherNetwork(self.NetworkID, m.NetworkID):
		return p.otherNetworkLocked(m.Meta)
	case splitsLog(self.Meta, m.Meta): // first, because a restored member has the id of the lost member
		return errOtherGeneration
	case m.NodeID == self.NodeID && m.Incarnation > self.Incarnation:
		return fmt.Errorf("%w: incarnation %d runs at %s, and this process is the older incarnation %d; stop this process, which is a copy or a leftover",
			errDuplicateNode, m.Incarnation, m.Address, self.Incarnation)
	case p.table.isSuperseded(m.Meta):
		return errSuperseded
	}
	return nil
}

func (p *Pool) otherNetworkLocked(m Meta) error {
	return fmt.Errorf("%w (%s); this node belongs to network %s", errOtherNetwork, m.NetworkID, p.table.self.NetworkID)
}

// NotifyMerge implements memberlist.MergeDelegate. An error aborts the join, and each side decides
// independently. peers is the other side's complete member list. The list is rejected if it has
// nodes of another network and none of this network. NotifyAlive handles individual foreign nodes.
func (c callbacks) NotifyMerge(peers []*memberlist.Node) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	own := c.table.self.NetworkID
	var foreign []Member
	for _, n := range peers {
		m, err := decodeMember(n)
		if err != nil || n.State == memberlist.StateDead || n.State == memberlist.StateLeft {
			continue
		}
		if own != "" && m.NetworkID == own {
			return nil
		}
		if otherNetwork(own, m.NetworkID) {
			foreign = append(foreign, m)
		}
	}
	if len(foreign) == 0 {
		return nil
	}
	err := c.otherNetworkLocked(foreign[0].Meta)
	changed := false
	for _, m := range foreign {
		changed = c.rejectLocked(m, c.otherNetworkLocked(m.Meta)) || changed
	}
	if changed {
		c.changedLocked()
	}
	return err
}

// NotifyConflict implements memberlist.ConflictDelegate. One gossip name at two addresses means
// that a data directory was copied.
func (c callbacks) NotifyConflict(existing, other *memberlist.Node) {
	m, _ := decodeMember(other)
	c.mu.Lock()
	defer c.mu.Unlock()
	if splitsLog(c.table.self.Meta, m.Meta) { // a lost member has returned beside its restored successor
		if c.recordGenerationLocked(m) {
			c.changedLocked()
		}
		return
	}
	if c.rejectLocked(m, fmt.Errorf("%w, at %s and at %s; a copied data_dir does not make a new node, so stop one of them and remove its data_dir",
		errDuplicateNode, existing.Address(), other.Address())) {
		c.changedLocked()
	}
}

// NotifyJoin implements memberlist.EventDelegate.
func (c callbacks) NotifyJoin(n *memberlist.Node) { c.memberAlive(n) }

// NotifyUpdate implements memberlist.EventDelegate.
func (c callbacks) NotifyUpdate(n *memberlist.Node) { c.memberAlive(n) }

func (c callbacks) memberAlive(n *memberlist.Node) {
	m, err := decodeMember(n)
	if err != nil || n.Name == c.self {
		return // this node, or a node that NotifyAlive rejected
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.replacedLocked() || c.admitLocked(m) != nil {
		return
	}
	if c.table.setAlive(m, time.Now()) {
		c.log.add(slog.LevelInfo, "member is alive", memberAttrs(m)...)
		c.aloneReason = ""
	}
	c.changedLocked()
}

// NotifyLeave implements memberlist.EventDelegate. memberlist does not say whether the node failed
// or left, so a node counts as left if it had announced an Intent, and as failed otherwise.
func (c callbacks) NotifyLeave(n *memberlist.Node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.replacedLocked() {
		return
	}
	if n.Name == c.self {
		c.table.self.State = StateLeft
		c.table.self.Since = time.Now()
		c.changedLocked()
		return
	}
	c.memberGoneLocked(n.Name)
}

func (p *Pool) memberGoneLocked(gossip string) {
	m, gone := p.table.setGone(gossip, time.Now())
	if !gone {
		return
	}
	level, msg := slog.LevelWarn, "member failed"
	if m.State == StateLeft {
		level = slog.LevelInfo
		msg = "member left"
	}
	p.log.add(level, msg, memberAttrs(m)...)
	p.changedLocked()
}

// AckPayload implements memberlist.PingDelegate.
func (callbacks) AckPayload() []byte { return nil }

// NotifyPingComplete implements memberlist.PingDelegate. It is called when n responds to this
// node's probe over UDP.
func (c callbacks) NotifyPingComplete(n *memberlist.Node, _ time.Duration, _ []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.table.setResponsive(n.Name, true) {
		c.changedLocked()
	}
}

// parseLibraryLog parses two conditions from memberlist's log that its API does not expose: a
// member is suspect (Node.State is never set), or is reachable only by TCP. If a new version of
// memberlist rewords these lines, a test fails. The effect on a node would be small: a suspect
// member would be shown as alive until it is declared failed, about a second later.
func (p *Pool) parseLibraryLog(text string) {
	note := func(gossip string, change func(string) bool) {
		p.mu.Lock()
		defer p.mu.Unlock()
		if change(gossip) {
			p.changedLocked()
		}
	}
	if gossip, ok := between(text, "Suspect ", " has failed, no acks received"); ok {
		note(gossip, p.table.setSuspect)
	}
	if gossip, ok := between(text, "Was able to connect to ", " over TCP but UDP probes failed, network may be misconfigured"); ok {
		note(gossip, p.table.setTCPOnly)
	}
}

func between(text, before, after string) (string, bool) {
	text, ok := strings.CutPrefix(text, before)
	if !ok {
		return "", false
	}
	return strings.CutSuffix(text, after)
}

// rejectLocked records why a node was rejected and reports whether the refusal is new. Rejecting an
// older incarnation of a live node is routine and is not recorded.
func (p *Pool) rejectLocked(m Member, reason error) bool {
	if errors.Is(reason, errSuperseded) {
		return false
	}
	r := Refusal{
		NodeID:  m.NodeID,
		Name:    m.Name,
		Address: m.Address,
		At:      time.Now(),
		Reason:  reason.Error(),
		Fatal:   errors.Is(reason, errDuplicateNode) && m.NodeID == p.table.self.NodeID,
		Foreign: errors.Is(reason, errOtherNetwork),
	}
	if !p.refused.record(r) {
		return false
	}
	p.log.add(slog.LevelWarn, "node rejected", append(memberAttrs(m), slog.String("reason", r.Reason))...)
	return true
}

// decodeMember converts a memberlist node to a Member. On error, the Member still has the address and the
// node id from the gossip name.
func decodeMember(n *memberlist.Node) (Member, error) {
	m := Member{Address: n.Address()}
	m.NodeID = nodeIDOf(n.Name)
	meta, err := decodeMeta(n.Meta)
	if err != nil {
		return m, err
	}
	if meta.gossipName() != n.Name {
		return m, errGossipName
	}
	m.Meta = meta
	return m, nil
}

func memberAttrs(m Member) []slog.Attr {
	return []slog.Attr{
		slog.String("node_id", m.NodeID), slog.String("name", m.Name), slog.String("address", m.Address),
		slog.Uint64("incarnation", m.Incarnation), slog.String("intent", string(m.Intent)),
	}
}
