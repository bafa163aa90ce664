package expect

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/status/query"
)

func TestLateFileEndsTheProblemButDoesNotSatisfyTheNextWindow(t *testing.T) {
	simulate(t, nightly, "07-01 00:00", func(n *fakeNetwork) {
		n.deliver("07-01 01:00", "shop-1", "shop-2")
		n.deliver("07-01 21:59", "shop-2") // before the window
		n.deliver("07-01 22:00", "id-shop-1", "depot")
		n.n2.records = append(n.n2.records, httpapi.Delivery{Time: time.Now(), Name: "stock.csv", Cluster: "sales", Sender: "shop-2"})
		n.want("07-02 05:59", "ok")
		n.wantCondition(n.want("07-02 06:00", "missing shop-2"), "stuck",
			"no file sales*.csv arrived in cluster sales for the window that closed at 2026-07-02 06:00 UTC from 1 of 2 senders (shop-2)")
		n.deliver("07-02 09:00", "shop-2")
		n.want("07-02 09:00", "ok")
		n.want("07-03 06:00", "missing shop-1 shop-2")
		if _, issues := n.observe(n.monitor); len(issues) != 1 || issues[0].Files != 2 || !issues[0].Deadline.Equal(utc("07-03 06:00")) {
			n.t.Errorf("got the issues %+v, want one for both sites", issues)
		}
	})
}

func TestFileThatArrivesInTheNextWindow(t *testing.T) {
	for _, c := range []struct {
		name, pickedUp string
		wasOnTime      bool // in the previous window
		want           string
	}{
		{"waited since its own window", "07-01 23:00", false, "missing shop-2"},
		{"waited behind a file that was on time", "07-01 23:00", true, "missing shop-2"},
		{"written late, and then waited", "07-02 09:00", false, "missing shop-2"},
		{"waited for a send window", "07-02 20:00", true, "ok"},
		{"the next regular file after a lost one", "07-02 22:10", false, "ok"},
	} {
		t.Run(c.name, func(t *testing.T) {
			simulate(t, nightly, "07-01 00:00", func(n *fakeNetwork) {
				if n.deliver("07-01 22:30", "shop-1"); c.wasOnTime {
					n.deliver("07-01 22:30", "shop-2")
				}
				n.deliverOld(c.pickedUp, "07-02 22:30", "shop-2")
				n.deliver("07-02 22:30", "shop-1")
				n.want("07-02 22:31", "ok")
				n.want("07-03 06:00", c.want)
			})
		})
	}
}

func TestRepeatedReceiptOfARetainedFileIsNoArrival(t *testing.T) {
	simulate(t, steady, "07-01 00:00", func(n *fakeNetwork) {
		n.deliver("07-01 00:01", "shop-1", "shop-2")
		n.deliverOld("07-01 00:01", "07-01 00:10", "shop-2")
		n.n2.records[len(n.n2.records)-1].Repeated = true
		n.deliver("07-01 00:10", "shop-1")
		n.want("07-01 00:20", "missing shop-2")
	})
}

func TestWindowFollowsDaylightSavingTime(t *testing.T) {
	berlin := nightly
	berlin.Window = []string{"22:00-06:00 Europe/Berlin"}
	simulate(t, berlin, "03-27 00:00", func(n *fakeNetwork) {
		n.deliver("03-27 22:00", "shop-1", "shop-2")
		n.deliver("03-29 03:58", "shop-1")
		n.want("03-29 03:59", "ok")
		n.wantCondition(n.want("03-29 04:00", "missing shop-2"), "stuck", "closed at 2026-03-29 06:00 CEST")

		n.deliver("10-23 22:00", "shop-1", "shop-2")
		n.want("10-25 04:00", "ok")
		n.deliver("10-25 04:59", "shop-1")
		n.wantCondition(n.want("10-25 05:00", "missing shop-2"), "stuck", "closed at 2026-10-25 06:00 CET")
	})
}

