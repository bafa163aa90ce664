package fleet

import (
	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// withCollectorNames names the collectors in the reports of sites, which refer to them by id.
func (t *Tracker) withCollectorNames(sites []httpapi.Site, table fsm.Table) []httpapi.Site {
	nodes := make(map[string]string, len(sites))
	for _, s := range sites {
		nodes[s.NodeID] = s.Name
	}
	for _, one := range t.cfg.Raft.FSM().View().Nodes {
		nodes[one.ID] = one.Name
	}
	for _, one := range t.cfg.Gossip.Members() {
		nodes[one.NodeID] = one.Name
	}
	names := httpapi.NewCollectorNames(table, nodes).WithFormer(t.cfg.Former())
	for i := range sites {
		httpapi.NewSiteTexts(sites[i], table, names).InSite(&sites[i])
	}
	return sites
}
