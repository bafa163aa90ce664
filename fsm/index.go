package fsm

import (
	"cmp"
	"slices"
)

const maxPort = 65535

// index looks up collectors by id, host or node. It is derived from the clusters and is not stored
// in snapshots.
type index struct {
	clusterOf map[CollectorID]ClusterName
	hosts     map[string][]slot // by normalized host, sorted; ports are unique
	nodes     map[string][]slot // by node id, sorted; omits collectors without a node
}

// slot is a port in use, together with the collector that uses it.
type slot struct {
	port    int
	id      CollectorID
	cluster ClusterName
	node    string
}

func newIndex() index {
	return index{clusterOf: map[CollectorID]ClusterName{}, hosts: map[string][]slot{}, nodes: map[string][]slot{}}
}

func slotOf(c Collector) slot { return slot{port: c.Port, id: c.ID, cluster: c.Cluster, node: c.Node} }

func (a slot) compare(b slot) int {
	return cmp.Or(cmp.Compare(a.port, b.port), cmp.Compare(a.id, b.id))
}

func (x *index) add(c Collector) {
	x.clusterOf[c.ID] = c.Cluster
	insertSlot(x.hosts, normalizeHost(c.Address), slotOf(c))
	if c.Node != "" {
		insertSlot(x.nodes, c.Node, slotOf(c))
	}
}

func (x *index) remove(c Collector) {
	delete(x.clusterOf, c.ID)
	removeSlot(x.hosts, normalizeHost(c.Address), slotOf(c))
	removeSlot(x.nodes, c.Node, slotOf(c))
}

func insertSlot(m map[string][]slot, key string, s slot) {
	at, _ := slices.BinarySearchFunc(m[key], s, slot.compare)
	m[key] = slices.Insert(m[key], at, s)
}

func removeSlot(m map[string][]slot, key string, s slot) {
	at, found := slices.BinarySearchFunc(m[key], s, slot.compare)
	if !found {
		return
	}
	m[key] = slices.Delete(m[key], at, at+1)
	if len(m[key]) == 0 {
		delete(m, key)
	}
}

// slotsFrom returns the slots with a port of at least p.
func slotsFrom(slots []slot, p int) []slot {
	at, _ := slices.BinarySearchFunc(slots, p, func(s slot, p int) int { return cmp.Compare(s.port, p) })
	return slots[at:]
}

// at returns the collector at a normalized host and port.
func (x *index) at(host string, port int) (CollectorID, bool) {
	if s := slotsFrom(x.hosts[host], port); len(s) > 0 && s[0].port == port {
		return s[0].id, true
	}
	return "", false
}

// freePort returns the lowest port, counting up from start, that is not in the set skip and that no
// collector of the given host or node uses. It returns 0 if no port is free.
func (x *index) freePort(host, node string, start int, skip map[int]bool) int {
	atHost := slotsFrom(x.hosts[host], start)
	own := slotsFrom(x.nodes[node], start)
	for p := start; p <= maxPort; p++ {
		taken := skip[p]
		for len(atHost) > 0 && atHost[0].port == p {
			atHost = atHost[1:]
			taken = true
		}
		for len(own) > 0 && own[0].port == p {
			own = own[1:]
			taken = true
		}
		if !taken {
			return p
		}
	}
	return 0
}

// registered returns the collector that matches a cluster, node, normalized host and port. Port 0
// matches any port. Among several matches, it returns the lowest id.
func (x *index) registered(cluster ClusterName, node, host string, port int) (CollectorID, bool) {
	var found CollectorID
	for _, s := range slotsFrom(x.hosts[host], port) {
		if port != 0 && s.port != port {
			break
		}
		if s.cluster == cluster && s.node == node && (found == "" || s.id < found) {
			found = s.id
		}
	}
	return found, found != ""
}
