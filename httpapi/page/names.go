package page

import (
	"cmp"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// collectorNames names the subjects of the page, such as "prices on shop-4".
type collectorNames struct{ httpapi.CollectorNames }

// collectorNames names the collectors in the table, and the removed collectors that the nodes have queues for.
func (s *survey) collectorNames() collectorNames {
	var queues []httpapi.Queue
	for _, n := range s.nodes {
		queues = append(queues, n.Queues...)
	}
	return collectorNames{s.clusters.CollectorNames(s.nodeNames()).WithNamesOf(queues)}
}

// ofCollector returns the id if the collector's name is unknown.
func (n collectorNames) ofCollector(id string) string {
	return cmp.Or(httpapi.ShortName(n.Name(id)), id)
}

// ofQueue names the destination of a queue or pool.
func (n collectorNames) ofQueue(cluster, collector string) string {
	if collector == "" {
		return "cluster " + cluster
	}
	return n.ofCollector(collector)
}

// ofSpool names an outbox or inbox with its node.
func (n collectorNames) ofSpool(sp httpapi.Spool, node string) string {
	if name := n.Name(sp.Name); sp.Kind == httpapi.KindInbox && name != "" {
		return httpapi.ShortName(name)
	}
	return sp.Name + " on " + node
}

// ofPause names the subject of a pause, with its kind.
func (n collectorNames) ofPause(p httpapi.Pause) string {
	if cluster, collector, isQueue := httpapi.CutQueueName(p.Name); p.Kind == httpapi.PauseQueue && isQueue {
		return "queue for " + n.ofQueue(cluster, collector)
	}
	if p.Kind == httpapi.PauseCollector {
		return "inbox " + n.ofCollector(p.Name)
	}
	return p.Kind + " " + p.Name
}
