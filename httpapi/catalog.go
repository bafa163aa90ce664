package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// Catalog resolves the names of collectors and queues that an operator types. A node resolves the names in requests
// with it, and a command uses it only if the node has no table.
//
// A collector is named in one of these forms. An id takes precedence over a node's name, whose case is ignored.
// A node therefore calls [Catalog.CheckContested] first.
//
//	ID    id=ID    CLUSTER@ID    NODE    CLUSTER@NODE    CLUSTER on NODE
//
// The methods return queue names, which have the form CLUSTER@ID. An error means that a name is ambiguous, and says
// what to type instead.
type Catalog struct {
	CollectorNames
	Registered []string // the queue name of each collector in the table
	// Contested maps the ids of sites' inboxes that are also the names of other nodes to their clusters.
	Contested map[string]string
}

// NewCatalog returns the catalog of a table. names may include collectors that have left the table.
func NewCatalog(table fsm.Table, names CollectorNames) Catalog {
	c := Catalog{CollectorNames: names}
	for name, cluster := range table.Clusters {
		for _, one := range cluster.Collectors {
			c.Registered = append(c.Registered, QueueName(string(name), string(one.ID)))
		}
	}
	return c
}

// FindCollectors returns the registered collectors that a name selects, sorted. If there are none, it returns the
// selected collectors that have left the table.
func (c Catalog) FindCollectors(name string) []string {
	all := c.Select(name, slices.Concat(c.Registered, c.named()))
	registered := slices.DeleteFunc(slices.Clone(all), func(queue string) bool { return !slices.Contains(c.Registered, queue) })
	if len(registered) > 0 {
		return registered
	}
	return all
}

// FindCollector is like FindCollectors for a name that must select at most one collector. It returns "" for none.
func (c Catalog) FindCollector(name string) (string, error) {
	return c.only(name, c.FindCollectors(name))
}

// FindRegistered is like FindCollector, but ignores the collectors that have left the table.
func (c Catalog) FindRegistered(name string) (string, error) {
	return c.only(name, c.Select(name, c.Registered))
}

// FindAmong returns the one of the given queues that a name selects, or "". The name may also be a cluster, which takes
// precedence over the name of a node.
func (c Catalog) FindAmong(name string, queues []string) (string, error) {
	var found []string
	for _, queue := range queues {
		cluster, id, _ := CutQueueName(queue)
		if name != "" && slices.Contains([]string{queue, cluster, id}, name) {
			found = append(found, queue)
		}
	}
	slices.Sort(found)
	found = slices.Compact(found)
	if len(found) == 0 {
		return c.only(name, c.Select(name, queues))
	}
	if len(found) > 1 {
		return "", fmt.Errorf("%q matches %d queues, such as %s and %s; give the full name", name, len(found), c.queueArgument(found[0]), c.queueArgument(found[1]))
	}
	return found[0], nil
}

// SelectQueues returns the queue that a name selects in a node's list, once for each outbox that has it. An empty name
// or outbox selects all.
func (c Catalog) SelectQueues(name, outbox string, listed []Queue) ([]Queue, error) {
	selected := []Queue{}
	for _, q := range listed {
		if outbox == "" || q.Spool == outbox {
			selected = append(selected, q)
		}
	}
	if name == "" {
		return selected, nil
	}
	queue, err := c.FindQueue(name, selected)
	return slices.DeleteFunc(selected, func(q Queue) bool { return q.Queue != queue }), err
}

// FindQueue is like FindAmong for a node's list of queues, which also names the collectors that have left the table.
func (c Catalog) FindQueue(name string, listed []Queue) (string, error) {
	queues := make([]string, len(listed))
	for i, q := range listed {
		queues[i] = q.Queue
	}
	registered, _ := c.FindRegistered(name) // FindAmong reports an ambiguous name
	if registered == "" {
		c.CollectorNames = c.WithNamesOf(listed)
		return c.FindAmong(name, queues)
	}
	if err := c.checkNameReuse(name, registered, listed); err != nil {
		return "", err
	}
	return c.FindAmong(name, queues)
}

