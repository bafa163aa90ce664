package query

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/node/status/chain"
)

// maxAskedSites limits the sites that one list of stages queries. The others count as of their last reports.
const maxAskedSites = 200

// StagesForPage returns the stages for the web page, which polls them. It asks no sites but workers, because their links
// may be metered.
func (o *Overview) StagesForPage(ctx context.Context) httpapi.StageList {
	if o.cfg.IsClient {
		return httpapi.StageList{}
	}
	return o.stages(ctx, httpapi.DefaultJobsTimeout, false)
}

// stages asks the members, the workers, and with asksSenders also the sites that send jobs.
func (o *Overview) stages(ctx context.Context, timeout time.Duration, asksSenders bool) httpapi.StageList {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	state := chain.Network{Table: o.cfg.Network.Clusters()}
	if o.cfg.InvitedPools != nil {
		state.Pools = o.cfg.InvitedPools()
	}
	others, _ := o.cfg.Network.Others()
	others = slices.DeleteFunc(others, func(other network.Other) bool { return other.IsSite || other.KnownBy != "" })
	sites := slices.DeleteFunc(o.cfg.Network.Sites(), func(s httpapi.Site) bool { return !hasPartInJobs(s, state.Table) })
	slices.SortStableFunc(sites, func(a, b httpapi.Site) int { return cmp.Compare(urgency(b), urgency(a)) })

	state.Nodes = make([]chain.Node, 1+len(others)+len(sites))
	state.Nodes[0] = chain.Node{Name: o.cfg.Name, Spools: o.cfg.Reporter.Spools().Spools}
	var wg sync.WaitGroup
	for i, other := range others {
		wg.Go(func() { state.Nodes[1+i] = askForJobs(ctx, other, timeout) })
	}
	for i, site := range sites {
		node := &state.Nodes[1+len(others)+i]
		*node = chain.Node{Name: site.Name, Site: &sites[i]}
		switch {
		case site.Silent && site.WorkerOf != "":
			node.Gap = "has vanished, so its jobs move to the other workers"
		case site.Silent && urgency(site) > 0:
			node.Gap = "is silent, and counts as of its last report"
		case site.Silent:
		case i >= maxAskedSites && hasWorker(site): // a report omits the figures of a worker that keeps up
			node.Gap = fmt.Sprintf("was not asked, because a list asks at most %d sites", maxAskedSites)
		case i < maxAskedSites && (asksSenders || site.WorkerOf != ""):
			wg.Go(func() { o.askSite(ctx, node, timeout) })
		}
	}
	wg.Wait()
	return state.Stages()
}

// hasPartInJobs reports whether a site has a worker, or sends to a cluster that may have one.
func hasPartInJobs(s httpapi.Site, table httpapi.Clusters) bool {
	mayBeStage := func(stage httpapi.Stage) bool {
		return stage.Unfinished+stage.Failed > 0 || table.Clusters[stage.Cluster].Mode == "one"
	}
	isNew := s.Version == ""
	return !s.IsLockedOut() && (hasWorker(s) || isNew || slices.ContainsFunc(s.Stages, mayBeStage))
}

func hasWorker(s httpapi.Site) bool {
	return s.WorkerOf != "" || slices.ContainsFunc(s.Spools, func(sp httpapi.Spool) bool { return sp.Work != nil })
}

// urgency rates how much a list would lack without a query to a site.
func urgency(s httpapi.Site) int {
	switch {
	case hasWorker(s):
		return 2
	case slices.ContainsFunc(s.Stages, func(stage httpapi.Stage) bool { return stage.Unfinished+stage.Failed > 0 }):
		return 1
	}
	return 0
}

func askForJobs(ctx context.Context, other network.Other, timeout time.Duration) chain.Node {
	resp := queryOne(ctx, other, func(ctx context.Context, c *httpapi.Client) (httpapi.Spools, error) { return c.Spools(ctx) })
	node := chain.Node{Name: other.Name, Spools: resp.value.Spools}
	switch {
	case errors.Is(resp.err, context.DeadlineExceeded):
		node.Gap = "does not respond within " + timeout.String()
	case resp.err != nil:
		node.Gap = resp.memberFailure()
	}
	return node
}

// askSite replaces a site's report with its present spools. A site without a tunnel cannot be asked, which is no gap.
func (o *Overview) askSite(ctx context.Context, node *chain.Node, timeout time.Duration) {
	client, err := o.cfg.SiteClient(node.Site.NodeID)
	if err != nil {
		return
	}
	asked := askForJobs(ctx, network.Other{Name: node.Name, NodeID: node.Site.NodeID, Client: client}, timeout)
	if asked.Gap != "" {
		cause, _, _ := strings.Cut(asked.Gap, ";") // its remedy is for other commands
		node.Gap = cause + ", and counts as of its last report"
		return
	}
	node.Spools = asked.Spools
}
