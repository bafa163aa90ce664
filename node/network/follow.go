package network

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

const (
	// followWait is the maximum duration of one long poll.
	followWait = 20 * time.Second
	// followResponseTime is the additional time allowed for the response.
	followResponseTime = 5 * time.Second
	// Bounds of the backoff after a failed request.
	followPauseMin = 100 * time.Millisecond
	followPauseMax = 5 * time.Second
)

// follower keeps the node's table current by long-polling other nodes. Only status is safe for
// concurrent use.
type follower struct {
	deps
	wait    time.Duration
	servers func() []string // candidates, as host:port or URL; the result may change
	// checkNetwork returns an error if a table of that network must be rejected.
	checkNetwork func(networkID string) error
	// onForeign, if not nil, is called for a server that does not speak this API. It must set its own
	// timeouts.
	onForeign func(ctx context.Context, server *httpapi.Client) error
	onNative  func(server string) // if not nil, called for a server that speaks this API

	order  maphash.Seed // determines the order of the servers
	server string       // the server of the last request
	known  string       // the server of the last accepted response
	failed int          // consecutive failures

	obstacle  obstacle             // why the table cannot be followed
	hasLeader atomic.Pointer[bool] // from the last response; false after a failure; nil at first or if the server omits it
}

func newFollower(s deps, servers func() []string, checkNetwork func(networkID string) error) *follower {
	f := &follower{deps: s, wait: followWait, servers: servers, checkNetwork: checkNetwork, order: maphash.MakeSeed()}
	f.report("no server of the network has responded yet")
	return f
}

// status returns why the table cannot be followed, or "" if it can. Safe for concurrent use.
func (f *follower) status() string {
	reason, _ := f.obstacle.get()
	return reason
}

func (f *follower) report(reason string) { f.obstacle.set(reason, nil) }

// follow polls for newer tables until ctx ends or wanted returns false. It uses the same server
// until a request fails, and then moves to the next.
func (f *follower) follow(ctx context.Context, wanted func() bool) {
	for ctx.Err() == nil && wanted() {
		servers := f.servers()
		if len(servers) == 0 {
			f.report("no reachable member has the table")
			f.pause(ctx)
			continue
		}
		f.server = f.next(servers)
		err := shorten(f.poll(ctx))
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			f.failed = 0
			f.report("")
			continue
		}
		if f.failed == 0 {
			f.log.Debug("cannot update the table; using the last known table", "server", f.server, "err", err)
		}
		f.failed++
		if f.hasLeader.Load() != nil {
			f.hasLeader.Store(new(bool))
		}
		f.obstacle.set(fmt.Sprintf("cannot update the table: %v", err), err)
		f.pause(ctx)
	}
}

// next returns the server to poll. It keeps the last server while that server responds and is
// listed. Otherwise it returns the next server in this follower's own random order. Followers thus
// spread over the servers, and try all others before they return to a failed server.
func (f *follower) next(servers []string) string {
	if f.failed == 0 && slices.Contains(servers, f.server) {
		return f.server
	}
	// The hashes form a ring, so the last server has a position even if it is no longer listed.
	from := maphash.String(f.order, f.server) + 1
	return slices.MinFunc(servers, func(a, b string) int {
		return cmp.Compare(maphash.String(f.order, a)-from, maphash.String(f.order, b)-from)
	})
}

// poll long-polls the server for a table newer than the local one. The first request to a server
// does not wait, so that the follower quickly learns whether the server is responsive.
func (f *follower) poll(ctx context.Context) error {
	c, err := f.clients.get(f.server)
	if err != nil {
		return err
	}
	wait, first := f.wait, f.known != f.server || f.failed > 0
	if first {
		wait = 0
	}
	doc, err := f.table(ctx, c, wait)
	if err != nil && first && f.onForeign != nil && isForeign(err) {
		return f.onForeign(ctx, c)
	}
	if err != nil {
		return err
	}
	// Check the network id of every response, because another server may have taken over the
	// address.
	if err := f.checkNetwork(doc.NetworkID); err != nil {
		return fmt.Errorf("%s: %w", c.Addr(), err)
	}
	if f.known = f.server; first && f.onNative != nil {
		f.onNative(c.Addr())
	}
	f.hasLeader.Store(doc.HasLeader)
	table, err := doc.Table()
	if err != nil {
		return err
	}
	if index := f.tables.index(); table.Index < index {
		return fmt.Errorf("%s: %w (index %d, this node has %d)", c.Addr(), errBehind, table.Index, index)
	}
	f.tables.offer(table)
	f.tables.setAbsent(doc.Absent())
	return nil
}

func (f *follower) table(ctx context.Context, c *httpapi.Client, wait time.Duration) (httpapi.Clusters, error) {
	ctx, cancel := context.WithTimeout(ctx, wait+wait/16+followResponseTime)
	defer cancel()
	return c.Clusters(ctx, f.tables.index(), wait)
}

// errBehind is returned when a server has an older table than this node.
var errBehind = errors.New("the server's table is out of date")

// isForeign reports whether err stands for a response that is not from this API. A proxy's error
// page for an unreachable backend does not count, because the backend may speak this API.
func isForeign(err error) bool {
	p, refused := errors.AsType[*httpapi.Problem](err)
	return errors.Is(err, httpapi.ErrForeign) ||
		refused && p.Unwrap() == nil && p.Code == "http" && (p.Status < 500 || p.Status == http.StatusNotImplemented)
}

// pause sleeps for a backoff that grows with the number of consecutive failures.
func (f *follower) pause(ctx context.Context) {
	sleep(ctx, min(followPauseMin<<min(f.failed, 10), followPauseMax))
}

// clientPool keeps the connections to the admin APIs of other nodes. Safe for
// concurrent use.
type clientPool struct {
	access httpapi.Access

	mu sync.Mutex
	by map[string]*httpapi.Client // by address
}

func newClientPool(access httpapi.Access) *clientPool {
	return &clientPool{access: access, by: map[string]*httpapi.Client{}}
}

// get returns a client for the node at addr. The pool owns the client.
func (p *clientPool) get(addr string) (*httpapi.Client, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c := p.by[addr]; c != nil {
		return c, nil
	}
	c, err := httpapi.NewClientWith(p.access, addr)
	if err != nil {
		return nil, fmt.Errorf("node at %s: %w", addr, err)
	}
	p.by[addr] = c
	return c, nil
}

// close closes idle connections. Requests in flight continue.
func (p *clientPool) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.by {
		c.Close()
	}
}