// checkNameReuse returns an error if a registered collector is selected by a name that a removed collector with a
// queue has too. A remedy from before the reuse would otherwise change the wrong queue.
func (c Catalog) checkNameReuse(name, registered string, listed []Queue) error {
	_, id, _ := CutQueueName(registered)
	if _, word := CutCollectorArgument(name); strings.TrimPrefix(word, idPrefix) == id {
		return nil
	}
	for _, q := range listed {
		if strings.HasPrefix(q.CollectorName, c.Name(id)+" (") {
			return fmt.Errorf("%q matches a removed and a registered inbox; give %s for the removed one, or %s for the registered one", name, q.Queue, registered)
		}
	}
	return nil
}

// ResolveDeadFilter replaces the names of the filter's collector and inbox with ids. An unknown name stays, because it
// may be the id of a collector that this node has never seen.
func (c Catalog) ResolveDeadFilter(f DeadFilter) (DeadFilter, error) {
	if cluster, _ := CutCollectorArgument(f.Spool); cluster != "" { // a single word is the name of an outbox
		if err := c.CheckContested(f.Spool); err != nil {
			return f, err
		}
		inbox, _ := c.FindCollector(f.Spool)
		_, id, _ := CutQueueName(inbox)
		f.Spool = cmp.Or(id, f.Spool)
	}
	queue, err := c.FindCollector(InCluster(f.Cluster, f.Collector))
	_, id, _ := CutQueueName(queue)
	f.Collector = cmp.Or(id, f.Collector)
	return f, err
}

// InCluster returns a name that selects a collector only in the given cluster, unless name has a cluster itself.
func InCluster(cluster, name string) string {
	own, _ := CutCollectorArgument(name)
	if own != "" || cluster == "" || strings.Contains(name, "@") {
		return name
	}
	return QueueName(cluster, name)
}

// Label returns the name of a collector as commands print it, or else its id.
func (c Catalog) Label(id string) string { return cmp.Or(ShortName(c.Name(id)), id) }

// queueArgument returns one word that selects a queue.
func (c Catalog) queueArgument(queue string) string {
	_, id, _ := CutQueueName(queue)
	if c.OfQueue(queue) == "" || c.Argument(id) == id {
		return queue
	}
	return c.Argument(id)
}

// A site chooses the ids of its inboxes. An id is contested if it is also the name of another node.

// idPrefix marks a word as an id.
const idPrefix = "id="

// HeaderResolved marks a request whose caller has looked up the ids in it, so that a contested id is not ambiguous.
const HeaderResolved = "Relay-Resolved"

type resolvedKey struct{}

// WithResolvedIDs returns a context that makes a [Client] send [HeaderResolved].
func WithResolvedIDs(ctx context.Context) context.Context {
	return context.WithValue(ctx, resolvedKey{}, struct{}{})
}

// ContestedIDs returns [Catalog.Contested]. nodes maps node ids to names.
func ContestedIDs(table fsm.Table, nodes map[string]string) map[string]string {
	byName := map[string][]string{}
	for _, name := range nodes {
		lower := strings.ToLower(name)
		byName[lower] = append(byName[lower], name)
	}
	contested := map[string]string{}
	for name, cluster := range table.Clusters {
		for _, c := range cluster.Collectors {
			isOfSite := c.Token != "" || (c.External && c.Node != "")
			isOther := func(node string) bool { return node != nodes[c.Node] }
			if isOfSite && slices.ContainsFunc(byName[strings.ToLower(string(c.ID))], isOther) {
				contested[string(c.ID)] = string(name)
			}
		}
	}
	return contested
}

// CheckContested returns an error if a name may mean both a site's inbox and another node.
func (c Catalog) CheckContested(name string) error {
	cluster, word := CutCollectorArgument(name)
	siteCluster, isContested := c.Contested[word]
	if !isContested {
		return nil
	}
	others := slices.DeleteFunc(c.named(), func(queue string) bool { return queue == QueueName(siteCluster, word) })
	ofNode := c.Select(name, others)
	hasOneMeaning := cluster != "" && (cluster != siteCluster || len(ofNode) == 0)
	if hasOneMeaning {
		return nil
	}
	remedy := idPrefix + word + " for that inbox"
	if len(ofNode) > 0 {
		remedy = strings.Join(ofNode, " or ") + " for the node, or " + remedy
	}
	return fmt.Errorf("%q is the name of a node, and also the id of another site's inbox (%s); give %s", word, c.Label(word), remedy)
}
