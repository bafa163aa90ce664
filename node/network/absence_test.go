package network

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

// restartable is a network of members n1, n2 and so on, with a dead_after of two minutes. n2 runs collector c1.
type restartable struct {
	t     *testing.T
	files map[string]string
	nodes map[string]*testNode
}

func newRestartable(t *testing.T, size int) *restartable {
	t.Helper()
	f := &restartable{t: t, files: map[string]string{}, nodes: map[string]*testNode{}}
	var gossip []string
	for i := range size {
		gossip = append(gossip, fmt.Sprintf("127.0.202.%d:%d", i+1, membership.DefaultPort))
	}
	for i, g := range gossip {
		name, more := fmt.Sprint("n", i+1), ""
		if name == "n2" {
			more = "collectors: [ { cluster: c, id: c1, address: 127.0.202.2, spool: DIR/in } ]\n"
		}
		f.files[name] = memberFile(t, name, g, fmt.Sprintf("bootstrap_expect: %d, dead_after: 2m, join: [ %s ]", size, strings.Join(gossip, ", ")), more)
		f.start(name)
	}
	for name := range f.nodes {
		f.awaitReady(name)
	}
	time.Sleep(time.Second) // every node saves the names
	return f
}

func (f *restartable) awaitReady(name string) {
	f.t.Helper()
	eventually(f.t, name+" is ready", func() (bool, string) { st := f.nodes[name].Status(); return st.Ready && st.Leader != "", st.Reason })
}

func (f *restartable) start(name string) {
	f.nodes[name] = mustOpen(f.t, mustLoadFile(f.t, f.files[name]))
}

func (f *restartable) stop(names ...string) {
	f.t.Helper()
	for _, name := range names {
		if err := f.nodes[name].Close(); err != nil {
			f.t.Fatal(err)
		}
	}
}

// reset starts stopped nodes with empty data directories, and without their collectors.
func (f *restartable) reset(names ...string) {
	f.t.Helper()
	for _, name := range names {
		cfg := mustLoadFile(f.t, f.files[name])
		if err := os.RemoveAll(cfg.DataDir); err != nil {
			f.t.Fatal(err)
		}
		cfg.Collectors, cfg.Network.BootstrapExpect = nil, 0
		f.nodes[name] = mustOpen(f.t, cfg)
	}
}

// wantProblems compares the problems of a node with words such as "n2:absent:waiting", and returns the problems.
func (f *restartable) wantProblems(node string, want ...string) []MemberProblem {
	f.t.Helper()
	all, got := f.nodes[node].MemberProblems(), []string(nil)
	for _, p := range all {
		name, _, _ := strings.Cut(p.Name, " ")
		got = append(got, fmt.Sprintf("%s:%s:%s", name, p.Code, p.Status))
	}
	if !slices.Equal(got, want) {
		f.t.Fatalf("%s has the problems %v, want %v: %+v", node, got, want, all)
	}
	return all
}

func wantText(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			t.Errorf("%q lacks %q", got, part)
		}
	}
}

func TestStoppedMemberIsReportedAndKept(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newRestartable(t, 3)
		f.stop("n2")
		stopped := time.Now()
		time.Sleep(absenceGrace - 5*time.Second)
		f.wantProblems("n1")
		wantText(t, f.nodes["n1"].Loopback().AbsenceRemedy("c1").String(), "start n2")
		time.Sleep(15 * time.Second)
		for _, node := range []string{"n1", "n3"} {
			for _, p := range f.wantProblems(node, "n2:absent:waiting", ":redundancy:waiting") {
				wantText(t, p.Reason+p.Remedy, "since "+formatTime(p.Since), "start n2")
			}
		}

		f.stop("n1", "n3") // only their files remember the absence
		f.start("n1")
		f.start("n3")
		f.wantProblems("n1")
		time.Sleep(70 * time.Second)
		kept := f.wantProblems("n1", "n2:absent:stuck", ":redundancy:waiting")[0]
		wantText(t, kept.Reason+kept.Remedy, "its inboxes would miss files", "start n2", "`bucket-relay remove n2`")
		if kept.Since.Sub(stopped).Abs() > 2*time.Second {
			t.Errorf("absent since %v, want %v", kept.Since, stopped)
		}

		time.Sleep(70 * time.Second)
		health, _ := f.nodes["n1"].mustMember().Health(t.Context())
		if _, listed := f.nodes["n1"].now().Collector("c1"); !listed || health.Healthy || health.Voters != 3 {
			t.Fatalf("after dead_after, the inbox is listed: %v; health: %+v", listed, health)
		}
		wantText(t, health.Nodes[1].Reason, "no contact since")
		members, _ := f.nodes["n3"].Members()
		wantText(t, members.Members[1].Reason, "start n2")
		f.start("n2")
		f.awaitReady("n2")
		f.wantProblems("n1")
		if warnings := f.nodes["n2"].Status().Warnings; len(warnings) > 0 {
			t.Errorf("the kept member warns: %v", warnings)
		}
	})
}