func TestSteadyStream(t *testing.T) {
	simulate(t, steady, "07-01 12:00", func(n *fakeNetwork) {
		n.deliver("07-01 12:00", "shop-1")
		n.deliver("07-01 12:05", "shop-2")
		n.want("07-01 12:15", "ok")
		n.wantCondition(n.want("07-01 12:16", "missing shop-1"), "stuck", "no file arrived in cluster sales in the last 15m from 1 of 2 senders (shop-1)")
		n.want("07-01 12:21", "missing shop-1 shop-2")
		if _, issues := n.observe(n.monitor); !issues[0].Deadline.Equal(utc("07-01 12:20")) {
			n.t.Errorf("the deadline is %s, want that of shop-2", issues[0].Deadline)
		}
		n.deliver("07-01 15:00", "shop-1")
		n.want("07-01 15:00", "missing shop-2")
	})
}

func TestAnySenderSatisfiesAnEntryWithoutFrom(t *testing.T) {
	anyone := nightly
	anyone.From = nil
	simulate(t, anyone, "07-01 12:00", func(n *fakeNetwork) {
		n.n1.node = httpapi.HistoryNode{FromStart: true, Since: new(time.Now())}
		n.n2.node = n.n1.node
		n.want("07-01 12:00", "ok") // the network is newer than the last window
		n.want("07-02 06:00", "missing *")
		n.deliver("07-02 23:00", "")
		n.want("07-03 06:00", "ok")
	})
}

func TestWhichSendersMustDeliver(t *testing.T) {
	rule := nightly
	rule.From = []string{"shop-*", "n?", "n1"}
	simulate(t, rule, "07-01 23:00", func(n *fakeNetwork) {
		n.join("shop-1~replaced")
		n.sites[3].FirstSeen = time.Time{}
		n.join("shop-3") // during the window
		n.sites[2].Revoked = true
		n.want("07-02 06:00", "missing n1 shop-1")
		n.want("07-03 06:00", "missing n1 shop-1 shop-3")
	})
	simulate(t, steady, "07-01 12:00", func(n *fakeNetwork) {
		n.sites = nil
		n.wantCondition(n.want("07-01 12:00", "unknown"), "waiting", "no site matches shop-*")
		n.join("shop-3")
		n.want("07-01 12:14", "ok")
		n.want("07-01 12:16", "missing shop-3")
	})
}

func TestIncompleteHistoryCannotTell(t *testing.T) {
	gap := func(until string) httpapi.HistoryNode {
		return httpapi.HistoryNode{Gap: "may lack records", Gaps: []httpapi.HistoryGap{{Until: new(utc(until))}}}
	}
	for _, c := range []struct {
		name         string
		change       func(*fakeNetwork)
		want, reason string
	}{
		{"gap", func(n *fakeNetwork) { n.n2.node = gap("07-02 01:00") }, "unknown ?shop-2", "cannot tell whether a file sales*.csv arrived"},
		{"gap before the window", func(n *fakeNetwork) { n.n2.node = gap("07-01 21:00") }, "missing shop-2", ""},
		{"gap at a member without the inbox", func(n *fakeNetwork) { n.n1.node = gap("07-02 01:00") }, "missing shop-2", ""},
		{"member without the inbox is down", func(n *fakeNetwork) { n.n1.failure = "is down" }, "missing shop-2", ""},
		{"inbox has moved", func(n *fakeNetwork) { n.collectAt("n1") }, "missing shop-2", ""},
		{"short history", func(n *fakeNetwork) {
			n.n2.node = httpapi.HistoryNode{Gap: "has history only since 22:30", Since: new(utc("07-01 22:30"))}
		}, "unknown ?shop-2", "n2 has history only since"},
		{"new disk", func(n *fakeNetwork) {
			n.n2.node = httpapi.HistoryNode{FromStart: true, Since: new(utc("07-01 22:30"))}
		}, "unknown ?shop-2", "history only since 2026-07-01 22:30"},
		{"inbox on a site", func(n *fakeNetwork) { n.collectAt("id-depot") }, "unknown ?shop-2", "not on a member"},
		{"no inbox", func(n *fakeNetwork) { n.table.Clusters = nil }, "missing shop-2", "cluster sales has no inbox"},
	} {
		t.Run(c.name, func(t *testing.T) {
			simulate(t, nightly, "07-01 12:00", func(n *fakeNetwork) {
				n.deliver("07-01 23:00", "shop-1")
				c.change(n)
				n.wantCondition(n.want("07-02 06:00", c.want), "stuck", c.reason)
				n.deliver("07-02 07:00", "shop-2")
				if n.table.Clusters["sales"].Collectors == nil || n.table.Clusters["sales"].Collectors[0].Node == "n2" {
					n.want("07-02 07:00", "ok")
				}
			})
		})
	}
}

