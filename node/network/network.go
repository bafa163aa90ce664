package network

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/datadir"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// closeTime bounds how long handing over and saying goodbye may take.
const closeTime = 10 * time.Second

// Host is the node that a network is of.
type Host interface {
	// OpenCollector opens a collector under the id and port of c, until it is closed. What was
	// sent to former, if that is not "", is taken, too.
	OpenCollector(ctx context.Context, c config.Collector, former fsm.CollectorID) (closes func(context.Context) error, err error)
	// Unproved says why members can't be shown yet who the node is; nil when they can, or need not.
	Unproved() error
	// ShownToken is the id of the token that came with the request of a context; "" for none.
	ShownToken(ctx context.Context) string
	// DownChanged is told when Down may have changed.
	DownChanged()
	// Flowing says in words what the node does without a leader.
	Flowing() []string
	// Fail is told that the node can't go on.
	Fail(err error)
}

// self is the node, as every part of its network knows it.
type self struct {
	cfg     config.Config
	id      *datadir.Keeper
	host    Host
	log     *slog.Logger
	tables  *tableStore
	clients *clientPool
	guard   *keyring.Guard // nil without a network key
}

// Network is a node's part in its network: as a member, as a client, or by a static table
// that never changes by itself. It has the table, and keeps the node's collectors known.
//
// It implements httpapi.Network, for the admin API, which is up before Open so that a start
// explains itself. Safe for concurrent use.
type Network struct {
	self
	given *assignments // ids and ports of the collectors, by inbox; nil in a static network

	life          context.Context // ends when StopRegistering begins
	end           context.CancelFunc
	work          sync.WaitGroup // the loop that keeps the table, and a request to leave
	gone          chan struct{}  // closed when the node has left
	registrations sync.WaitGroup

	mu         sync.Mutex // guards what follows
	phase      phase
	stop       context.CancelFunc // ends the loops of the registrars
	registrars []*registrar
	member     *member // nil when the node is none, and before Open
	client     *client // likewise
}

// phase is what becomes of the node's collectors.
//
//	waiting ──StartRegistering──▶ registering ──Leave──▶ leaving ──▶ ended
//	   ▲                                                    │ refused
//	   └────────────────────────────────────────────────────┘
//
// StopRegistering ends it from wherever it is.
type phase int

const (
	waiting phase = iota
	registering
	leaving
	ended
)

// New returns the network of a node, with the table that an earlier run left in the data
// directory, or that of a static file. It does nothing before Open.
func New(cfg config.Config, id *datadir.Keeper, host Host, log *slog.Logger, guard *keyring.Guard, access httpapi.Access) (_ *Network, err error) {
	n := &Network{self: self{cfg, id, host, log, newTableStore(cfg.Table), newClientPool(access), guard}, gone: make(chan struct{})}
	n.life, n.end = context.WithCancel(context.Background())
	if n.isStatic() {
		return n, nil
	}
	n.tables = openTableStore(cfg.DataDir, log)
	if id.Get().NetworkID == "" {
		n.tables.forgetIndex()
	}
	n.given, err = openAssigned(cfg.DataDir)
	return n, err
}

func (n *Network) isStatic() bool { return n.cfg.Kind() == config.KindStatic }

// API is what the admin API does with the network; nil in a static one.
func (n *Network) API() httpapi.Network {
	if n.isStatic() {
		return nil
	}
	return n
}

// Open becomes a part of the network. The admin API of the node listens at http, host:port.
func (n *Network) Open(ctx context.Context, http string) error {
	if err := n.assignIDs(); err != nil {
		return err
	}
	switch n.cfg.Kind() {
	case config.KindMember:
		m, err := openMember(ctx, n.self, http)
		if err != nil {
			return err
		}
		n.change(func() { n.member = m })
	case config.KindClient:
		c := openClient(n.self)
		n.change(func() { n.client = c })
	default:
		return nil
	}
	n.work.Go(func() { n.tables.keepLoop(n.life.Done()) })
	return nil
}

func (n *Network) change(do func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	do()
}

// parts are the member and the client that the node is; nil before Open, and when it is none.
func (n *Network) parts() (*member, *client) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.member, n.client
}

// Close ends the node's part, and tells the others.
func (n *Network) Close() error {
	defer n.clients.close()
	m, c := n.parts()
	if c != nil {
		c.close()
	}
	if m == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeTime)
	defer cancel()
	return m.close(ctx)
}

// Forget makes the data directory that of a new node if the node has left its network. It is
// called when everything that used the directory is closed.
func (n *Network) Forget() error {
	if !n.HasLeft() {
		return nil
	}
	if err := datadir.Forget(n.cfg.DataDir, n.cfg.Name); err != nil {
		return fmt.Errorf("%w; remove data_dir before the node starts again", err)
	}
	return nil
}

