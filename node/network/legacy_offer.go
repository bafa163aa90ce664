package network

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

const (
	probeTime = 300 * time.Millisecond // timeout of one connection while a request waits
	watchPace = 100 * time.Millisecond // between two connections to a watched port
	// listenTime is the longest time that a starting collector usually needs to open its port. After that
	// time, the request counts as a heartbeat.
	listenTime = time.Second
	// watchTime is how long a port is watched in all, for a collector that is slow to start or exit.
	watchTime = 5 * time.Second
	// maxWatches bounds the concurrent watches. Further requests wait for a free slot.
	maxWatches = 1024
	// maxOfferTries bounds the ports that one request probes in search of a free one.
	maxOfferTries = 20
)

// portOffers holds the ports that the leader has offered to legacy collectors, and runs the
// goroutines that watch them. Safe for concurrent use.
type portOffers struct {
	jobs chan func(context.Context) // unbuffered, read by loop

	mu    sync.Mutex
	ports map[string]map[int]bool // by address
}

func newPortOffers() *portOffers {
	return &portOffers{jobs: make(chan func(context.Context)), ports: map[string]map[int]bool{}}
}

// loop runs the jobs of start until ctx ends, and waits for them.
func (o *portOffers) loop(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	slots := make(chan struct{}, maxWatches)
	for {
		slots <- struct{}{} // every job ends with ctx
		select {
		case <-ctx.Done():
			return
		case job := <-o.jobs:
			wg.Go(func() {
				defer func() { <-slots }()
				job(ctx)
			})
		}
	}
}

// start runs a job in the background. ctx only bounds the wait for a free slot.
func (o *portOffers) start(ctx context.Context, job func(context.Context)) error {
	select {
	case o.jobs <- job:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// reserve reports whether the port was not yet reserved.
func (o *portOffers) reserve(address string, port int) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ports[address] == nil {
		o.ports[address] = map[int]bool{}
	}
	taken := o.ports[address][port]
	o.ports[address][port] = true
	return !taken
}

func (o *portOffers) release(address string, port int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.ports[address], port)
	if len(o.ports[address]) == 0 {
		delete(o.ports, address)
	}
}

// reserved returns the ports on offer at an address, at most maxSkipped.
func (o *portOffers) reserved(address string) []int {
	o.mu.Lock()
	defer o.mu.Unlock()
	ports := slices.Sorted(maps.Keys(o.ports[address]))
	return ports[:min(len(ports), maxSkipped)]
}

// offerPort answers a registration without a port from a host on which a collector of the cluster
// already listens. The request is either that collector's heartbeat or the start of another one.
// A heartbeat ignores the port in the response, so offerPort offers an unused port, and registers
// a collector only if that port opens.
func (l *legacyRegistry) offerPort(ctx context.Context, put fsm.CollectorPut, host hostProbe) (_ httpapi.Registered, err error) {
	release := func() {}
	if len(host.stopped) > 0 { // not reserved: a heartbeat must not keep a restarting collector from its queue
		put.ID = host.stopped[0].ID
		put.Port = host.stopped[0].Port
	} else {
		put.Port, err = l.reserveFreePort(ctx, put)
		if err != nil {
			return httpapi.Registered{}, err
		}
		put.ID = newCollectorID(put.Cluster)
		release = func() { l.offers.release(put.Address, put.Port) }
	}
	err = l.offers.start(ctx, func(ctx context.Context) {
		defer release()
		if err := l.watchOffer(ctx, put); err != nil && ctx.Err() == nil {
			l.log.Warn("cannot record the registration of a Node.js collector", "cluster", put.Cluster, "address", put.Address, "err", err)
		}
	})
	if err != nil {
		release()
		return httpapi.Registered{}, err
	}
	return httpapi.Registered{ID: hostAlias(put.Cluster, put.Address), Port: put.Port}, nil
}

// reserveFreePort reserves the lowest port that is not in the table, not on offer and not open.
func (l *legacyRegistry) reserveFreePort(ctx context.Context, put fsm.CollectorPut) (int, error) {
	tries := 0
	for port := cmp.Or(put.PortStart, fsm.DefaultPortStart); port <= 65535 && tries < maxOfferTries; port++ {
		if _, listed := l.peer.FSM().CollectorAt(put.Address, port); listed || !l.offers.reserve(put.Address, port) {
			continue
		}
		candidate := fsm.Collector{Address: put.Address, Port: port}
		if (dial.Dialer{From: l.machine, Timeout: watchPace}).Check(ctx, candidate.HostPort()) != nil {
			return port, nil
		}
		l.offers.release(put.Address, port)
		tries++
	}
	return 0, fmt.Errorf("%w: found no free port at %s", fsm.ErrNoPort, put.Address)
}

// watchOffer registers the collector of put if its port opens. Otherwise it records a heartbeat.
func (l *legacyRegistry) watchOffer(ctx context.Context, put fsm.CollectorPut) error {
	offered := fsm.Collector{Address: put.Address, Port: put.Port}
	opened := func() bool {
		return dial.Dialer{From: l.machine, Timeout: probeTime}.Check(ctx, offered.HostPort()) == nil
	}
	if !poll(ctx, listenTime, opened) {
		err := l.recordHostBeat(ctx, put)
		if !poll(ctx, watchTime-listenTime, opened) {
			return err
		}
	}
	_, err := l.commitPut(ctx, "", put)
	return err
}

// recordHostBeat records a heartbeat that some collector of a cluster and host sent without a port.
func (l *legacyRegistry) recordHostBeat(ctx context.Context, put fsm.CollectorPut) error {
	put.Port = 0
	host := probeHost(ctx, l.machine, legacyAt(l.peer.FSM().View().Table, put))
	beats := l.peer.FSM().Beats()
	for _, c := range host.stopped {
		// Other collectors on the host may have prevented measuring this stopped collector's interval. Assign
		// it the shortest interval, so that it soon becomes absent.
		if beats[c.ID].Every >= oneBeat && generatedID.MatchString(string(c.ID)) {
			stopped := put
			stopped.ID = c.ID
			stopped.Port = c.Port
			stopped.EveryMS = l.heartbeat.Milliseconds()
			if err := l.refresh(ctx, stopped); err != nil {
				return err
			}
		}
	}
	if len(host.listening) == 1 {
		put.ID = host.listening[0].ID
		put.Port = host.listening[0].Port
		return l.refresh(ctx, l.measured(put))
	}
	if len(host.listening) == 0 {
		return nil
	}
	var beat fsm.Heartbeat // the sender is unknown, so no interval is measured
	for _, c := range host.listening {
		beat.IDs = append(beat.IDs, c.ID)
	}
	_, err := l.peer.Propose(ctx, fsm.Command{Body: beat})
	return err
}

// poll reports whether a condition becomes true within a time limit.
func poll(ctx context.Context, limit time.Duration, done func() bool) bool {
	for end := time.Now().Add(limit); ctx.Err() == nil && time.Now().Before(end); await.Sleep(ctx, watchPace) {
		if done() {
			return true
		}
	}
	return false
}