func TestUnreadableMember(t *testing.T) {
	simulate(t, nightly, "07-01 12:00", func(n *fakeNetwork) {
		n.deliver("07-01 23:00", "shop-1")
		n.n2.failure = "did not respond in time"
		n.wantCondition(n.want("07-02 06:00", "unknown ?shop-1 ?shop-2"), "waiting", "n2 did not respond in time")
		n.wantCondition(n.want("07-02 06:02", "unknown ?shop-1 ?shop-2"), "stuck", "start or repair n2")
		n.n2.failure, n.n2.node.Gap = "", "keeps no history"
		n.wantCondition(n.want("07-02 06:03", "unknown ?shop-2"), "stuck", "n2 keeps no history")
		n.n2.node.Gap = ""
		n.want("07-02 06:04", "missing shop-2")
		n.n2.failure = "is down"
		n.wantRunning("07-02 06:05", "missing shop-2") // what was read stays true
	})
	simulate(t, steady, "07-01 12:00", func(n *fakeNetwork) {
		n.deliver("07-01 12:00", "shop-1")
		n.want("07-01 12:01", "missing shop-2")
		n.n2.failure = "is down"
		n.wantRunning("07-01 12:16", "missing shop-2 ?shop-1")
		n.wantRunning("07-01 18:00", "missing shop-2 ?shop-1")
	})
}

func TestHistoryIsReadOnceAndOnlyWhileAFileIsOverdue(t *testing.T) {
	simulate(t, nightly, "07-01 12:00", func(n *fakeNetwork) {
		const sites, files = 1000, 20
		n.sites = nil
		for i := range sites {
			n.join(fmt.Sprint("shop-", i))
		}
		for range files {
			for _, site := range n.sites[30:] {
				n.deliver("07-01 23:00", site.Name)
			}
		}
		var st httpapi.Status
		for minute := range 10 {
			n.skipTo(fmt.Sprintf("07-02 06:%02d", minute))
			st, _ = n.observe(n.monitor)
		}
		if want := len(n.n2.records); n.n2.served != want || n.n1.requests != 1 {
			n.t.Errorf("n2 served %d of %d records, and n1 got %d requests", n.n2.served, want, n.n1.requests)
		}
		if e := st.Expectations[0]; len(e.Missing) != 30 || !strings.HasSuffix(e.Reason, "shop-18, shop-19 and 10 more)") {
			n.t.Errorf("got %+v", e)
		}
		for _, site := range n.sites[:30] {
			n.deliver("07-02 07:00", site.Name)
		}
		n.wantRunning("07-02 07:00", "ok")
		n.monitor.Configure([]config.Expectation{nightly}, nil) // a reload without a change
		before := n.n2.requests
		if n.wantRunning("07-03 05:00", "ok"); n.n2.requests != before {
			n.t.Error("the history was read although no file was overdue")
		}
	})
}

func TestAllEntriesShareOneReading(t *testing.T) {
	for _, rule := range []config.Expectation{nightly, {Cluster: "sales", From: []string{"shop-1"}, Every: 8 * time.Hour}} {
		simulate(t, rule, "07-01 23:00", func(n *fakeNetwork) {
			var rules []config.Expectation
			for i := range 100 {
				rule.Name, rule.From = fmt.Sprint(i), []string{"shop-1"}
				rule.Cluster, rule.Match = fmt.Sprint("c", i%10), fmt.Sprintf("%d.*", i/10)
				rules, n.table.Clusters[fsm.ClusterName(rule.Cluster)] = append(rules, rule), n.table.Clusters["sales"]
				if i != 42 {
					n.n2.records = append(n.n2.records, httpapi.Delivery{Time: time.Now(), Name: "x", PublishedAs: fmt.Sprint(i/10, ".csv"), Cluster: rule.Cluster, Sender: "shop-1"})
				}
			}
			n.sites[1].FirstSeen = time.Time{}
			n.monitor.Configure(rules, nil)
			n.skipTo("07-02 06:00")
			_, issues := n.observe(n.monitor)
			if len(issues) != 1 || issues[0].Name != "42" || n.n1.requests != 1 || n.n2.requests != 1 {
				n.t.Errorf("%d and %d requests found %+v", n.n1.requests, n.n2.requests, issues)
			}
		})
	}
}

