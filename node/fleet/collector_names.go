package fleet

import (
	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// withCollectorNames names the collectors in the reports of sites, which refer to them by id.
func (t *Tracker) withCollectorNames(sites []httpapi.Site, table fsm.Table) []httpapi.Site {
	names := t.cfg.Names.CollectorsAmong(table, sites)
	for i := range sites {
		httpapi.NewSiteTexts(sites[i], table, names).InSite(&sites[i])
	}
	return sites
}
