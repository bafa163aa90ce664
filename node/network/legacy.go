package network

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/consensus"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
)

// The legacy (Node.js) collector forgets its id and port before each heartbeat, so a heartbeat is the
// same request as a start. The leader distinguishes them by connecting: the collector registers
// before it listens. The leader connects to the known ports of that cluster and address:
//
//   - If every port refuses, the request is a restart, and the leader measures the interval again.
//   - If the connections time out, the request is a heartbeat.
//   - If the request names a port and that port is open, the request is a heartbeat.
//   - If the request names no port and some port is open, the leader offers an unused port and watches it for 5 s. If
//     that port opens, a collector has started. Otherwise the request was a heartbeat.
//
// A legacy collector exits when its heartbeat fails. A member that cannot commit the heartbeat therefore responds from
// its table, unless every known port refuses; see Network.Register.

// legacyRegistry registers and removes legacy collectors while this node is the leader. Safe for concurrent use.
type legacyRegistry struct {
	peer      *consensus.Peer
	proposer  *proposer
	machine   *dial.Machine
	heartbeat time.Duration // the shortest interval that a collector is given
	log       *slog.Logger
	offers    *portOffers

	// turn orders the removal of a legacy collector and the heartbeats that are recorded for it in the
	// background. It is held across a proposal. Without it, a heartbeat could register the collector again.
	turn longlock.Mutex
}

// register commits a start or a heartbeat.
func (l *legacyRegistry) register(ctx context.Context, request string, put fsm.CollectorPut) (httpapi.Registered, error) {
	if put.ID != "" {
		return l.commitPut(ctx, request, l.measured(put))
	}
	host := probeHost(ctx, l.machine, legacyAt(l.peer.FSM().View().Table, put))
	switch {
	case len(host.listening) > 0 && put.Port == 0:
		return l.offerPort(ctx, put, host)
	case len(host.listening) > 0:
		put.ID = host.listening[0].ID
		put = l.measured(put)
	case len(host.stopped) > 0: // a restart, possibly with another heartbeat interval
		put.ID = host.stopped[0].ID
	case len(host.unreachable) > 0: // a firewall hides it from the leader
		put.ID = host.unreachable[0].ID
		put = l.measured(put)
	case put.Port == 0:
		put.ID = newCollectorID(put.Cluster)
		put.SkipPorts = l.offers.reserved(put.Address)
	default:
		put.NewID = newCollectorID(put.Cluster)
	}
	return l.commitPut(ctx, request, put)
}

// commitPut commits a registration. An empty request id is generated.
func (l *legacyRegistry) commitPut(ctx context.Context, request string, put fsm.CollectorPut) (httpapi.Registered, error) {
	res, err := l.peer.Propose(ctx, fsm.Command{ReqID: request, Body: put})
	return httpapi.Registered{ID: string(res.Collector.ID), Port: res.Collector.Port, Index: res.Index}, err
}

// refresh commits a registration, unless the collector was removed while its port was probed.
func (l *legacyRegistry) refresh(ctx context.Context, put fsm.CollectorPut) error {
	l.turn.Lock()
	defer l.turn.Unlock()
	if _, found := l.peer.FSM().Collector(put.ID); !found {
		return nil
	}
	_, err := l.commitPut(ctx, "", put)
	return err
}

// measured returns the registration as a heartbeat, with the interval measured so far.
func (l *legacyRegistry) measured(put fsm.CollectorPut) fsm.CollectorPut {
	if beat, known := l.peer.FSM().Beats()[put.ID]; known {
		put.EveryMS = interval(beat, time.Now(), l.heartbeat).Milliseconds()
	}
	return put
}

// remove removes a collector. If id is a host alias, the sender is one of the running collectors,
// because it exits only after the response.
func (l *legacyRegistry) remove(ctx context.Context, request string, id fsm.CollectorID) error {
	switch running := probeHost(ctx, l.machine, resolveAlias(l.peer.FSM().View().Table, id)).running(); {
	case len(running) == 1:
		id = running[0].ID
	case len(running) > 1:
		return l.offers.start(ctx, func(ctx context.Context) { l.removeWhenStopped(ctx, running) })
	}
	return l.commitDelete(ctx, request, id)
}

