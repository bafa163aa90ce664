package transfer

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/compress"
)

// A Client forgets a peer that has been unused for peerIdle, but only once it has maxPeers.
const (
	maxPeers = 1024
	peerIdle = time.Hour
)

// peers holds what a Client knows about each address. It is safe for concurrent use.
type peers struct {
	from *dial.Machine
	mode compress.Mode
	log  *slog.Logger

	mu        sync.Mutex // guards byAddress and peer.used
	byAddress map[string]*peer
}

// peer is the state of one address. It affects only how requests are encoded.
type peer struct {
	compression     *compress.Peer
	wireBytes       atomic.Uint64 // sent and received; see Client.WireBytes
	compact         atomic.Bool   // the last response announced compact batches
	compactRejected atomic.Bool   // a compact batch was rejected despite that; final

	replaces         atomic.Bool   // see Client.HasShownReplace
	ignoresPositions atomic.Bool   // see ignoresPositions
	accepts          atomic.Uint32 // see Client.LastAcceptance
	used             time.Time
}

// get returns the peer for host:port, or for a result of [httpapi.AddressOf].
func (ps *peers) get(address string) *peer {
	_, address = httpapi.CutAddress(address)
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p := ps.byAddress[address]
	if p == nil {
		if len(ps.byAddress) >= maxPeers {
			maps.DeleteFunc(ps.byAddress, func(_ string, p *peer) bool { return time.Since(p.used) > peerIdle })
		}
		distant := func() bool { return ps.from.Measured(address).Distant() }
		p = &peer{compression: compress.NewPeer(ps.mode, distant, ps.log.With("address", address))}
		ps.byAddress[address] = p
	}
	p.used = time.Now()
	return p
}

// transport returns a transport whose connections are counted, and compressed where that is wanted.
func (ps *peers) transport(cfg httpapi.DialConfig) *http.Transport {
	if secure := cfg.Access.Secure; secure != nil {
		cfg.Access.Secure = func(ctx context.Context, address string, dialTCP httpapi.Dial) (net.Conn, error) {
			return ps.get(address).connect(ctx, address, dialTCP, secure)
		}
	}
	t := httpapi.NewTransport(cfg)
	dialContext := t.DialContext
	t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		dialTCP := func(ctx context.Context, address string) (net.Conn, error) { return dialContext(ctx, network, address) }
		return ps.get(address).connect(ctx, address, dialTCP, unsecured)
	}
	return t
}

// secureFunc is the type of [httpapi.Access.Secure].
type secureFunc = func(ctx context.Context, address string, dialTCP httpapi.Dial) (net.Conn, error)

func unsecured(ctx context.Context, address string, dialTCP httpapi.Dial) (net.Conn, error) {
	return dialTCP(ctx, address)
}

// connect builds a connection from its layers: TCP, the byte counter, TLS and compression.
func (p *peer) connect(ctx context.Context, address string, dialTCP httpapi.Dial, secure secureFunc) (net.Conn, error) {
	conn, err := secure(ctx, address, func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dialTCP(ctx, address)
		if err != nil {
			return nil, err
		}
		return &countedConn{conn, &p.wireBytes}, nil
	})
	if err != nil {
		return nil, err
	}
	return p.compression.Wrap(conn), nil
}

// checkConn closes a connection that access no longer allows. It also closes a pooled connection
// that should be compressed but is not, and reports that. The transport then takes another one.
func (p *peer) checkConn(c httptrace.GotConnInfo, access httpapi.Access) (outdated bool) {
	conn, compressed := compress.Unwrap(c.Conn)
	access.Check(conn)
	if outdated = c.Reused && !compressed && p.compression.Wanted(); outdated {
		_ = conn.Close()
	}
	return outdated
}

// roundTrip sends a request without a file. It repeats the request if the server declines
// compression, which turns compression off for new connections.
func roundTrip(via *http.Transport, req *http.Request) (*http.Response, error) {
	for {
		if resp, err := via.RoundTrip(req); !errors.Is(err, compress.ErrDeclined) {
			return resp, err
		}
		if req.GetBody != nil {
			again := *req
			again.Body, _ = req.GetBody() // the body is in memory
			req = &again
		}
	}
}

// observe records what the response to a delivery says about the collector and the link.
func (p *peer) observe(resp *http.Response) {
	p.compact.Store(resp.Header.Get(headerAcceptPost) == acceptedBatches)
	p.ignoresPositions.Store(ignoresPositions(resp))
	p.replaces.Store(resp.Header.Get(headerPatches) == formatBool(true))
	if resp.Header.Get(headerSlowLink) == formatBool(true) {
		p.compression.RecordSlow()
	}
}

// ignoresPositions reports whether a response comes from a collector that has no use for the positions of files.
func ignoresPositions(resp *http.Response) bool {
	isFromCollector := resp.Header.Get(headerAcceptPost) != ""
	return isFromCollector && !usesPositions(resp)
}

func usesPositions(resp *http.Response) bool {
	return resp.Header.Get(headerPositions) == formatBool(true)
}

// countedConn adds the bytes of both directions to a counter.
type countedConn struct {
	net.Conn
	bytes *atomic.Uint64
}

// Read implements net.Conn.
func (c *countedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.bytes.Add(uint64(n))
	return n, err
}

// Write implements net.Conn.
func (c *countedConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.bytes.Add(uint64(n))
	return n, err
}

// ReadFrom copies with larger writes than io.Copy, which saves CPU time for a large file.
func (c *countedConn) ReadFrom(r io.Reader) (int64, error) {
	buf := smallBuffers.Get().(*[smallBuffer]byte)
	defer smallBuffers.Put(buf)
	return io.CopyBuffer(struct{ io.Writer }{c}, r, buf[:]) // hide ReadFrom to avoid recursion
}

// NetConn returns the wrapped connection.
func (c *countedConn) NetConn() net.Conn { return c.Conn }
