package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
)

// Pool is this node's connection to the gossip network. It is safe for concurrent use.
//
// A Pool runs three goroutines, and Close waits for them. writeLoop writes queued log records,
// updateLoop broadcasts metadata changes and expires old entries, and joinLoop looks for missing
// nodes. memberlist's goroutines cannot be awaited. They end within one or two probe intervals of
// Close.
type Pool struct {
	config    Config
	log       *logQueue
	transport transport

	// listMu guards list, and is taken before mu. Only joinLoop replaces list, so it reads list without the lock.
	listMu        longlock.Mutex
	list          *memberlist.Memberlist
	failedAddress netip.AddrPort // the last address that followName could not advertise; owned by joinLoop

	dirty chan struct{} // capacity 1; signals that the metadata must be broadcast
	lifecycle

	// mu guards the fields below. memberlist holds its own lock during callbacks, so memberlist
	// must not be called while mu is held.
	mu           sync.Mutex
	name         string // this node's gossip name; only joinLoop changes it
	table        *table
	meta         []byte // of table.self, encoded
	refused      refusals
	foreignSeeds map[netip.AddrPort]time.Time // seeds of another network, and when each was last rejected
	generations  map[string]Member            // by address; see OtherGenerations
	invited      []netip.AddrPort             // targets of the next join
	aloneReason  string                       // why no other node was found; empty if one was, or there is none to try
	changed      chan struct{}
}

// lifecycle holds the state needed to shut a pool down.
type lifecycle struct {
	loops   context.Context // cancelled when the node leaves or stops
	stop    context.CancelFunc
	wg      sync.WaitGroup
	updated chan struct{} // closed when updateLoop has ended
	stopLog context.CancelFunc
	logWait sync.WaitGroup

	exit   chan struct{} // semaphore that serializes Leave and Close
	left   bool
	closed bool
}

// Open starts gossiping. It returns as soon as this node is listening. The pool looks for other
// nodes in the background until it is closed. ctx applies only to the call itself.
//
// Open reports all configuration errors together, including ErrAdvertise. It returns a net error if
// it cannot listen on the address.
func Open(ctx context.Context, config Config) (*Pool, error) {
	if err := config.validate(); err != nil {
		return nil, err
	}
	meta, err := config.Meta.encode()
	if err != nil {
		return nil, err
	}
	p := &Pool{
		config:      config,
		name:        config.Meta.gossipName(),
		log:         newLogQueue(config.Logger),
		transport:   config.transport,
		dirty:       make(chan struct{}, 1),
		changed:     make(chan struct{}),
		table:       newTable(Member{Meta: config.Meta, State: StateAlive, Since: time.Now()}),
		meta:        meta,
		refused:     make(refusals),
		generations: make(map[string]Member),
	}
	p.exit = make(chan struct{}, 1)
	p.updated = make(chan struct{})
	p.log.onLibraryLine = p.parseLibraryLog
	if err := p.listen(ctx); err != nil {
		return nil, err
	}
	logs, stopLog := context.WithCancel(context.Background())
	p.stopLog = stopLog
	p.logWait.Go(func() { p.log.writeLoop(logs) })
	p.loops, p.stop = context.WithCancel(context.Background())
	p.wg.Go(p.updateLoop)
	p.wg.Go(p.joinLoop)
	return p, nil
}

// listen opens the transport and starts memberlist on it.
func (p *Pool) listen(ctx context.Context) error {
	if p.transport == nil {
		s, err := openSockets(ctx, p.config.Stack, p.config.Listen, p.config.Security, p.log.library())
		if err != nil {
			return err
		}
		p.transport = s
	}
	ip, problem := advertise(ctx, p.transport, p.config.Advertise, p.config.Seeds, p.config.Peers)
	self, port, err := p.advertisedAddress(ip)
	if err != nil {
		return errors.Join(fmt.Errorf("%w: %w", ErrAdvertise, cmp.Or(problem, err)), p.transport.Shutdown())
	}
	p.table.self.Address = net.JoinHostPort(self.String(), strconv.Itoa(port))
	if problem != nil {
		p.log.add(slog.LevelWarn, "cannot use the advertised name for gossip; using another address",
			slog.String("advertise", p.config.Advertise), slog.String("address", self.String()), slog.Any("err", problem))
	}
	p.list, err = p.newList(ip)
	if err != nil {
		return errors.Join(err, p.transport.Shutdown())
	}
	return nil
}

