package notify

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/internal/display"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

func namesOfShop() httpapi.CollectorNames {
	table := httpapi.Clusters{Clusters: map[string]httpapi.Cluster{"prices": {Collectors: []httpapi.ClusterCollector{{ID: "p-1", Node: "id"}}}}}
	return table.CollectorNames(map[string]string{"id": "shop-4"})
}

// stuckQueue returns an issue whose cause is its remedy, as in version 0.5.0.
func stuckQueue[M message.Source](remedy M) health.Issue {
	c := spool.Stuck(spool.CodeStranded, message.Format("%s is gone", message.Collector("p-1", "")), remedy)
	return health.Issue{Subject: health.Subject{Kind: health.KindQueue, Name: "prices@p-1"}, Condition: c, Cause: c.Remedy}
}

func TestNamesChangeTheTextButNotTheID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		plain, named := newFixture(t), newFixture(t)
		named.with(func() { named.snapshot.View = display.Viewer{Names: namesOfShop}.View() })
		drop := message.Format("run %s", message.Run("queue drop", message.Queue("prices@p-1")))
		plain.set(stuckQueue(drop))
		named.set(stuckQueue(drop))
		want, got := plain.after(time.Minute)[0].Events[0], named.after(time.Minute)[0]
		if e := got.Events[0]; e.ID != want.ID || e.Name != "prices@p-1" || e.CollectorName != "prices on shop-4" {
			t.Errorf("got %+v, and without names %+v", e, want)
		}
		if !strings.Contains(got.Text, "STUCK queue prices on shop-4: inbox prices on shop-4 is gone\n  remedy: run 'bucket-relay queue drop prices@shop-4'") {
			t.Errorf("got %q", got.Text)
		}
	})
}

func TestUpgradeThatAddsNamesKeepsTheProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.set(stuckQueue("start it"))
		f.expect(time.Minute, "stuck prices@p-1")
		f.stop()
		f.with(func() { f.snapshot.View = display.Viewer{Names: namesOfShop}.View() })
		f.set(stuckQueue("start it again"))
		f.start()
		f.expect(time.Hour)
	})
}

func TestRecoveryHasANameThatTheProblemLacked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.set(stuckQueue("adopt the site"))
		problem := f.after(time.Minute)[0].Events[0]
		f.with(func() { f.snapshot.View = display.Viewer{Names: namesOfShop}.View() })
		f.set()
		got := f.after(time.Hour)[0]
		if e := got.Events[0]; e.ID != problem.ID || e.Name != problem.Name || !strings.Contains(got.Text, "RECOVERED queue prices on shop-4") || strings.Contains(got.Text, "p-1") {
			t.Errorf("got %+v after %+v", got, problem)
		}
	})
}

func TestUpgradeKeepsTheProblemOfAQueueThatHasForgottenItsNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, before := newFixture(t), stuckQueue("start it")
		before.SetReason("collector p-1 on shop-4 is gone")
		f.set(before)
		f.expect(time.Minute, "stuck prices@p-1")
		f.stop()
		f.set(stuckQueue("move the files"))
		f.start()
		f.expect(time.Hour)
	})
}

func TestUpgradeKeepsTheProblemOfUnclaimedFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, outbox := newFixture(t), health.Subject{Kind: health.KindOutbox, Name: "out"}
		f.set(outbox.Issue("no rule matches", spool.Stuck("", "no rule matches (example file: a)", "add a rule")))
		f.expect(time.Minute, "stuck out")
		f.stop()
		f.set(outbox.Issue("unclaimed unrouted", spool.Stuck(spool.CodeUnclaimed, "no rule matches (example file: b)", "add a rule")))
		f.start()
		f.expect(time.Hour)
	})
}

func TestUpgradeKeepsTheProblemOfAQueueWhoseReasonHasChanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, before := newFixture(t), stuckQueue("start it")
		before.Condition = spool.Stuck("", "file a cannot be read", "start it")
		f.set(before)
		f.expect(time.Minute, "stuck prices@p-1")
		f.stop()
		f.set(stuckQueue("move the files"))
		f.start()
		f.expect(time.Hour)
	})
}

func TestProblemsOfASiteWithOneCodeHaveDistinctCauses(t *testing.T) {
	cause := func(id, wording string) string {
		c := health.Subject{Kind: health.KindOutbox, Name: "out"}.Issue(id, spool.Stuck(spool.CodeDisk, wording, wording)).ForNode().At(message.Place{Node: "shop"})
		report := httpapi.SiteReport{SiteState: httpapi.SiteState{Code: c.Code, Detail: c.Detail}}.Bounded()
		return Event{Code: report.Code, Detail: report.Detail}.siteCause()
	}
	if stall := cause("stall", "a"); stall == cause("claim", "a") || stall != cause("stall", "b") {
		t.Errorf("got %q, %q for another issue and %q for another wording", stall, cause("claim", "a"), cause("stall", "b"))
	}
}
