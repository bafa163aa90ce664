package network

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/network/generation"
	"github.com/bucket-relay/bucket-relay/spool"
)

// This file connects a member to package generation.

// ownNameInterval is how often a member checks whether its advertised name leads to a successor.
const ownNameInterval = 10 * time.Minute

// watchGenerations constructs the generation's state and its watcher. The node must be a member.
func (n *Network) watchGenerations() {
	log := n.log.With("component", "network")
	n.generation = generation.NewState(n.id, func() fsm.Table { return n.tables.current() }, n.generationChanged, log)
	n.watcher = generation.NewWatcher(generation.Config{
		State:   n.generation,
		DataDir: n.cfg.DataDir,
		Member:  &suspendable{Network: n},
		Client:  n.clients.get,
		Logger:  log,
		Render:  n.cfg.Place().Text,
	})
}

// generationChanged notifies gossip, the watcher and the users of the table that the generation's state has changed.
func (n *Network) generationChanged() {
	if m, _ := n.parts(); m != nil {
		m.announceGeneration()
	}
	n.watcher.Wake()
	n.tables.wake()
}

// Outdated returns the condition of a member whose table belongs to an older generation, and otherwise a healthy
// condition. Such a member must neither route nor send files. The channel of [Network.Table] signals a change.
func (n *Network) Outdated() spool.Condition {
	if n.watcher == nil {
		return spool.Condition{}
	}
	return n.watcher.Condition()
}

// SiteErr returns why this member must not serve sites, or nil. Its table may lack their revocations. The channel of
// [Network.Table] signals a change.
func (n *Network) SiteErr() error {
	if !n.id.Get().IsOutdated() {
		return nil
	}
	// Sites soon retry after this error, and try their other servers.
	return fmt.Errorf("%w: member %s has the table of an older generation, and serves no sites until it has rejoined the network", httpapi.ErrNoLeader, n.cfg.Name)
}

// RecordClaim records the index that a site of the given network states in its poll.
func (n *Network) RecordClaim(networkID string, c generation.Claim) {
	if networkID != "" && networkID == n.ID() {
		n.claims.Record(c, n.tables.current())
	}
}

// generationWatcher returns the watcher, or why this node has none.
func (n *Network) generationWatcher() (*generation.Watcher, error) {
	if n.watcher == nil {
		_, err := n.Member()
		return nil, err
	}
	return n.watcher, nil
}

func serveGeneration(watcher *generation.Watcher, w http.ResponseWriter, _ *admin.Request, other httpapi.GenerationNotice) error {
	return admin.WriteJSON(w, watcher.Exchange(other))
}

func serveRejoin(watcher *generation.Watcher, w http.ResponseWriter, r *admin.Request, req httpapi.RejoinRequest) error {
	out, err := watcher.Rejoin(r.Context(), req.DryRun)
	if err != nil {
		return err
	}
	if !req.DryRun {
		r.ChangeLog().Info("rejoining by request", "member", out.Member)
	}
	return admin.WriteJSON(w, out)
}

// suspendable adapts a Network to generation.Member.
type suspendable struct {
	*Network
	askedOwnName atomic.Pointer[time.Time]
}

// Presence implements generation.Member.
func (s *suspendable) Presence() (p generation.Presence, isOpen bool) {
	m, _ := s.parts()
	if m == nil {
		return p, false
	}
	self := m.pool.Self()
	return generation.Presence{HTTP: self.HTTP(), Gossip: self.Address, HasLog: self.HasState}, true
}

// Absent implements generation.Member.
func (s *suspendable) Absent() (absent []generation.Peer) {
	m, _ := s.parts()
	if m == nil {
		return nil
	}
	catalogue, err := m.peer.Catalogue()
	if err != nil {
		m.log.Debug("cannot list the absent members", "err", err)
	}
	present := map[string]bool{}
	for _, one := range m.pool.Members() {
		present[one.NodeID] = one.Reachable() || one.Intent == membership.IntentLeave
	}
	for _, n := range catalogue {
		if !present[n.ID] {
			absent = append(absent, generation.Peer{Name: n.Name, HTTP: n.HTTP})
		}
	}
	for _, one := range m.pool.OtherGenerations() {
		if !present[one.NodeID] || one.NodeID == s.id.Get().NodeID {
			absent = append(absent, generation.Peer{Name: one.Name, HTTP: one.HTTP()})
		}
	}
	return append(absent, s.ownName(m)...)
}

// ownName returns this member's own address now and then, if that has a DNS name. An operator may have restored the member
// on another machine, and moved the name there.
func (s *suspendable) ownName(m *Member) []generation.Peer {
	address := m.pool.Self().HTTP()
	host, _, _ := net.SplitHostPort(address)
	_, err := netip.ParseAddr(host)
	last := s.askedOwnName.Load()
	askedRecently := last != nil && time.Since(*last) < ownNameInterval
	if err == nil || askedRecently {
		return nil
	}
	s.askedOwnName.Store(new(time.Now()))
	return []generation.Peer{{Name: s.cfg.Name, HTTP: address}}
}

// Invite implements generation.Member.
func (s *suspendable) Invite(gossip string) {
	if m, _ := s.parts(); m != nil {
		m.pool.Invite(gossip)
	}
}

// Suspend implements generation.Member.
func (s *suspendable) Suspend() {
	var m *Member
	s.change(func() {
		m = s.member
		s.member = nil
		s.isSuspended = true
	})
	if m == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeTime)
	defer cancel()
	if err := m.close(ctx); err != nil {
		m.log.Error("cannot close raft and gossip", "err", err)
	}
}

// Resume implements generation.Member.
func (s *suspendable) Resume() {
	var wasSuspended bool
	s.change(func() {
		wasSuspended = s.isSuspended
		s.isSuspended = false
	})
	if !wasSuspended {
		return
	}
	if _, err := s.id.NextIncarnation(); err != nil { // gossip remembers the previous name as stopped
		s.host.Fail(err)
		return
	}
	if !s.reopenMember() {
		s.work.Go(s.openLoop)
	}
}

// ForgetIndex implements generation.Member.
func (s *suspendable) ForgetIndex() error {
	s.tables.forgetIndex()
	return s.tables.save()
}