// ID is the id of the network that the table is of: "" while there is none, and in a static
// network, where collectors have the ids that each table gives them.
func (n *Network) ID() string {
	if n.isStatic() {
		return ""
	}
	if id := n.id.Get().NetworkID; id != "" {
		return id
	}
	if m, _ := n.parts(); m != nil {
		return m.peer.Status().NetworkID // it could not be noted yet
	}
	return ""
}

// AddCollector gives the node a collector, and opens it if its port is known. In a static
// network that is all; in another one it is registered from StartRegistering on.
func (n *Network) AddCollector(ctx context.Context, c config.Collector) error {
	if n.isStatic() {
		_, err := n.host.OpenCollector(ctx, c, "")
		return err
	}
	r := n.newRegistrar(c)
	if err := r.begin(ctx); err != nil {
		return err
	}
	n.change(func() { n.registrars = append(n.registrars, r) })
	return nil
}

func (n *Network) newRegistrar(c config.Collector) *registrar {
	r := &registrar{
		cfg: c, reach: n.cfg.Reach(c), name: n.cfg.Name, nodeID: n.id.Get().NodeID, network: n.registry(), tables: n.tables, given: n.given,
		log: n.log.With("component", "registrar", "cluster", c.Cluster), open: n.host.OpenCollector,
	}
	if n.cfg.Kind() == config.KindClient {
		r.heartbeat = n.cfg.Network.Heartbeat
		r.name += "\x00" + r.reach // only members have names of their own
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
	if err := n.given.assignIDs(all...); err != nil {
		return fmt.Errorf("store the ids of the collectors: %w", err)
	}
	return nil
}

// all are the registrars of the node's collectors.
func (n *Network) all() []*registrar {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.registrars)
}

func (n *Network) registry() *clusterMaker {
	m := &clusterMaker{registry: n, want: n.cfg.Clusters, tables: n.tables, log: n.log.With("component", "network")}
	if n.client != nil {
		m.registry = n.client
	}
	return m
}

// StartRegistering lets every collector make itself known. The node is ready for it: what it
// could recover is recovered. It does nothing when they do so already, when the node stops,
// or when it has left its network.
func (n *Network) StartRegistering() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.phase != waiting {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	n.phase, n.stop = registering, cancel
	if len(n.cfg.Clusters) > 0 {
		maker := n.registry()
		n.registrations.Go(func() { maker.loop(ctx) })
	}
	for _, r := range n.registrars {
		n.beginLocked(ctx, r)
	}
}

// StopRegistering ends that for good, cuts a request to leave that is under way, and keeps
// the last table on disk. Close comes after it, when the node's collectors are closed.
func (n *Network) StopRegistering() {
	n.change(func() { n.phase = ended })
	n.end()
	n.stopRegistrars()
	n.work.Wait()
}

func (n *Network) stopRegistrars() {
	n.mu.Lock()
	stop := n.stop
	n.mu.Unlock()
	if stop != nil {
		stop()
		n.registrations.Wait()
	}
}

// Gone is closed when the node has left its network for good.
func (n *Network) Gone() <-chan struct{} { return n.gone }

// HasLeft reports whether it is.
func (n *Network) HasLeft() bool {
	select {
	case <-n.gone:
		return true
	default:
		return false
	}
}

// Leave implements httpapi.Network. When it returns nil the node is out of the network and
// stops by itself: a member was let go, the collectors of a client are out of the table.
func (n *Network) Leave(ctx context.Context) error {
	if n.cfg.Kind() == config.KindClient {
		_, c := n.parts()
		if c == nil {
			return errStarting
		}
		return n.leave(func() error { return c.unregister(ctx, n.all()) })
	}
	m, err := n.asMember()
	if err != nil {
		return err
	}
	return n.leave(func() error { return m.leave(n.life) }) // whoever asked may have gone
}

// leave has do take the node out of the network, while its collectors are not registered: they
// would be back at once. One request at a time: one that fails undoes what the other did.
func (n *Network) leave(do func() error) error {
	n.mu.Lock()
	if n.phase == leaving || n.phase == ended {
		n.mu.Unlock()
		return fmt.Errorf("%w: the node leaves or stops already", httpapi.ErrConflict)
	}
	n.phase = leaving
	n.work.Add(1) // StopRegistering, which waits for it, has not begun
	n.mu.Unlock()
	defer n.work.Done()
	n.stopRegistrars()
	err := do()
	n.change(func() {
		if err == nil {
			n.phase = ended
			close(n.gone)
		} else if n.phase == leaving {
			n.phase = waiting
		}
	})
	if err != nil {
		n.StartRegistering()
	}
	return err
}

// errStarting is returned while the node is no part of its network yet, or no more.
var errStarting = fmt.Errorf("%w: the node is starting or stopping", httpapi.ErrNotInNetwork)
