package wire

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// stream implements raft.StreamLayer. It begins each connection with a handshake, and closes all
// connections when the node withdraws. It is safe for concurrent use.
type stream struct {
	listener   net.Listener
	network    Network
	addr       address
	self       string        // node id
	networkID  func() string // returns "" if unknown; must not block
	generation Generation
	timeout    time.Duration // for dialling, and for receiving a handshake
	log        *slog.Logger
	name       func(id string) string // for the log

	// The deadline of a response is extended by extension while isWorking returns true for the dialled node.
	isWorking func(id string) bool
	extension time.Duration

	mu      sync.Mutex
	down    error // why connections are rejected; nil if they are allowed
	conns   map[net.Conn]struct{}
	replied map[string]reply // last reply, by the dialler's node id
}

// address is an unresolved host:port. raft.NewTCPTransport supports only resolved addresses.
type address string

func (address) Network() string  { return "tcp" }
func (a address) String() string { return string(a) }

var (
	errWithdrawn = errors.New("this node has suspended raft")
	errClosed    = errors.New("the raft transport is closed")
)

// maxReplied limits the size of stream.replied, because a dialler can state any id.
const maxReplied = 1000

// listen opens a stream. The advertised address has the listener's port, and the host cfg.Advertise
// or else the listener's host.
func listen(ctx context.Context, cfg Config) (*stream, error) {
	ln, err := cfg.Network.Listen(ctx, cfg.Listen)
	if err != nil {
		return nil, err
	}
	host, port, err := net.SplitHostPort(ln.Addr().String())
	if err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	if cfg.Advertise != "" {
		host = cfg.Advertise
	}
	return &stream{
		listener:   ln,
		network:    cfg.Network,
		addr:       address(net.JoinHostPort(host, port)),
		self:       cfg.NodeID,
		networkID:  cfg.NetworkID,
		generation: cmp.Or[Generation](cfg.Generation, firstGeneration{}),
		timeout:    cfg.scale(dialTimeout),
		log:        cfg.Logger,
		name:       cfg.displayName,
		isWorking:  func(string) bool { return false },
		extension:  cfg.scale(requestTimeout),
		conns:      make(map[net.Conn]struct{}),
		replied:    make(map[string]reply),
	}, nil
}

// Addr implements net.Listener.
func (s *stream) Addr() net.Addr { return s.addr }

// target encodes a node id and a host:port as one address for Dial. Raft's transport passes only an
// address to Dial, and pools connections by that address.
func target(id, hostport string) raft.ServerAddress {
	return raft.ServerAddress(id + "@" + hostport)
}

// Dial implements raft.StreamLayer. The address must come from target.
func (s *stream) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	id, hostport, _ := strings.Cut(string(to), "@")
	s.mu.Lock()
	down := s.down
	s.mu.Unlock()
	if down != nil {
		return nil, down
	}
	ctx, cancel := context.WithTimeout(context.Background(), min(timeout, s.timeout))
	defer cancel()
	c, err := s.network.Dial(ctx, hostport)
	if err != nil {
		return nil, err
	}
	if err := s.sendHandshake(ctx, c, id); err != nil {
		_ = c.Close() // already failed
		return nil, err
	}
	return s.track(patientConn{c, s, id}, func() error { return readReply(c) })
}

// sendHandshake sends the handshake.
func (s *stream) sendHandshake(ctx context.Context, c net.Conn, id string) error {
	deadline, _ := ctx.Deadline()
	if err := c.SetDeadline(deadline); err != nil {
		return err
	}
	if _, err := c.Write(handshake{network: s.networkID(), generation: s.generation.Current(), to: id, from: s.self}.encode()); err != nil {
		return err
	}
	return c.SetDeadline(time.Time{})
}

// Accept implements net.Listener.
func (s *stream) Accept() (net.Conn, error) {
	for {
		c, err := s.listener.Accept()
		if err != nil {
			return nil, err
		}
		tracked, err := s.track(c, func() error { return s.receive(c) })
		if !errors.Is(err, errWithdrawn) {
			return tracked, err
		}
	}
}

