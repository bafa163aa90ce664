package site

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

const (
	// retestInterval is how often a reachable collector is tested. A test costs up to two TLS handshakes.
	retestInterval = 6 * time.Hour
	// failuresToReport is how many tests in a row must fail, because a bad link fails some.
	failuresToReport = 3
	// testTime is how long a server may take for a test.
	testTime = 90 * time.Second
	// contactGrace is how long before the first failed test a sender's request still counts.
	contactGrace = time.Minute
)

// reachFailure describes consecutive tests in which a server could not connect to a collector.
type reachFailure struct {
	server, address string
	since           time.Time
	count           int
}

// reachability holds the collectors whose last test has failed. The zero value is ready to use. Safe for
// concurrent use.
type reachability struct {
	mu     sync.Mutex
	failed map[fsm.CollectorID]reachFailure
}

// failureOf returns the failure of a collector once it has lasted for failuresToReport tests.
func (r *reachability) failureOf(id fsm.CollectorID) (reachFailure, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.failed[id], r.failed[id].count >= failuresToReport
}

func (r *reachability) record(id fsm.CollectorID, server, address string, reachable bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f := r.failed[id]
	delete(r.failed, id)
	if reachable {
		return
	}
	if f.address != address {
		f = reachFailure{address: address, since: time.Now()}
	}
	if r.failed == nil {
		r.failed = map[fsm.CollectorID]reachFailure{}
	}
	f.server = server
	f.count++
	r.failed[id] = f
}

// keepOnly forgets the collectors that no longer have the given addresses.
func (r *reachability) keepOnly(addresses map[fsm.CollectorID]string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.failed, func(id fsm.CollectorID, f reachFailure) bool { return addresses[id] != f.address })
}

// reachLoop has a server test the addresses of this client node's collectors, until ctx ends. It tests
// them when they change, and after a reload or an outage if a test has failed.
func (t *Tunnels) reachLoop(ctx context.Context) {
	var tested map[fsm.CollectorID]string
	var resumed <-chan struct{}
	var backoff retry.Backoff
	due := time.NewTimer(retestInterval)
	defer due.Stop()
	for retest := false; ; {
		table, changed := t.cfg.Network.Table()
		if own := ownAddresses(table, t.cfg.NodeID); !maps.Equal(own, tested) {
			tested = own
			retest = true
			backoff.Reset()
			t.reach.keepOnly(own)
		}
		if retest {
			resumed = t.cfg.Network.Resumed()
			if settled := t.testAll(ctx, tested); settled {
				resumed = nil
				backoff.Reset()
				due.Reset(retestInterval)
			} else {
				due.Reset(backoff.Next(retry.Rejected))
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
			retest = false
		case <-due.C:
			retest = true
		case <-resumed:
			retest = true
		}
	}
}

// ownAddresses returns the host:port of each collector of a node. It omits loopback addresses, which
// network.LoopbackCheck covers.
func ownAddresses(table fsm.Table, node string) map[fsm.CollectorID]string {
	own := map[fsm.CollectorID]string{}
	for _, cluster := range table.Clusters {
		for _, c := range cluster.Collectors {
			if c.Node == node && !config.IsLoopback(c.Address) && !c.Tunneled() {
				own[c.ID] = c.HostPort()
			}
		}
	}
	return own
}

// testAll tests each address, and reports whether none needs another test soon.
func (t *Tunnels) testAll(ctx context.Context, addresses map[fsm.CollectorID]string) (settled bool) {
	settled = true
	for id, address := range addresses {
		err := t.cfg.Network.AtServer(ctx, func(ctx context.Context, server *httpapi.Client) error {
			got, err := server.Reach(httpapi.WithResponseTime(ctx, testTime), address)
			if err == nil {
				t.reach.record(id, server.Addr(), address, got.Reachable)
				settled = settled && got.Reachable
			}
			return err
		})
		unsupported := errors.Is(err, httpapi.ErrNotFound) || errors.Is(err, httpapi.ErrForbidden) || errors.Is(err, httpapi.ErrForeign)
		settled = settled && (err == nil || unsupported)
	}
	return settled
}
