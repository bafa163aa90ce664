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
)

// commandLevel is the highest version of the replicated commands that this program understands. It
// is gossiped, so that later versions can detect when all members support a command.
const commandLevel = fsm.LevelSendOptions

// probeVersion is the version of the bootstrap probe. Nodes reject probes of other versions, so it
// must not change while old and new nodes can bootstrap a network together.
const probeVersion = 1

// announceTimeout bounds how long gossip may take to announce that the node is stopping.
const announceTimeout = 2 * time.Second

// Member connects a full node to its network. It owns raft and gossip, and passes state between
// them and the node. Neither raft nor gossip depends on the other or on the node. A Member exists only
// once both are open; see [Network.Member]. Safe for concurrent use.
//
// It runs these goroutines: stateLoop passes raft's state to gossip and the node. reachLoop reports
// unreachable nodes to the uploaders. followLoop polls the table while the node is outside raft.
// absentLoop watches the heartbeats. probeLoop probes collectors that send no heartbeats.
// offers.loop watches the ports offered to legacy collectors. sites.Loop saves and shares the sites.
// censusLoop watches the absent members.
type Member struct {
	deps
	peer        *consensus.Peer
	pool        *membership.Pool
	opened      time.Time
	lastReached atomic.Value // map[fsm.CollectorID]time.Time: last successful probe of each collector without heartbeats

	follower   *follower      // polls the table while this node is outside raft
	sites      *fleet.Tracker // the client nodes
	orphans    *fleet.Orphans // the client nodes that wait for an adoption
	offers     *portOffers    // used while this node is the leader
	contenders contenders     // recorded by every raft member, used by the leader
	quota      quota          // used while this node is the leader
	gaps       gapFilter      // owned by stateLoop
	absences   absenceWatch
	leftovers  leftoverWatch

	ctx  context.Context // ends when close begins
	stop context.CancelFunc
	wg   sync.WaitGroup
}

// openMember opens raft, then gossip, and starts the member's loops. Raft opens first, so that the
// first gossip message says whether this node has raft state. http is the host:port of the admin
// API.
func openMember(ctx context.Context, s deps, http string) (_ *Member, err error) {
	log := s.log
	s.log = log.With("component", "network")
	m := &Member{deps: s, opened: time.Now(), offers: newPortOffers()}
	m.follower = newFollower(s, m.tableServers, m.checkNetwork)
	m.ctx, m.stop = context.WithCancel(context.Background())
	defer func() {
		if err != nil {
			err = errors.Join(err, m.close(context.WithoutCancel(ctx)))
		}
	}()
	cfg, id := s.cfg, s.id.Get()
	view := newMembershipView(voters.Member{ID: id.NodeID, Name: id.Name, Incarnation: id.Incarnation, Expect: s.expected(), Alive: true})
	m.peer, err = consensus.Open(ctx, consensus.Config{
		NodeID: id.NodeID, Name: id.Name, NetworkID: id.NetworkID, Generation: s.generation,
		Dir: filepath.Join(cfg.DataDir, datadir.RaftDir), Listen: cfg.Raft, Advertise: cfg.Advertised(cfg.Raft),
		Expect: s.expected(), Multiplier: cfg.Network.RaftMultiplier, MaxVoters: cfg.Network.MaxVoters, DeadAfter: cfg.Network.DeadAfter,
		Contested: m.contenders.recorder(time.Now()),
		Members:   view, Ask: m.queryBootstrap, NewID: datadir.NewID, Network: raftNetwork{s.machine, s.guard}, Logger: log.With("component", "raft"),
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
	m.sites = m.newTracker()
	m.follower.onTable = func(table *httpapi.Clusters) { m.sites.Announce(table.Members) }
	m.orphans = fleet.NewOrphans(m.sites)
	m.names.Attach(naming.Roster{Members: m.memberNames, Sites: m.sites.List})
	for _, loop := range []func(){m.stateLoop, m.reachLoop, m.followLoop, m.absentLoop, m.probeLoop, m.censusLoop} {
		m.wg.Go(loop)
	}
	m.wg.Go(func() { m.sites.Loop(m.ctx) })
	m.wg.Go(func() { m.offers.loop(m.ctx) })
	m.log.Info("raft and gossip started", "raft", m.peer.Addr(), "gossip", m.pool.Addr(), "network_id", id.NetworkID)
	return m, nil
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

func (m *Member) openGossip(ctx context.Context, http string, log *slog.Logger) error {
	httpPort, httpErr := portOf(http)
	raftPort, raftErr := portOf(m.peer.Addr())
	if err := errors.Join(httpErr, raftErr); err != nil {
		return err
	}
	id, st := m.id.Get(), m.peer.Status()
	gossip := membership.Config{
		Meta: membership.Meta{
			NodeID: id.NodeID, NetworkID: id.NetworkID, NetworkGeneration: id.NetworkGeneration, Name: id.Name, Incarnation: id.Incarnation,
			HTTPPort: httpPort, RaftPort: raftPort, Advertise: m.cfg.Advertise,
			Expect: m.expected(), HasState: st.HasState, Role: membership.Role(st.Role), Level: commandLevel, Keys: m.guard.KeyNames(),
		},
		Listen: m.cfg.Gossip, Advertise: m.cfg.Advertised(m.cfg.Gossip), Seeds: m.cfg.Network.Join, Logger: log,
		NextIncarnation: m.id.NextIncarnation, Stack: m.machine.Stack(),
	}
	if m.guard != nil {
		gossip.Security = m.guard
	}
	pool, err := membership.Open(ctx, gossip)
	m.pool = pool
	return err
}

func portOf(address string) (int, error) {
	_, text, err := net.SplitHostPort(address)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(text)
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

// reason returns why this member is not ready, or "" if it is ready.
func (m *Member) reason(peer consensus.Status) string {
	refusals, alone := m.pool.Refusals(), m.pool.Reason()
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

// leader returns the leader according to raft, or according to gossip if raft knows no leader.
func (m *Member) leader() (membership.Member, bool) {
	id := m.peer.Status().LeaderID
	for _, one := range m.pool.Members() {
		if one.Reachable() && (one.NodeID == id || id == "" && httpapi.Role(one.Role) == httpapi.RoleLeader) {
			return one, true
		}
	}
	return membership.Member{}, false
}

// leaderName returns the leader's name, or "" if there is no leader.
func (m *Member) leaderName() string {
	if m.peer.Status().Role == consensus.RoleLeader {
		return m.cfg.Name
	}
	leader, _ := m.leader()
	return leader.Name
}

// networkID returns the id of the network, or "" until the first leader has assigned it.
func (m *Member) networkID() string {
	if id := m.id.Get().NetworkID; id != "" {
		return id
	}
	return m.peer.Status().NetworkID // the id has not been stored yet
}
