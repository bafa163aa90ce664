package node

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestAnyMemberListsTheProblemsOfAllNodes(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		w.awaitOK(w.members...)
		leader := w.awaitLeader(w.members...)
		others := slices.DeleteFunc(slices.Clone(w.members), func(m *resident) bool { return m == leader })
		troubled, asked := others[0], others[1].adminClient()
		mustDrop(t, troubled.dir, "nowhere.txt", "x")
		nodetest.Eventually(t, "the list has the problem and the backlog of "+troubled.name, func() (bool, string) {
			list, err := asked.ProblemsOfAll(t.Context())
			w.must(err)
			hasProblem := slices.ContainsFunc(list.Problems, func(p httpapi.ListedProblem) bool { return p.Node == troubled.name })
			hasBacklog := slices.ContainsFunc(list.Nodes, func(n httpapi.SurveyedNode) bool { return n.Name == troubled.name && n.Backlog.Files == 1 })
			return hasProblem && hasBacklog && len(list.Nodes) == 3, fmt.Sprintf("%+v", list)
		})

		w.Isolate(troubled.name)
		began := time.Now()
		if _, err := asked.Health(t.Context()); err != nil || time.Since(began) > time.Second/2 {
			t.Errorf("the health took %s: %v", time.Since(began), err)
		}
		list, err := asked.ProblemsOfAll(t.Context())
		w.must(err)
		isSilent := slices.ContainsFunc(list.Nodes, func(n httpapi.SurveyedNode) bool { return n.Name == troubled.name && n.Error != "" })
		if !isSilent || list.Problems[0].Severity != spool.SeverityWarning || list.Problems[0].Name != troubled.name {
			t.Errorf("got %+v", list)
		}

		w.Heal()
		if _, err := w.addSite("shop").overview.ProblemsOfAll(t.Context()); !errors.Is(err, httpapi.ErrClientOnly) {
			t.Errorf("a site returns %v", err)
		}
	})
}