// advertisedAddress returns the address that other nodes will dial if this node advertises ip.
func (p *Pool) advertisedAddress(ip string) (net.IP, int, error) {
	self, port, err := p.transport.FinalAdvertiseAddr(ip, 0)
	if err != nil {
		return nil, 0, err
	}
	if self.IsUnspecified() {
		return nil, 0, errors.New("gossip listens on all addresses; set advertise")
	}
	return self, port, nil
}

// newList starts an instance of memberlist with the present gossip name.
func (p *Pool) newList(ip string) (*memberlist.Memberlist, error) {
	c := listConfig()
	if p.config.Security != nil {
		c.UDPBufferSize -= sealBytes
	}
	c.Name = p.name
	c.Transport = borrowedTransport{p.transport}
	c.Logger = p.log.library()
	c.AdvertiseAddr = ip
	back := callbacks{p, p.name}
	c.Delegate = back
	c.Events = back
	c.Alive = back
	c.Merge = back
	c.Conflict = back
	c.Ping = back
	return memberlist.Create(c)
}

// borrowedTransport is the pool's transport, which outlives an instance of memberlist.
type borrowedTransport struct{ transport }

// Shutdown does nothing. The pool shuts the transport down.
func (borrowedTransport) Shutdown() error { return nil }

// Addr returns the host:port at which other nodes reach this node's gossip.
func (p *Pool) Addr() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.table.self.Address
}

// Self returns this node as it announces itself.
func (p *Pool) Self() Member {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.table.self
}

// Members returns all known nodes, including this one, sorted by node id. Each node appears once,
// with its newest live incarnation. Failed and stopped nodes are listed for 72 hours, and nodes that
// left permanently for one hour. After Close, Members returns the last known state.
func (p *Pool) Members() []Member {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.table.members()
}

// Changed returns a channel that is closed at the next change to Members, Refusals or Reason. Call
// Changed before reading them so that no change is missed.
func (p *Pool) Changed() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.changed
}

// Refusals returns the nodes rejected in the last two minutes and the name clashes among live
// members, sorted by name.
func (p *Pool) Refusals() []Refusal {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.refused.list(p.table.clashes())
}

// Reason explains why no other node has been found. It returns "" if a node has been found or there
// are no seeds.
func (p *Pool) Reason() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.aloneReason
}

// Update changes this node's metadata. It never blocks, and changes in quick succession are
// broadcast together. The node id and incarnation cannot be changed. An invalid change is logged and
// discarded. Setting the network id removes nodes of other networks from Members, and setting the network's
// generation removes the logs of other generations.
//
// change is called with a lock held and must not call the pool's methods.
func (p *Pool) Update(change func(*Meta)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	meta := p.table.self.Meta
	change(&meta)
	meta.NodeID = p.table.self.NodeID
	meta.Incarnation = p.table.self.Incarnation
	if meta == p.table.self.Meta {
		return
	}
	encoded, err := meta.encode()
	if err != nil {
		p.log.add(slog.LevelError, "cannot update the gossip metadata", slog.Any("err", err))
		return
	}
	p.table.self.Meta = meta
	p.meta = encoded
	for _, m := range p.table.foreign() {
		p.table.drop(m.gossipName())
		p.rejectLocked(m, p.otherNetworkLocked(m.Meta))
	}
	for _, m := range p.table.members() {
		if splitsLog(meta, m.Meta) {
			p.table.drop(m.gossipName())
			if m.Reachable() {
				p.recordGenerationLocked(m)
			}
		}
	}
	p.changedLocked()
	await.Signal(p.dirty)
}

// Forget removes a failed or departed node from Members. It has no effect on a live node.
func (p *Pool) Forget(nodeID string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.table.forget(nodeID) {
		p.changedLocked()
	}
}

const (
	updateInterval = time.Second / 10 // minimum time between metadata broadcasts
	expireEvery    = 10 * time.Second // how often old members and refusals are expired
)

// updateLoop broadcasts changes to this node's metadata, expires old entries and logs name clashes.
func (p *Pool) updateLoop() {
	defer close(p.updated)
	ticker := time.NewTicker(expireEvery)
	defer ticker.Stop()
	clashes := make(map[string]bool)
	for {
		select {
		case <-p.loops.Done():
			return
		case <-p.dirty:
			p.broadcastMeta()
		case <-ticker.C:
			p.expire(time.Now())
			clashes = p.logClashes(clashes)
		}
	}
}