func TestRemovedMemberSaysThatItMayHaveMissedFiles(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newRestartable(t, 3)
		f.stop("n2")
		time.Sleep(5 * time.Second)
		if err := f.nodes["n1"].mustMember().RemoveMember(t.Context(), "n2"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(absenceGrace + 5*time.Second)
		f.wantProblems("n1")
		f.start("n2")
		f.awaitReady("n2")
		wantText(t, strings.Join(f.nodes["n2"].Status().Warnings, "\n"), "inbox c1 was removed", "may have missed files")
	})
}

func TestSuccessorWithoutAnInboxLeavesItInTheTable(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newRestartable(t, 3)
		former := f.nodes["n2"].Status().NodeID
		f.stop("n2")
		f.reset("n2")
		time.Sleep(3 * time.Minute)
		f.wantProblems("n1", "n2:absent:waiting")
		c := f.nodes["n1"].census()
		c.now = c.now.Add(takeoverTime)
		p := c.problems()[0]
		wantText(t, p.Reason+p.Remedy+string(p.Status), "has not taken over c1", "`bucket-relay remove "+former+"`", "stuck")

		f.stop("n2") // it starts with the collector
		f.start("n2")
		time.Sleep(30 * time.Second)
		f.wantProblems("n1")
	})
}

func TestAdviceWithoutQuorumFollowsTheStates(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newRestartable(t, 3)
		advice := func() string {
			time.Sleep(10 * time.Second)
			err := f.nodes["n1"].PutCluster(t.Context(), "d", httpapi.ClusterSpec{Mode: fsm.ModeOne})
			remedy := f.nodes["n1"].Network.Status(new(httpapi.Status)).Remedy
			if !errors.Is(err, httpapi.ErrNoLeader) || !strings.HasSuffix(err.Error(), remedy) {
				t.Errorf("the error %q lacks the remedy %q", err, remedy)
			}
			return remedy
		}
		f.stop("n2", "n3")
		wantText(t, advice(), "start n2, n3; ")
		f.reset("n2")
		wantText(t, advice(), "start n3; ")
		if fault := f.nodes["n1"].Fault(); !fault.OK() {
			t.Errorf("stuck although n3 can return: %+v", fault)
		}
		f.stop("n1") // it forgets the names in gossip, and cannot replay its catalogue
		f.start("n1")
		f.reset("n3")
		command := "stop this node, run `bucket-relay recover --data-dir " + f.nodes["n1"].cfg.DataDir + " --yes`"
		time.Sleep(absenceGrace)
		wantText(t, advice(), command)
		fault := f.nodes["n1"].Fault()
		wantText(t, string(fault.Status)+fault.Remedy, string(spool.StatusStuck), command)
		for _, p := range f.wantProblems("n1", "n2:absent:stuck", "n3:absent:stuck", ":redundancy:waiting") {
			wantText(t, p.Remedy, command)
		}
		wantText(t, f.nodes["n1"].Loopback().AbsenceRemedy("c1").String(), command)
		wantText(t, f.nodes["n3"].census().redundancy().Remedy, "`bucket-relay status` on n1")
	})
}

func TestSurvivorsChooseTheNewestTable(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newRestartable(t, 5)
		f.stop("n1")
		time.Sleep(2 * time.Second)
		if err := f.nodes["n5"].PutCluster(t.Context(), "d", httpapi.ClusterSpec{Mode: fsm.ModeOne}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		f.stop("n2", "n3", "n4")
		f.start("n1")
		f.reset("n2", "n3", "n4")
		time.Sleep(40 * time.Second)
		wantText(t, f.nodes["n1"].Fault().Remedy, "needs `bucket-relay recover` on n5")
		wantText(t, f.nodes["n5"].Fault().Remedy, "stop this node, n1, run `bucket-relay recover")
	})
}
