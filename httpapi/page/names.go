package page

import (
	"cmp"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// collectorNames holds the names of the collectors in the table, such as "prices on shop-4", by id.
type collectorNames map[string]string

// newCollectorNames adds the id to a name only if a node has several collectors of one cluster.
func (s *survey) newCollectorNames() collectorNames {
	nodes, names, uses := s.nodeNames(), collectorNames{}, map[string]int{}
	for name, cluster := range s.clusters.Clusters {
		for _, c := range cluster.Collectors {
			names[c.ID] = name + " on " + cmp.Or(nodes[c.Node], c.Address)
			uses[names[c.ID]]++
		}
	}
	for id, name := range names {
		if uses[name] > 1 {
			names[id] = name + " (" + id + ")"
		}
	}
	return names
}

// ofCollector returns the id for a collector that has left the table.
func (n collectorNames) ofCollector(id string) string { return cmp.Or(n[id], id) }

// ofQueue names the destination of a queue or pool.
func (n collectorNames) ofQueue(cluster, collector string) string {
	if collector == "" {
		return "cluster " + cluster
	}
	return n.ofCollector(collector)
}

// ofSpool names an outbox or inbox with its node.
func (n collectorNames) ofSpool(sp httpapi.Spool, node string) string {
	if name := n[sp.Name]; sp.Kind == httpapi.KindInbox && name != "" {
		return name
	}
	return sp.Name + " on " + node
}

// ofPause names the subject of a pause, with its kind.
func (n collectorNames) ofPause(p httpapi.Pause) string {
	if cluster, collector, isQueue := httpapi.CutQueueName(p.Name); p.Kind == httpapi.PauseQueue && isQueue {
		return "queue for " + n.ofQueue(cluster, collector)
	}
	if p.Kind == httpapi.PauseCollector {
		return "collector " + n.ofCollector(p.Name)
	}
	return p.Kind + " " + p.Name
}
