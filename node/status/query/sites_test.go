package query

import (
	"fmt"
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestTraceToAThousandSitesReportsTheWorstFew(t *testing.T) {
	t.Parallel()
	var found httpapi.Trace
	sites := []httpapi.Site{{Name: "unrelated", NodeID: "u", Status: httpapi.StatusStuck}, {Name: "named", NodeID: "n", Status: httpapi.StatusOK}}
	for i := range 1000 {
		name := fmt.Sprint("shop-", i)
		sites = append(sites, httpapi.Site{Name: name, NodeID: "id-" + name, Status: httpapi.StatusOK, Collectors: []string{name}, Spools: []httpapi.Spool{{}}})
		found.Steps = append(found.Steps, httpapi.Step{Node: "hub", Queue: httpapi.QueueName("prices", name)})
	}
	shops := sites[2:]
	shops[700].Backlog, shops[800].Status, shops[900].Status = 5, httpapi.StatusWaiting, httpapi.StatusStuck

	addSiteReports(&found, sites, "n")
	var got []string
	for _, s := range found.Sites {
		if got = append(got, s.Name); s.Spools != nil {
			t.Errorf("%s has its spools", s.Name)
		}
	}
	want := []string{"named", "shop-900", "shop-800", "shop-700", "shop-0", "shop-1", "shop-2", "shop-3", "shop-4", "shop-5"}
	if !slices.Equal(got, want) || found.MoreSites != 991 {
		t.Errorf("got %q and %d more, want %q and 991 more", got, found.MoreSites, want)
	}
}