// broadcastMeta broadcasts this node's metadata and then waits for updateInterval, so that further
// changes are batched.
func (p *Pool) broadcastMeta() {
	p.listMu.Lock()
	_ = p.list.UpdateNode(time.Millisecond) // on timeout, the broadcast continues in the background
	p.listMu.Unlock()
	await.Sleep(p.loops, updateInterval)
}

func (p *Pool) expire(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	members := p.table.expire(now)
	refused := p.refused.expire(now)
	if members || refused {
		p.changedLocked()
	}
}

// logClashes logs each new name clash and returns the set of current clashes. known is the set that
// the previous call returned.
func (p *Pool) logClashes(known map[string]bool) map[string]bool {
	p.mu.Lock()
	clashes := p.table.clashes()
	p.mu.Unlock()
	now := make(map[string]bool, len(clashes))
	for _, r := range clashes {
		now[r.Reason] = true
		if !known[r.Reason] {
			p.log.add(slog.LevelWarn, "node name is already in use", slog.String("node_id", r.NodeID), slog.String("reason", r.Reason))
		}
	}
	return now
}

// changedLocked wakes all callers that are waiting on Changed.
func (p *Pool) changedLocked() {
	close(p.changed)
	p.changed = make(chan struct{})
}

// announceTimeout limits the wait for each of the two final messages to be sent: this node's
// intent, and memberlist's leave message.
const announceTimeout = time.Second

// Leave announces that this node is leaving the network permanently, and then leaves. The pool
// keeps listening and tracking other nodes until Close, but sends no more updates about this node.
//
// Leave waits until the messages are sent, for at most two seconds or until ctx ends. It is
// idempotent. It returns ErrClosed after Close, or memberlist's error if no node was notified in
// time. In that case, other nodes detect a failure and may not have received the intent.
func (p *Pool) Leave(ctx context.Context) error {
	p.exit <- struct{}{}
	defer func() { <-p.exit }()
	if p.closed {
		return ErrClosed
	}
	return p.announceAndLeave(ctx, IntentLeave)
}

// Close announces that this node is stopping temporarily, unless it has already left, and shuts the
// pool down. It waits for the pool's goroutines and is idempotent. A failed announcement is only
// logged, because other nodes will detect the stop.
func (p *Pool) Close(ctx context.Context) error {
	p.exit <- struct{}{}
	defer func() { <-p.exit }()
	if p.closed {
		return nil
	}
	if err := p.announceAndLeave(ctx, IntentStop); err != nil {
		p.log.add(slog.LevelWarn, "cannot announce the shutdown to other members", slog.Any("err", err))
	}
	p.closed = true
	// The transport closes the streams that the loops wait on. The list no longer changes, and its Leave would
	// panic from now on.
	err := errors.Join(p.transport.Shutdown(), p.list.Shutdown())
	p.wg.Wait()
	p.stopLog()
	p.logWait.Wait()
	return err
}

// announceAndLeave broadcasts the intent, waits until it is sent, and then leaves. Without the wait,
// the leave message would replace the intent in memberlist's queue. The caller must hold p.exit.
func (p *Pool) announceAndLeave(ctx context.Context, intent Intent) error {
	if p.left {
		return nil
	}
	p.left = true
	p.stop() // otherwise joinLoop would rejoin
	p.Update(func(m *Meta) {
		if m.Intent == IntentNone {
			m.Intent = intent
		}
	})
	<-p.updated // wait for updateLoop to end, or its broadcast could replace the final messages
	p.listMu.Lock()
	defer p.listMu.Unlock()
	if err := p.list.UpdateNode(timeLeft(ctx, announceTimeout)); err != nil {
		p.log.add(slog.LevelDebug, "timed out announcing the intent to stop or leave", slog.Any("err", err))
	}
	return p.list.Leave(timeLeft(ctx, announceTimeout))
}

// timeLeft returns the time until ctx ends, clamped between 1 ms and limit. memberlist treats zero
// as no timeout.
func timeLeft(ctx context.Context, limit time.Duration) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline))
	}
	if ctx.Err() != nil {
		limit = 0
	}
	return max(limit, time.Millisecond)
}
