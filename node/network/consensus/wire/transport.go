package wire

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// Config configures a Transport.
type Config struct {
	NodeID string
	// Listen is the host:port to listen on; port 0 picks a free port. Advertise is the host that
	// peers dial. It defaults to the host of Listen.
	Listen, Advertise string
	Network           Network
	// NetworkID returns the id of this node's network, and Address returns another node's host:port
	// according to gossip. Both return "" if the value is unknown, and must not block.
	NetworkID func() string
	Address   func(nodeID string) string
	// Generation may be nil, which stands for the first generation.
	Generation Generation
	// DisplayName returns a node's name for the log. If it is nil, the log shows node ids.
	DisplayName func(nodeID string) string
	// Multiplier scales every timeout.
	Multiplier int
	Logger     *slog.Logger
	RaftLogger hclog.Logger // for raft.NetworkTransport
}

// Generation is the generation of the network to which a node's log belongs. Its methods are safe for concurrent use.
type Generation interface {
	// Current returns the node's generation.
	Current() uint64
	// Admit reports whether the node accepts the log of a generation. If so, Current keeps that value.
	Admit(generation uint64) bool
}

// firstGeneration is the Generation of a network that has never been restored.
type firstGeneration struct{}

func (firstGeneration) Current() uint64              { return 0 }
func (firstGeneration) Admit(generation uint64) bool { return generation == 0 }

// Timeouts, before Config.Multiplier.
const (
	dialTimeout    = 500 * time.Millisecond // to get a connection
	requestTimeout = time.Second            // for a request, and for each 16 KiB of a snapshot
	// recheckInterval is how often leadership is rechecked while entries are held.
	recheckInterval = 300 * time.Millisecond
)

func (c Config) scale(d time.Duration) time.Duration { return d * time.Duration(c.Multiplier) }

func (c Config) displayName(id string) string {
	if c.DisplayName == nil {
		return id
	}
	return c.DisplayName(id)
}

// Transport wraps raft.NetworkTransport with five changes:
//
//   - Heartbeats are queued like all other requests. Raft would handle them outside its main loop,
//     which can break log matching (hashicorp/raft#695).
//   - A busy disk fails no heartbeat, request or election; see busy.go and vote.go.
//   - Nodes are dialled at the address from gossip, not the one in the configuration.
//   - The responses of each node are recorded (see Contact).
//   - Entries for an unresponsive node are held until a heartbeat reaches it. Raft would back off
//     for up to ten seconds, and a recovered node would have to wait out the backoff.
//
// Requests are not pipelined. A batch already holds up to 64 entries, and the measurements in
// hashicorp/raft#541 show that more requests in flight increase latency.
//
// A Transport is safe for concurrent use.
type Transport struct {
	cfg      Config
	inner    *raft.NetworkTransport
	stream   *stream
	contacts contacts
	gate     gate
	leads    atomic.Pointer[Leads] // nil until raft has started
	raft     atomic.Pointer[Raft]  // likewise
	ballot   ballot

	requests chan raft.RPC // to raft's main loop; unbuffered
	work     sync.WaitGroup

	release sync.Once
	closing chan struct{} // closed by StopWaiting
	finish  sync.Once
	closed  chan struct{} // closed by Close
}

// Leads reports whether this node is the leader in the given term, and the server with the given id
// is in its configuration. The channel is closed when leadership ends, and possibly earlier.
type Leads func(term uint64, id string) (leads bool, changed <-chan struct{})

// errOutdated is returned to raft instead of a peer's rejection if the request belongs to a term in
// which this node no longer leads. Raft steps down when it sees such a rejection, even if this node
// has since been elected again in a later term. An error only counts as a failed request.
var errOutdated = errors.New("request from an earlier term was rejected")

// Open starts listening and returns a Transport.
func Open(ctx context.Context, cfg Config) (*Transport, error) {
	s, err := listen(ctx, cfg)
	if err != nil {
		return nil, err
	}
	inner := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Logger:                  cfg.RaftLogger,
		Stream:                  s,
		MaxPool:                 3,
		MaxRPCsInFlight:         1,
		Timeout:                 cfg.scale(requestTimeout),
		MsgpackUseNewTimeFormat: true,
	})
	inner.TimeoutScale = 16 << 10 // the receiver writes a snapshot to disk before it responds
	t := &Transport{
		cfg:      cfg,
		inner:    inner,
		stream:   s,
		contacts: contacts{log: cfg.Logger, name: cfg.displayName},
		requests: make(chan raft.RPC),
		closing:  make(chan struct{}),
		closed:   make(chan struct{}),
	}
	t.ballot.hold = t.holdElection
	s.isWorking = t.isWorking
	t.work.Go(t.receiveLoop)
	return t, nil
}

// SetRaft connects the transport to raft once raft has started.
func (t *Transport) SetRaft(r Raft) { t.raft.Store(&r) }

// EndElection must be called whenever raft changes its state.
func (t *Transport) EndElection() { t.ballot.end() }

// SetLeadsFunc sets the function through which the transport learns whether this node still leads.
// Entries for an unresponsive node are held back only as long as it does.
func (t *Transport) SetLeadsFunc(f Leads) { t.leads.Store(&f) }

