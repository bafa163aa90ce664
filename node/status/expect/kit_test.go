package expect

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/status/query"
	"github.com/bucket-relay/bucket-relay/spool"
)

var (
	nightly = config.Expectation{Name: "sales", Cluster: "sales", Match: "sales*.csv", From: []string{"shop-*"}, Window: []string{"22:00-06:00"}}
	steady  = config.Expectation{Name: "sales", Cluster: "sales", From: []string{"shop-*"}, Every: 15 * time.Minute}
)

// utc parses a time in 2026, such as "07-01 22:00".
func utc(text string) time.Time {
	at, err := time.Parse("2006-01-02 15:04", "2026-"+text)
	if err != nil {
		panic(err)
	}
	return at
}

// fakeMember has a history in memory.
type fakeMember struct {
	name     string
	records  []httpapi.Delivery
	node     httpapi.HistoryNode // the coverage of each first page
	failure  string
	settings *httpapi.SharedSettings // nil means the settings of the first member

	requests, served int
}

func (m *fakeMember) page(_ context.Context, f httpapi.HistoryFilter, after string) (page httpapi.HistoryPage, failure string) {
	if m.requests++; m.failure != "" {
		return page, m.failure
	}
	first, _ := strconv.Atoi(after)
	pattern, _ := spool.ParsePattern(f.Match)
	if page.Node = m.node; m.node.Since != nil && len(m.node.Gaps) == 0 && !m.node.Since.After(f.Since) {
		page.Node.Gap = ""
	}
	for i, d := range m.records[first:] {
		if len(page.Deliveries) == httpapi.MaxHistoryPage {
			page.Next = strconv.Itoa(first + i)
			break
		}
		if !d.Time.Before(f.Since) && d.Time.Before(f.Until) && (f.Cluster == "" || d.Cluster == f.Cluster) && pattern.Matches(d.Name) {
			page.Deliveries = append(page.Deliveries, d)
		}
	}
	m.served += len(page.Deliveries)
	return page, ""
}

// fakeNetwork has the members n1 and n2, and the sites shop-1, shop-2 and depot. n2 collects the cluster sales.
type fakeNetwork struct {
	t        *testing.T
	rule     config.Expectation
	table    fsm.Table
	sites    []httpapi.Site
	n1, n2   *fakeMember
	monitor  *Monitor // of n1
	removals map[string]time.Time
}

// simulate runs a test with a simulated clock, which starts at the given time.
func simulate(t *testing.T, rule config.Expectation, start string, test func(*fakeNetwork)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n := &fakeNetwork{t: t, rule: rule, n1: &fakeMember{name: "n1"}, n2: &fakeMember{name: "n2"}}
		n.collectAt("n2")
		for _, name := range []string{"depot", "shop-1", "shop-2"} {
			n.join(name)
		}
		n.monitor = n.newMonitor()
		n.skipTo(start)
		test(n)
	})
}

func (n *fakeNetwork) newMonitor() *Monitor {
	var m *Monitor
	removals := func(string) map[string]time.Time { return n.removals }
	m = New(Config{Name: "n1", Removals: removals, Table: func() fsm.Table { return n.table }, Members: func() (all []query.Member) {
		for _, one := range []*fakeMember{n.n1, n.n2} {
			all = append(all, query.Member{Name: one.name, NodeID: one.name, Page: one.page, Settings: func(context.Context) (httpapi.SharedSettings, string) {
				if one.settings == nil {
					return m.settings, one.failure
				}
				return *one.settings, one.failure
			}})
		}
		return all
	}})
	m.Configure([]config.Expectation{n.rule}, nil)
	return m
}

func (n *fakeNetwork) collectAt(node string) {
	n.table.Index, n.table.Clusters = 1, map[fsm.ClusterName]fsm.Cluster{"sales": {Collectors: []fsm.Collector{{Node: node}}}}
}

func (n *fakeNetwork) join(name string) {
	n.sites = append(n.sites, httpapi.Site{Name: name, NodeID: "id-" + name, Token: "token-" + name, Verified: !strings.Contains(name, "~"), FirstSeen: time.Now()})
}

func (n *fakeNetwork) skipTo(at string) { time.Sleep(time.Until(utc(at))) }

// deliver records a file from each sender that was picked up and arrives at the given time.
func (n *fakeNetwork) deliver(at string, senders ...string) {
	for _, sender := range senders {
		n.deliverOld(at, at, sender)
	}
}

func (n *fakeNetwork) deliverOld(pickedUp, at, sender string) {
	n.skipTo(at)
	id := spool.ID{Epoch: 1, Seq: 2 * uint64(utc(pickedUp).UnixMicro())}
	n.n2.records = append(n.n2.records, httpapi.Delivery{Time: time.Now(), Name: "sales.csv", Cluster: "sales", Sender: sender, ID: id.String()})
}

func (n *fakeNetwork) observe(m *Monitor) (httpapi.Status, []health.Issue) {
	m.Observe(n.t.Context(), n.sites)
	var st httpapi.Status
	issues := m.Report(&st, func(i health.Issue) health.Issue { return i })
	return st, issues
}

func summary(e httpapi.Expectation) string {
	text := strings.Join(append([]string{e.State}, e.Missing...), " ")
	if len(e.Unknown) > 0 {
		text += fmt.Sprintf(" ?%s", strings.Join(e.Unknown, " ?"))
	}
	return text
}

// wantRunning checks the result of the running monitor at a time, as in "missing shop-1 ?shop-2".
func (n *fakeNetwork) wantRunning(at, want string) httpapi.Expectation {
	n.t.Helper()
	n.skipTo(at)
	st, _ := n.observe(n.monitor)
	if got := st.Expectations[0]; summary(got) != want {
		n.t.Errorf("at %s: got %q (%s), want %q", at, summary(got), got.Reason, want)
	}
	return st.Expectations[0]
}

// want is like wantRunning, and also checks that a member that has just started reports the same.
func (n *fakeNetwork) want(at, want string) httpapi.Expectation {
	n.t.Helper()
	got := n.wantRunning(at, want)
	if st, _ := n.observe(n.newMonitor()); summary(st.Expectations[0]) != want || st.Expectations[0].Reason != got.Reason {
		n.t.Errorf("at %s: a new member reports %+v, but the running one %+v", at, st.Expectations[0], got)
	}
	return got
}

func (n *fakeNetwork) wantCondition(e httpapi.Expectation, status, reason string) {
	n.t.Helper()
	if e.Status != status || !strings.Contains(e.Reason+"; "+e.Remedy, reason) {
		n.t.Errorf("got %s: %s; %s\nwant %s: %s", e.Status, e.Reason, e.Remedy, status, reason)
	}
}
