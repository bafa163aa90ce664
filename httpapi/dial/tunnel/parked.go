package tunnel

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
)

// The messages on a parked connection; see the package comment.
const (
	msgPing    = 'P'
	msgConnect = 'C'
	msgYes     = 'Y'
	msgNo      = 'N'
)

const (
	// missedPings is how many intervals a site may be silent before its connection is closed.
	missedPings = 3
	// maxParkedPerSite exceeds the connections of a working site. The oldest connection gives way, because
	// a site that has changed its address leaves dead ones behind.
	maxParkedPerSite = 2 * (1 + maxExtras)
	// The bounds of the time that a site gets to confirm a request, or to park its next connection.
	minPatience, maxPatience = 10 * time.Second, 2 * time.Minute
	// patienceRoundTrips covers the three round trips of a new connection, with lost packets.
	patienceRoundTrips = 24
)

// errNotParked is returned when a site has no tunnel to this gateway.
var errNotParked = errors.New("the site has no tunnel to this gateway")

// parked is the gateway's end of a parked connection. Its Close releases the handler that parked it.
type parked struct {
	net.Conn
	origin
	answer chan byte // capacity 1: msgYes, msgNo, or 0 for a broken connection
	closed chan struct{}
	close  func()

	mu    longlock.Mutex // orders the writes, so that no response to a ping follows the request
	taken bool
}

func newParked(conn net.Conn, from origin) *parked {
	p := &parked{Conn: conn, origin: from, answer: make(chan byte, 1), closed: make(chan struct{})}
	p.close = sync.OnceFunc(func() {
		dial.Abort(conn)
		close(p.closed)
	})
	return p
}

// Close implements net.Conn.
func (p *parked) Close() error {
	p.close()
	return nil
}

// NetConn returns the wrapped connection.
func (p *parked) NetConn() net.Conn { return p.Conn }

func (p *parked) patience() time.Duration {
	return min(max(minPatience, patienceRoundTrips*p.roundTrip), maxPatience)
}

// answerPings returns the first message that is not a ping, or 0 if the connection breaks or is silent.
// Only a connection that has been taken may be answered with msgYes or msgNo.
func (p *parked) answerPings(interval time.Duration) byte {
	var message [1]byte
	for {
		_ = p.SetDeadline(time.Now().Add(missedPings*interval + p.patience())) // a closed connection fails below
		if _, err := io.ReadFull(p.Conn, message[:]); err != nil {
			return 0
		}
		p.mu.Lock()
		taken := p.taken
		if message[0] == msgPing && !taken {
			_, _ = p.Write(message[:]) // the next read sees a broken connection
		}
		p.mu.Unlock()
		if message[0] == msgPing {
			continue
		}
		if !taken || p.SetDeadline(time.Time{}) != nil {
			return 0
		}
		return message[0]
	}
}

// request asks the site to connect to an endpoint, and returns its answer. A parked connection may be
// dead, so nothing else is sent before the answer. Without msgYes the connection is closed.
func (p *parked) request(ctx context.Context, name string, waiting int) (answer byte) {
	ctx, cancel := context.WithTimeout(ctx, p.patience())
	defer cancel()
	stop := context.AfterFunc(ctx, p.close)
	p.mu.Lock()
	p.taken = true
	_, _ = p.Write(append([]byte{msgConnect, byte(min(waiting, 255)), byte(len(name))}, name...)) // answerPings sees a broken connection
	p.mu.Unlock()
	if answer = <-p.answer; !stop() {
		return 0
	}
	if answer != msgYes {
		p.close()
	}
	return answer
}

// lot holds the parked connections of a gateway. The zero value is ready to use. It is safe for
// concurrent use.
type lot struct {
	// findElsewhere is Gateway.findElsewhere, or nil.
	findElsewhere func(ctx context.Context, from origin, found chan<- string)

	mu      sync.Mutex
	sites   map[string]*bay // by node id
	version uint64          // changes with the keys of sites; 0 if it must be chosen again
}

// bay holds the parked connections of one site. It exists while the site has a connection or is about
// to park the next one.
type bay struct {
	conns    []*parked     // the newest last
	waiting  int           // callers that wait for a connection
	changed  chan struct{} // closed and replaced when a connection is added or the bay is removed
	expected *time.Timer   // runs while the site should be parking a replacement; nil otherwise
	taken    origin        // of the connection that was taken last
	// While callers wait, a search sends them the other members that have got a replacement.
	elsewhere  chan string
	stopSearch context.CancelFunc
}

func (l *lot) add(p *parked) {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := l.sites[p.node]
	if b == nil {
		if l.sites == nil {
			l.sites = map[string]*bay{}
		}
		b = &bay{changed: make(chan struct{}), elsewhere: make(chan string)}
		l.sites[p.node] = b
		l.version = 0
	}
	b.conns = append(b.conns, p)
	if len(b.conns) > maxParkedPerSite {
		b.conns[0].close()
		b.conns = slices.Delete(b.conns, 0, 1)
	}
	b.stopExpecting()
	close(b.changed)
	b.changed = make(chan struct{})
}

