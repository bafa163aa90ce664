package httpapi

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// CollectorNames translates between the ids of collectors and the names that operators read and type.
// It is immutable, and the zero value knows no names.
type CollectorNames struct {
	byID    map[string]namedCollector
	windows map[string]bool   // the names of the sites that run Windows
	hosts   map[string]string // by the name of a worker
}

type namedCollector struct {
	cluster, node string
	hasTwin       bool // the node has another collector in the cluster
}

// NewCollectorNames names the collectors of a table. nodes maps node ids to names.
func NewCollectorNames(table fsm.Table, nodes map[string]string) CollectorNames {
	b := namesBuilder{nodes: nodes}
	for name, cluster := range table.Clusters {
		for _, c := range cluster.Collectors {
			b.add(string(name), string(c.ID), c.Node)
		}
	}
	return b.CollectorNames
}

// CollectorNames is NewCollectorNames for the wire format of a table, which may have names itself.
func (c Clusters) CollectorNames(nodes map[string]string) CollectorNames {
	b := namesBuilder{nodes: c.NodeNames()}
	maps.Copy(b.nodes, nodes)
	for name, cluster := range c.Clusters {
		for _, m := range cluster.Collectors {
			b.add(name, m.ID, m.Node)
		}
	}
	return b.CollectorNames
}

type namesBuilder struct {
	CollectorNames
	nodes map[string]string
	ids   map[namedCollector]string
}

func (b *namesBuilder) add(cluster, id, nodeID string) {
	c := namedCollector{cluster: cluster, node: b.nodes[nodeID]}
	if nodeID == "" || c.node == "" || c.node == nodeID { // a node without a name is listed under its id
		return
	}
	if b.byID == nil {
		b.byID = map[string]namedCollector{}
		b.ids = map[namedCollector]string{}
	}
	if twin, taken := b.ids[c]; taken {
		c.hasTwin = true
		b.byID[twin] = c
	} else {
		b.ids[c] = id
	}
	b.byID[id] = c
}

// WithFormer adds collectors that have left the table. nodes maps the names of their queues to the names of their
// last nodes.
func (n CollectorNames) WithFormer(nodes map[string]string) CollectorNames {
	if len(nodes) == 0 {
		return n
	}
	byID := map[string]namedCollector{}
	count := map[string]int{}
	for id, c := range n.byID {
		byID[id] = c
		count[QueueName(c.cluster, c.node)]++
	}
	for queue, node := range nodes {
		if cluster, id, _ := strings.Cut(queue, "@"); n.Node(id) == "" {
			count[QueueName(cluster, node)]++
		}
	}
	for queue, node := range nodes {
		if cluster, id, _ := strings.Cut(queue, "@"); n.Node(id) == "" {
			byID[id] = namedCollector{cluster: cluster, node: node, hasTwin: count[QueueName(cluster, node)] > 1}
		}
	}
	n.byID = byID
	return n
}

// WithSystemsOf adds which of the sites run Windows, and the hosts of the workers.
func (n CollectorNames) WithSystemsOf(sites []Site) CollectorNames {
	n.windows = map[string]bool{}
	n.hosts = map[string]string{}
	for _, s := range sites {
		if s.Windows {
			n.windows[s.Name] = true
		}
		if s.WorkerOf != "" {
			n.hosts[s.Name] = cmp.Or(s.Host, s.Address)
		}
	}
	return n
}

// RunsWindows reports whether the node with the given name is known to run Windows.
func (n CollectorNames) RunsWindows(node string) bool { return n.windows[node] }

// Host returns the host name of the worker of the command work with the given name, or "". If the worker has
// reported none, it returns the IP address.
func (n CollectorNames) Host(node string) string { return n.hosts[node] }

// WithNamesOf is like WithFormer for the collectors that a member has named in its queues.
func (n CollectorNames) WithNamesOf(queues []Queue) CollectorNames {
	nodes := map[string]string{}
	for _, q := range queues {
		cluster, _, _ := strings.Cut(q.Queue, "@")
		if node, named := strings.CutPrefix(q.CollectorName, cluster+" on "); named {
			nodes[q.Queue], _, _ = strings.Cut(node, " (")
		}
	}
	return n.WithFormer(nodes)
}

// CollectorName returns the name of a cluster's collector on a node, such as "prices on shop-4". It
// returns "" if node is empty.
func CollectorName(cluster, node string) string {
	if node == "" {
		return ""
	}
	return cluster + " on " + node
}

// Name returns the name of the collector with an id, or "" if the table lacks the collector or its node
// has no known name. Callers then show the id. If the node has several collectors in the cluster, the
// id follows in parentheses.
func (n CollectorNames) Name(id string) string {
	c := n.byID[id]
	if c.hasTwin {
		return CollectorName(c.cluster, c.node) + " (" + id + ")"
	}
	return CollectorName(c.cluster, c.node)
}

// OfQueue is like Name for the collector of a queue. It returns "" for an unassigned queue, and if the
// collector has moved to another cluster.
func (n CollectorNames) OfQueue(queue string) string {
	if cluster, id, _ := strings.Cut(queue, "@"); n.byID[id].cluster == cluster {
		return n.Name(id)
	}
	return ""
}

// Node returns the name of the node that runs a collector, or "".
func (n CollectorNames) Node(id string) string { return n.byID[id].node }

