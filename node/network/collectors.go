package network

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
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
	moves := findMoves(cs.assignments.All(), cs.tables.current(), cs.id.Get().NodeID, change)
	err := cs.assignments.Change(func(all map[string]assignment) {
		for _, m := range moves {
			all[m.To] = all[m.From]
			delete(all, m.From)
		}
	})
	if err != nil {
		return nil, fmt.Errorf("store the new paths of the inboxes: %w", err)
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
		if c, ok := cs.tables.current().Collector(stored[path].ID); ok && c.Node == cs.id.Get().NodeID {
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
		return fmt.Errorf("store the ids of the inboxes: %w", err)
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

// conflictGrace is how long a registration may conflict before that is a fault. A
// handover takes up to about 40 s.
const conflictGrace = 2 * time.Minute

// delistedWarningTime is how long the status warns of an inbox that was not in the table when its member returned.
const delistedWarningTime = 72 * time.Hour

// Registration is the registration status of a local collector.
type Registration struct {
	ID      fsm.CollectorID
	Cluster fsm.ClusterName
	Spool   string
	// Condition is healthy if the collector is registered. It is stuck if a token is rejected or a
	// conflict lasts. Otherwise it is waiting, and has a remedy only if the registration was not sent.
	spool.Condition
}

// Registrations returns the status of all local collectors, or nil in a static network.
func (cs *Collectors) Registrations() []Registration {
	var out []Registration
	for _, r := range cs.registrars.all() {
		c := r.failure.get()
		if !c.OK() && cs.cfg.Kind() != config.KindClient {
			c = spool.Waiting(spool.CodeUnregistered, c.Reason, "")
		}
		out = append(out, Registration{
			ID:        r.stored().ID,
			Cluster:   r.cfg.Cluster,
			Spool:     r.cfg.Spool,
			Condition: spool.Worst(cs.conflictFault(r), c),
		})
	}
	return out
}

// conflictFault reports a registration that conflicts until an operator acts.
func (cs *Collectors) conflictFault(r *registrar) spool.Condition {
	reason, since := r.failure.conflict()
	if since.IsZero() {
		return spool.Condition{}
	}
	id := r.stored().ID
	hasLasted := time.Since(since) >= conflictGrace
	holder, listed := cs.tables.current().Collector(id)
	if !listed || holder.Node == r.nodeID {
		if !hasLasted {
			return spool.Condition{}
		}
		return spool.Stuck(spool.CodeUnregistered, reason, message.Format("give the inbox another `port`, or remove the inbox that has the address with %s",
			message.RunOnMember("collectors rm", message.Choice("ID"))))
	}
	if !hasLasted && !keyring.IsClient(holder.Node) { // only an operator can take a collector from a client node with a token
		return spool.Condition{}
	}
	if r.failure.remedies.Site != "" && keyring.IsClient(holder.Node) {
		// Only a member can know that a restore has undone this device's replacement.
		return spool.Stuck(spool.CodeUnregistered, reason, message.Format(
			"if the network was restored from a backup, %s shows the next step; otherwise, if this device replaces another one, %s",
			message.RunOnMember("sites"), r.failure.remedies.NewToken()))
	}
	owner := holder.Node
	if m, _ := cs.network.parts(); m != nil {
		owner = m.peer.DisplayName(owner)
	}
	return spool.Stuck(spool.CodeUnregistered, reason, message.Format("if %s replaces node %s, run %s while %s runs; "+
		"otherwise give the inbox another `id`",
		message.ThisNode(), owner, message.RunOnMember("collectors rm", message.CollectorID(id)), message.ThisNode()))
}

// warnOfDelisted adds a warning to the status for each inbox that checkDelisted has found.
func (cs *Collectors) warnOfDelisted(st *httpapi.Status) {
	for _, r := range cs.registrars.all() {
		if at := r.delisted.Load(); at != nil && time.Since(*at) < delistedWarningTime {
			st.Warn(message.Format("inbox %s was removed from the table while %s was down, and may have missed files until %s; "+
				"senders with an archive can repeat them, see %s", message.Inbox(r.stored().ID), message.ThisNode(), formatTime(*at),
				message.Run("resend").With("--help").Mention()))
		}
	}
}

// warnOfWorkerModes adds a warning to the status for each worker whose cluster has another mode than one.
func (cs *Collectors) warnOfWorkerModes(st *httpapi.Status) {
	table, _ := cs.tables.get()
	for _, c := range cs.wanted().collectors {
		if !c.Worker {
			continue
		}
		if err := config.CheckWorkerMode(string(c.Cluster), table.Clusters[c.Cluster].Mode); err != nil {
			st.Warn(message.OfError(err))
		}
	}
}

// memberRegistry is the registry of a member's collectors. The registrars are constructed before the member opens, so it
// looks for the member at each call.
type memberRegistry struct{ connection }

// clusterNow implements registry.
func (r memberRegistry) clusterNow(ctx context.Context, name fsm.ClusterName) (httpapi.ClusterSpec, error) {
	m, err := r.Member()
	if err != nil {
		return httpapi.ClusterSpec{}, err
	}
	if err := m.Confirm(ctx); err != nil {
		return httpapi.ClusterSpec{}, err
	}
	table, _ := m.tables.get()
	c, ok := table.Clusters[name]
	if !ok {
		return httpapi.ClusterSpec{}, httpapi.ErrNotFound
	}
	return specOf(c), nil
}

// freeID implements registry. A member removes nothing itself, because the leader removes a dead
// member and its collectors when another member has its name. A holder with a different name has
// been renamed, and keeps its ids.
func (r memberRegistry) freeID(_ context.Context, current config.Collector) (kept bool, err error) {
	m, err := r.Member()
	if err != nil {
		return false, err
	}
	table, _ := m.tables.get()
	holder, listed := table.Collector(current.ID)
	return listed && slices.ContainsFunc(m.Members().Members, func(one httpapi.Member) bool {
		return one.NodeID == holder.Node && one.Name != "" && !strings.EqualFold(one.Name, m.cfg.Name)
	}), nil
}

// isListed reports whether the leader's table has a collector.
func (r memberRegistry) isListed(ctx context.Context, id fsm.CollectorID) (listed bool, err error) {
	m, err := r.Member()
	if err != nil {
		return false, err
	}
	err = m.Read(ctx,
		func(v fsm.View) { _, listed = v.Table.Collector(id) },
		func(ctx context.Context, c *httpapi.Client) error {
			table, err := c.ClustersConsistent(ctx)
			for _, cluster := range table.Clusters {
				listed = listed || slices.ContainsFunc(cluster.Collectors, func(c httpapi.ClusterCollector) bool { return c.ID == string(id) })
			}
			return err
		})
	return listed, err
}
