package status

import (
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/internal/display"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/node/receiving"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

func TestEmptyClusterNamesItsRemoval(t *testing.T) {
	if c := availability("replies", httpapi.Cluster{}, nil, nil); !strings.Contains(c.Remedy, "clusters rm replies") {
		t.Errorf("the remedy is %q", c.Remedy)
	}
}

func TestFullInboxIsNoNetworkFault(t *testing.T) {
	cluster := httpapi.Cluster{Collectors: []httpapi.ClusterCollector{
		{ID: "a", Alive: true, State: fsm.StateActive},
		{ID: "b", Alive: true, State: fsm.StateActive},
	}}
	full := collectorFailure{isFull: true, remedy: message.Of("free space")}
	for _, tc := range []struct {
		failing        map[string]collectorFailure
		reason, remedy string
	}{
		{map[string]collectorFailure{"a": full, "b": full}, "no inbox with enough free space", "free space"},
		{map[string]collectorFailure{"a": full}, "1 of the 2 inboxes of cluster c have enough free space", "free space"},
		{map[string]collectorFailure{"a": full, "b": {}}, "2 of the 2 inboxes of cluster c are full or unreachable", "free space"},
		{map[string]collectorFailure{"a": {}}, "1 of the 2 inboxes of cluster c can be reached", "network path"},
	} {
		c := availability("c", cluster, tc.failing, func(fsm.CollectorID) message.Text { return nil })
		if c.Code != spool.CodeUnavailable || !strings.Contains(c.Reason, tc.reason) || !strings.Contains(c.Remedy, tc.remedy) {
			t.Errorf("got %+v, want %q and %q", c, tc.reason, tc.remedy)
		}
	}
}

func TestLastingNetworkConditionsBecomeStuck(t *testing.T) {
	t.Parallel()
	conflict := network.Registration{ID: "c1", Condition: spool.Waiting("", "not registered: the id belongs to another node", "")}
	for name, c := range map[string]struct {
		isClient bool
		describe func(*Reporter) health.Issue
		later    spool.Status
	}{
		"member without a leader": {false, func(r *Reporter) health.Issue { return r.networkIssue(r.node, spool.Waiting("", "no leader", "")) }, spool.StatusStuck},
		"client that is offline":  {true, func(r *Reporter) health.Issue { return r.networkIssue(r.node, spool.Waiting("", "timeout", "")) }, spool.StatusWaiting},
		"rejected registration":   {false, func(r *Reporter) health.Issue { return r.registrationIssue(conflict, true) }, spool.StatusStuck},
		"registration offline":    {false, func(r *Reporter) health.Issue { return r.registrationIssue(conflict, false) }, spool.StatusWaiting},
	} {
		r := NewReporter(Config{IsClient: c.isClient, Inboxes: &receiving.Inboxes{}})
		first := c.describe(r)
		r.sampler.latest.Store(&Snapshot{Problems: advance(nil, time.Now().Add(-settleTime), []health.Issue{first})})
		later := c.describe(r)
		if first.Status != spool.StatusWaiting || later.Status != c.later || later.Status == spool.StatusStuck && later.Remedy == remedyPeers.String() {
			t.Errorf("%s: first %+v, later %+v", name, first, later)
		}
	}
}

func TestRegistrationKeepsItsOwnRemedy(t *testing.T) {
	t.Parallel()
	r := NewReporter(Config{IsClient: true, Inboxes: &receiving.Inboxes{}})
	for remedy, want := range map[string]string{"check the link": "check the link", "": "id, cluster and port"} {
		reg := network.Registration{ID: "c1", Condition: spool.Waiting("", "not registered", remedy)}
		if got := r.registrationIssue(reg, true).Remedy; !strings.Contains(got, want) {
			t.Errorf("the remedy is %q, want %q in it", got, want)
		}
	}
}

func TestCollectorHasItsNameBeforeItIsRegistered(t *testing.T) {
	t.Parallel()
	r := NewReporter(Config{Name: "n1", Inboxes: &receiving.Inboxes{}})
	for id, want := range map[fsm.CollectorID]string{"work-38954a9f7e4c": "inbox work on n1: waits", "chosen": "inbox chosen: waits"} {
		reg := network.Registration{ID: id, Cluster: "work", Condition: spool.Waiting("", "waits", "")}
		if got := r.registrationIssue(reg, false).At(message.Place{}).Reason; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestProblemNamesAWorkerByItsHost(t *testing.T) {
	t.Parallel()
	sites := []httpapi.Site{{Name: "shop"}, {Name: "farm-1", WorkerOf: "farm", Host: "pc7"}}
	viewer := display.Viewer{Names: func() httpapi.CollectorNames { return httpapi.CollectorNames{}.WithSystemsOf(sites) }}
	r := NewReporter(Config{Inboxes: &receiving.Inboxes{}})
	for name, want := range map[string]string{"shop": "site shop: full", "farm-1": "worker farm-1 on pc7: full"} {
		issue := health.Subject{Kind: health.KindSite, Name: name}.Issue("cause", spool.Waiting("", "full", ""))
		if got := r.listed(&Snapshot{View: viewer.View()}, issue).Summary(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
