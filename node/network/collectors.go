package network

import (
	"context"
	"fmt"
	"slices"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
)

// This file creates the registrars of the node's collectors, which a registrarSet runs, and leaves the network.

// AddCollector adds a collector and opens it if its port is known. Unless the network is static,
// the collector is registered once StartRegistering is called.
func (n *Network) AddCollector(ctx context.Context, c config.Collector) error {
	if n.isStatic() {
		_, err := n.host.OpenCollector(ctx, c, "")
		return err
	}
	r := n.newRegistrar(c)
	if err := r.begin(ctx); err != nil {
		return err
	}
	n.registrars.add(r)
	return nil
}

// AddLater is like AddCollector for a running node. It starts to register the collector
// immediately.
func (n *Network) AddLater(ctx context.Context, c config.Collector) error {
	if err := n.AddCollector(ctx, c); err != nil || n.isStatic() {
		return err
	}
	n.registrars.startNewest(n.lifetime)
	return nil
}

// DropCollector stops registering the collector of an inbox. Call it before closing the collector.
// The collector stays in the table, because other nodes may still have files queued for it.
// DropCollector does nothing for an unknown inbox.
func (n *Network) DropCollector(ctx context.Context, inbox string) error {
	return n.registrars.drop(ctx, inbox)
}

// FollowMoves gives each inbox at a new path the id and port of the collector whose inbox it replaces.
// Call it after closing the removed inboxes, and before Open or AddLater. After an error nothing has
// changed, and an inbox at a new path would get a new collector.
func (n *Network) FollowMoves(change InboxChange) ([]Move, error) {
	if n.isStatic() { // the static file determines the ids
		return nil, nil
	}
	moves := findMoves(n.assignments.All(), n.tables.newest(), n.id.Get().NodeID, change)
	err := n.assignments.Change(func(all map[string]assignment) {
		for _, m := range moves {
			all[m.To] = all[m.From]
			delete(all, m.From)
		}
	})
	if err != nil {
		return nil, fmt.Errorf("store the new paths of the collectors: %w", err)
	}
	for _, m := range moves {
		n.log.Info("inbox has a new path and keeps its collector", "collector", m.Collector, "from", m.From, "to", m.To)
	}
	return moves, nil
}

// AbandonedCollector is a collector of this node that stays in the table without an inbox.
type AbandonedCollector struct{ fsm.Collector }

// Abandoned returns the collectors that the table lists under this node, and whose inboxes are no longer configured.
func (n *Network) Abandoned() (all []AbandonedCollector) {
	if n.isStatic() {
		return nil
	}
	stored := n.assignments.All()
	for _, path := range vacatedPaths(stored, n.wanted().collectors) {
		if c, ok := n.tables.newest().Collector(stored[path].ID); ok && c.Node == n.id.Get().NodeID {
			all = append(all, AbandonedCollector{c})
		}
	}
	return all
}

func (n *Network) newRegistrar(c config.Collector) *registrar {
	r := &registrar{
		cfg: c, address: n.cfg.Reach(c), name: n.cfg.Name, nodeID: n.id.Get().NodeID, network: n.registry(), tables: n.tables, assignments: n.assignments,
		log: n.log.With("component", "registrar", "cluster", c.Cluster), open: n.host.OpenCollector, beats: n.beats, resumed: n.resumed,
		onSuccession: n.onSuccession, failure: lastFailure{remedies: n.cfg.TokenRemedies(), cluster: c.Cluster},
	}
	if n.client != nil {
		r.inheritance = n.client.inheritance
	}
	if n.cfg.Kind() == config.KindMember {
		r.isListed = n.isListed
	}
	if n.cfg.Network.Tunnel {
		r.address = fsm.TunnelHost(r.nodeID)
		r.name += "\x00tunnel" // not the address, which changes if the data directory is lost
	} else if n.cfg.Kind() == config.KindClient {
		r.name += "\x00" + r.address // only members have unique names
	}
	return r
}

// assignIDs stores the ids of all configured collectors in one write, instead of one write each.
func (n *Network) assignIDs() error {
	if n.isStatic() {
		return nil
	}
	var all []*registrar
	for _, c := range n.cfg.Collectors {
		all = append(all, n.newRegistrar(c))
	}
	if err := n.assignments.assignIDs(all...); err != nil {
		return fmt.Errorf("store the ids of the collectors: %w", err)
	}
	return nil
}

func (n *Network) registry() *clusterCreator {
	m := &clusterCreator{registry: n, want: n.wanted().clusters, tables: n.tables, resumed: n.resumed, log: n.log.With("component", "network")}
	if _, c := n.parts(); c != nil {
		m.registry, m.isClient = c, true
	}
	return m
}

// reloadable has the settings that [Network.Reconfigure] replaces.
type reloadable struct {
	clusters   []fsm.Cluster
	collectors []config.Collector
}

func (n *Network) wanted() reloadable {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.reloadable
}

// Reconfigure records the inboxes and clusters of a reloaded configuration, and creates its new clusters. Call it
// before AddLater.
func (n *Network) Reconfigure(cfg config.Config) {
	before := n.wanted()
	n.change(func() { n.reloadable = reloadable{cfg.Clusters, cfg.Collectors} })
	isSame := func(a, b fsm.Cluster) bool { return a.Name == b.Name && specOf(a) == specOf(b) }
	if !n.isStatic() && !slices.EqualFunc(before.clusters, cfg.Clusters, isSame) {
		n.registrars.replaceCreator(n.registry())
	}
}

// StartRegistering starts to register all collectors. Call it when the node has finished recovery.
// It does nothing if registration is already running, or if the node is stopping, is leaving or has
// left.
func (n *Network) StartRegistering() {
	n.registrars.start(n.registry())
}

// StopRegistering permanently stops registration, cancels a member's running Leave, and saves the
// last table. Call Close afterwards, once the node's collectors are closed.
func (n *Network) StopRegistering() {
	n.registrars.end()
	n.end()
	n.registrars.stopLoops()
	n.work.Wait()
}

// Leave permanently removes this node from the network. A nil error means that the member, or the client's collectors,
// have been removed from the network. The node then stops by itself.
func (n *Network) Leave(ctx context.Context) error {
	if n.cfg.Kind() == config.KindClient {
		_, c := n.parts()
		if c == nil {
			return errStarting
		}
		return n.leave(func() error { return c.leave(ctx, n.registrars.all()) })
	}
	m, err := n.Member()
	if err != nil {
		return err
	}
	return n.leave(func() error { return m.leave(n.lifetime) }) // not ctx, because the caller may disconnect
}

// leave calls do to remove the node from the network. It stops the registrars first, because they
// would register the collectors again immediately. Only one call may run at a time, because a
// failing call would undo the work of the other.
func (n *Network) leave(do func() error) error {
	if err := n.registrars.beginLeave(&n.work); err != nil {
		return err
	}
	defer n.work.Done()
	n.registrars.stopLoops()
	if err := do(); err != nil {
		n.registrars.cancelLeave()
		n.StartRegistering()
		return err
	}
	n.registrars.completeLeave(n.gone)
	return nil
}

// Leaving reports whether a call to Leave is in progress.
func (n *Network) Leaving() bool { return n.registrars.isLeaving() }

// Gone returns a channel that is closed when the node has permanently left its network.
func (n *Network) Gone() <-chan struct{} { return n.gone }

// HasLeft reports whether the node has permanently left its network.
func (n *Network) HasLeft() bool {
	select {
	case <-n.gone:
		return true
	default:
		return false
	}
}
