package query

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/network"
)

// fleet is a member whose sites have each reported two jobs for the pool orders.
type fleet struct {
	Network
	Reporter
	sites int
}

func (fleet) Others() ([]network.Other, bool) { return nil, false }

func (fleet) Clusters() httpapi.Clusters {
	pool := httpapi.Cluster{Mode: "one", Collectors: []httpapi.ClusterCollector{{ID: "inbox"}}}
	return httpapi.Clusters{Clusters: map[string]httpapi.Cluster{"orders": pool}}
}

func (fleet) Spools() httpapi.Spools {
	return httpapi.Spools{Spools: []httpapi.Spool{{Name: "inbox", Work: &httpapi.Work{}}}}
}

func (f fleet) Sites() (sites []httpapi.Site) {
	for i := range f.sites {
		name := fmt.Sprint("shop-", i)
		sites = append(sites, httpapi.Site{Name: name, NodeID: name, Stages: []httpapi.Stage{{Cluster: "orders", Unfinished: 2}}})
	}
	return sites
}

// hangingFleet returns the overview of 1,000 sites that never respond, and counts the sites that it asks.
func hangingFleet(t testing.TB, asked *atomic.Int64) *Overview {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	t.Cleanup(server.Close)
	client, err := httpapi.NewClient(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	f := fleet{sites: 1000}
	return New(Config{Name: "hub", Network: f, Reporter: f, SiteClient: func(string) (*httpapi.Client, error) {
		asked.Add(1)
		return client, nil
	}})
}

func BenchmarkStagesOfHangingSites(b *testing.B) {
	o := hangingFleet(b, new(atomic.Int64))
	for b.Loop() {
		o.stages(b.Context(), httpapi.DefaultJobsTimeout, true)
	}
}

// Only the shared timeout ends the queries.
func TestStagesCountUnresponsiveSitesAsOfTheirReports(t *testing.T) {
	t.Parallel()
	var asked atomic.Int64
	o := hangingFleet(t, &asked)

	list := o.stages(t.Context(), 10*time.Millisecond, true)
	if got := list.Stages[0].Waiting; got != 2000 || asked.Load() != maxAskedSites {
		t.Errorf("%d jobs wait, and %d sites were asked", got, asked.Load())
	}
	if gap := list.Gaps[0]; gap.Node != "shop-0" || !strings.HasSuffix(gap.Reason, "as of its last report") {
		t.Errorf("the first gap is %+v", gap)
	}
}
