package systemtest

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// This is the main job. A site exchanges files with three members while the leader is killed. Another member
// takes over the table, the other collectors take over the files of mode one, and the killed member receives
// the files of mode all after its restart. Every file arrives once.
func TestFilesSurviveTheLossOfTheLeaderAndItsCollectors(t *testing.T) {
	tier.Quick(t, "No loss")
	t.Parallel()
	w := newWorld(t)
	var members []*node
	var copies []*reader
	var shares []string
	for _, name := range []string{"n1", "n2", "n3"} {
		all, one := w.netInbox(name+"-all", "all"), w.netInbox(name+"-one", "one")
		n := w.member(name, all, one, w.outbox(name, "down"))
		n.http = withLocalToken(n)
		members, copies, shares = append(members, n), append(copies, readInbox(t, all.dir, takeSome)), append(shares, one.dir)
	}
	key := w.networkKey("key")
	bootstrapTogether(members...)
	withKey(key, members...)
	startAll(members...)
	members[0].mustRequest(http.MethodPut, "/v1/clusters/one", `{"mode":"one","failover_after":"3s"}`)
	toAll, toOne, down := w.outbox("all", "all"), w.outbox("one", "one"), w.netInbox("shop", "down")
	site := w.site("shop", w.token(key, "send:all", "send:one", "collect:down"), members, toAll, toOne, down)
	site.startReady()
	for _, n := range members {
		site.awaitCollectors(n.name+"-all", n.name+"-one")
		n.awaitCollector("shop")
	}
	site.awaitMode("one", "one")
	awaitVoters(t, 3, members...)
	f := startFlow(t, toAll, 1, 40*time.Millisecond)
	for _, r := range copies {
		r.await(waitLimit, 5)
	}

	leader := awaitLeader(t, members...)
	survivors := slices.DeleteFunc(slices.Clone(members), func(n *node) bool { return n == leader })
	leader.kill()
	shared, sharedSamples := readInboxesOf(t, shares, identifySample, takeSome), newSamples(2)
	newProducer(t, toOne.dir, sharedSamples).drop(60)
	survivors[0].mustRequest(http.MethodPut, "/v1/clusters/late", `{"mode":"one"}`)
	shared.await(waitLimit, sharedSamples.made())
	toOne.awaitEmpty(waitLimit)
	mustRelay(t, survivors[1].outboxes[0], []*inbox{down}, 20)
	for i, n := range members {
		if n != leader {
			copies[i].await(waitLimit, f.samples.made())
		}
	}

	leader.startReady()
	leader.awaitMode("late", "one")
	f.checkAll(t, toAll, copies...)
	shared.check(sharedSamples.made())
}

// awaitMode waits until a cluster has the given mode in the node's table.
func (n *node) awaitMode(cluster, mode string) {
	n.w.t.Helper()
	nodetest.Within(n.w.t, waitLimit, fmt.Sprintf("%s to know that %s has mode %s", n.name, cluster, mode), func() (bool, string) {
		table := n.table()
		return table.Clusters[cluster].Mode == mode, fmt.Sprintf("%+v", table)
	})
}