// Contact returns a summary of another node's responses.
func (t *Transport) Contact(id string) Contact { return t.contacts.of(id) }

// WarnUnresponsive logs one warning for each live node that has long been unresponsive. Call it about
// once a second.
func (t *Transport) WarnUnresponsive(alive func(id string) bool) { t.contacts.warn(alive) }

// Withdraw closes all connections and rejects new ones if withdrawn is true. A call with false allows
// connections again.
func (t *Transport) Withdraw(withdrawn bool) { t.stream.withdraw(withdrawn) }

// Hold holds back entries for a server until release is called, so that raft can update the
// server's address. It first waits briefly for a request in flight to complete.
func (t *Transport) Hold(ctx context.Context, id string) (release func()) {
	return t.gate.hold(ctx, id, t.cfg.scale(recheckInterval))
}

// target returns the dial target for a server. It prefers the address from gossip to addr.
func (t *Transport) target(id raft.ServerID, addr raft.ServerAddress) raft.ServerAddress {
	if known := t.cfg.Address(string(id)); known != "" {
		return target(string(id), known)
	}
	return target(string(id), string(addr))
}

// SetHeartbeatHandler implements raft.Transport. It ignores the handler; see Transport.
func (t *Transport) SetHeartbeatHandler(func(raft.RPC)) {}

// AppendEntries implements raft.Transport.
func (t *Transport) AppendEntries(
	id raft.ServerID, addr raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	beat := isHeartbeat(args)
	if !beat {
		t.awaitResponsive(string(id), args.Term)
		t.gate.pass(string(id), t.closing)
	}
	sent := time.Now()
	err := t.inner.AppendEntries(id, t.target(id, addr), args, resp)
	t.contacts.record(string(id), err)
	if err != nil {
		return err
	}
	if !resp.Success {
		return t.rejectionError(args.Term, id)
	}
	t.contacts.confirmed(string(id), sent)
	if !beat {
		t.contacts.acknowledged(string(id), args.PrevLogEntry+uint64(len(args.Entries)))
	}
	return nil
}

// rejectionError returns the error for a rejected request: errOutdated if this node is no longer
// that server's leader in the given term. Otherwise it returns nil, and raft handles the rejection
// itself.
func (t *Transport) rejectionError(term uint64, by raft.ServerID) error {
	if leads, _ := t.leadsFor(term, string(by)); !leads {
		return errOutdated
	}
	return nil
}

// isHeartbeat identifies a heartbeat by the same criteria as raft.
func isHeartbeat(a *raft.AppendEntriesRequest) bool {
	return a.PrevLogEntry == 0 && a.PrevLogTerm == 0 && len(a.Entries) == 0 && a.LeaderCommitIndex == 0
}

// InstallSnapshot implements raft.Transport.
func (t *Transport) InstallSnapshot(
	id raft.ServerID,
	addr raft.ServerAddress,
	args *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse,
	data io.Reader,
) error {
	t.awaitResponsive(string(id), args.Term)
	err := t.inner.InstallSnapshot(id, t.target(id, addr), args, resp, data)
	t.contacts.record(string(id), err)
	switch {
	case err != nil:
		return err
	case !resp.Success:
		return t.rejectionError(args.Term, id)
	}
	t.contacts.acknowledged(string(id), args.LastLogIndex)
	return nil
}

// AppendEntriesPipeline implements raft.Transport. Pipelining is not supported.
func (t *Transport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// Consumer implements raft.Transport.
func (t *Transport) Consumer() <-chan raft.RPC { return t.requests }

// LocalAddr implements raft.Transport. It returns the host:port that peers dial.
func (t *Transport) LocalAddr() raft.ServerAddress { return t.inner.LocalAddr() }

// EncodePeer implements raft.Transport.
func (t *Transport) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte { return []byte(addr) }

// DecodePeer implements raft.Transport.
func (t *Transport) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }

func (t *Transport) leadsFor(term uint64, id string) (leads bool, changed <-chan struct{}) {
	if ask := t.leads.Load(); ask != nil {
		return (*ask)(term, id)
	}
	return true, nil
}

// awaitResponsive blocks while the node with the given id is unresponsive. It returns early if the
// transport closes, this node is no longer the leader in the given term, or the other node is no
// longer in the configuration.
func (t *Transport) awaitResponsive(id string, term uint64) {
	for {
		back := t.contacts.silent(id)
		if back == nil {
			return
		}
		leads, changed := t.leadsFor(term, id)
		if !leads {
			return
		}
		timer := time.NewTimer(t.cfg.scale(recheckInterval))
		select {
		case <-back:
		case <-changed:
		case <-timer.C:
		case <-t.closing:
			timer.Stop()
			return
		}
		timer.Stop()
	}
}

// StopWaiting releases all held entries, so that raft can shut down.
func (t *Transport) StopWaiting() { t.release.Do(func() { close(t.closing) }) }

// Close implements raft.WithClose. It is idempotent.
func (t *Transport) Close() error {
	t.StopWaiting()
	t.finish.Do(func() { close(t.closed) })
	defer t.work.Wait()
	return t.inner.Close() // also closes the stream
}
