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
	all := []page.NodeReport{{Name: o.cfg.Name, NodeID: o.cfg.NodeID, Report: o.cfg.Reporter.Report(), Activity: o.cfg.Activity()}}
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
		report.Name = cmp.Or(report.Name, resp.Name)
		report.NodeID = cmp.Or(resp.NodeID, report.NodeID)
		report.Error = resp.failure()
		report.NotQueryable = resp.KnownBy != ""
		render(view.Of(report.Name), &report)
		all = append(all, report)
	}
	return all
}

// ProblemsOfAll returns the problems that the web page lists, and says which nodes they cover.
func (o *Overview) ProblemsOfAll(ctx context.Context) (httpapi.ProblemList, error) {
	if o.cfg.IsClient {
		return httpapi.ProblemList{}, fmt.Errorf("%w: a site knows only its own problems; ask a member for the problems of all nodes", httpapi.ErrClientOnly)
	}
	reports := o.Survey(ctx)
	var nodes []httpapi.SurveyedNode
	var unfinished []httpapi.InboxWork
	for _, report := range reports {
		node := httpapi.SurveyedNode{Name: report.Name, NodeID: report.NodeID, Error: report.Error, Skipped: report.NotQueryable}
		if report.Error == "" {
			node.Backlog = httpapi.BacklogOf(report.Spools, report.Queues)
			unfinished = append(unfinished, httpapi.UnfinishedOf(report.Name, report.Spools)...)
		}
		nodes = append(nodes, node)
	}
	for _, site := range o.Sites() {
		if !site.Silent { // otherwise its worker may have finished the files since
			unfinished = append(unfinished, httpapi.UnfinishedOf(site.Name, site.Spools)...)
		}
	}
	nodes = sortByName(nodes, func(n httpapi.SurveyedNode) (name, id string) { return n.Name, n.NodeID })
	return httpapi.ProblemList{Problems: page.ListProblems(reports), Nodes: nodes, Unfinished: unfinished}, nil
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

func render(view display.View, report *page.NodeReport) {
	view.Status(&report.Status)
	view.NamedSpools(report.Spools)
	view.Queues(report.Queues)
	view.Problems(report.Problems)
}
