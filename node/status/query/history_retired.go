package query

import "github.com/bucket-relay/bucket-relay/httpapi"

// retiredNodes returns an entry for each node that may have received selected files, and has left the network with its
// records. A former sender needs none, because the collectors have recorded its deliveries. The entries have no gap,
// because no operator could close such a gap.
func (h *History) retiredNodes(f httpapi.HistoryFilter) (nodes []httpapi.HistoryNode) {
	isReceiver := receiverFilter(f.To, h.NodeNames())
	byName := map[string]httpapi.HistoryNode{}
	for _, inbox := range h.overview.cfg.Network.RetiredInboxes() {
		isInCluster := f.Cluster == "" || f.Cluster == inbox.Cluster
		isSelected := isInCluster && isReceiver(httpapi.Delivery{Cluster: inbox.Cluster, Collector: inbox.ID, Receiver: inbox.Node})
		if !isSelected || inbox.Left.Before(f.Since) {
			continue
		}
		if known, found := byName[inbox.Node]; !found || inbox.Left.After(*known.Left) {
			byName[inbox.Node] = httpapi.HistoryNode{Name: inbox.Node, Left: bound(inbox.Left)}
		}
	}
	for _, node := range byName {
		nodes = append(nodes, node)
	}
	return nodes
}
