package ui

import (
	"cmp"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// flowKey is one way through the relay.
type flowKey struct{ node, outbox, collector, cluster string }

// way is one way out of a node.
type target struct{ outbox, collector string }

// counts are the counters of a node as they stood when it was last heard. They
// begin at 0 with each start of its process.
type counts struct {
	known     bool
	nodeID    string
	at        time.Time
	delivered map[target]uint64
}

// add adds what was delivered since the last answer to the flows. The first
// answer gives only what to count from.
func (c *counts) add(node string, a pollResult, flows map[flowKey]uint64) {
	// A process that was there at the last answer has been up since, at least.
	restarted := c.known && (a.status.NodeID != c.nodeID || a.status.UptimeS < a.started.Sub(c.at).Seconds())
	now := map[target]uint64{}
	for _, s := range a.spools.Spools {
		for _, t := range s.Targets {
			w := target{s.Name, t.Collector}
			now[w] = t.Delivered
			before := c.delivered[w]
			if restarted || before > t.Delivered {
				before = 0 // the process is new, or the collector is back in the table
			}
			if n := t.Delivered - before; c.known && n > 0 && s.Kind == httpapi.KindOutbox {
				flows[flowKey{node, s.Name, t.Collector, t.Cluster}] += n
			}
		}
	}
	*c = counts{true, a.status.NodeID, a.at, now}
}

// flowList sorts the flows. None has files yet.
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

// since returns the flows with the files that each had beyond an earlier list.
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