// Argument returns one word that [CollectorNames.Resolve] resolves to the collector: CLUSTER@NODE if that
// is unambiguous, and otherwise the id.
func (n CollectorNames) Argument(id string) string {
	c, named := n.byID[id]
	_, nodeIsID := n.byID[c.node]
	nodeIsOtherID := nodeIsID && c.node != id
	if !named || c.hasTwin || nodeIsOtherID {
		return id
	}
	return QueueName(c.cluster, c.node)
}

// Resolve returns the collector that an operator's argument selects among candidates, which are queue
// names. The argument has one of these forms:
//
//	ID    id=ID    CLUSTER@ID    NODE    CLUSTER@NODE    CLUSTER on NODE
//
// An id takes precedence over a node's name, whose case is ignored. id is empty if nothing matches. The
// error for an argument that matches several collectors says what to type instead.
func (n CollectorNames) Resolve(arg string, candidates []string) (cluster, id string, err error) {
	queue, err := n.only(arg, n.Select(arg, candidates))
	cluster, id, _ = strings.Cut(queue, "@")
	return cluster, id, err
}

// Select is like Resolve, but returns all candidates that the argument selects, sorted.
func (n CollectorNames) Select(arg string, candidates []string) []string {
	inCluster, word := CutCollectorArgument(arg)
	var byID, byName []string
	for _, queue := range candidates {
		cluster, id, _ := strings.Cut(queue, "@")
		isInOtherCluster := inCluster != "" && cluster != inCluster
		switch {
		case word == "" || isInOtherCluster:
		case id == word, id != "" && word == idPrefix+id:
			byID = append(byID, queue)
		case n.OfQueue(queue) != "" && n.isCalled(id, word):
			byName = append(byName, queue)
		}
	}
	found := byID
	if len(found) == 0 {
		found = byName
	}
	slices.SortFunc(found, CompareNames)
	return slices.Compact(found)
}

// isCalled reports whether word is the name of a collector's node, which its id may follow in parentheses.
func (n CollectorNames) isCalled(id, word string) bool {
	return strings.EqualFold(n.Node(id), strings.TrimSuffix(word, " ("+id+")"))
}

// only returns the one queue that arg has selected, or "" if there is none.
func (n CollectorNames) only(arg string, found []string) (string, error) {
	switch len(found) {
	case 0:
		return "", nil
	case 1:
		return found[0], nil
	}
	_, word := CutCollectorArgument(arg)
	choices := slices.Clone(found)
	for i, queue := range found {
		if _, id, _ := strings.Cut(queue, "@"); id != word {
			choices[i] = n.Argument(id)
		}
	}
	return "", fmt.Errorf("%q matches %d inboxes; give one of %s", arg, len(found), strings.Join(choices, ", "))
}

// named returns the queue name of each collector that has a name.
func (n CollectorNames) named() []string {
	queues := make([]string, 0, len(n.byID))
	for id, c := range n.byID {
		queues = append(queues, QueueName(c.cluster, id))
	}
	return queues
}

// CutCollectorArgument splits an argument of [CollectorNames.Resolve] into its cluster, which may be empty,
// and the id or node.
func CutCollectorArgument(arg string) (cluster, word string) {
	if cluster, word, ok := strings.Cut(strings.Replace(arg, " on ", "@", 1), "@"); ok && cluster != "" {
		return cluster, word
	}
	return "", arg
}

// IsDerivedID reports whether an id has the form that a node derives from its name for a collector without
// a configured id.
func IsDerivedID(cluster, id string) bool {
	hash, ok := strings.CutPrefix(id, cluster[:min(len(cluster), 80)]+"-")
	return ok && len(hash) == 12 && strings.Trim(hash, "0123456789abcdef") == ""
}

// Label returns the name of the queue's collector, or else the name of the queue.
func (q Queue) Label() string { return cmp.Or(q.CollectorName, q.Queue) }

// QueueNames returns the queue name of each collector in the table, as candidates for
// [CollectorNames.Resolve].
func (c Clusters) QueueNames() (queues []string) {
	for name, cluster := range c.Clusters {
		for _, m := range cluster.Collectors {
			queues = append(queues, QueueName(name, m.ID))
		}
	}
	return queues
}

// WithNodeNames returns a copy of a cluster whose collectors have the names of their nodes. nodes maps ids to names.
func (c Cluster) WithNodeNames(nodes map[string]string) Cluster {
	c.Collectors = slices.Clone(c.Collectors)
	for i, m := range c.Collectors {
		c.Collectors[i].NodeName = cmp.Or(nodes[m.Node], m.NodeName)
	}
	return c
}

// WithNodeNames is like [Cluster.WithNodeNames] for all clusters.
func (c Clusters) WithNodeNames(nodes map[string]string) Clusters {
	named := make(map[string]Cluster, len(c.Clusters))
	for name, cluster := range c.Clusters {
		named[name] = cluster.WithNodeNames(nodes)
	}
	c.Clusters = named
	return c
}

// NodeNames returns the valid node names in the table, by node id.
func (c Clusters) NodeNames() map[string]string {
	nodes := map[string]string{}
	for _, cluster := range c.Clusters {
		for _, m := range cluster.Collectors {
			if m.NodeName != "" && fsm.CheckIdent(m.NodeName) == nil {
				nodes[m.Node] = m.NodeName
			}
		}
	}
	return nodes
}

// ShortName returns a result of [CollectorName] as commands and the page show it. See [message.ShortName].
func ShortName(name string) string { return message.ShortName(name) }

// CompareNames compares names in natural order, so that n2 sorts before n10.
func CompareNames(a, b string) int { return spool.CompareNames(a, b) }