func TestStreamsThatExpireAtDifferentTimesShareTheirReadings(t *testing.T) {
	simulate(t, steady, "07-01 00:00", func(n *fakeNetwork) {
		var rules []config.Expectation
		for i := range 60 {
			rules = append(rules, config.Expectation{Name: fmt.Sprint(i), Cluster: "sales", Match: fmt.Sprint(i), Every: 2 * time.Hour})
		}
		n.monitor.Configure(rules, nil)
		for minute := range 6 * 60 { // each entry gets one file an hour
			n.skipTo(fmt.Sprintf("07-01 %02d:%02d", minute/60, minute%60))
			n.n2.records = append(n.n2.records, httpapi.Delivery{Time: time.Now(), Name: fmt.Sprint(minute % 60), Cluster: "sales"})
			if minute < 60 {
				continue
			}
			if _, issues := n.observe(n.monitor); len(issues) > 0 {
				n.t.Fatalf("got %+v", issues)
			}
		}
		if n.n2.requests > 6 {
			n.t.Errorf("the history was read %d times in 5 hours", n.n2.requests)
		}
	})
}

func TestEntryIsNotOKBeforeItIsEvaluated(t *testing.T) {
	simulate(t, steady, "07-01 12:00", func(n *fakeNetwork) {
		n.table.Index, n.monitor = 0, n.newMonitor()
		n.wantCondition(n.wantRunning("07-01 12:09", "pending"), "waiting", "not checked yet")
		_, pending := n.observe(n.monitor)
		n.wantCondition(n.wantRunning("07-01 12:10", "pending"), "stuck", "has not joined its network")
		n.table.Index = 1
		if _, missing := n.observe(n.monitor); len(pending) != 1 || len(missing) != 1 || pending[0].Cause != missing[0].Cause {
			n.t.Errorf("a webhook would take the change from %+v to %+v for a recovery", missing, pending)
		}
		n.deliver("07-01 12:11", "shop-1", "shop-2")
		n.wantRunning("07-01 12:11", "ok")
		changed := steady
		changed.Match, n.table.Index = "stock*", 0
		n.monitor.Configure([]config.Expectation{changed}, nil)
		n.wantCondition(n.wantRunning("07-01 12:11", "pending"), "waiting", "not checked yet")
	})
}

func TestNothingIsEvaluatedWithoutTheSettings(t *testing.T) {
	New(Config{
		Table:   func() fsm.Table { t.Error("the table was read"); return fsm.Table{} },
		Members: func() []query.Member { return []query.Member{{}} },
	}).Observe(t.Context(), nil)
}

func TestReloadKeepsAProblemUntilTheNewEntryIsEvaluated(t *testing.T) {
	simulate(t, nightly, "07-01 12:00", func(n *fakeNetwork) {
		n.want("07-01 12:00", "missing shop-1 shop-2")
		changed := nightly
		changed.From = []string{"shop-2"}
		n.monitor.Configure([]config.Expectation{changed}, nil)
		n.table.Index = 0
		n.wantRunning("07-01 12:01", "missing shop-1 shop-2")
		n.table.Index = 1
		n.wantRunning("07-01 12:02", "missing shop-2")
		n.monitor.Configure(nil, nil)
		if st, issues := n.observe(n.monitor); len(st.Expectations)+len(issues) > 0 {
			n.t.Errorf("got %+v and %+v", st.Expectations, issues)
		}
	})
}

