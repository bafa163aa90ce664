package ui

import (
	"cmp"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// flowKey identifies the route from one outbox to one collector.
type flowKey struct{ node, outbox, collector, cluster string }

// target identifies such a route within one node.
type target struct{ outbox, collector string }

// counts holds a node's delivery counters from its last response. The counters restart at 0 when
// the node restarts.
type counts struct {
	known     bool
	nodeID    string
	at        time.Time
	delivered map[target]uint64
}

// add adds the deliveries since the last response to flows. The first response only sets the
// baseline.
func (c *counts) add(node string, a pollResult, flows map[flowKey]uint64) {
	// The node has restarted if its uptime is shorter than the time since its last response.
	restarted := c.known && (a.status.NodeID != c.nodeID || a.status.UptimeS < a.started.Sub(c.at).Seconds())
	now := map[target]uint64{}
	for _, s := range a.spools.Spools {
		for _, t := range s.Targets {
			w := target{s.Name, t.Collector}
			now[w] = t.Delivered
			before := c.delivered[w]
			if restarted || before > t.Delivered {
				before = 0 // the node has restarted, or the collector was added to the table again
			}
			if n := t.Delivered - before; c.known && n > 0 && s.Kind == httpapi.KindOutbox {
				flows[flowKey{node, s.Name, t.Collector, t.Cluster}] += n
			}
		}
	}
	*c = counts{true, a.status.NodeID, a.at, now}
}

// flowList returns the flows in sorted order, with Files set to 0.
func flowList(flows map[flowKey]uint64) []Flow {
	out := make([]Flow, 0, len(flows))
	for k, total := range flows {
		out = append(out, Flow{Node: k.node, Outbox: k.outbox, Collector: k.collector, Cluster: k.cluster, Total: total})
	}
	slices.SortFunc(out, func(x, y Flow) int {
		return cmp.Or(cmp.Compare(x.Node, y.Node), cmp.Compare(x.Outbox, y.Outbox),
			cmp.Compare(x.Collector, y.Collector), cmp.Compare(x.Cluster, y.Cluster))
	})
	return out
}

// withFileDeltas returns a copy of now in which Files is the increase of Total since before.
func withFileDeltas(before, now []Flow) []Flow {
	had := map[flowKey]uint64{}
	for _, f := range before {
		had[flowKey{f.Node, f.Outbox, f.Collector, f.Cluster}] = f.Total
	}
	out := slices.Clone(now)
	for i, f := range out {
		out[i].Files = f.Total - had[flowKey{f.Node, f.Outbox, f.Collector, f.Cluster}]
	}
	return out
}
