package network

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/fleet"
	"github.com/bucket-relay/bucket-relay/node/network/generation"
	"github.com/bucket-relay/bucket-relay/node/network/naming"
	"github.com/bucket-relay/bucket-relay/node/network/site"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// closeTime bounds the leadership transfer and the gossip announcement during Close.
const closeTime = 10 * time.Second

// Host is the interface through which a Network calls its node.
type Host interface {
	// OpenCollector opens a collector with the id and port of c, and returns a function that closes
	// it. If former is not empty, the collector also accepts files sent to that id.
	OpenCollector(ctx context.Context, c config.Collector, former fsm.CollectorID) (closeCollector func(context.Context) error, err error)
	// RegistrationErr returns why a client node cannot register its collectors at a server yet, or nil.
	// The node may lack its certificate, or a tunnel to that server.
	RegistrationErr(server string) error
	// ShownToken returns the id of the token of the request that ctx belongs to, or "".
	ShownToken(ctx context.Context) string
	// ToMembers returns the machine for raft and gossip.
	ToMembers() *dial.Machine
	// DownChanged is called when the result of Network.Down may have changed.
	DownChanged()
	// Flowing describes, for an operator, what the node still does without a leader.
	Flowing() []string
	// Fail is called after an error that the node cannot recover from.
	Fail(err error)
}

// deps holds the dependencies that Network, Collectors, Member, client and follower share.
type deps struct {
	cfg     config.Config
	id      *datadir.Keeper
	host    Host
	log     *slog.Logger
	tables  *tableStore
	machine *dial.Machine
	clients *clientPool
	guard   *keyring.Guard   // nil without a network key
	beats   *site.Heartbeats // nil unless the node is a client
	reports *site.Reporter   // nil unless the node is a client; see Network.ReportWith
	resumed *broadcast       // see Network.Resumed
	names   *naming.Book
	wait    networkWait // see Network.WaitForNetwork

	syncDelay     func() time.Duration // see Network.DelaySyncs
	level         int                  // see Network.StateLevel
	beforeForeign func(fsm.Table)      // see Network.BeforeForeignTable

	roster     *site.Roster        // nil unless the node is a client with a token
	addresses  *fleet.Addresses    // nil unless the node is a member
	generation *generation.State   // nil unless the node is a member
	watcher    *generation.Watcher // likewise
}

func (d *deps) isStatic() bool { return d.cfg.Kind() == config.KindStatic }

// Network connects a node to its network as a member, as a client, or through a static table. It
// holds the table and keeps the node's collectors registered.
//
// It supplies handlers to the admin API, which starts before Open so that it can report
// the progress of the start. Safe for concurrent use.
type Network struct {
	deps
	Collectors *Collectors // registers the node's own collectors
	Departure  *Departure  // removes the node from its network

	claims    generation.SiteClaims
	unreached unreachedSites
	// foundedIndex is the index of the table that has ended the wait for the founders; see AwaitsFounders.
	foundedIndex atomic.Uint64

	completeHealth func(*httpapi.Health) // see CompleteHealthWith; may be nil

	lifetime context.Context // ends when StopRegistering begins
	end      context.CancelFunc
	work     sync.WaitGroup // the loops that save the table and the names, openLoop, and a running Departure.Leave

	mu      sync.Mutex // guards the fields below
	member  *Member    // nil before Open, and unless the node is a member
	openErr error      // why the member is not open yet; see openLoop
	http    string     // host:port of the admin API; set by Open
	// isSuspended is set while a newer generation keeps the member closed.
	isSuspended bool
	client      *client // nil before Open, and unless the node is a client
}

