package network

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/consensus"
	"github.com/bucket-relay/bucket-relay/node/network/consensus/voters"
	"github.com/bucket-relay/bucket-relay/node/network/fleet"
	"github.com/bucket-relay/bucket-relay/node/network/naming"
	"github.com/bucket-relay/bucket-relay/node/network/site"
)

// announceTimeout bounds how long gossip may take to announce that the node is stopping.
const announceTimeout = 2 * time.Second

// Member connects a full node to its network. It owns raft and gossip, and passes state between
// them and the node. Neither raft nor gossip depends on the other or on the node. A Member exists only
// once both are open; see [Network.Member]. Safe for concurrent use.
type Member struct {
	deps
	peer   *consensus.Peer
	pool   *membership.Pool
	opened time.Time

	follower  *follower       // polls the table while this node is outside raft
	sites     *fleet.Tracker  // the client nodes
	orphans   *fleet.Orphans  // the client nodes that wait for an adoption
	proposer  *proposer       // used while this node is the leader
	legacy    *legacyRegistry // likewise
	absences  *absenceWatch
	leftovers leftoverWatch
	advertise *advertiseWatch
	removed   atomic.Pointer[[]string] // node ids; see findRemoved
	// hasForeignTable is set once this member, as the leader, has installed a table of another network.
	hasForeignTable atomic.Bool

	stop context.CancelFunc // ends the loops
	wg   sync.WaitGroup
}

// openMember opens raft, then gossip, and starts the member's loops. Raft opens first, so that the
// first gossip message says whether this node has raft state. http is the host:port of the admin
// API.
func openMember(ctx context.Context, s deps, http string) (_ *Member, err error) {
	log := s.log
	s.log = log.With("component", "network")
	m := &Member{deps: s, opened: time.Now()}
	m.advertise = &advertiseWatch{member: m}
	m.follower = newFollower(s, m.tableServers, m.checkNetwork)
	lifetime, stop := context.WithCancel(context.Background())
	m.stop = stop
	defer func() {
		if err != nil {
			err = errors.Join(err, m.close(context.WithoutCancel(ctx)))
		}
	}()
	cfg := s.cfg
	id := s.id.Get()
	view := newMembershipView(voters.Member{ID: id.NodeID, Name: id.Name, Incarnation: id.Incarnation, Expect: s.expected(), Alive: true})
	contested := new(contenders)
	m.peer, err = consensus.Open(ctx, consensus.Config{
		NodeID:        id.NodeID,
		Name:          id.Name,
		NetworkID:     id.NetworkID,
		Generation:    s.generation,
		Dir:           filepath.Join(cfg.DataDir, datadir.RaftDir),
		Listen:        cfg.Raft,
		Advertise:     cfg.Advertised(cfg.Raft),
		Expect:        s.expected(),
		Multiplier:    cfg.Network.RaftMultiplier,
		MaxVoters:     cfg.Network.MaxVoters,
		DeadAfter:     cfg.Network.DeadAfter,
		Contested:     contested.recorder(time.Now()),
		SyncDelay:     s.syncDelay,
		BeforeForeign: m.prepareForeignTable,
		Members:       view,
		Ask:           s.clients.queryBootstrap,
		NewID:         datadir.NewID,
		Network:       raftNetwork{s.host.ToMembers(), s.guard},
		Logger:        log.With("component", "raft"),
	})
	if err != nil {
		return nil, fmt.Errorf("raft: %w", err)
	}
	if m.peer.Status().HasState {
		m.generation.RecordLog()
	}
	if err := m.openGossip(ctx, http, log.With("component", "gossip")); err != nil {
		return nil, fmt.Errorf("gossip: %w", err)
	}
	view.attach(m.pool)
	m.start(lifetime, contested)
	m.log.Info("raft and gossip started", "raft", m.peer.Addr(), "gossip", m.pool.Addr(), "network_id", id.NetworkID)
	return m, nil
}

// prepareForeignTable implements consensus.Config.BeforeForeign.
func (m *Member) prepareForeignTable(table fsm.Table) {
	m.hasForeignTable.Store(true)
	if m.beforeForeign != nil {
		m.beforeForeign(table)
	}
}

