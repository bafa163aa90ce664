package sending

import (
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

func isSenior(id fsm.CollectorID, _ time.Time) bool { return id != "new" }

func TestRemediesForTheCollectorOfAReplacedDevice(t *testing.T) {
	scopes := []string{"collect:prices"}
	table := fsm.Table{
		Grants:   []fsm.Grant{{Token: "new", Site: "shop", Scopes: scopes}, {Token: "old", Site: "shop", Scopes: scopes}},
		Revoked:  []string{"old"},
		Clusters: map[fsm.ClusterName]fsm.Cluster{"prices": {Collectors: []fsm.Collector{{ID: "other"}, {ID: "b", Token: "new"}}}},
	}
	q := delivery.QueueStatus{Name: "prices@a", Cluster: "prices", Collector: "a", NodeName: "shop~1", Token: "old"}
	if got := formerDeviceRemedy(q).String(); !strings.Contains(got, "sites rm shop~1`") {
		t.Errorf("before the removal: got %q", got)
	}
	if got := (stranded{q, table, isSenior}).remedy().String(); !strings.Contains(got, "queue move prices@a --to prices@b`") {
		t.Errorf("after the removal: got %q", got)
	}
	q.NodeName, q.Ordered = "shop", true
	if got := formerDeviceRemedy(q).String(); got != "" {
		t.Errorf("a device that has its name: got %q", got)
	}
	if got := (stranded{q, table, isSenior}).remedy().String(); !strings.Contains(got, "--to prices@b`") || !strings.Contains(got, "after any later files") {
		t.Errorf("an ordered queue: got %q", got)
	}
}

func TestRemedyForAWithdrawnRightNeedsOnlyTheSitesName(t *testing.T) {
	table := fsm.Table{Grants: []fsm.Grant{{Token: "t", Site: "shop", Scopes: []string{"send:sales"}}}}
	for name, want := range map[string]bool{"shop": true, "other": false, "": false} {
		got := stranded{delivery.QueueStatus{Name: "prices@a", Cluster: "prices", Collector: "a", NodeName: name}, table, isSenior}.remedy().String()
		if strings.Contains(got, "sites set shop --collect prices`") != want {
			t.Errorf("node %q: got %q", name, got)
		}
	}
}

func TestRemedyForARestoredRightIsToWait(t *testing.T) {
	table := fsm.Table{Grants: []fsm.Grant{{Token: "t", Site: "shop", Revision: 2, Scopes: []string{"collect:prices"}}}}
	got := stranded{delivery.QueueStatus{Name: "prices@a", Cluster: "prices", Collector: "a", Token: "t"}, table, isSenior}.remedy().String()
	if !strings.Contains(got, "until shop opens its inbox again") {
		t.Errorf("got %q", got)
	}
}

func TestStrandedQueueGetsOneStep(t *testing.T) {
	const keep = "`start a collector`"
	one, two := []fsm.Collector{{ID: "b"}}, []fsm.Collector{{ID: "b"}, {ID: "c"}}
	copies := outbox.Depth{Files: 2, Shared: 2}
	for name, c := range map[string]struct {
		mode   fsm.Mode
		others []fsm.Collector
		depth  outbox.Depth
		want   string
	}{
		"no collector":           {fsm.ModeAll, nil, copies, keep},
		"a draining collector":   {fsm.ModeAll, []fsm.Collector{{ID: "b", State: fsm.StateDraining}}, copies, keep},
		"a revoked collector":    {fsm.ModeAll, []fsm.Collector{{ID: "b", Token: "revoked"}}, copies, keep},
		"copies":                 {fsm.ModeAll, one, copies, "queue drop prices@a`"},
		"one file has no copy":   {fsm.ModeAll, one, outbox.Depth{Files: 2, Shared: 1}, "queue move prices@a --to prices@b`"},
		"an incomplete count":    {fsm.ModeAll, one, outbox.Depth{Files: 2, Shared: 2, AtLeast: true}, "--to prices@b`"},
		"several destinations":   {fsm.ModeAll, two, outbox.Depth{Files: 2}, "--to INBOX`"},
		"a later collector":      {fsm.ModeAll, []fsm.Collector{{ID: "new"}}, copies, "possible duplicates and move the files with `bucket-relay queue move prices@a --to prices@new`"},
		"shared files, mode one": {fsm.ModeOne, one, copies, "--to prices@b`"},
		"mode key":               {fsm.ModeKey, two, outbox.Depth{Files: 2}, "queue move prices@a`"},
	} {
		table := fsm.Table{
			Clusters: map[fsm.ClusterName]fsm.Cluster{"prices": {Mode: c.mode, Collectors: c.others}},
			Grants:   []fsm.Grant{{Token: "withdrawn", Site: "shop"}}, Revoked: []string{"revoked"},
		}
		for _, token := range []string{"", "revoked", "withdrawn"} {
			want := c.want
			if want == keep && token == "withdrawn" {
				want = "sites set shop --collect prices`"
			}
			q := delivery.QueueStatus{Name: "prices@a", Cluster: "prices", Collector: "a", Token: token, Depth: c.depth, Condition: spool.Stuck("", "gone", keep)}
			if got := (message.Place{Member: true}).Text(stranded{q, table, isSenior}.remedy()); !strings.HasSuffix(got, want) || strings.Count(got, "`") != 2 || !strings.Contains(got, token) {
				t.Errorf("%s, token %q: got %q, want only %q", name, token, got, want)
			}
		}
	}
}

func TestNextStepOfAStrandedQueueIsNoNewProblem(t *testing.T) {
	causeOf := func(queue, remedy string) string {
		return queueIssues([]delivery.QueueStatus{{
			Name: queue, State: delivery.StateGone, HasDirectory: true, Depth: outbox.Depth{Files: 1}, Condition: spool.Stuck("", "gone", remedy),
		}})[0].Cause
	}
	if a, b, other := causeOf("c@a", "start"), causeOf("c@a", "move"), causeOf("c@b", "start"); a != b || a == other {
		t.Errorf("the causes are %q and %q, and %q for another queue", a, b, other)
	}
}

func TestUnknownCollectorMayBelongToAnAdoptedSite(t *testing.T) {
	scopes := []string{"collect:prices"}
	table := fsm.Table{
		Grants:   []fsm.Grant{{Token: "t4", Site: "shop-4", Scopes: scopes}, {Token: "t5", Site: "shop-5", Scopes: scopes}},
		Clusters: map[fsm.ClusterName]fsm.Cluster{"prices": {Collectors: []fsm.Collector{{ID: "b", Token: "t4"}}}},
	}
	for node, want := range map[string]string{"": "may be for shop-5,", "hub-2": "queue move"} {
		q := delivery.QueueStatus{Cluster: "prices", Collector: "prices-819047c99577", NodeName: node, Depth: outbox.Depth{Files: 1}}
		if got := (stranded{q, table, isSenior}).remedy().String(); !strings.Contains(got, want) {
			t.Errorf("node %q: got %q, want %q", node, got, want)
		}
	}
}