// remove forgets a connection that is no longer parked.
func (l *lot) remove(p *parked) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if b := l.sites[p.node]; b != nil {
		b.conns = slices.DeleteFunc(b.conns, func(other *parked) bool { return other == p })
		l.pruneLocked(p.node, b)
	}
}

func (l *lot) pruneLocked(node string, b *bay) {
	if len(b.conns) == 0 && b.expected == nil && l.sites[node] == b {
		delete(l.sites, node)
		l.version = 0
		close(b.changed)
	}
}

func (b *bay) stopExpecting() {
	if b.expected != nil {
		b.expected.Stop()
		b.expected = nil
	}
}

// connect returns a tunnel to an endpoint of a site. If other callers have taken all connections, it
// waits for the next one. The site also learns of the callers that are waitingElsewhere. The error is
// errNotParked, errNoEndpoint, a movedError or the error of ctx.
func (l *lot) connect(ctx context.Context, node, name string, waitingElsewhere int) (*parked, error) {
	for ctx.Err() == nil {
		p, waiting, expected, err := l.take(ctx, node)
		if err != nil {
			return nil, err
		}
		switch p.request(ctx, name, max(waiting, waitingElsewhere)) {
		case msgYes:
			return p, nil
		case msgNo:
			return nil, errNoEndpoint
		}
		if ctx.Err() == nil { // a dead connection is not replaced
			l.giveUp(node, expected)
		}
	}
	return nil, ctx.Err()
}

// take removes the newest connection of a site. It also returns the number of callers that still wait,
// and the timer that expects the replacement.
func (l *lot) take(ctx context.Context, node string) (p *parked, waiting int, expected *time.Timer, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := l.sites[node]
	for ; b != nil && len(b.conns) == 0 && ctx.Err() == nil; b = l.sites[node] {
		if member := l.awaitLocked(ctx, b); member != "" {
			return nil, 0, nil, movedError{member, b.waiting}
		}
	}
	if b == nil || ctx.Err() != nil {
		return nil, 0, nil, errors.Join(ctx.Err(), errNotParked)
	}
	last := len(b.conns) - 1
	p = b.conns[last]
	b.conns = slices.Delete(b.conns, last, last+1)
	b.taken = p.origin
	b.stopExpecting()
	b.expected = time.AfterFunc(2*p.patience(), func() {
		l.mu.Lock()
		timer := expected
		l.mu.Unlock()
		l.giveUp(node, timer)
	})
	return p, b.waiting, b.expected, nil
}

// awaitLocked releases l.mu until the bay changes, ctx ends, or another member has a connection for the caller. In the
// last case it returns the node id of that member.
func (l *lot) awaitLocked(ctx context.Context, b *bay) (member string) {
	changed, from := b.changed, b.taken
	var search context.Context // the first caller starts the search, and the last caller stops it
	b.waiting++
	if b.waiting == 1 {
		search, b.stopSearch = context.WithCancel(context.Background())
	}
	l.mu.Unlock()
	if search != nil && l.findElsewhere != nil {
		l.findElsewhere(search, from, b.elsewhere)
	}
	select {
	case <-changed:
	case member = <-b.elsewhere:
	case <-ctx.Done():
	}
	l.mu.Lock()
	b.waiting--
	if b.waiting == 0 {
		b.stopSearch()
	}
	return member
}

// count returns the number of connections that a site has parked by dialing via.
func (l *lot) count(node, via string) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if b := l.sites[node]; b != nil {
		for _, p := range b.conns {
			if p.via == via {
				n++
			}
		}
	}
	return n
}

// giveUp stops expecting the replacement that a timer stands for.
func (l *lot) giveUp(node string, expected *time.Timer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if b := l.sites[node]; b != nil && b.expected == expected {
		b.stopExpecting()
		l.pruneLocked(node, b)
	}
}

// list returns the sites that have a tunnel. If their version equals known, it omits them.
func (l *lot) list(known string) httpapi.Tunnels {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.version == 0 {
		l.version = rand.Uint64() // a counter would repeat its values after a restart
	}
	out := httpapi.Tunnels{Version: strconv.FormatUint(l.version, 36)}
	if out.Version != known {
		out.Sites = slices.Sorted(maps.Keys(l.sites))
	}
	return out
}

// budget limits a kind of tunnel, in total and for each remote host. It is safe for concurrent use.
type budget struct {
	total, perHost int

	mu    sync.Mutex
	used  int
	hosts map[string]int
}

// acquire counts a tunnel from address until release is called. It returns ErrBusy at a limit.
func (b *budget) acquire(address string) (release func(), err error) {
	host, _, _ := net.SplitHostPort(address) // invalid addresses share one limit
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used >= b.total || b.hosts[host] >= b.perHost {
		return nil, fmt.Errorf("%w: the limit is %d tunnels, and %d from one address", httpapi.ErrBusy, b.total, b.perHost)
	}
	if b.hosts == nil {
		b.hosts = map[string]int{}
	}
	b.used++
	b.hosts[host]++
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.used--
		b.hosts[host]--
		if b.hosts[host] == 0 {
			delete(b.hosts, host)
		}
	}, nil
}
