package naming

import (
	"cmp"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

// maxFormerCollectors bounds the records of former collectors. Beyond it, the oldest go by their ids again,
// beginning with the collectors of workers.
const maxFormerCollectors = 4096

// FormerCollector is a node's record of a collector that has left the table. Queues, dead letters, pauses and
// the history may still refer to that collector.
type FormerCollector struct {
	Cluster  string `json:"cluster"`
	NodeName string `json:"node_name"`
	Token    string `json:"token,omitempty"` // id of the token that registered it; only raft members know it
	LeftMS   int64  `json:"left_ms"`
	IsWorker bool   `json:"worker,omitempty"` // its node was a worker of the command work
	// IsReservation is set if an invited site never opened the inbox. Every node then knows Token.
	IsReservation bool `json:"reservation,omitempty"`
}

// formerCollectors has the records by collector id.
type formerCollectors struct {
	*datadir.Index[FormerCollector]
}

func openFormerCollectors(dir string, backlog *datadir.Backlog, log *slog.Logger) (formerCollectors, error) {
	index, err := openNames[FormerCollector](filepath.Join(dir, datadir.FormerCollectorsFile), "collectors", backlog, log)
	return formerCollectors{index}, err
}

// update records the collectors that only the previous table has, and forgets those that have returned.
// listNames returns the names of nodes by id. It is expensive, and called only if a collector has left.
func (f formerCollectors) update(previous, table fsm.Table, listNames func() map[string]string) error {
	gone := collectorsOnlyIn(previous, table)
	hasReturned := false
	for _, c := range collectorsOnlyIn(table, previous) {
		hasReturned = hasReturned || f.Get(string(c.ID)).NodeName != ""
	}
	if len(gone) == 0 && !hasReturned {
		return nil
	}
	names := listNames()
	now := time.Now().UnixMilli()
	return f.Change(func(all map[string]FormerCollector) {
		for _, c := range gone {
			grant, _ := previous.Grant(c.Token)
			if name := cmp.Or(names[c.Node], grant.NameOf(c.Node)); name != "" && name != c.Node {
				all[string(c.ID)] = FormerCollector{
					Cluster:       string(c.Cluster),
					NodeName:      name,
					Token:         c.Token,
					LeftMS:        now,
					IsWorker:      isWorkerName(name, c.Node),
					IsReservation: c.IsReservation(),
				}
			}
		}
		for _, cluster := range table.Clusters {
			for _, c := range cluster.Collectors {
				delete(all, string(c.ID))
			}
		}
		evict(all, maxFormerCollectors, func(_ string, c FormerCollector) age { return age{c.IsWorker, c.LeftMS} })
	})
}

// collectorsOnlyIn returns the collectors of a that b does not list in the same cluster.
func collectorsOnlyIn(a, b fsm.Table) (only []fsm.Collector) {
	for name, cluster := range a.Clusters {
		other := b.Clusters[name]
		for _, c := range cluster.Collectors {
			if _, listed := other.Collector(c.ID); !listed {
				only = append(only, c)
			}
		}
	}
	return only
}

// byQueue returns the names of the collectors' last nodes by queue name, for [httpapi.CollectorNames.WithFormer].
func (f formerCollectors) byQueue() map[string]string {
	names := map[string]string{}
	if f.Index == nil {
		return names
	}
	for id, c := range f.All() {
		names[httpapi.QueueName(c.Cluster, id)] = c.NodeName
	}
	return names
}
