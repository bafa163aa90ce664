package tunnel

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

const (
	// listAge is how long the list of another member's sites is used before a search fetches it again.
	// It grows with the number of members, so that each of them gets a bounded rate of requests.
	listAge, listAgePerMember = 300 * time.Millisecond, 50 * time.Millisecond
	// listTimeout limits the request for a list.
	listTimeout = 2 * time.Second
)

// siteFinder finds the members at which a site has a tunnel. It asks the members only when their known
// lists lack the site, so an idle network causes no requests. It is safe for concurrent use.
type siteFinder struct {
	access httpapi.Access

	mu       sync.Mutex
	listings map[string]*listing // by the member's host:port
}

// listing is the list of the sites that have a tunnel to one member.
type listing struct {
	client   *httpapi.Client
	fetching longlock.Mutex // held during a request, so that concurrent searches share it
	asking   chan struct{}  // semaphore of capacity maxAsking; further questions wait

	mu        sync.Mutex // guards the fields below
	known     httpapi.Tunnels
	fetchedAt time.Time
}

// search calls try with each member that lists the site, until try returns true. It first uses the
// known lists, and then fetches the lists that are old.
func (f *siteFinder) search(members []string, node string, try func(member string) bool) {
	listings := f.listingsOf(members)
	tried := map[string]bool{}
	succeeds := func(member string) bool {
		if tried[member] || !listings[member].has(node) {
			return false
		}
		tried[member] = true
		return try(member)
	}
	for member := range listings {
		if succeeds(member) {
			return
		}
	}
	fetched := make(chan string, len(listings))
	for member, l := range listings {
		go func() { // ends within listTimeout, and its result serves later searches
			l.refresh(listAge + time.Duration(len(members))*listAgePerMember)
			fetched <- member
		}()
	}
	for range listings {
		if succeeds(<-fetched) {
			return
		}
	}
}

// listingsOf returns the listing of each member, and forgets all others.
func (f *siteFinder) listingsOf(members []string) map[string]*listing {
	f.mu.Lock()
	defer f.mu.Unlock()
	current := make(map[string]*listing, len(members))
	for _, member := range members {
		if l := f.listings[member]; l != nil {
			current[member] = l
		} else if client, err := httpapi.NewPeerClient(f.access, member); err == nil { // gossip has validated the address
			current[member] = &listing{client: client, asking: make(chan struct{}, maxAsking)}
		}
	}
	for member, l := range f.listings {
		if current[member] == nil {
			l.close()
		}
	}
	f.listings = current
	return current
}

func (l *listing) has(node string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, found := slices.BinarySearch(l.known.Sites, node)
	return found
}

// refresh fetches the list if it is older than maxAge. A member that does not respond has no sites.
func (l *listing) refresh(maxAge time.Duration) {
	l.fetching.Lock()
	defer l.fetching.Unlock()
	l.mu.Lock()
	version := l.known.Version
	fresh := time.Since(l.fetchedAt) < maxAge
	l.mu.Unlock()
	if fresh {
		return
	}
	ctx, cancel := listContext()
	defer cancel()
	got, err := l.client.Tunnels(ctx, version)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.fetchedAt = time.Now()
	if err != nil || got.Version != version {
		l.known = got
	}
}

// listContext returns the context of a request to another member. It does not derive from the caller's context, which
// may belong to the dial of another HTTP request. That request's trace hooks and timers would follow the wrong
// connection. A cancellation would also close the connection to the member.
func listContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), listTimeout)
}

// close closes the idle connections. The connection of a request in flight is closed when it becomes idle.
func (l *listing) close() { l.client.Close() }

const (
	// headerMoved carries movedError.member in the rejection of a forwarded request.
	headerMoved = "Relay-Moved"
	// headerWaiting carries movedError.waiting in that rejection, and in the request that follows it.
	headerWaiting = "Relay-Waiting"
	// maxAsking limits the concurrent questions to one member, so that they reuse its idle connections.
	maxAsking = 4
)

// origin describes how a site has reached a gateway.
type origin struct {
	node      string
	via       string        // host:port that the site has dialed; members behind one load balancer see the same value
	roundTrip time.Duration // as the site has measured it
}

// movedError is returned when a load balancer has given the site's next connection to another member.
type movedError struct {
	member  string // node id
	waiting int    // further callers that wait for the site
}

func (e movedError) Error() string { return e.Unwrap().Error() }

// Unwrap returns the rejection that is sent to the caller.
func (movedError) Unwrap() error { return unreachable("the site's tunnel has moved to another member") }

// parseWaiting returns 0 for a missing or invalid value, which only costs time.
func parseWaiting(header http.Header) int {
	waiting, _ := strconv.Atoi(header.Get(headerWaiting))
	return max(waiting, 0)
}

// findElsewhere asks the other members for connections with the given origin, until ctx ends. For each connection it
// sends the node id of the member to found. It does not block.
func (g *Gateway) findElsewhere(ctx context.Context, from origin, found chan<- string) {
	members := g.cfg.Members()
	listings := g.others.listingsOf(slices.Collect(maps.Values(members)))
	for member, address := range members {
		if l := listings[address]; l != nil {
			go l.askLoop(ctx, from, func() { // ends within listTimeout after ctx
				select {
				case found <- member:
				case <-ctx.Done():
				}
			})
		}
	}
}

// askLoop calls found for each connection that the member reports. The pauses are a fraction of the time that a new
// connection takes.
func (l *listing) askLoop(ctx context.Context, from origin, found func()) {
	var backoff retry.Backoff
	for ctx.Err() == nil {
		parked, err := l.ask(ctx, from)
		if _, rejected := errors.AsType[*httpapi.Problem](err); rejected {
			return
		}
		for range min(parked.Connections, maxParkedPerSite) {
			found()
		}
		pause := max(backoff.Next(retry.Imminent), from.roundTrip/2)
		await.Sleep(ctx, min(pause, retry.Imminent.Limit()))
	}
}

func (l *listing) ask(ctx context.Context, from origin) (httpapi.Parked, error) {
	select {
	case l.asking <- struct{}{}:
		defer func() { <-l.asking }()
	case <-ctx.Done():
		return httpapi.Parked{}, ctx.Err()
	}
	ctx, cancel := listContext()
	defer cancel()
	return l.client.Parked(ctx, from.node, from.via)
}