// New returns the network of a node. The initial table comes from the data directory or from the
// static configuration. Nothing runs until Open is called.
func New(
	cfg config.Config, id *datadir.Keeper, host Host, log *slog.Logger, guard *keyring.Guard, access httpapi.Access,
) (_ *Network, err error) {
	n := &Network{deps: deps{
		cfg:     cfg,
		id:      id,
		host:    host,
		log:     log,
		tables:  newTableStore(cfg.Table),
		guard:   guard,
		resumed: new(broadcast),
		machine: access.From,
		clients: newClientPool(access),
	}}
	if cfg.Kind() == config.KindClient {
		n.beats = site.NewHeartbeats(cfg.Network.Heartbeat)
	}
	n.lifetime, n.end = context.WithCancel(context.Background())
	n.names, err = naming.Open(naming.Config{
		Name:     cfg.Name,
		DataDir:  cfg.DataDir,
		Kind:     cfg.Kind(),
		Identity: id,
		Table:    n.Table,
		Logger:   log,
	})
	if err != nil {
		return nil, err
	}
	if !n.isStatic() {
		n.openSavedState()
	}
	n.Collectors, err = openCollectors(n.lifetime, n.deps, n)
	if err != nil {
		return nil, err
	}
	n.Departure = newDeparture(n.lifetime, n, n.Collectors, &n.work)
	return n, nil
}

// openSavedState reads the table, the addresses and the generation from the data directory.
func (n *Network) openSavedState() {
	n.roster = openRoster(n.deps)
	if n.cfg.Kind() == config.KindMember {
		n.addresses = fleet.OpenAddresses(filepath.Join(n.cfg.DataDir, datadir.AddressesFile), n.id.Get().NodeID, n.cfg.SiteURLs(), n.log)
	}
	n.tables = openTableStore(n.cfg.DataDir, n.log)
	if n.id.Get().NetworkID == "" {
		n.tables.forgetIndex()
	}
	if n.cfg.Kind() == config.KindMember {
		n.watchGenerations()
	}
}

// WaitForNetwork keeps a member from forming a network, except by [Member.FormAlone]. evidence is a clause that says
// why the member must have had a network. Call it before Open.
func (n *Network) WaitForNetwork(evidence string) { n.wait = networkWait{evidence, time.Now()} }

// DelaySyncs makes each sync of raft's store take longer by the current result of delay, which may be nil. Simulations
// call it before Open.
func (n *Network) DelaySyncs(delay func() time.Duration) { n.syncDelay = delay }

// StateLevel makes a member gossip another feature level than fsm.LevelCurrent, unless level is 0. It is for simulations.
// Call it before the member opens.
func (n *Network) StateLevel(level int) { n.level = level }

// BeforeForeignTable sets a function that the leader calls before it installs a table of another network. Call
// BeforeForeignTable before Open.
func (n *Network) BeforeForeignTable(f func(fsm.Table)) { n.beforeForeign = f }

// Open connects the node to the network. http is the host:port of the node's admin API.
//
// A member whose disk is too full for raft uses its saved table, and connects when there is space.
func (n *Network) Open(ctx context.Context, http string) error {
	if err := n.Collectors.assignIDs(); err != nil {
		return err
	}
	saved, _ := n.tables.get()
	switch n.cfg.Kind() {
	case config.KindMember:
		isNew := n.id.Get().NetworkID == ""
		if err := n.startMember(ctx, http); err != nil {
			return err
		}
		if isNew {
			n.startAwaitingFounders()
		}
	case config.KindClient:
		c := openClient(n.deps)
		n.change(func() { n.client = c })
	default:
		return nil
	}
	n.work.Go(func() { n.tables.saveLoop(n.lifetime.Done()) })
	n.work.Go(func() { n.names.Loop(n.lifetime, saved) })
	return nil
}

// startMember opens the member unless it is superseded, and starts to watch for other generations.
func (n *Network) startMember(ctx context.Context, http string) error {
	if err := n.checkNotClone(ctx, http); err != nil {
		return err
	}
	n.change(func() { n.http = http })
	if !n.id.Get().IsSuperseded() {
		if err := n.tryMember(ctx); lacksDisk(err) {
			n.work.Go(n.openLoop)
		} else if err != nil {
			return err
		}
	}
	n.work.Go(func() { n.watcher.Loop(n.lifetime) })
	return nil
}

// tryMember makes one attempt to open the member, and records the result for the status.
func (n *Network) tryMember(ctx context.Context) error {
	if err := n.id.UnsavedID(); err != nil {
		n.change(func() {
			n.member = nil
			n.openErr = err
		})
		return err
	}
	m, err := openMember(ctx, n.deps, n.http)
	n.change(func() {
		n.member = m
		n.openErr = err
	})
	return err
}