// removeWhenStopped removes the first of the collectors that stops listening.
func (l *legacyRegistry) removeWhenStopped(ctx context.Context, collectors []fsm.Collector) {
	var stopped []fsm.Collector
	hasStopped := func() bool {
		stopped = probeHost(ctx, l.machine, collectors).stopped
		return len(stopped) > 0
	}
	if !poll(ctx, watchTime, hasStopped) {
		return
	}
	// Several collectors may exit together. Each of their requests removes another one.
	for _, c := range stopped {
		if l.commitDelete(ctx, "", c.ID) == nil {
			return
		}
	}
	l.removeWhenStopped(ctx, slices.DeleteFunc(slices.Clone(collectors), func(c fsm.Collector) bool { return slices.Contains(stopped, c) }))
}

// commitDelete commits the removal of a collector. An empty request id is generated.
func (l *legacyRegistry) commitDelete(ctx context.Context, request string, id fsm.CollectorID) error {
	l.turn.Lock()
	defer l.turn.Unlock()
	_, err := l.proposer.propose(ctx, fsm.Command{ReqID: request, Body: fsm.CollectorDelete{ID: id}})
	return err
}

// newCollectorID generates an id for a legacy collector.
func newCollectorID(c fsm.ClusterName) fsm.CollectorID {
	return fsm.CollectorID(derivedPrefix(c) + datadir.NewID()[:8])
}

// generatedID matches the results of newCollectorID.
var generatedID = regexp.MustCompile(`-[0-9a-f]{8}$`)

const aliasPrefix = "host:"

// hostAlias returns an id that stands for any legacy collector of a cluster at an address. It is
// the answer to a caller that cannot be identified yet. The caller uses it only for /remove.
func hostAlias(cluster fsm.ClusterName, address string) string {
	sum := sha256.Sum256([]byte(string(cluster) + " " + strings.ToLower(address)))
	return fmt.Sprintf("%s%x", aliasPrefix, sum[:8])
}

// replyID returns the id for a caller that is probably the running collector c.
func replyID(put fsm.CollectorPut, c fsm.Collector) string {
	if put.Port == 0 {
		return hostAlias(put.Cluster, put.Address)
	}
	return string(c.ID)
}

// resolveAlias returns the collectors that a host alias stands for, and none for another id.
func resolveAlias(table fsm.Table, id fsm.CollectorID) (found []fsm.Collector) {
	if !strings.HasPrefix(string(id), aliasPrefix) {
		return nil
	}
	for _, cluster := range table.Clusters {
		for _, c := range cluster.Collectors {
			if c.Node == "" && hostAlias(c.Cluster, c.Address) == string(id) {
				found = append(found, c)
			}
		}
	}
	return found
}

// legacyAt returns the legacy collectors that a registration without an id may come from.
func legacyAt(table fsm.Table, put fsm.CollectorPut) (found []fsm.Collector) {
	for _, c := range table.Clusters[put.Cluster].Collectors {
		if c.Node == "" && strings.EqualFold(c.Address, put.Address) && (put.Port == 0 || put.Port == c.Port) {
			found = append(found, c)
		}
	}
	return found
}

// hostProbe sorts collectors by the result of connecting to them.
type hostProbe struct {
	listening   []fsm.Collector
	stopped     []fsm.Collector // the connection was refused
	unreachable []fsm.Collector // any other error, such as a timeout
}

// running returns the collectors that may be running, the listening ones first. Only a refused connection shows that a
// collector has stopped: a firewall or a busy member causes a timeout.
func (h hostProbe) running() []fsm.Collector { return slices.Concat(h.listening, h.unreachable) }

// probeHost connects to all collectors at once. It sends nothing, because a legacy collector stores
// every request as a file.
func probeHost(ctx context.Context, from *dial.Machine, collectors []fsm.Collector) (host hostProbe) {
	if deadline, ok := ctx.Deadline(); ok {
		// The dialer lengthens its timeout for an address that stays silent. Leave half of the time for the commit.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	errs := make([]error, len(collectors))
	var wg sync.WaitGroup
	for i, c := range collectors {
		wg.Go(func() { errs[i] = dial.Dialer{From: from, Timeout: probeTime}.Check(ctx, c.HostPort()) })
	}
	wg.Wait()
	for i, c := range collectors {
		switch {
		case errs[i] == nil:
			host.listening = append(host.listening, c)
		case dial.Is(errs[i], syscall.ECONNREFUSED):
			host.stopped = append(host.stopped, c)
		default:
			host.unreachable = append(host.unreachable, c)
		}
	}
	return host
}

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
