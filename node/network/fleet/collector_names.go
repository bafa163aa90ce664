package fleet

import (
	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/internal/display"
)

// withCollectorNames names the collectors in the reports of sites, which refer to them by id.
func (t *Tracker) withCollectorNames(sites []httpapi.Site, table fsm.Table) []httpapi.Site {
	names := t.cfg.Names.CollectorsAmong(table, sites)
	view := display.Viewer{
		Place: t.cfg.Place,
		Names: func() httpapi.CollectorNames { return names },
		Table: func() fsm.Table { return table },
	}.View()
	for i := range sites {
		view.Site(&sites[i])
	}
	return sites
}
