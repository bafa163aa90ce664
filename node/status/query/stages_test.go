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

// The sites never respond, so only the shared timeout ends their queries.
func TestStagesCountUnresponsiveSitesAsOfTheirReports(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	defer server.Close()
	client, err := httpapi.NewClient(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	var asked atomic.Int64
	f := fleet{sites: 1000}
	o := New(Config{Name: "hub", Network: f, Reporter: f, SiteClient: func(string) (*httpapi.Client, error) {
		asked.Add(1)
		return client, nil
	}})

	list := o.stages(t.Context(), 10*time.Millisecond, true)
	if got := list.Stages[0].Waiting; got != 2000 || asked.Load() != maxAskedSites {
		t.Errorf("%d jobs wait, and %d sites were asked", got, asked.Load())
	}
	if gap := list.Gaps[0]; gap.Node != "shop-0" || !strings.HasSuffix(gap.Reason, "as of its last report") {
		t.Errorf("the first gap is %+v", gap)
	}
}
