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
	"github.com/bucket-relay/bucket-relay/node/network/site"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// followWait is the duration of a member's long poll. A client node polls at least as long.
const followWait = 20 * time.Second

// errNoResponseYet is the failure of a follower that has never had a table or a response.
var errNoResponseYet = errors.New("no server has responded yet")

// follower keeps the node's table current by long-polling other nodes. Only status, restart and the
// atomic fields are safe for concurrent use.
type follower struct {
	deps
	wait    time.Duration
	servers func() []string // candidates, as host:port or URL; the result may change
	// checkNetwork returns an error if a table of that network must be rejected.
	checkNetwork func(networkID string) error
	// onForeign, if not nil, is called for a server that does not speak this API.
	onForeign func(ctx context.Context, server *httpapi.Client) error
	onNative  func(server string)     // if not nil, called for a server that speaks this API
	onTable   func(*httpapi.Clusters) // if not nil, called before a table is installed
	// poller is set on a client node. It saves bytes, at the cost of slower retries after a long outage.
	poller *site.Poller

	order   maphash.Seed // determines the order of the servers
	server  string       // the server of the last request
	known   string       // the server of the last accepted response
	failed  int          // consecutive failures
	backoff retry.Backoff
	// rejection is why the last server that responded has rejected the token, or nil. It stays the reported
	// cause while other servers are silent, so that the node's status does not alternate.
	rejection error

	failure   lastFailure          // why the table cannot be followed
	hasLeader atomic.Pointer[bool] // from the last response; false after a failure; nil at first or if the server omits it
	outage    site.Outage
	interrupt atomic.Pointer[context.CancelFunc] // ends the current poll or backoff
}

func newFollower(s deps, servers func() []string, checkNetwork func(networkID string) error) *follower {
	f := &follower{deps: s, wait: followWait, servers: servers, checkNetwork: checkNetwork, order: maphash.MakeSeed()}
	f.failure.remedies = f.cfg.TokenRemedies()
	f.failure.set(errNoResponseYet.Error(), errNoResponseYet)
	return f
}

// status returns why the table cannot be followed, or "" if it can. Safe for concurrent use.
func (f *follower) status() string {
	return f.failure.get().Reason
}

// restart abandons the current poll or backoff, and resets the backoff. Safe for concurrent use.
func (f *follower) restart() {
	if interrupt := f.interrupt.Load(); interrupt != nil {
		(*interrupt)()
	}
	f.outage.Reset()
}

// follow polls for newer tables until ctx ends or wanted returns false. It uses the same server
// until a request fails, and then moves to the next.
func (f *follower) follow(ctx context.Context, wanted func() bool) {
	for ctx.Err() == nil && wanted() {
		attempt, interrupt := context.WithCancel(httpapi.WithResponseTime(ctx, site.ResponseTime))
		f.interrupt.Store(&interrupt)
		f.attempt(attempt)
		if attempt.Err() != nil {
			f.backoff.Reset()
			f.rejection = nil // a reload may have replaced the token
			f.outage.Reset()
		}
		interrupt()
	}
}

// attempt polls one server, and backs off after a failure.
func (f *follower) attempt(ctx context.Context) {
	servers := f.servers()
	if len(servers) == 0 {
		f.failure.set("no reachable member has the table", nil)
		await.Sleep(ctx, retry.Control.Delay(f.failed, nil))
		return
	}
	count := len(servers)
	if f.roster != nil {
		f.server, count = f.roster.NextPoll(f.server, f.failed > 0)
	} else {
		f.server = f.next(servers)
	}
	isFirst := f.isFirstPoll()
	err := shorten(f.poll(ctx))
	switch {
	case err == nil: // even if ctx has just ended, because the next poll may wait for minutes
		f.recordPoll(isFirst, nil)
		f.recordSuccess()
	case ctx.Err() == nil:
		f.recordPoll(isFirst, err)
		await.Sleep(ctx, f.recordFailure(err, count))
	}
}

// isFirstPoll reports whether the server has not responded since it was chosen.
func (f *follower) isFirstPoll() bool { return f.known != f.server || f.failed > 0 }

// recordPoll passes the result of a poll to a site's roster. isFirst is set for the first poll of a server. A long poll
// also breaks when a NAT drops it, so a site with tunnels leaves that case to them.
func (f *follower) recordPoll(isFirst bool, err error) {
	if f.roster == nil {
		return
	}
	failedWithoutTunnel := err != nil && !f.cfg.Network.Tunnel
	if isFirst || failedWithoutTunnel {
		f.roster.Record(f.server, err)
	}
}

