package naming

import (
	"cmp"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

// listedCollector is a node's record of a collector in its table. The table has no times, and each sender learns of
// a collector at a different time.
type listedCollector struct {
	Cluster  string `json:"cluster"`
	Node     string `json:"node,omitempty"`
	ActiveMS int64  `json:"active_ms,omitempty"` // since when it has been active without a break; 0 while it drains
}

// listedCollectors has the records by collector id.
type listedCollectors struct {
	*datadir.Index[listedCollector]
}

func openListedCollectors(dir string, backlog *datadir.Backlog, log *slog.Logger) (listedCollectors, error) {
	index, err := openNames[listedCollector](filepath.Join(dir, datadir.ListedCollectorsFile), "collectors", backlog, log)
	return listedCollectors{index}, err
}

// update makes the records match a table.
func (l listedCollectors) update(table fsm.Table, now time.Time) error {
	all := make(map[string]listedCollector, len(l.All()))
	for name, cluster := range table.Clusters {
		for _, c := range cluster.Collectors {
			next := listedCollector{Cluster: string(name), Node: c.Node, ActiveMS: now.UnixMilli()}
			if previous := l.Get(string(c.ID)); c.State == fsm.StateDraining {
				next.ActiveMS = 0
			} else if previous.Cluster == next.Cluster {
				next.ActiveMS = cmp.Or(previous.ActiveMS, next.ActiveMS)
			}
			all[string(c.ID)] = next
		}
	}
	return l.Replace(all)
}

func (l listedCollectors) activeSince(id fsm.CollectorID, since time.Time) bool {
	if l.Index == nil {
		return false
	}
	ms := l.Get(string(id)).ActiveMS
	return ms != 0 && ms < since.UnixMilli()
}
