package page

import (
	"cmp"
	"maps"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// queueRows returns, by cluster, a row for each collector in the table and for each other queue
// that has files.
func (s survey) queueRows() map[string][]QueueRow {
	names := map[string]string{}
	for _, n := range s.nodes {
		names[n.NodeID] = n.Name
	}
	rows := map[string]*QueueRow{}
	for name, cluster := range s.clusters.Clusters {
		for _, c := range cluster.Collectors {
			id := httpapi.QueueName(name, c.ID)
			rows[id] = &QueueRow{
				ID: id, Cluster: name, Collector: c.ID, Node: cmp.Or(names[c.Node], c.Node), State: c.State, Alive: c.Alive,
				Status: httpapi.StatusOK, In: []Place{}, Nodes: []string{},
			}
		}
	}
	for _, n := range s.nodes {
		for _, q := range n.Queues {
			row := rows[q.Queue]
			if row == nil && q.Files == 0 {
				continue // an empty queue without a collector in the table
			}
			if row == nil {
				row = &QueueRow{ID: q.Queue, Cluster: q.Cluster, Collector: q.Collector, Status: httpapi.StatusOK, In: []Place{}, Nodes: []string{}}
				rows[q.Queue] = row
			}
			row.add(n, q)
		}
	}
	byCluster := map[string][]QueueRow{}
	for _, id := range slices.SortedFunc(maps.Keys(rows), httpapi.CompareNames) {
		row := *rows[id]
		byCluster[row.Cluster] = append(byCluster[row.Cluster], row)
	}
	for _, list := range byCluster {
		slices.SortStableFunc(list, func(a, b QueueRow) int {
			return cmp.Or(cmp.Compare(rank(a.Status), rank(b.Status)), cmp.Compare(b.OldestS, a.OldestS))
		})
	}
	return byCluster
}

// add adds the queue of one outbox to the row.
func (r *QueueRow) add(n Seen, q httpapi.Queue) {
	if id := cmp.Or(n.NodeID, n.Name); !slices.Contains(r.Nodes, id) {
		r.Nodes = append(r.Nodes, id)
	}
	r.Files += q.Files
	r.OldestS = max(r.OldestS, q.OldestS)
	if q.Files > 0 {
		r.In = append(r.In, Place{Node: cmp.Or(n.NodeID, n.Name), Name: n.Name, Spool: q.Spool, Files: q.Files})
		if rank(q.Status) < rank(r.Status) {
			r.Status, r.Reason, r.Remedy = q.Status, q.Reason, q.Remedy
		}
	}
}

func (s survey) clusterRows() []ClusterRow {
	names := map[string]bool{}
	for name := range s.clusters.Clusters {
		names[name] = true
	}
	for name := range s.queues {
		names[name] = true
	}
	var rows []ClusterRow
	for _, name := range slices.SortedFunc(maps.Keys(names), httpapi.CompareNames) {
		c := s.clusters.Clusters[name]
		row := ClusterRow{Name: name, Mode: c.Mode, Key: c.Key, Collectors: len(c.Collectors), Status: httpapi.StatusOK}
		for _, m := range c.Collectors {
			if m.Alive {
				row.Alive++
			}
		}
		for _, q := range s.queues[name] {
			row.Files += q.Files
			row.OldestS = max(row.OldestS, q.OldestS)
		}
		if queues := s.queues[name]; len(queues) > 0 { // the worst is first
			row.Status, row.Reason = queues[0].Status, queues[0].Reason
		}
		rows = append(rows, row)
	}
	slices.SortStableFunc(rows, func(a, b ClusterRow) int {
		return cmp.Or(cmp.Compare(rank(a.Status), rank(b.Status)), cmp.Compare(b.OldestS, a.OldestS))
	})
	return rows
}
