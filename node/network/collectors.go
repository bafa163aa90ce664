package network

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
)

// connection is the part of a [Network] that connects it to the other nodes. Its results change while the node runs.
type connection interface {
	parts() (*Member, *client)
	Member() (*Member, error)
	PutCollector(ctx context.Context, cluster, id string, reg httpapi.Registration) (httpapi.Registered, error)
	PutCluster(ctx context.Context, name string, spec httpapi.ClusterSpec) error
}

// Collectors keeps the node's own collectors in the table. It stores their ids and ports, runs a registrar for each
// collector, and creates the configured clusters. Safe for concurrent use.
type Collectors struct {
	deps
	network      connection
	lifetime     context.Context // ends when Network.StopRegistering begins
	assignments  *assignments    // ids and ports of the collectors, by inbox; nil in a static network
	registrars   registrarSet
	onSuccession func() // see OnSuccession; may be nil

	mu         sync.Mutex // guards reloadable
	reloadable reloadable
}

// openCollectors reads the stored ids and ports. It starts nothing.
func openCollectors(lifetime context.Context, d deps, network connection) (*Collectors, error) {
	cs := &Collectors{
		deps:       d,
		network:    network,
		lifetime:   lifetime,
		reloadable: reloadable{d.cfg.Clusters, d.cfg.Collectors},
	}
	if d.isStatic() {
		return cs, nil
	}
	var err error
	cs.assignments, err = openAssignments(d.cfg.DataDir, d.id.Backlog())
	return cs, err
}

// OnSuccession sets a function that is called when a collector of this node is listed under another node,
// which this node is about to replace. The function must not block. Call OnSuccession before [Network.Open].
func (cs *Collectors) OnSuccession(f func()) { cs.onSuccession = f }

// Add adds a collector and opens it if its port is known. Unless the network is static,
// the collector is registered once StartRegistering is called.
func (cs *Collectors) Add(ctx context.Context, c config.Collector) error {
	if cs.isStatic() {
		_, err := cs.host.OpenCollector(ctx, c, "")
		return err
	}
	r := cs.newRegistrar(c)
	if err := r.begin(ctx); err != nil {
		return err
	}
	cs.registrars.add(r)
	return nil
}

// AddLater is like Add for a running node. It starts to register the collector
// immediately.
func (cs *Collectors) AddLater(ctx context.Context, c config.Collector) error {
	if err := cs.Add(ctx, c); err != nil || cs.isStatic() {
		return err
	}
	cs.registrars.startNewest(cs.lifetime)
	return nil
}

// Drop stops registering the collector of an inbox. Call it before closing the collector.
// The collector stays in the table, because other nodes may still have files queued for it.
// Drop does nothing for an unknown inbox.
func (cs *Collectors) Drop(ctx context.Context, inbox string) error {
	return cs.registrars.drop(ctx, inbox)
}

// FollowMoves gives each inbox at a new path the id and port of the collector whose inbox it replaces.
// Call it after closing the removed inboxes, and before [Network.Open] or AddLater. After an error nothing has
// changed, and an inbox at a new path would get a new collector.
func (cs *Collectors) FollowMoves(change InboxChange) ([]Move, error) {
	if cs.isStatic() { // the static file determines the ids
		return nil, nil
	}
	moves := findMoves(cs.assignments.All(), cs.tables.newest(), cs.id.Get().NodeID, change)
	err := cs.assignments.Change(func(all map[string]assignment) {
		for _, m := range moves {
			all[m.To] = all[m.From]
			delete(all, m.From)
		}
	})
	if err != nil {
		return nil, fmt.Errorf("store the new paths of the collectors: %w", err)
	}
	for _, m := range moves {
		cs.log.Info("inbox has a new path and keeps its collector", "collector", m.Collector, "from", m.From, "to", m.To)
	}
	return moves, nil
}

