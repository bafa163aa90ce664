//go:build root && linux

package systemtest

import (
	"slices"
	"testing"
)

// TestChaosWithPartitions is TestChaos with each node in its own network namespace, where
// a partition drops packets while the nodes keep running.
func TestChaosWithPartitions(t *testing.T) {
	t.Parallel()
	c := newChaos(t)
	h := newHosts(t, len(c.nodes))
	for i, n := range c.nodes {
		h.place(n, i)
		if !slices.Contains(c.members, n) {
			// A client's admin API has no authentication, so it stays on the namespace's loopback.
			n.admin = "http://127.0.0.1:10088"
		}
	}
	c.partition = func() { c.dropPackets(h) }
	c.run(c.allFaults())
}

// dropPackets separates one or two nodes from the others, in one direction or in both, and
// then heals the network.
func (c *chaos) dropPackets(h *hosts) {
	minority, direction := c.pick(2), []string{"to", "from", "to and from"}[c.rng.IntN(3)]
	c.logf("drop packets %s %s", direction, nodeNames(minority))
	for i, inside := range c.nodes {
		for j, outside := range c.nodes {
			if !slices.Contains(minority, inside) || slices.Contains(minority, outside) {
				continue
			}
			if direction != "from" {
				h.dropFrom(i, j)
			}
			if direction != "to" {
				h.dropFrom(j, i)
			}
		}
	}
	c.maybeCrash()
	c.hold(longOutage)
	h.healAll()
}
