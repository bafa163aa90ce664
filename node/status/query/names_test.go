package query

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/internal/display"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// shops is a network in which each site collects prices, and shop-2 is silent.
type shops int

func (n shops) Sites() (sites []httpapi.Site) {
	for i := 1; i <= int(n); i++ {
		sites = append(sites, httpapi.Site{
			Name: fmt.Sprint("shop-", i), NodeID: fmt.Sprint("id", i), Token: "t", Collectors: []string{fmt.Sprint("p", i)},
			Silent: i == 2, LastContact: time.Now().Add(-3 * time.Hour),
		})
	}
	return sites
}

func (shops) RetiredInboxes() []network.RetiredInbox { return nil }

func (n shops) Others() (others []network.Other, _ bool) {
	for _, s := range n.Sites() {
		others = append(others, network.Other{Name: s.Name, NodeID: s.NodeID, IsSite: true, Why: "cannot be queried"})
	}
	return others, false
}

func (n shops) Clusters() httpapi.Clusters {
	var prices httpapi.Cluster
	for _, s := range n.Sites() {
		prices.Collectors = append(prices.Collectors, httpapi.ClusterCollector{ID: s.Collectors[0], Node: s.NodeID})
	}
	return httpapi.Clusters{Clusters: map[string]httpapi.Cluster{"prices": prices}}
}

func (n shops) nodeNames() map[string]string {
	names := map[string]string{}
	for _, s := range n.Sites() {
		names[s.NodeID] = s.Name
	}
	return names
}

// Trace reports a file that all shops but shop-2 and shop-5 have.
func (n shops) Trace(context.Context, string, time.Time) httpapi.Trace {
	t := httpapi.Trace{Nodes: []httpapi.TracedNode{{Name: "hq", NodeID: "hq"}}, Summary: &httpapi.TraceSummary{ID: "f", Delivered: int(n) - 2}}
	for i := int(n); i > 0; i-- {
		step := httpapi.Step{Node: "hq", ID: "f", Step: httpapi.StepDelivered, Queue: fmt.Sprint("prices@p", i), Peer: fmt.Sprint("shop-", i)}
		if i == 2 || i == 5 {
			step.Step, step.Peer = httpapi.StepWaiting, ""
			t.Summary.Missing = append(t.Summary.Missing, httpapi.Recipient{Queue: step.Queue, Step: step.Step})
		}
		t.Steps = append(t.Steps, step)
	}
	return t
}

// overview returns an Overview that fails the test if it contacts a site.
func (n shops) overview(t *testing.T) *Overview {
	return New(Config{
		Name: "hq", NodeID: "hq", Network: n, Tracer: n,
		Viewer: display.Viewer{
			Place: message.Place{Node: "hq", Member: true},
			Names: func() httpapi.CollectorNames { return n.Clusters().CollectorNames(n.nodeNames()) },
		},
		SiteClient: func(id string) (*httpapi.Client, error) {
			t.Errorf("site %s is queried", id)
			return nil, errors.New("no tunnel")
		},
	})
}

func TestTraceOfABroadcastQueriesNoSite(t *testing.T) {
	for _, n := range []shops{5, 1000} {
		got, err := n.overview(t).Trace(t.Context(), httpapi.TraceQuery{Name: "a"})
		want := fmt.Sprintf("delivered to %d of %d; waiting for shop-2 (silent for 3 h) and shop-5", n-2, n)
		if err != nil || got.Summary.Text(time.Now(), 5) != want || len(got.Nodes) != 1 {
			t.Errorf("got %+v from %d nodes, %v", got.Summary, len(got.Nodes), err)
		}
	}
}

func TestRemediesInATraceSayWhereTheyRun(t *testing.T) {
	const drop = "run `bucket-relay queue drop orders@gone`"
	o, sites := shops(2).overview(t), shops(2).Sites()
	sites[0].Managed = httpapi.ManagedAll
	for node, want := range map[string]string{
		"hq":     drop,
		"hq-2":   drop + " on hq-2",
		"shop-1": "run `bucket-relay queue drop orders@gone --site shop-1`",
		"shop-2": drop + " on shop-2",
	} {
		command := message.Run("queue drop", message.Queue("orders@gone"))
		command.Forwardable = node == "shop-1"
		detail := message.Detail{Node: node, Site: strings.HasPrefix(node, "shop"), Remedy: message.Format("run %s", command)}
		steps := []httpapi.Step{{Node: node, Remedy: drop, Detail: &detail}}
		for range 2 { // a client node receives the result of its server
			if o.renderTrace(httpapi.Trace{Steps: steps}, sites); steps[0].Remedy != want {
				t.Errorf("%s: got %q, want %q", node, steps[0].Remedy, want)
			}
		}
	}
}

func TestHistoryByReceiverQueriesNoSite(t *testing.T) {
	n := shops(5)
	all, nodes := n.overview(t).History(HistoryReader{Name: "hq", NodeID: "hq", NodeNames: n.nodeNames}).Deliveries(t.Context(), httpapi.HistoryFilter{To: "shop-4"})
	for range all {
		t.Error("a node without a history lists a delivery")
	}
	if got := nodes(); len(got) != 2 || got[1].Name != "shop-4" || !got[1].Skipped {
		t.Errorf("got %+v", got)
	}
}

func TestReceiverFilter(t *testing.T) {
	n := shops(5)
	d := httpapi.Delivery{Cluster: "prices", Collector: "p4"}
	d.Receiver = receiverOf(d, n.nodeNames(), n.overview(t).cfg.Viewer.Names())
	for to, want := range map[string]bool{
		"": true, "Shop-4": true, "shop-*": true, "id4": true, "p4": true, "prices@shop-4": true, "prices on shop-4": true,
		"shop-40": false, "shop": false, "alarms@shop-4": false, "id5": false,
	} {
		if got := receiverFilter(to, n.nodeNames())(d); got != want {
			t.Errorf("--to %q selects it: %t", to, got)
		}
	}
	d.Receiver, d.ReceiverID = "", "removed"
	if got := receiverOf(d, n.nodeNames(), n.overview(t).cfg.Viewer.Names()); got != "" {
		t.Errorf("a delivery to the previous owner of a configured id is attributed to %s", got)
	}
}

func TestNodeIDSelectsOneDeviceOfASite(t *testing.T) {
	nodes, d := map[string]string{"old": "shop", "new": "shop"}, httpapi.Delivery{Receiver: "shop", ReceiverID: "new"}
	for to, want := range map[string]bool{"shop": true, "new": true, "old": false} {
		if got := receiverFilter(to, nodes)(d); got != want {
			t.Errorf("--to %s selects the new device: %t", to, got)
		}
	}
}

func TestUnknownCollectorHasTheNameOfTheNodeThatPublishedTheFile(t *testing.T) {
	found := httpapi.Trace{
		Nodes: []httpapi.TracedNode{{Name: "shop-1", NodeID: "id"}},
		Steps: []httpapi.Step{{Step: httpapi.StepReceived, Node: "shop-1", Queue: "prices@prices-6cacc8a77864"}},
	}
	if nameCollectors(found, httpapi.CollectorNames{}, nil); found.Steps[0].CollectorName != "prices on shop-1" {
		t.Errorf("got %+v", found.Steps[0])
	}
}