// openLoop opens the member as soon as its disk allows it.
func (n *Network) openLoop() {
	var backoff retry.Backoff
	for {
		await.Sleep(n.lifetime, backoff.Next(retry.Poll))
		if n.lifetime.Err() != nil || n.reopenMember() {
			return
		}
	}
}

// reopenMember makes one attempt to open the member of a running node. It returns false if the disk does not allow that
// yet. Any other error stops the node, as it would have stopped the start.
func (n *Network) reopenMember() (isFinal bool) {
	err := n.tryMember(n.lifetime)
	if lacksDisk(err) {
		return false
	}
	if err != nil && n.lifetime.Err() == nil {
		n.host.Fail(err)
	}
	n.resumed.fire() // the registrars need not wait for their backoff
	return true
}

// lacksDisk reports whether err comes from a disk that is full or hangs.
func lacksDisk(err error) bool { return datadir.IsFull(err) || errors.Is(err, datadir.ErrStalled) }

// notOpenReason returns why a member cannot open raft, or "".
func (n *Network) notOpenReason() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.openErr == nil {
		return ""
	}
	return "this node cannot take part in the network until data_dir accepts writes: " + strings.ReplaceAll(n.openErr.Error(), "\n", "; ")
}

func (n *Network) change(do func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	do()
}

// parts returns the node's member and client. At most one is not nil, and both are nil before Open.
func (n *Network) parts() (*Member, *client) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.member, n.client
}

// errStarting is returned while the node is not connected to its network.
var errStarting = fmt.Errorf("%w: the node is starting or stopping", httpapi.ErrNotInNetwork)

// Member returns the part of the network that only a member has. The error is ErrClientOnly on a client node. It is
// ErrNotInNetwork in a static network and until raft and gossip are open, which a full disk delays beyond Open.
func (n *Network) Member() (*Member, error) {
	if n.cfg.Kind() == config.KindClient {
		return nil, fmt.Errorf("%w: run the command on a member, such as %s", httpapi.ErrClientOnly, strings.Join(n.selectedServers(), ", "))
	}
	m, _ := n.parts()
	if m != nil {
		return m, nil
	}
	if c := n.Outdated(); !c.OK() {
		return nil, message.Errorf("%w: %s; %s", httpapi.ErrNotInNetwork, c.ReasonText(), message.First(c.RemedyText(), message.Of("try again")))
	}
	if reason := n.notOpenReason(); reason != "" {
		return nil, fmt.Errorf("%w: %s", httpapi.ErrNotInNetwork, reason)
	}
	return nil, errStarting
}

// Records returns the member's records of tokens and grants, or the error of [Network.Member].
func (n *Network) Records() (access.Records, error) {
	m, err := n.Member()
	if err != nil {
		return access.Records{}, err
	}
	return access.NewRecords(m), nil
}

// Names returns the names of the network's present and former nodes and collectors.
func (n *Network) Names() *naming.Book { return n.names }

// TellKeys announces the node's current network keys by gossip.
func (n *Network) TellKeys() {
	if m, _ := n.parts(); m != nil {
		m.pool.Update(func(meta *membership.Meta) { meta.Keys = n.guard.KeyNames() })
	}
}

// StopRegistering permanently stops registration, cancels a member's running [Departure.Leave], and saves the
// last table. Call Close afterwards, once the node's collectors are closed.
func (n *Network) StopRegistering() {
	n.Collectors.registrars.end()
	n.end()
	n.Collectors.registrars.stopLoops()
	n.work.Wait()
}

// Close disconnects the node from the network. A member announces that it is stopping.
func (n *Network) Close() error {
	defer n.clients.close()
	defer n.names.Flush()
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

// Forget resets the data directory to that of a new node, if the node has left its network. Call it
// after closing everything that uses the directory.
func (n *Network) Forget() error {
	if !n.Departure.HasLeft() {
		return nil
	}
	if err := datadir.Forget(n.cfg.DataDir, n.cfg.Name); err != nil {
		return fmt.Errorf("%w; remove data_dir before the node starts again", err)
	}
	return nil
}

// ID returns the id of the network that the table belongs to. It returns "" while the id is
// unknown, and in a static network, where each table defines its own collector ids.
func (n *Network) ID() string {
	if n.isStatic() {
		return ""
	}
	if m, _ := n.parts(); m != nil {
		return m.networkID()
	}
	return n.id.Get().NetworkID
}
