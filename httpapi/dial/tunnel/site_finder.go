package tunnel

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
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