func (m *Member) openGossip(ctx context.Context, http string, log *slog.Logger) error {
	httpPort, httpErr := portOf(http)
	raftPort, raftErr := portOf(m.peer.Addr())
	if err := errors.Join(httpErr, raftErr); err != nil {
		return err
	}
	id := m.id.Get()
	st := m.peer.Status()
	gossip := membership.Config{
		Meta: membership.Meta{
			NodeID:            id.NodeID,
			NetworkID:         id.NetworkID,
			NetworkGeneration: id.NetworkGeneration,
			Name:              id.Name,
			Incarnation:       id.Incarnation,
			HTTPPort:          httpPort,
			RaftPort:          raftPort,
			Advertise:         m.cfg.Advertise,
			Expect:            m.expected(),
			HasState:          st.HasState,
			Role:              membership.Role(st.Role),
			Level:             cmp.Or(m.level, fsm.LevelCurrent),
			Keys:              m.guard.KeyNames(),
			FoundingInboxes:   m.foundingInboxes(),
		},
		Listen:          m.cfg.Gossip,
		Advertise:       m.cfg.Advertised(m.cfg.Gossip),
		Seeds:           m.cfg.Network.Join,
		Peers:           m.peerHosts(),
		Logger:          log,
		NextIncarnation: m.id.NextIncarnation,
		Stack:           m.host.ToMembers().Stack(),
	}
	if m.guard != nil {
		gossip.Security = m.guard
	}
	pool, err := membership.Open(ctx, gossip)
	m.pool = pool
	return err
}