func (f *follower) recordSuccess() {
	f.failure.set("", nil)
	f.outage.Reset()
	if f.failed > 0 && f.poller != nil {
		f.resumed.fire()
	}
	f.backoff.Reset()
	f.failed = 0
	f.rejection = nil
}

// recordFailure reports a failed poll and returns the delay before the next one. servers is the number
// of candidates.
func (f *follower) recordFailure(err error, servers int) time.Duration {
	if f.failed == 0 {
		f.log.Debug("cannot update the table; using the last known table", "server", f.server, "err", err)
	}
	f.failed++
	if f.hasLeader.Load() != nil {
		f.hasLeader.Store(new(bool))
	}
	f.reportFailure(err)
	delay := f.backoff.Next(retryPolicy(f.poller != nil, err))
	f.outage.Record(err, delay, servers)
	return delay
}

// reportFailure records why the table cannot be followed.
func (f *follower) reportFailure(err error) {
	switch {
	case errors.Is(err, httpapi.ErrNoToken):
		f.rejection = err
	case site.IsSilence(err) || errors.Is(err, httpapi.ErrNoNode):
		err = cmp.Or(f.rejection, err)
	default:
		f.rejection = nil
	}
	if site.IsSilence(err) && f.tables.isEmpty() {
		err = fmt.Errorf("%w: %w", errNoResponseYet, err)
	} else {
		err = fmt.Errorf("cannot update the table: %w", err)
	}
	f.failure.set(err.Error(), err)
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
	wait := f.wait
	first := f.isFirstPoll()
	if first {
		wait = 0
	}
	doc, err := f.table(ctx, c, wait)
	if err != nil && first && f.onForeign != nil && isForeign(err) {
		return f.onForeign(ctx, c)
	}
	if errors.Is(err, httpapi.ErrMethod) { // a collector takes the path for a file's name, and rejects GET
		return fmt.Errorf("%s may be an inbox's port (%w); network.servers needs a member's http port, by default 10088", c.Addr(), err)
	}
	if err != nil || doc == nil {
		return err
	}
	// Check the network id of every response, because another server may have taken over the
	// address.
	if err := f.checkNetwork(doc.NetworkID); err != nil {
		return fmt.Errorf("%s: %w", c.Addr(), err)
	}
	f.known = f.server
	if first && f.onNative != nil {
		f.onNative(c.Addr())
	}
	f.hasLeader.Store(doc.HasLeader)
	table, err := doc.Table()
	if err != nil {
		return err
	}
	if index := max(f.tables.index(), f.id.Get().NetworkGeneration); table.Index < index { // a generation is its first index
		return fmt.Errorf("%s: %w (index %d, this node has %d)", c.Addr(), errBehind, table.Index, index)
	}
	if f.onTable != nil {
		f.onTable(doc)
	}
	if !f.tables.offer(table) && (f.poller != nil || len(table.Grants) > 0) {
		f.tables.refresh(table)
	}
	f.tables.setAbsent(doc.Absent())
	return nil
}

// table requests the table. It returns nil and no error if there is nothing new.
func (f *follower) table(ctx context.Context, c *httpapi.Client, wait time.Duration) (*httpapi.Clusters, error) {
	current, _ := f.tables.get()
	if f.poller != nil {
		return f.poller.Poll(ctx, c, f.id.Get().NetworkID, current, wait)
	}
	doc, err := c.Clusters(ctx, current.Index, wait)
	return &doc, err
}

// errBehind is returned when a server has an older table than this node.
var errBehind = errors.New("the server's table is out of date")

// isForeign reports whether err stands for a response that is not from this API. A proxy's error
// page for an unreachable backend does not count, because the backend may speak this API.
func isForeign(err error) bool {
	if errors.Is(err, httpapi.ErrForeign) {
		return true
	}
	p, refused := errors.AsType[*httpapi.Problem](err)
	isPlainHTTP := refused && p.Unwrap() == nil && p.Code == "http"
	return isPlainHTTP && (p.Status < 500 || p.Status == http.StatusNotImplemented)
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
	c, err := httpapi.NewPeerClient(p.access, addr)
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