// receive reads the handshake of an incoming connection and replies. After a rejection it returns
// io.EOF, because the rejection is already logged.
func (s *stream) receive(c net.Conn) error {
	if err := c.SetDeadline(time.Now().Add(s.timeout)); err != nil {
		return err
	}
	r := otherVersion
	h, err := readHandshake(c)
	if err == nil {
		r = s.reply(h, c.RemoteAddr())
	} else if !errors.Is(err, errOtherVersion) {
		return io.EOF // a port scan, or a dialler that died
	}
	if _, err := c.Write([]byte{byte(r)}); err != nil {
		return err
	}
	if r != accepted {
		return io.EOF
	}
	return c.SetDeadline(time.Time{})
}

// reply decides on a handshake. It logs a rejection unless the dialler got the same one last time.
func (s *stream) reply(h handshake, remote net.Addr) reply {
	r := h.replyFor(s.self, s.networkID())
	if r == accepted && !s.generation.Admit(h.generation) {
		r = otherGeneration
	}
	s.mu.Lock()
	before := s.replied[h.from]
	if len(s.replied) >= maxReplied {
		clear(s.replied)
	}
	s.replied[h.from] = r
	s.mu.Unlock()
	if r != accepted && r != before {
		s.log.Warn("raft connection rejected", "peer", s.name(h.from), "remote", remote.String(), "err", r.err())
	}
	return r
}

// track registers a connection, or closes it if the stream is withdrawn or closed.
func (s *stream) track(c net.Conn, begin func() error) (net.Conn, error) {
	tracked := &conn{Conn: c, stream: s, begin: sync.OnceValue(begin)}
	s.mu.Lock()
	down := s.down
	if down == nil {
		s.conns[tracked] = struct{}{}
	}
	s.mu.Unlock()
	if down != nil {
		_ = c.Close() // no request was sent on it
		return nil, down
	}
	return tracked, nil
}

// withdraw implements Transport.Withdraw.
func (s *stream) withdraw(withdrawn bool) {
	s.mu.Lock()
	switch {
	case errors.Is(s.down, errClosed):
	case withdrawn:
		s.down = errWithdrawn
	default:
		s.down = nil
	}
	s.mu.Unlock()
	if withdrawn {
		s.closeConns()
	}
}

// Close implements net.Listener. It also closes all connections, and is idempotent.
func (s *stream) Close() error {
	s.mu.Lock()
	closed := errors.Is(s.down, errClosed)
	s.down = errClosed
	s.mu.Unlock()
	if closed {
		return nil
	}
	s.closeConns()
	return s.listener.Close()
}

func (s *stream) closeConns() {
	s.mu.Lock()
	conns := s.conns
	s.conns = make(map[net.Conn]struct{})
	s.mu.Unlock()
	for c := range conns {
		_ = c.Close() // the reader sees the error
	}
}

// conn is a connection whose first Read completes the handshake. The dialler's first request
// therefore does not wait for the reply, and a silent dialler does not block Accept.
type conn struct {
	net.Conn
	stream *stream
	begin  func() error
}

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) {
	if err := c.begin(); err != nil {
		return 0, err
	}
	return c.Conn.Read(b)
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.stream.mu.Lock()
	delete(c.stream.conns, c)
	c.stream.mu.Unlock()
	return c.Conn.Close()
}

// maxExtensions limits how often the deadline of a response is extended. That leaves 10 s for the three writes of a
// vote, each of which counts as hung after 3 s.
const maxExtensions = 9

// patientConn is a dialled connection that waits longer for the response of a working node.
type patientConn struct {
	net.Conn
	stream *stream
	to     string // node id
}

// Read implements net.Conn.
func (c patientConn) Read(b []byte) (int, error) {
	for range maxExtensions {
		n, err := c.Conn.Read(b)
		isLate := n == 0 && errors.Is(err, os.ErrDeadlineExceeded)
		if !isLate || !c.stream.isWorking(c.to) {
			return n, err
		}
		if err := c.SetReadDeadline(time.Now().Add(c.stream.extension)); err != nil {
			return 0, err
		}
	}
	return c.Conn.Read(b)
}