// AbandonedCollector is a collector of this node that stays in the table without an inbox.
type AbandonedCollector struct{ fsm.Collector }

// Abandoned returns the collectors that the table lists under this node, and whose inboxes are no longer configured.
func (cs *Collectors) Abandoned() (all []AbandonedCollector) {
	if cs.isStatic() {
		return nil
	}
	stored := cs.assignments.All()
	for _, path := range vacatedPaths(stored, cs.wanted().collectors) {
		if c, ok := cs.tables.newest().Collector(stored[path].ID); ok && c.Node == cs.id.Get().NodeID {
			all = append(all, AbandonedCollector{c})
		}
	}
	return all
}

func (cs *Collectors) newRegistrar(c config.Collector) *registrar {
	r := &registrar{
		cfg:          c,
		address:      cs.cfg.Reach(c),
		name:         cs.cfg.Name,
		nodeID:       cs.id.Get().NodeID,
		network:      cs.registry(),
		tables:       cs.tables,
		assignments:  cs.assignments,
		log:          cs.log.With("component", "registrar", "cluster", c.Cluster),
		open:         cs.host.OpenCollector,
		beats:        cs.beats,
		resumed:      cs.resumed,
		onSuccession: cs.onSuccession,
		failure:      lastFailure{remedies: cs.cfg.TokenRemedies(), cluster: c.Cluster},
	}
	if _, client := cs.network.parts(); client != nil {
		r.inheritance = client.inheritance
	}
	if cs.cfg.Kind() == config.KindMember {
		r.isListed = memberRegistry{cs.network}.isListed
	}
	if cs.cfg.Network.Tunnel {
		r.address = fsm.TunnelHost(r.nodeID)
		r.name += "\x00tunnel" // not the address, which changes if the data directory is lost
	} else if cs.cfg.Kind() == config.KindClient {
		r.name += "\x00" + r.address // only members have unique names
	}
	return r
}

// assignIDs stores the ids of all configured collectors in one write, instead of one write each.
func (cs *Collectors) assignIDs() error {
	if cs.isStatic() {
		return nil
	}
	var all []*registrar
	for _, c := range cs.cfg.Collectors {
		all = append(all, cs.newRegistrar(c))
	}
	if err := cs.assignments.assignIDs(all...); err != nil {
		return fmt.Errorf("store the ids of the collectors: %w", err)
	}
	return nil
}

func (cs *Collectors) registry() *clusterCreator {
	m := &clusterCreator{
		registry: memberRegistry{cs.network},
		want:     cs.wanted().clusters,
		tables:   cs.tables,
		resumed:  cs.resumed,
		log:      cs.log.With("component", "network"),
	}
	if _, c := cs.network.parts(); c != nil {
		m.registry = c
		m.isClient = true
	}
	return m
}

// reloadable has the settings that [Collectors.Reconfigure] replaces.
type reloadable struct {
	clusters   []fsm.Cluster
	collectors []config.Collector
}

func (cs *Collectors) wanted() reloadable {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return cs.reloadable
}

// Reconfigure records the inboxes and clusters of a reloaded configuration, and creates its new clusters. Call it
// before AddLater.
func (cs *Collectors) Reconfigure(cfg config.Config) {
	cs.mu.Lock()
	before := cs.reloadable
	cs.reloadable = reloadable{cfg.Clusters, cfg.Collectors}
	cs.mu.Unlock()
	isSame := func(a, b fsm.Cluster) bool { return a.Name == b.Name && specOf(a) == specOf(b) }
	if !cs.isStatic() && !slices.EqualFunc(before.clusters, cfg.Clusters, isSame) {
		cs.registrars.replaceCreator(cs.registry())
	}
}

// StartRegistering starts to register all collectors. Call it when the node has finished recovery.
// It does nothing if registration is already running, or if the node is stopping, is leaving or has
// left.
func (cs *Collectors) StartRegistering() {
	cs.registrars.start(cs.registry())
}
