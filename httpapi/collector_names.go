package httpapi

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// CollectorNames translates between the ids of collectors and the names that operators read and type.
// It is immutable, and the zero value knows no names.
type CollectorNames struct {
	byID       map[string]namedCollector
	self       string // see For
	atSite     bool   // see ForSite
	onlyFormer bool   // see OnlyFormer
}

type namedCollector struct {
	cluster, node string
	hasTwin       bool // the node has another collector in the cluster
	isFormer      bool // see WithFormer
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
		b.byID, b.ids = map[string]namedCollector{}, map[namedCollector]string{}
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
	byID, count := map[string]namedCollector{}, map[string]int{}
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
			byID[id] = namedCollector{cluster: cluster, node: node, hasTwin: count[QueueName(cluster, node)] > 1, isFormer: true}
		}
	}
	n.byID = byID
	return n
}

// OnlyFormer makes [CollectorNames.InText] keep the ids of the collectors that are in the table.
func (n CollectorNames) OnlyFormer() CollectorNames {
	n.onlyFormer = true
	return n
}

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

// ForSite is like For, but commands keep the ids of former collectors. Such a command changes a queue, so it runs
// on the site, which may be too old to know names.
func (n CollectorNames) ForSite(site string) CollectorNames {
	n.atSite = true
	return n.For(site)
}

// For returns the names for the messages and spools of one node. If that node's collector cannot register
// because another node has its id, the collector does not get the other collector's name.
func (n CollectorNames) For(node string) CollectorNames {
	n.self = node
	return n
}

func (n CollectorNames) owns(id string) bool { return n.self == "" || n.Node(id) == n.self }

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

// OfQueue is like Name for the collector of a queue. It returns "" for a pool, and if the collector has
// moved to another cluster.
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
	if _, isID := n.byID[c.node]; !named || c.hasTwin || c.isFormer && n.atSite || isID && c.node != id {
		return id
	}
	return QueueName(c.cluster, c.node)
}

// Resolve returns the collector that an operator's argument selects among candidates, which are queue
// names. The argument has one of these forms:
//
//	ID    CLUSTER@ID    NODE    CLUSTER@NODE    CLUSTER on NODE
//
// An id takes precedence over a node's name, whose case is ignored. id is empty if nothing matches. The
// error for an argument that matches several collectors says what to type instead.
func (n CollectorNames) Resolve(arg string, candidates []string) (cluster, id string, err error) {
	inCluster, word := CutCollectorArgument(arg)
	var byID, byName []string
	for _, queue := range candidates {
		switch cluster, id, _ := strings.Cut(queue, "@"); {
		case word == "" || inCluster != "" && cluster != inCluster:
		case id == word:
			byID = append(byID, queue)
		case n.OfQueue(queue) != "" && (strings.EqualFold(n.Node(id), word) || n.Name(id) == arg):
			byName = append(byName, queue)
		}
	}
	found := byID
	if len(found) == 0 {
		found = byName
	}
	slices.SortFunc(found, CompareNames)
	if found = slices.Compact(found); len(found) > 1 {
		for i := range found {
			if _, id, _ := strings.Cut(found[i], "@"); len(byID) == 0 {
				found[i] = n.Argument(id)
			}
		}
		return "", "", fmt.Errorf("%q matches %d collectors; give one of %s", arg, len(found), strings.Join(found, ", "))
	}
	if len(found) == 1 {
		cluster, id, _ = strings.Cut(found[0], "@")
	}
	return cluster, id, nil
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

// InSpools names the collectors in spools and in their messages, and sorts the targets by name.
func (n CollectorNames) InSpools(spools []Spool) {
	for i := range spools {
		s := &spools[i]
		s.State, s.Reason, s.Remedy = n.InText(s.State), n.InText(s.Reason), n.InText(s.Remedy)
		if s.Kind == KindInbox && n.owns(s.Name) {
			s.CollectorName = n.Name(s.Name)
		}
		for j := range s.Targets {
			t := &s.Targets[j]
			t.CollectorName = cmp.Or(n.OfQueue(QueueName(t.Cluster, t.Collector)), t.CollectorName)
			t.Reason, t.Remedy = n.InText(t.Reason), n.InText(t.Remedy)
			t.Retained.Remedy, t.Retained.StandIns, t.Unprotected = n.InText(t.Retained.Remedy), n.InText(t.Retained.StandIns), n.InText(t.Unprotected)
		}
		slices.SortStableFunc(s.Targets, func(a, b Target) int {
			return CompareNames(cmp.Or(a.CollectorName, a.Collector), cmp.Or(b.CollectorName, b.Collector))
		})
	}
}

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

const identText = `[A-Za-z0-9](?:[\w.:-]*[\w-])?` // punctuation at the end belongs to the sentence

// collectorMention matches a queue name, or an id after a word that announces a collector. The node that
// follows, a slash and a colon are part of the match, so that InText can examine them.
var collectorMention = regexp.MustCompile(`(^|[ (])(?:(` + identText + `)@|([Cc]ollector |inbox |collectors rm |bucket-relay drain ))(` + identText + `)( on [\w.:~-]*[\w-]|[/:])?`)

// InText replaces the collector ids and queue names in a reason or remedy with names. Between backticks,
// where the text is a command, it inserts the form of [CollectorNames.Argument].
//
// Messages are written with ids and named only for display, for two reasons. A site may not know the names
// of other nodes, and the ids of notifications are derived from the messages.
func (n CollectorNames) InText(text string) string {
	if len(n.byID) == 0 || !strings.Contains(text, "@") && !strings.Contains(text, "ollector") && !strings.Contains(text, "inbox ") {
		return text
	}
	parts := strings.Split(text, "`")
	for i, part := range parts {
		parts[i] = collectorMention.ReplaceAllStringFunc(part, func(mention string) string { return n.replace(mention, i%2 == 1) })
	}
	return strings.Join(parts, "`")
}

func (n CollectorNames) replace(mention string, inCommand bool) string {
	m := collectorMention.FindStringSubmatch(mention)
	before, cluster, id, after := m[1]+m[3], m[2], m[4], m[5]
	c, named := n.byID[id]
	if isOwn := m[3] == "inbox " || m[3] != "" && after == ":"; isOwn && !n.owns(id) {
		return mention
	}
	var colon string
	if after == ":" {
		colon, after = after, ""
	}
	switch {
	case !named, n.onlyFormer && !c.isFormer, cluster != "" && cluster != c.cluster, after != "" && after != " on "+c.node:
		return mention
	case !inCommand && after != "" && id == c.cluster: // it reads like a name, and may be one
		return mention
	case !inCommand:
		return before + n.Name(id) + colon
	case n.Argument(id) == id:
		return mention
	}
	return before + n.Argument(id) + colon
}

// WithNodeNames returns a copy of a cluster whose collectors have the names of their nodes. nodes maps ids to names.
func (c Cluster) WithNodeNames(nodes map[string]string) Cluster {
	c.Collectors = slices.Clone(c.Collectors)
	for i, m := range c.Collectors {
		c.Collectors[i].NodeName = cmp.Or(nodes[m.Node], m.NodeName)
	}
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
