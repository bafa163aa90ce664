package query

import (
	"cmp"
	"context"
	"fmt"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/page"
)

// Survey implements page.Network. A client node reports itself and one of its servers.
func (o *Overview) Survey(ctx context.Context) []page.NodeReport {
	all := []page.NodeReport{{
		Name: o.cfg.Name, NodeID: o.cfg.NodeID, Status: o.cfg.Reporter.Status(),
		Spools: o.cfg.Reporter.Spools().Spools, Queues: o.cfg.Reporter.Queues().Queues, Activity: o.cfg.Activity(),
	}}
	responses, _ := queryOthers(ctx, o.cfg.Network, page.QueryWithActivity)
	for _, resp := range responses {
		if resp.IsSite {
			continue // the page lists it by its last report
		}
		report := resp.value
		report.Name, report.NodeID = cmp.Or(report.Name, resp.Name), cmp.Or(resp.NodeID, report.NodeID)
		report.Error, report.NotQueryable = resp.failure(), resp.KnownBy != ""
		report.Stopped = resp.Client == nil && !report.NotQueryable
		all = append(all, report)
	}
	return all
}

// Sites implements page.Network.
func (o *Overview) Sites() []httpapi.Site { return o.cfg.Network.Sites() }

// QuerySite implements page.Network.
func (o *Overview) QuerySite(ctx context.Context, name string) (page.NodeReport, error) {
	c, err := o.At(ctx, name, false)
	if err != nil {
		return page.NodeReport{}, err
	}
	if c == nil {
		return page.NodeReport{}, fmt.Errorf("%w: site %s", httpapi.ErrNotFound, name)
	}
	report, err := page.Query(ctx, c)
	if err != nil {
		return page.NodeReport{}, fmt.Errorf("%w: %s", httpapi.ErrUnavailable, response[page.NodeReport]{err: err}.failure())
	}
	if texts, isSite := o.textsOf(name); isSite {
		texts.InSpools(report.Spools)
		texts.InQueues(report.Queues)
	}
	return report, nil
}

// NameQueues prepares the queues that a site has listed for an operator at this node. It does not change the
// queues of other nodes.
func (o *Overview) NameQueues(node string, queues []httpapi.Queue) {
	if texts, isSite := o.textsOf(node); isSite {
		texts.InQueues(queues)
	}
}

func (o *Overview) textsOf(node string) (_ httpapi.SiteTexts, isSite bool) {
	site, isSite := findSite(o.cfg.Network.Sites(), node)
	table, _ := o.cfg.Network.Clusters().Table() // the node's own table is valid
	return httpapi.NewSiteTexts(site, table, o.collectorNames()), isSite
}
