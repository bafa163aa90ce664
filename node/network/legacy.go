package network

import (
	"context"
	"crypto/sha256"
	"fmt"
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
)

// The legacy (Node.js) collector forgets its id and port before each heartbeat, so a heartbeat is the
// same request as a start. The leader distinguishes them by connecting: the collector registers
// before it listens. See DESIGN.md.

// registerLegacy runs on the leader.
func (m *Member) registerLegacy(ctx context.Context, request string, put fsm.CollectorPut) (httpapi.Registered, error) {
	if put.ID != "" {
		return m.putLegacy(ctx, request, m.measured(put))
	}
	host := probeHost(ctx, m.machine, legacyAt(m.peer.FSM().View().Table, put))
	switch {
	case len(host.listening) > 0 && put.Port == 0:
		return m.offerPort(ctx, put, host)
	case len(host.listening) > 0:
		put.ID = host.listening[0].ID
		put = m.measured(put)
	case len(host.stopped) > 0: // a restart, possibly with another heartbeat interval
		put.ID = host.stopped[0].ID
	case len(host.unreachable) > 0: // a firewall hides it from the leader
		put.ID = host.unreachable[0].ID
		put = m.measured(put)
	case put.Port == 0:
		put.ID, put.SkipPorts = newCollectorID(put.Cluster), m.offers.reserved(put.Address)
	default:
		put.NewID = newCollectorID(put.Cluster)
	}
	return m.putLegacy(ctx, request, put)
}

// putLegacy commits a registration. An empty request id is generated.
func (m *Member) putLegacy(ctx context.Context, request string, put fsm.CollectorPut) (httpapi.Registered, error) {
	res, err := m.peer.Propose(ctx, fsm.Command{ReqID: request, Body: put})
	return httpapi.Registered{ID: string(res.Collector.ID), Port: res.Collector.Port, Index: res.Index}, err
}

// measured returns the registration as a heartbeat, with the interval measured so far.
func (m *Member) measured(put fsm.CollectorPut) fsm.CollectorPut {
	if beat, known := m.peer.FSM().Beats()[put.ID]; known {
		put.EveryMS = interval(beat, time.Now(), m.cfg.Network.Heartbeat).Milliseconds()
	}
	return put
}

// removeLegacy runs on the leader. If id is a host alias, the sender is one of the running collectors,
// because it exits only after the response.
func (m *Member) removeLegacy(ctx context.Context, request string, id fsm.CollectorID) error {
	switch running := probeHost(ctx, m.machine, resolveAlias(m.peer.FSM().View().Table, id)).running(); {
	case len(running) == 1:
		id = running[0].ID
	case len(running) > 1:
		return m.offers.start(ctx, func(ctx context.Context) { m.removeWhenStopped(ctx, running) })
	}
	return m.deleteLegacy(ctx, request, id)
}

// newCollectorID generates an id for a legacy collector.
func newCollectorID(c fsm.ClusterName) fsm.CollectorID {
	return fsm.CollectorID(string(c[:min(len(c), 80)]) + "-" + datadir.NewID()[:8])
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
