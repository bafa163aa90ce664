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
	// followWait is how long one question for a newer table may stay open.
	followWait = 20 * time.Second
	// followAnswer is how much longer than that an answer may take.
	followAnswer = 5 * time.Second
	// Pauses after a server that did not answer.
	followPauseMin = 100 * time.Millisecond
	followPauseMax = 5 * time.Second
)

// follower keeps the node's table as new as that of other nodes, by long poll.
// Its methods but status are for one goroutine.
type follower struct {
	self
	wait    time.Duration
	servers func() []string // to ask, as host:port or URL; may change
	// belongs says whether a table of that network may be taken over.
	belongs func(networkID string) error
	// foreign is tried at a server that does not speak our API; nil tries nothing.
	// It bounds what it waits for by itself.
	foreign func(ctx context.Context, server *httpapi.Client) error
	ours    func(server string) // told of a server that does; nil is told nothing

	order  maphash.Seed // in which it asks the servers
	server string       // the one asked last
	known  string       // the last one that answered
	failed int          // servers in a row that did not answer

	why       obstacle             // no table comes
	hasLeader atomic.Pointer[bool] // by the last answer; false while none comes, nil before, and where servers don't say
}

func newFollower(s self, servers func() []string, belongs func(networkID string) error) *follower {
	f := &follower{self: s, wait: followWait, servers: servers, belongs: belongs, order: maphash.MakeSeed()}
	f.report("no server of the network has answered yet")
	return f
}

// status says why no table comes; empty when it does. Safe for concurrent use.
func (f *follower) status() string {
	why, _ := f.why.get()
	return why
}

func (f *follower) report(reason string) { f.why.set(reason, nil) }

// follow asks for newer tables until ctx ends or wanted is false. It stays with
// a server that answers and goes on to the next when one does not.
func (f *follower) follow(ctx context.Context, wanted func() bool) {
	for ctx.Err() == nil && wanted() {
		servers := f.servers()
		if len(servers) == 0 {
			f.report("no node in sight has the table")
			f.pause(ctx)
			continue
		}
		f.server = f.next(servers)
		err := f.ask(ctx)
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			f.failed = 0
			f.report("")
			continue
		}
		if f.failed == 0 {
			f.log.Debug("table can't be followed, sending by the last one", "server", f.server, "err", err)
		}
		f.failed++
		if f.hasLeader.Load() != nil {
			f.hasLeader.Store(new(bool))
		}
		f.why.set(fmt.Sprintf("the table cannot be followed: %v", err), err)
		f.pause(ctx)
	}
}

// next is the server to ask: the last one while it answers and is there, else the one after it in
// an order that is this follower's own. So the followers spread over the servers, and each has
// asked all others before it comes back to one that failed.
func (f *follower) next(servers []string) string {
	if f.failed == 0 && slices.Contains(servers, f.server) {
		return f.server
	}
	// The hashes form a ring, in which the last one has its place also when it is no longer named.
	from := maphash.String(f.order, f.server) + 1
	return slices.MinFunc(servers, func(a, b string) int {
		return cmp.Compare(maphash.String(f.order, a)-from, maphash.String(f.order, b)-from)
	})
}

// ask waits at the server for a table above the one at hand. The first question
// to a server is answered at once: also one that has nothing new is there, and one
// that is silent is found out soon.
func (f *follower) ask(ctx context.Context) error {
	c, err := f.clients.get(f.server)
	if err != nil {
		return err
	}
	wait, first := f.wait, f.known != f.server || f.failed > 0
	if first {
		wait = 0
	}
	doc, err := f.table(ctx, c, wait)
	if err != nil && first && f.foreign != nil && isForeign(err) {
		return f.foreign(ctx, c)
	}
	if err != nil {
		return err
	}
	// Each table says whose it is: whoever answers at the address now need not be
	// the one that was asked before.
	if err := f.belongs(doc.NetworkID); err != nil {
		return fmt.Errorf("%s: %w", c.Addr(), err)
	}
	if f.known = f.server; first && f.ours != nil {
		f.ours(c.Addr())
	}
	f.hasLeader.Store(doc.HasLeader)
	table, err := doc.Table()
	if err != nil {
		return err
	}
	if index := f.tables.index(); table.Index < index {
		return fmt.Errorf("%s: %w: %d, not %d", c.Addr(), errBehind, table.Index, index)
	}
	f.tables.offer(table)
	f.tables.setAbsent(doc.Absent())
	return nil
}

func (f *follower) table(ctx context.Context, c *httpapi.Client, wait time.Duration) (httpapi.Clusters, error) {
	ctx, cancel := context.WithTimeout(ctx, wait+wait/16+followAnswer)
	defer cancel()
	return c.Clusters(ctx, f.tables.index(), wait)
}

// errBehind is returned when a server has an older table than this node.
var errBehind = errors.New("its table is older than ours")

// isForeign reports whether an answer came, but none of our API. The page of a
// proxy that reaches no server behind it is none: those may well be ours.
func isForeign(err error) bool {
	p, refused := errors.AsType[*httpapi.Problem](err)
	return errors.Is(err, httpapi.ErrForeign) ||
		refused && p.Unwrap() == nil && p.Code == "http" && (p.Status < 500 || p.Status == http.StatusNotImplemented)
}

// pause waits longer the more servers failed in a row.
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

// get returns a client of the node at an address. The client stays the pool's.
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

// close closes idle connections; requests under way go on.
func (p *clientPool) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.by {
		c.Close()
	}
}
