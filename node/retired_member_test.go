package node

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

func TestMemberThatHasLeftIsInNoView(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		w.awaitOK(w.members...)
		rest, retired := w.members[:2], w.members[2]
		rest[0].send(retired, "a")
		retired.await("a")
		rest[0].awaitEmptyOutbox()
		w.must(retired.adminClient().Leave(t.Context()))
		retired.stop()
		w.wantRetired(retired.name, rest...)
		rest[0].stop()
		rest[0].start()
		w.wantRetired(retired.name, rest...)

		var files []string
		_, err := rest[1].adminClient().History(t.Context(), httpapi.HistoryFilter{}, func(d httpapi.Delivery) error {
			files = append(files, d.Name+" to "+d.Receiver)
			return nil
		})
		if err != nil || !slices.Equal(files, []string{"n3.a to n3"}) {
			t.Errorf("the history has %q, %v", files, err)
		}
	})
}

// Of seven members, two are outside raft and do not see the removal.
func TestRemovedMemberIsInNoView(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3", "n4", "n5", "n6", "n7")
		w.awaitOK(w.members...)
		leader := w.awaitLeader(w.members...)
		i := slices.IndexFunc(w.members, func(m *resident) bool { return m.Status().Role == httpapi.RoleVoter })
		retired, rest := w.members[i], slices.Delete(slices.Clone(w.members), i, i+1)
		w.Isolate(retired.name)
		retired.stop()
		time.Sleep(20 * time.Second)
		for _, m := range rest {
			if views := m.viewsOf(retired.name); len(views) == 0 {
				t.Errorf("%s hides a member that is down", m.name)
			}
		}
		w.must(leader.adminClient().RemoveMember(t.Context(), retired.name))
		w.wantRetired(retired.name, rest...)
		for _, m := range rest {
			m.stop()
			m.start()
			w.awaitLeader(rest...)
		}
		w.wantRetired(retired.name, rest...)
	})
}

// A member that has dropped out of raft keeps its last catalogue, which lists the retired member.
func TestOutdatedCatalogueKeepsNoMemberInAView(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3", "n4", "n5", "n6", "n7")
		w.awaitOK(w.members...)
		withRole := func(role httpapi.Role) []*resident {
			return slices.DeleteFunc(slices.Clone(w.members), func(m *resident) bool { return m.Status().Role != role })
		}
		outdated := withRole(httpapi.RoleVoter)[0]
		outdated.stop()
		time.Sleep(70 * time.Second) // another member takes its vote
		outdated.start()
		nodetest.Eventually(t, outdated.name+" is outside raft", func() (bool, string) {
			status := outdated.Status()
			return status.Ready && status.Role == httpapi.RoleFollower, string(status.Role)
		})
		retired := slices.DeleteFunc(withRole(httpapi.RoleFollower), func(m *resident) bool { return m == outdated })[0]
		w.must(retired.adminClient().Leave(t.Context()))
		retired.stop()
		w.wantRetired(retired.name, outdated)
		outdated.stop()
		outdated.start()
		w.wantRetired(retired.name, outdated)
	})
}

// wantRetired waits until the members show a node only as a note on the history of the time before it has left.
func (w *world) wantRetired(name string, members ...*resident) {
	w.t.Helper()
	for _, m := range members {
		nodetest.Eventually(w.t, m.name+" no longer shows "+name, func() (bool, string) {
			views := m.viewsOf(name)
			return len(views) == 0, strings.Join(views, "\n")
		})
		for filter, want := range map[*httpapi.HistoryFilter]bool{
			{}: true, {Cluster: name}: true, {To: name}: true,
			{Cluster: m.name}: false, {To: m.name}: false, {Since: time.Now().Add(time.Second)}: false,
		} {
			nodes := m.historyNodes(*filter)
			isNoted := slices.ContainsFunc(nodes, func(n httpapi.HistoryNode) bool { return n.Name == name && n.Left != nil })
			if isNoted != want || httpapi.CountGaps(nodes) > 0 {
				w.t.Errorf("the history %+v of %s covers %+v", *filter, m.name, nodes)
			}
		}
	}
}

// viewsOf returns the views of a member that show a node as a part of the network.
func (r *resident) viewsOf(name string) (views []string) {
	w, ctx, c := r.world, r.world.t.Context(), r.adminClient()
	defer c.Close() // the callers poll
	check := func(view string, shows bool) {
		if shows {
			views = append(views, view)
		}
	}
	list, err := c.ProblemsOfAll(ctx)
	w.must(err)
	check("page", slices.ContainsFunc(list.Nodes, func(n httpapi.SurveyedNode) bool { return n.Name == name }))
	check(fmt.Sprintf("problems %+v", list.Problems), slices.ContainsFunc(list.Problems, func(p httpapi.ListedProblem) bool { return p.Severity.IsAlarm() }))
	health, err := c.Health(ctx)
	w.must(err)
	check("health", !health.Healthy || slices.ContainsFunc(health.Nodes, func(n httpapi.NodeHealth) bool { return n.Name == name }))
	spools, err := c.SpoolsOfAll(ctx)
	w.must(err)
	check("spools", slices.ContainsFunc(spools.Nodes, func(n httpapi.NodeSpools) bool { return n.Name == name }))
	trace, err := c.Trace(ctx, "*", false)
	w.must(err)
	check("trace", slices.ContainsFunc(trace.Nodes, func(n httpapi.TracedNode) bool { return n.Error != "" }))
	check("history", httpapi.CountGaps(r.historyNodes(httpapi.HistoryFilter{})) > 0)
	numbers, _ := r.network.NetworkNumbers()
	check("metrics", numbers.Members["failed"] > 0)
	check("status", r.Status().Status != httpapi.StatusOK)
	return views
}

func (r *resident) historyNodes(f httpapi.HistoryFilter) []httpapi.HistoryNode {
	c := r.adminClient()
	defer c.Close()
	nodes, err := c.History(r.world.t.Context(), f, func(httpapi.Delivery) error { return nil })
	r.world.must(err)
	return nodes
}
