//go:build root && linux

package systemtest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// healLimit is how long tables may differ after a partition has healed.
const healLimit = 5 * time.Second

// partitionedTrio is three members on separate hosts. n1 sends to cluster c, and n2 and n3 collect.
type partitionedTrio struct {
	*hosts
	nodes    []*node
	out      *outbox
	samples  *samples
	producer *producer
	readers  []*reader
}

func newPartitionedTrio(t *testing.T) *partitionedTrio {
	t.Helper()
	w := newWorld(t)
	nodes, out, ins := newTrio(w)
	iso := &partitionedTrio{hosts: newHosts(t, len(nodes)), nodes: nodes, out: out, samples: newSamples(3)}
	for i, n := range nodes {
		iso.place(n, i)
	}
	bootstrapTogether(nodes...)
	startAll(nodes...)
	for _, id := range []string{"c1", "c2"} {
		nodes[0].awaitCollector(id)
	}
	for _, in := range ins {
		iso.readers = append(iso.readers, readInbox(t, in.dir, takeSome))
	}
	iso.producer = newProducer(t, out.dir, iso.samples)
	return iso
}

// flow drops a file every few milliseconds until stop is called.
func (iso *partitionedTrio) flow() (stop func()) {
	end, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		tick := time.NewTicker(5 * time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-end:
				return
			case <-tick.C:
				iso.producer.drop(1)
			}
		}
	}()
	return func() { close(end); <-ended }
}

// checkConverged checks that the tables become equal within healLimit, and that no file was lost or
// duplicated.
func (iso *partitionedTrio) checkConverged(t *testing.T, stop func(), acknowledged []string) {
	t.Helper()
	healed := time.Now()
	nodetest.Within(t, healLimit, "every acknowledged write is everywhere", func() (bool, string) {
		var observed strings.Builder
		ok := true
		for _, n := range iso.nodes {
			table := n.table()
			fmt.Fprintf(&observed, "%s: %+v\n", n.name, table)
			for _, name := range acknowledged {
				_, has := table.Clusters[name]
				ok = ok && has
			}
		}
		return ok, observed.String()
	})
	awaitEqualTables(t, healLimit-min(time.Since(healed), healLimit-time.Millisecond), iso.nodes...)
	t.Logf("tables equal %.2f s after the heal", time.Since(healed).Seconds())
	stop()
	for _, r := range iso.readers {
		r.await(waitLimit, iso.samples.made())
		r.check(iso.samples.made())
	}
	iso.out.awaitEmpty(waitLimit)
}

// write sets count clusters through a node and returns the names of the acknowledged ones.
func (iso *partitionedTrio) write(n *node, prefix string, count int) (acknowledged []string) {
	for i := range count {
		name := fmt.Sprintf("%s%d", prefix, i)
		if status, _ := n.setCluster(name, "one"); status/100 == 2 {
			acknowledged = append(acknowledged, name)
		}
	}
	return acknowledged
}

func TestPartitionOfTheLeaderHealsAndLosesNothing(t *testing.T) {
	waitingSlots.parallel(t)
	iso := newPartitionedTrio(t)
	stop := iso.flow()
	leader := awaitLeader(t, iso.nodes...)
	alone, rest := iso.split(leader)
	iso.cut([]int{alone}, rest)
	// TestChangeDoesNotWaitForALostQuorum in package node limits the time of this response, on a simulated clock.
	if status, body := leader.setCluster("minority", "one"); status != 503 {
		t.Errorf("the isolated leader responded %d %s, want 503", status, body)
	}
	others := []*node{iso.nodes[rest[0]], iso.nodes[rest[1]]}
	awaitLeader(t, others...)
	done := iso.write(others[0], "majority", 5)
	if len(done) == 0 {
		t.Error("the majority acknowledged nothing")
	}
	iso.healAll()
	iso.checkConverged(t, stop, done)
}

// split returns the index of n and the indexes of the other nodes.
func (iso *partitionedTrio) split(n *node) (one int, others []int) {
	for i, m := range iso.nodes {
		if m == n {
			one = i
		} else {
			others = append(others, i)
		}
	}
	return one, others
}

func TestFullPartitionHealsAndLosesNothing(t *testing.T) {
	waitingSlots.parallel(t)
	iso := newPartitionedTrio(t)
	stop := iso.flow()
	iso.cut([]int{0}, []int{1, 2})
	iso.cut([]int{1}, []int{2})
	// Wait long enough for gossip to mark all peers as failed, and for raft to back off.
	nodetest.Within(t, waitLimit, "every node to reject writes", func() (bool, string) {
		for _, n := range iso.nodes {
			if status, _ := n.setCluster("nobody", "one"); status/100 == 2 {
				return false, n.name + " still writes"
			}
		}
		return true, ""
	})
	pause := time.NewTimer(12 * time.Second)
	<-pause.C
	iso.healAll()
	iso.checkConverged(t, stop, nil)
}

func TestOneWayPartitionHealsAndLosesNothing(t *testing.T) {
	waitingSlots.parallel(t)
	iso := newPartitionedTrio(t)
	stop := iso.flow()
	leader := awaitLeader(t, iso.nodes...)
	at, others := iso.split(leader)
	for _, o := range others {
		iso.dropFrom(at, o) // the leader can send but not receive
	}
	awaitLeader(t, iso.nodes[others[0]], iso.nodes[others[1]])
	done := iso.write(iso.nodes[others[0]], "heard", 5)
	iso.healAll()
	iso.checkConverged(t, stop, done)
}

func TestRingPartitionHealsAndLosesNothing(t *testing.T) {
	waitingSlots.parallel(t)
	iso := newPartitionedTrio(t)
	stop := iso.flow()
	// Each node receives from only one of its two neighbors.
	for i := range iso.nodes {
		iso.dropFrom(i, (i+1)%len(iso.nodes))
	}
	pause := time.NewTimer(3 * time.Second)
	<-pause.C
	done := iso.write(iso.nodes[0], "ring", 3)
	iso.healAll()
	iso.checkConverged(t, stop, done)
}