// peerHosts returns the hosts of the other raft servers.
func (m *Member) peerHosts() (hosts []string) {
	for _, s := range m.peer.Servers() {
		if host, _, err := net.SplitHostPort(s.Address); err == nil && s.ID != m.id.Get().NodeID {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

func portOf(address string) (int, error) {
	_, text, err := net.SplitHostPort(address)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(text)
}

// start constructs the parts that need raft and gossip, and starts the member's loops, which run until ctx ends.
func (m *Member) start(ctx context.Context, contested *contenders) {
	settings := m.cfg.Network
	m.sites = m.newTracker()
	m.follower.onTable = func(table *httpapi.Clusters) { m.sites.Announce(table.Members) }
	m.orphans = fleet.NewOrphans(m.sites)
	m.proposer = &proposer{peer: m.peer, tables: m.tables, sites: m.sites, log: m.log, contenders: contested}
	m.legacy = &legacyRegistry{
		peer:      m.peer,
		proposer:  m.proposer,
		machine:   m.machine,
		heartbeat: settings.Heartbeat,
		log:       m.log,
		offers:    newPortOffers(),
	}
	m.absences = &absenceWatch{
		dataDir:    m.cfg.DataDir,
		policy:     voters.Policy{MaxVoters: settings.MaxVoters, DeadAfter: settings.DeadAfter},
		id:         m.id,
		peer:       m.peer,
		pool:       m.pool,
		leaderName: m.leaderName,
		tables:     m.tables,
		names:      m.names,
		generation: m.generation,
		watcher:    m.watcher,
		clients:    m.clients,
		log:        m.log,
	}
	heartbeats := &heartbeatMonitor{peer: m.peer, sites: m.sites, tables: m.tables, machine: m.machine, heartbeat: settings.Heartbeat}
	releases := &releaseWatch{pool: m.pool, sites: m.sites, clients: m.clients, tables: m.tables, versions: map[string]statedVersion{}}
	m.names.Attach(naming.Roster{Members: m.memberNames, Sites: m.sites.List})

	for _, loop := range []func(context.Context){
		m.stateLoop,           // passes raft's state to gossip and the node
		m.reachLoop,           // reports unreachable nodes to the uploaders
		m.followLoop,          // polls the table while the node is outside raft
		heartbeats.absentLoop, // watches the heartbeats
		heartbeats.probeLoop,  // probes collectors that send no heartbeats
		m.absences.loop,       // watches the absent members
		m.removalLoop,         // finds the removed members that this node still lists
		m.advertise.loop,      // watches the advertised address
		releases.loop,         // finds the nodes that are too old
		m.sites.Loop,          // saves and shares the sites
		m.expiryLoop,          // removes the workers that have vanished
		m.invitationLoop,      // records the devices of sites, and ends reservations
		m.legacy.offers.loop,  // watches the ports offered to legacy collectors
	} {
		m.wg.Go(func() { loop(ctx) })
	}
}

// newTracker returns the member's records of sites. Raft and gossip must be open.
func (m *Member) newTracker() *fleet.Tracker {
	return fleet.NewTracker(fleet.TrackerConfig{
		Name:      m.cfg.Name,
		DataDir:   m.cfg.DataDir,
		Identity:  m.id,
		Raft:      m.peer,
		Gossip:    m.pool,
		Leader:    m.leader,
		Table:     m.tables.get,
		NetworkID: m.networkID,
		Names:     m.names,
		Place:     m.cfg.Place(),
		Absent: func() map[fsm.CollectorID]time.Time {
			absent, _ := m.tables.absentees()
			return absent
		},
		Share: func(ctx context.Context, addr string, records []httpapi.SiteRecord) error {
			c, err := m.clients.get(addr)
			if err != nil {
				return err
			}
			return c.ShareSites(httpapi.WithResponseTime(ctx, site.ResponseTime), records)
		},
		Addresses:  m.addresses,
		OnAnnounce: m.tables.wake,
		Keys:       func() []string { return keyNames(m.guard.KeyNames()) },
		ShareAddresses: func(ctx context.Context, addr string, records []httpapi.AddressRecord) error {
			c, err := m.clients.get(addr)
			if err != nil {
				return err
			}
			return c.ShareAddresses(httpapi.WithResponseTime(ctx, site.ResponseTime), records)
		},
		Logger: m.log,
	})
}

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

// close stops the loops, closes raft and its stores, and then announces the stop by gossip. Closing
// raft transfers the leadership, and comes first because raft finds its peers by gossip. The
// announcement has its own timeout, because without the announcement the other members would keep
// probing the node for a second.
func (m *Member) close(ctx context.Context) error {
	m.stop()
	m.wg.Wait()
	var errs []error
	if m.peer != nil {
		errs = append(errs, m.peer.Close(ctx))
	}
	if m.pool != nil {
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), announceTimeout)
		errs = append(errs, m.pool.Close(last))
		cancel()
	}
	return errors.Join(errs...)
}

// Table is like [Network.Table].
func (m *Member) Table() (fsm.Table, <-chan struct{}) { return m.tables.get() }

// View returns this member's copy of the replicated state. It may be stale, and is not updated outside raft.
func (m *Member) View() fsm.View { return m.peer.FSM().View() }

// Sites returns the member's records of sites.
func (m *Member) Sites() *fleet.Tracker { return m.sites }

// Orphans returns the member's records of the sites that wait for an adoption.
func (m *Member) Orphans() *fleet.Orphans { return m.orphans }

// networkID returns the id of the network, or "" until the first leader has assigned it.
func (m *Member) networkID() string {
	if id := m.id.Get().NetworkID; id != "" {
		return id
	}
	return m.peer.Status().NetworkID // the id has not been stored yet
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

// The adapters below give package consensus what it needs from a member: the gossip members, connections and bootstrap probes.

// noLevel keeps a node out of raft until it has announced the network's generation.
const noLevel = -1

// membershipView presents the gossip members to raft. Until gossip is open, it lists only this
// node. Safe for concurrent use.
type membershipView struct {
	self     voters.Member
	attached chan struct{} // closed by attach

	mu   sync.Mutex
	pool *membership.Pool // nil before attach
}

func newMembershipView(self voters.Member) *membershipView {
	return &membershipView{self: self, attached: make(chan struct{})}
}

// attach sets the pool. It must be called only once.
func (v *membershipView) attach(pool *membership.Pool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.pool = pool
	close(v.attached)
}

// Members implements voters.Members.
func (v *membershipView) Members() []voters.Member {
	v.mu.Lock()
	pool := v.pool
	v.mu.Unlock()
	if pool == nil {
		return []voters.Member{v.self}
	}
	var out []voters.Member
	own := pool.Self().NetworkGeneration
	for _, m := range pool.Members() {
		one := consensusMember(m)
		if m.NetworkGeneration != own {
			one.Level = noLevel
		}
		out = append(out, one)
	}
	return out
}

// Changed implements voters.Members.
func (v *membershipView) Changed() <-chan struct{} {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.pool == nil {
		return v.attached
	}
	return v.pool.Changed()
}

func consensusMember(m membership.Member) voters.Member {
	return voters.Member{
		ID:          m.NodeID,
		Name:        m.Name,
		Raft:        m.Raft(),
		HTTP:        m.HTTP(),
		NetworkID:   m.NetworkID,
		Incarnation: m.Incarnation,
		Expect:      m.Expect,
		HasState:    m.HasState,
		Since:       m.Since,
		Level:       m.Level,
		Alive:       m.Reachable() && m.Intent == membership.IntentNone,
		Leaving:     m.Intent == membership.IntentLeave,
	}
}

// raftNetwork restricts raft's connections to members.
type raftNetwork struct {
	machine *dial.Machine
	guard   *keyring.Guard
}

// Listen implements wire.Network.
func (n raftNetwork) Listen(ctx context.Context, address string) (net.Listener, error) {
	ln, err := n.machine.Stack().Listen(ctx, address, dial.DefaultKeepAlive)
	if err != nil {
		return nil, err
	}
	return n.guard.ListenMembers(ln), nil
}

// Dial implements wire.Network. It does not use the stack directly, which would spend raft's short timeout on the
// first address of a name.
func (n raftNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	return n.guard.DialMember(ctx, address, func(ctx context.Context) (net.Conn, error) { return n.machine.Plain(ctx, address) })
}

// probeVersion is the version of the bootstrap probe. Nodes reject probes of other versions, so it
// must not change while old and new nodes can bootstrap a network together.
const probeVersion = 1

// queryBootstrap sends a bootstrap probe to the node whose admin API is at http.
func (p *clientPool) queryBootstrap(ctx context.Context, http string, q voters.Query) (voters.Answer, error) {
	c, err := p.get(http)
	if err != nil {
		return voters.Answer{}, err
	}
	a, err := c.Probe(ctx, httpapi.Probe{From: q.From, Name: q.Name, Expect: q.Expect, Members: q.Members, Version: probeVersion})
	return voters.Answer(a), shorten(err)
}
