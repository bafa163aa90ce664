package query

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/spool"
)

// collectingFleet is a network with the sites s0, s1 and so on, and the site "sender", which has no
// collector. Each numbered site collects for "all" and for a cluster with its own name.
type collectingFleet int

func (collectingFleet) RetiredInboxes() []network.RetiredInbox { return nil }

func (n collectingFleet) Others() (others []network.Other, oneIsEnough bool) {
	for _, s := range n.Sites()[1:] {
		others = append(others, network.Other{Name: s.Name, NodeID: s.NodeID, IsSite: true})
	}
	return others, false
}

func (n collectingFleet) Sites() []httpapi.Site {
	sites := []httpapi.Site{{Name: "sender", NodeID: "id-sender"}}
	for i := range int(n) {
		sites = append(sites, httpapi.Site{Name: fmt.Sprint("s", i), NodeID: fmt.Sprint("id-s", i)})
	}
	return sites
}

func (n collectingFleet) Clusters() httpapi.Clusters {
	clusters, all := map[string]httpapi.Cluster{"centre": {}}, httpapi.Cluster{}
	for _, s := range n.Sites()[1:] {
		one := httpapi.ClusterCollector{Node: s.NodeID}
		clusters[s.Name], all.Collectors = httpapi.Cluster{Collectors: []httpapi.ClusterCollector{one}}, append(all.Collectors, one)
	}
	clusters["all"] = all
	return httpapi.Clusters{Clusters: clusters}
}

func TestHistoryQueriesFewSitesAndNamesTheOthers(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("site") {
			t.Errorf("a site would reject %s", r.URL)
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(httpapi.HistoryPage{Deliveries: []httpapi.Delivery{{Name: "file"}}})
	}))
	defer server.Close()
	client, err := httpapi.NewClient(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	type filter = httpapi.HistoryFilter
	for name, c := range map[string]struct {
		sites            collectingFleet
		filter           filter
		queried, skipped int
		mentions         string // a site that must be queried or reported as unknown
	}{
		"a small fleet":         {10, filter{}, 10, 0, ""},
		"a large fleet":         {1000, filter{}, 0, 1000, ""},
		"named sites":           {11, filter{Sites: []string{"S7", "id-s7", "id-s8"}}, 2, 9, "s7"},
		"a site that sends":     {1, filter{Sites: []string{"sender", "s0"}}, 2, 0, "sender"},
		"an unknown site":       {1, filter{Sites: []string{"typo"}}, 1, 0, "typo: the network has no such site"},
		"all sites":             {100, filter{Sites: []string{httpapi.AllSites}}, 100, 0, ""},
		"one site's cluster":    {1000, filter{Cluster: "s7"}, 1, 0, "s7"},
		"a cluster of members":  {1000, filter{Cluster: "centre"}, 0, 0, ""},
		"a cluster of all":      {11, filter{Cluster: "all"}, 0, 11, ""},
		"a cluster that's gone": {11, filter{Cluster: "gone"}, 0, 11, ""},
	} {
		t.Run(name, func(t *testing.T) {
			o := New(Config{Network: c.sites, SiteClient: func(string) (*httpapi.Client, error) { return client, nil }})
			all, nodes := o.History(HistoryReader{Name: "n1", NodeID: "n1", NodeNames: func() map[string]string { return nil }}).Deliveries(t.Context(), c.filter)
			var mentioned []string
			for d := range all {
				mentioned = append(mentioned, d.RecordedBy)
			}
			queried, skipped := len(mentioned), 0
			for _, n := range nodes() {
				if n.Skipped && strings.Contains(n.Gap, "--all-sites") {
					skipped++
				} else if n.Gap != "" {
					mentioned = append(mentioned, n.Name+": "+n.Gap)
				}
			}
			if queried != c.queried || skipped != c.skipped || !slices.ContainsFunc(mentioned, func(s string) bool { return strings.HasPrefix(s, c.mentions) }) {
				t.Errorf("%d sites were queried and %d skipped, want %d and %d, and %q in %.20q", queried, skipped, c.queried, c.skipped, c.mentions, mentioned[:min(5, len(mentioned))])
			}
		})
	}
}

// The site s0 calls itself "shop", which is also the name in the token of another site.
func TestSiteKeepsTheSenderOfAFileThatItReceived(t *testing.T) {
	page := httpapi.HistoryPage{Node: httpapi.HistoryNode{Name: "shop"}, Deliveries: []httpapi.Delivery{{Sender: "shop", Token: "1"}, {Sender: "shop"}}}
	attribute(&page, network.Other{Name: "s0", NodeID: "id-s0"})
	if received, sent := page.Deliveries[0], page.Deliveries[1]; received.Sender != "shop" || sent.Sender != "s0" {
		t.Errorf("got the senders %q and %q, want shop and s0", received.Sender, sent.Sender)
	}
}

func TestSitesDoNotShrinkThePagesOfMembers(t *testing.T) {
	sites, _ := collectingFleet(1000).Others()
	if member, site := pageLimits(sites); member != httpapi.MaxHistoryPage || site >= member {
		t.Errorf("a page has %d records for a member and %d for a site", member, site)
	}
}

func record(second int64, seq uint64, collector string) httpapi.Delivery {
	return httpapi.Delivery{Time: time.Unix(second, 0), Name: fmt.Sprint(seq, collector), ID: spool.ID{Epoch: 1, Seq: seq}.String(), Collector: collector}
}

func sourceOf(records ...httpapi.Delivery) deliverySource {
	return pagedSource(httpapi.HistoryPage{Deliveries: records}, new(httpapi.HistoryNode), nil)
}

func TestMergeListsEachDeliveryOnceByTime(t *testing.T) {
	curl := httpapi.Delivery{Time: time.Unix(9, 0), Name: "curl", ID: "daily", Collector: "a"}
	var got []string
	for d := range mergeByTime([]deliverySource{
		sourceOf(record(2, 1, "a"), record(4, 1, "b"), record(7, 2, "a")), // the sender
		sourceOf(record(1, 1, "a"), record(5, 3, "a"), curl, curl),        // a has lost the record of file 2
		sourceOf(record(3, 1, "b")), sourceOf(),
	}) {
		got = append(got, d.Name)
	}
	if want := []string{"1a", "1b", "3a", "2a", "curl", "curl"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestNodeThatFailsBetweenPagesHasAGap(t *testing.T) {
	var node httpapi.HistoryNode
	fetched := 0
	source := pagedSource(httpapi.HistoryPage{Next: "1", Node: httpapi.HistoryNode{Name: "n2", Missed: 1}}, &node, func(after string) (httpapi.HistoryPage, string) {
		if fetched++; after != "1" {
			return httpapi.HistoryPage{}, "did not respond in time"
		}
		return httpapi.HistoryPage{Deliveries: []httpapi.Delivery{record(1, 1, "a")}, Next: "2", Node: httpapi.HistoryNode{Missed: 2}}, ""
	})
	for range mergeByTime([]deliverySource{source}) {
		if fetched != 1 {
			t.Errorf("%d pages were fetched before the first delivery", fetched)
		}
	}
	if node.Name != "n2" || node.Missed != 3 || !strings.Contains(node.Gap, "only a part of its history: did not respond") {
		t.Errorf("%+v", node)
	}
}
