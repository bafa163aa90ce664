package fleet

import (
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestLostWorkerCountsUntilItsFilesMayMove(t *testing.T) {
	const files = 143
	for name, c := range map[string]struct {
		change func(*httpapi.Site, *fsm.Cluster)
		want   int
	}{
		"lost":                  {func(*httpapi.Site, *fsm.Cluster) {}, 0},
		"in contact":            {func(s *httpapi.Site, _ *fsm.Cluster) { s.Silent = false }, files},
		"no worker":             {func(s *httpapi.Site, _ *fsm.Cluster) { s.Spools[0].Work.Urgent = false }, files},
		"before failover_after": {func(_ *httpapi.Site, c *fsm.Cluster) { c.FailoverAfter = 2 * time.Hour }, files},
		"mode all":              {func(_ *httpapi.Site, c *fsm.Cluster) { c.Mode = fsm.ModeAll }, files},
		"never": {func(s *httpapi.Site, c *fsm.Cluster) {
			s.LastContact = s.LastContact.AddDate(0, -1, 0)
			c.FailoverAfter = fsm.FailoverNever
		}, files},
		"never, but removed": {func(_ *httpapi.Site, c *fsm.Cluster) {
			c.FailoverAfter = fsm.FailoverNever
			c.Collectors = nil
		}, 0},
		"never, but replaced": {func(_ *httpapi.Site, c *fsm.Cluster) {
			c.FailoverAfter = fsm.FailoverNever
			c.Collectors[0].Node = "successor"
		}, 0},
	} {
		now := time.Now()
		site := httpapi.Site{
			NodeID:      "pod",
			Silent:      true,
			LastContact: now.Add(-time.Hour),
			Spools:      []httpapi.Spool{{Name: "w", Work: &httpapi.Work{Files: files, OldestS: 60, Urgent: true}}},
		}
		cluster := fsm.Cluster{Name: "work", Mode: fsm.ModeOne, Collectors: []fsm.Collector{{ID: "w", Cluster: "work", Node: "pod"}}}
		c.change(&site, &cluster)
		dropLostWork(&site, fsm.Table{Clusters: map[fsm.ClusterName]fsm.Cluster{"work": cluster}}, now)
		if w := site.Spools[0].Work; w.Files != c.want || (w.OldestS > 0) != (c.want > 0) {
			t.Errorf("%s: got %+v, want %d files", name, w, c.want)
		}
	}
}
