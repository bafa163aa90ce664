package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/status"
	"github.com/bucket-relay/bucket-relay/node/status/notify"
)

// Three members and three sites run in this process. The last window has closed an hour ago.
func TestMissingFileIsReportedAcrossALeaderChange(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		var received nodetest.Log
		hook := simnet.Serve(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			var m notify.Message
			if json.NewDecoder(r.Body).Decode(&m) == nil {
				fmt.Fprintln(&received, m.Text)
			}
		}))
		const host = "127.0.0.1"
		longAgo := time.Now().UTC().AddDate(0, 0, -3)
		open := func(name, settings string) (*Node, string) {
			dir := t.TempDir()
			for _, sub := range []string{"in", "out", "data/history"} {
				if err := os.MkdirAll(filepath.Join(dir, sub), 0o750); err != nil {
					t.Fatal(err)
				}
			}
			nodetest.MustWrite(t, filepath.Join(dir, "data", "history", "00000001.log"), "{\"history\":1}\n# since "+longAgo.Format("2006-01-02T15:04:05.000000Z")+"\n")
			nodetest.MustWrite(t, filepath.Join(dir, "relay.yaml"), fmt.Sprintf("name: %s\ndata_dir: data\nhttp: %s:0\n%s\n", name, host, settings))
			return mustOpen(t, mustLoadFile(t, filepath.Join(dir, "relay.yaml"))), dir
		}
		var members []*Node
		var inbox string
		seed := nodetest.FreePort(t)
		for i, port := range []int{seed, 0, 0} {
			settings := fmt.Sprintf("raft: %[1]s:0\ngossip: %[1]s:%[2]d\nnetwork: { bootstrap_expect: 3, join: [ '%[1]s:%[3]d' ] }\nnotify: [ { url: %[4]s } ]", host, port, seed, hook.URL)
			if i == 0 {
				settings += fmt.Sprintf("\ncollectors: [ { cluster: sales, spool: in, port: %d } ]", nodetest.FreePort(t))
			}
			n, dir := open(fmt.Sprint("n", i+1), settings)
			if members = append(members, n); i == 0 {
				inbox = filepath.Join(dir, "in")
			}
		}
		var shops []string
		for i := range 3 {
			_, dir := open(fmt.Sprint("shop-", i+1), fmt.Sprintf("network: { servers: [ 'http://%s' ] }\nuploaders: [ { spool: out, nexthop: '\"sales\"' } ]", members[0].Addr()))
			shops = append(shops, dir)
		}
		send := func(shop int) {
			name := fmt.Sprintf("sales-%d.csv", shop)
			mustDrop(t, shops[shop-1], name, "x")
			awaitFile(t, members[0], filepath.Join(inbox, name), "x")
		}
		await := func(what string, nodes []*Node, done func(httpapi.Status) bool) {
			t.Helper()
			for _, n := range nodes {
				nodetest.Eventually(t, what, func() (bool, string) {
					time.Sleep(status.Interval / 5)
					st := n.reporter.Sampler().Latest().Status
					return done(st), fmt.Sprintf("%+v", st)
				})
			}
		}
		missing := func(names ...string) func(httpapi.Status) bool {
			return func(st httpapi.Status) bool {
				return len(st.Expectations) == 1 && st.Expectations[0].Senders == 3 && len(st.Expectations[0].Unknown) == 0 && slices.Equal(st.Expectations[0].Missing, names)
			}
		}
		await("the sites", members[:1], func(httpapi.Status) bool { return len(members[0].network.Sites()) == 3 })
		for _, site := range members[0].network.Sites() { // they must have joined before the window
			if err := clientOf(t, members[0]).ShareSites(t.Context(), []httpapi.SiteRecord{{NodeID: site.NodeID, FirstSeen: longAgo}}); err != nil {
				t.Fatal(err)
			}
		}
		send(1)

		now := time.Now().UTC()
		window := now.Add(-3*time.Hour).Format("15:04-") + now.Add(-time.Hour).Format("15:04")
		expect := func(n *Node, match string) {
			t.Helper()
			text, err := os.ReadFile(n.cfg.File)
			if err != nil {
				t.Fatal(err)
			}
			rest, _, _ := strings.Cut(string(text), "\nexpect: [")
			nodetest.MustWrite(t, n.cfg.File, fmt.Sprintf("%s\nexpect: [ { cluster: sales, match: '%s', from: 'shop-*', window: '%s' } ]\n", rest, match, window))
			if done, err := n.ReloadFile(t.Context()); err != nil || fmt.Sprint(done.Changed, done.Restart) != "[expect] []" {
				t.Fatalf("got %+v, %v", done, err)
			}
		}
		var leader int
		await("a leader", members[:1], func(st httpapi.Status) bool {
			leader = slices.IndexFunc(members, func(n *Node) bool { return n.cfg.Name == st.Leader })
			return leader >= 0
		})
		expect(members[leader], "sales*.csv")
		await("the other settings", members[leader:leader+1], func(st httpapi.Status) bool {
			return strings.Contains(strings.Join(st.Warnings, "\n"), "the setting expect differs between "+st.Name+" and n")
		})
		await("the late sites", members[leader:leader+1], missing("shop-2", "shop-3"))
		await("the webhook", members[leader:leader+1], func(httpapi.Status) bool { return received.Has("from 2 of 3 senders (shop-2, shop-3)") })
		if n := received.Count("STUCK expect sales: no file sales*.csv arrived"); n != 1 {
			t.Errorf("the webhook got %d messages", n)
		}
		listed, err := clientOf(t, members[leader]).Sites(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, site := range listed.Sites { // the condition stays ok, so a site causes no message of its own
			if isLate := slices.Equal(site.Late, []string{"sales"}); isLate == (site.Name == "shop-1") || site.Status == httpapi.StatusStuck {
				t.Errorf("site %s is %s, and late for %q", site.Name, site.Status, site.Late)
			}
		}
		traced, err := clientOf(t, members[leader]).Search(t.Context(), httpapi.TraceQuery{Name: "sales-2.csv", Site: "shop-2"})
		if err != nil || len(traced.Sites) != 1 || len(traced.Sites[0].Late) != 1 {
			t.Errorf("the trace does not show shop-2 as late: %+v, %v", traced.Sites, err)
		}
		before := members[leader].Status()
		_, metrics := fetch(t, simnet.Client(t), http.MethodGet, "http://"+members[leader].Addr()+"/metrics", "", "")
		if before.Status != httpapi.StatusStuck || !before.Ready || !strings.Contains(metrics, `relay_expect_missing_senders{expect="sales"} 2`) {
			t.Errorf("the status or the metrics lack the problem: %+v", before)
		}

		// The new leader has not evaluated anything before.
		followers := slices.Delete(slices.Clone(members), leader, leader+1)
		await("another leader", followers, func(st httpapi.Status) bool {
			if members[leader].Status().Role == httpapi.RoleLeader {
				_ = clientOf(t, members[leader]).TransferLeadership(t.Context(), "") // fails until another member votes
			}
			return st.Leader != "" && st.Leader != before.Name
		})
		for _, n := range followers {
			expect(n, "sales*.csv")
		}
		await("the same result", followers, func(st httpapi.Status) bool { return st.Why == before.Why && st.Since.Equal(*before.Since) })
		send(2)
		send(3)
		await("the recovery", members, missing())

		if err := members[0].Close(); err != nil {
			t.Fatal(err)
		}
		expect(members[1], "*.csv")
		await("no verdict without the inbox's history", members[1:2], func(st httpapi.Status) bool {
			return len(st.Expectations[0].Unknown) == 3 && strings.Contains(st.Expectations[0].Reason, "cannot tell")
		})
	})
}

// Package expect recognizes a resent file by its modification time, in whichever record it reads.
func TestSenderAndCollectorRecordTheModificationTime(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir, written := t.TempDir(), time.Date(2020, 2, 3, 4, 5, 6, 0, time.UTC)
		n := mustOpen(t, relayConfig(t, dir, "[ { match: '', cluster: c } ]"))
		staged := filepath.Join(dir, "a")
		nodetest.MustWrite(t, staged, "x")
		if err := errors.Join(os.Chtimes(staged, written, written), os.Rename(staged, filepath.Join(dir, "out", "a"))); err != nil {
			t.Fatal(err)
		}
		client := clientOf(t, n)
		nodetest.Eventually(t, "both records", func() (bool, string) {
			page, err := client.HistoryPage(t.Context(), httpapi.HistoryFilter{}, "", 10)
			isWrong := func(d httpapi.Delivery) bool { return d.Modified == nil || !d.Modified.Equal(written) }
			return len(page.Deliveries) == 2 && !slices.ContainsFunc(page.Deliveries, isWrong), fmt.Sprintf("%+v, %v", page, err)
		})
	})
}