func TestMembersWithDifferentSettings(t *testing.T) {
	simulate(t, steady, "07-01 12:00", func(n *fakeNetwork) {
		n.sites = n.sites[:1]
		n.join("shop-new")
		hooks := []config.Webhook{{URL: "https://chat.example.com/SECRET"}, {URL: "https://other.example.com/"}}
		want := func(at, warning string, severities ...string) {
			n.t.Helper()
			n.skipTo(at)
			_, issues := n.observe(n.monitor)
			var got []string
			var text string
			for _, issue := range issues {
				got, text = append(got, string(issue.Severity())), text+issue.Reason+issue.Remedy
			}
			if fmt.Sprint(got) != fmt.Sprint(severities) || !strings.HasPrefix(text, warning) || warning == "" && text != "" || strings.Contains(text, "SECRET") {
				n.t.Errorf("at %s: got %q and %+v", at, text, issues)
			}
		}
		n.monitor.Configure([]config.Expectation{steady}, hooks)
		n.n2.settings = new(checksums([]config.Expectation{steady}, []config.Webhook{hooks[1], {URL: hooks[0].URL, URLFile: "/etc/hook"}}))
		want("07-01 12:00", "")
		n.n2.settings = new(checksums([]config.Expectation{nightly}, hooks))
		want("07-01 12:01", "the setting expect differs between n1 and n2", "notice")
		want("07-01 12:11", "the setting expect differs between n1 and n2", "critical")
		n.n2.settings = new(checksums([]config.Expectation{steady}, hooks[:1]))
		want("07-01 12:12", "the setting notify differs between n1 and n2", "notice")

		n.n2.settings = nil
		n.monitor.Configure(nil, hooks)
		want("07-01 12:14", "")
		n.n2.settings = &httpapi.SharedSettings{}
		want("07-01 12:15", "the setting notify differs between n1 and n2", "advice")
		if body, err := json.Marshal(n.monitor.settings); err != nil || len(body) > len(`{"notify":"0123","webhooks":2}`) {
			n.t.Errorf("the checksum %s could confirm a guessed URL: %v", body, err)
		}
	})
}

func TestAlarmsOfOneMemberAreReportedWithTheCure(t *testing.T) {
	simulate(t, steady, "07-01 12:00", func(n *fakeNetwork) {
		rules := []config.Expectation{{Name: "sales", Cluster: "sales", From: []string{"shop-*"}, Every: 15 * time.Minute}}
		n.monitor.Configure(nil, nil)
		n.n2.settings = new(checksums(rules, []config.Webhook{{URL: "https://chat.example.com/SECRET"}}))
		_, issues := n.observe(n.monitor)
		var text string
		for _, issue := range issues {
			text += issue.Reason + "; " + issue.Remedy + "\n"
		}
		for _, want := range []string{"would end with the loss of n2; on n1, run", "add --expect 'sales,every=15m,from=shop-*'", "add --notify URL"} {
			if !strings.Contains(text, want) || strings.Contains(text, "SECRET") {
				n.t.Errorf("want %q in %q", want, text)
			}
		}
		shared := []memberSettings{{"n1", httpapi.SharedSettings{}}, {"n2", *n.n2.settings}, {"n3", *n.n2.settings}}
		if got := expectDependence(shared).member + webhookDependence(shared).member; got != "" {
			n.t.Errorf("alarms of two members depend on %s", got)
		}
	})
}

func TestWebhookOfOneMemberIsFoundBesideSharedWebhooks(t *testing.T) {
	hooks := []config.Webhook{{URL: "https://a.example.com"}, {URL: "https://b.example.com"}}
	got := webhookDependence([]memberSettings{{"n1", checksums(nil, hooks[:1])}, {"n2", checksums(nil, hooks)}})
	if got.member != "n2" || !strings.Contains(got.cure.String(), "each webhook of n2") {
		t.Errorf("got %+v", got)
	}
}

func TestOnlyMemberIsAdvisedIfItHasAlarms(t *testing.T) {
	var c comparison
	if issues := c.differences("n1", nil, time.Now()); len(issues) > 0 {
		t.Errorf("without alarms: %+v", issues)
	}
	c.own = checksums(nil, []config.Webhook{{URL: "https://a.example.com"}})
	if issues := c.differences("n1", nil, time.Now()); len(issues) != 1 || !strings.Contains(issues[0].Remedy, "--member") {
		t.Errorf("with a webhook: %+v", issues)
	}
}
