package query

import (
	"cmp"
	"context"
	"fmt"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/page"
	"github.com/bucket-relay/bucket-relay/node/internal/display"
)

// Survey implements page.Network. A site reports only itself: its link may be metered, and its token may lack the
// scope read.
func (o *Overview) Survey(ctx context.Context) []page.NodeReport {
	all := []page.NodeReport{{
		Name: o.cfg.Name, NodeID: o.cfg.NodeID, Status: o.cfg.Reporter.Status(),
		Spools: o.cfg.Reporter.Spools().Spools, Queues: o.cfg.Reporter.Queues().Queues, Activity: o.cfg.Activity(),
		Problems: o.cfg.Reporter.Problems().Problems,
	}}
	if o.cfg.IsClient {
		return all
	}
	responses, _ := queryOthers(ctx, o.cfg.Network, page.QueryWithActivity)
	view := o.cfg.Viewer.View()
	for _, resp := range responses {
		if resp.IsSite {
			continue // the page lists it by its last report
		}
		report := resp.value
		report.Name, report.NodeID = cmp.Or(report.Name, resp.Name), cmp.Or(resp.NodeID, report.NodeID)
		report.Error, report.NotQueryable = resp.failure(), resp.KnownBy != ""
		report.Stopped = resp.Client == nil && !report.NotQueryable
		render(view.Of(report.Name), &report)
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
	render(o.viewOf(o.cfg.Viewer.View(), name, o.Sites()), &report)
	return report, nil
}

// NameQueues prepares the queues that another node has listed for an operator at this node.
func (o *Overview) NameQueues(node string, queues []httpapi.Queue) {
	o.viewOf(o.cfg.Viewer.View(), node, o.Sites()).Queues(queues)
}

func render(view display.View, report *page.NodeReport) {
	view.Status(&report.Status)
	view.NamedSpools(report.Spools)
	view.Queues(report.Queues)
	view.Problems(report.Problems)
}
