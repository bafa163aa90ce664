package query

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/spool"
)

// receiverFilter returns the test for [httpapi.HistoryFilter.To]. nodes maps node ids to names.
func receiverFilter(to string, nodes map[string]string) func(httpapi.Delivery) bool {
	if to == "" {
		return func(httpapi.Delivery) bool { return true }
	}
	cluster, word := httpapi.CutCollectorArgument(to)
	isNode := nodeFilter(word, nodes)
	return func(d httpapi.Delivery) bool {
		if cluster != "" && cluster != d.Cluster {
			return false
		}
		if d.Collector == word || d.ReceiverID == word {
			return true
		}
		byName := nodes[word] == "" || d.ReceiverID == "" // an id selects one of the devices that have had a name
		return byName && isNode(d.Receiver)
	}
}

// nodeFilter returns a test for the names of nodes. word is a node id or a pattern, whose case is ignored.
func nodeFilter(word string, nodes map[string]string) func(name string) bool {
	pattern, err := spool.ParsePattern(strings.ToLower(cmp.Or(nodes[word], word)))
	return func(name string) bool { return err == nil && name != "" && pattern.Matches(strings.ToLower(name)) }
}

// receiverOf returns the name of a delivery's receiver. The table supplies it if the record has no
// receiver. It does so for a replaced device too, if the collector's id is derived from the node's name.
// A configured id may have passed to a node of another name.
func receiverOf(d httpapi.Delivery, nodes map[string]string, collectors httpapi.CollectorNames) string {
	if name := nodes[d.ReceiverID]; name != "" && name != d.ReceiverID {
		return name
	}
	if d.Receiver == "" && (d.ReceiverID == "" || httpapi.IsDerivedID(d.Cluster, d.Collector)) {
		return collectors.Node(d.Collector)
	}
	return d.Receiver
}

// collectorNameOf returns the name of a delivery's collector. A configured id stays if the table no longer
// lists it on the receiver.
func collectorNameOf(d httpapi.Delivery, collectors httpapi.CollectorNames) string {
	if name := collectors.OfQueue(httpapi.QueueName(d.Cluster, d.Collector)); name != "" && collectors.Node(d.Collector) == d.Receiver {
		return name
	}
	if d.CollectorName == "" && httpapi.IsDerivedID(d.Cluster, d.Collector) {
		return httpapi.CollectorName(d.Cluster, d.Receiver)
	}
	return d.CollectorName // from the server of a client node
}

// receiversAmong returns the sites that the filter To may select.
func (h *History) receiversAmong(sites []network.Other, to string) []network.Other {
	_, word := httpapi.CutCollectorArgument(to)
	isNode := nodeFilter(word, h.NodeNames())
	owner := h.overview.cfg.Viewer.View().Names().Node(word)
	return slices.DeleteFunc(sites, func(s network.Other) bool { return !isNode(s.Name) && s.Name != owner && s.KnownBy != word })
}

// isFormerNode reports whether the filter To selects only nodes that have left the network.
func (h *History) isFormerNode(to string, others []network.Other) bool {
	if to == "" {
		return false
	}
	_, word := httpapi.CutCollectorArgument(to)
	names := h.NodeNames()
	isNode := nodeFilter(word, names)
	isPresent := isNode(h.Name) || slices.ContainsFunc(others, func(o network.Other) bool { return isNode(o.Name) }) ||
		slices.ContainsFunc(h.overview.Sites(), func(s httpapi.Site) bool { return isNode(s.Name) })
	return !isPresent && slices.ContainsFunc(slices.Collect(maps.Values(names)), isNode)
}
