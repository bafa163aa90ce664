package chain

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// network returns a table with the given clusters. The collector of each has the id CLUSTER-inbox.
func network(clusters ...string) Network {
	n := Network{Table: httpapi.Clusters{Clusters: map[string]httpapi.Cluster{}}}
	for _, name := range clusters {
		n.Table.Clusters[name] = httpapi.Cluster{Collectors: []httpapi.ClusterCollector{{ID: name + "-inbox"}}}
	}
	return n
}

// worker returns a member whose one slot runs a job, while further jobs wait there.
func worker(host, from, to string, waiting int) Node {
	work := &httpapi.Work{Outbox: "results", Program: from + ".sh", Files: 1 + waiting, Running: 1, Slots: 1}
	return Node{Name: host, Spools: []httpapi.Spool{
		{Name: from + "-inbox", Work: work},
		{Name: "results", Kind: httpapi.KindOutbox, Clusters: []string{to}},
	}}
}

// shop returns a site that was not asked, with its last report.
func shop(name string, jobs httpapi.Stage, failedAt map[string]int) Node {
	return Node{Name: name, Site: &httpapi.Site{Name: name, Stages: []httpapi.Stage{jobs}, FailedAt: failedAt}}
}

func names(list httpapi.StageList, selects func(httpapi.StageJobs) bool) (selected []string) {
	for _, s := range list.Stages {
		if selects(s) {
			selected = append(selected, s.Name)
		}
	}
	return selected
}

func TestStagesFollowTheirChains(t *testing.T) {
	t.Parallel()
	n := network("z", "m", "a", "archive", "films", "mp4")
	n.Nodes = []Node{worker("n1", "a", "archive", 0), worker("n1", "m", "a", 0), worker("n2", "z", "m", 0), worker("n2", "films", "mp4", 0)}
	got := names(n.Stages(), func(httpapi.StageJobs) bool { return true })
	if want := []string{"films", "z", "m", "a"}; !slices.Equal(got, want) {
		t.Errorf("the stages are %v, want %v", got, want)
	}
}

func TestSlowestStageIsTheLastWithABacklog(t *testing.T) {
	t.Parallel()
	n := network("a", "b", "c", "alone")
	n.Nodes = []Node{
		worker("n1", "a", "b", 5), worker("n1", "b", "c", 5), worker("n1", "c", "", 0), worker("n1", "alone", "", 50),
		shop("shop", httpapi.Stage{Cluster: "a", Unfinished: 1000}, nil),
	}
	if got := names(n.Stages(), func(s httpapi.StageJobs) bool { return s.IsSlowest }); !slices.Equal(got, []string{"b"}) {
		t.Errorf("the slowest stages are %v", got)
	}
}

func TestFailedJobCountsOnceAtTheStageOfItsFailure(t *testing.T) {
	t.Parallel()
	n := network("a", "b")
	first := worker("n1", "a", "b", 0)
	first.Spools[1].FailedAt = map[string]int{"b": 8} // the results of the shops' jobs, and one from curl
	n.Nodes = []Node{
		first, worker("n2", "b", "", 0),
		shop("small", httpapi.Stage{Cluster: "a", Failed: 3}, map[string]int{"a": 1, "b": 2}),
		shop("large", httpapi.Stage{Cluster: "a", Failed: 5}, map[string]int{"b": 5}),
		shop("old", httpapi.Stage{Cluster: "a", Failed: 4}, nil),
	}
	stages := n.Stages().Stages
	if stages[0].Failed != 5 || stages[1].Failed != 8 {
		t.Errorf("%d and %d jobs have failed", stages[0].Failed, stages[1].Failed)
	}
	want := []httpapi.FailedJobs{{Node: "large", IsSite: true, Jobs: 5}, {Node: "small", IsSite: true, Jobs: 2}, {Node: "n1", Jobs: 1}}
	if got := stages[1].FailedFrom; !reflect.DeepEqual(got, want) {
		t.Errorf("the senders are %+v", got)
	}
}

func TestDeliveredJobDoesNotWaitAtItsSender(t *testing.T) {
	t.Parallel()
	n := network("a")
	outbox := httpapi.Spool{
		Stages:  []httpapi.Stage{{Cluster: "a", Unfinished: 10}},
		Targets: []httpapi.Target{{Cluster: "a", Retained: httpapi.Retained{Files: 7}}}, // four of them are at later stages
	}
	n.Nodes = []Node{worker("n1", "a", "", 2), {Name: "n2", Spools: []httpapi.Spool{outbox}}}
	if s := n.Stages().Stages[0]; s.Waiting != 5 || s.Running != 1 {
		t.Errorf("%d jobs wait, and %d run", s.Waiting, s.Running)
	}
}

func TestGapsOfAFleetAreBounded(t *testing.T) {
	t.Parallel()
	n := network("a")
	n.Nodes = []Node{worker("n1", "a", "", 0)}
	for i := range 1000 {
		silent := shop(fmt.Sprint("shop-", i), httpapi.Stage{Cluster: "a", Unfinished: 2}, nil)
		silent.Gap = "is silent"
		n.Nodes = append(n.Nodes, silent)
	}
	list := n.Stages()
	if len(list.Gaps) != httpapi.MaxStageGaps || list.MoreGaps != 980 || list.Stages[0].Waiting != 2000 {
		t.Errorf("%d gaps, %d more, and %d waiting jobs", len(list.Gaps), list.MoreGaps, list.Stages[0].Waiting)
	}
}
