package query

import (
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

const (
	// fewSites is the number of sites up to which a trace without steps names the sites that it could not query.
	fewSites = 10
	// maxReportedSites limits the reports of sites in one trace, because a file may go to thousands of sites.
	maxReportedSites = 10
)

// withSiteSpools adds the spools of all sites, as of their last reports, so that no request crosses a
// metered link. A site replaces the entry that its collectors have caused.
func withSiteSpools(all []httpapi.NodeSpools, sites []httpapi.Site) []httpapi.NodeSpools {
	isSite := make(map[string]bool, len(sites))
	for _, s := range sites {
		isSite[s.NodeID] = true
	}
	all = slices.DeleteFunc(all, func(n httpapi.NodeSpools) bool { return isSite[n.NodeID] && n.Error != "" })
	for _, s := range sites {
		n := httpapi.NodeSpools{Name: s.Name, NodeID: s.NodeID, Spools: s.Spools, Site: &s}
		s.Spools = nil // n.Site must not repeat n.Spools
		if s.Version == "" {
			n.Error = "has not sent a report yet; run the command on its host"
		}
		all = append(all, n)
	}
	return all
}

// withInvolvedSites returns the nodes of a trace. Of the sites that were not queried, the result has
// those that a step mentions, because the trace may lack their steps, and the site with the node id
// "named".
func withInvolvedSites(t httpapi.Trace, sites []httpapi.Site, named string) []httpapi.TracedNode {
	isMentioned := mentionsOf(withoutBroadcast(t, sites))
	listed := map[string]bool{}
	unrelated := map[string]bool{}
	for _, n := range t.Nodes {
		listed[n.NodeID] = true
	}
	var added []httpapi.TracedNode
	for _, s := range sites {
		why := noTunnel(s)
		switch {
		case isMentioned(s) || s.NodeID == named:
		case len(t.Steps) > 0 || len(sites) > fewSites:
			unrelated[s.NodeID] = true
			continue
		case s.Token != "": // it may have a tunnel
			why = "the site was not queried; if it sent the file, repeat the trace with `--site " + s.Name + "`"
			// replaces the entry that its collectors have caused
			unrelated[s.NodeID] = true
			listed[s.NodeID] = false
		}
		if !listed[s.NodeID] {
			added = append(added, httpapi.TracedNode{Name: s.Name, NodeID: s.NodeID, Error: why})
		}
	}
	return append(slices.DeleteFunc(t.Nodes, func(n httpapi.TracedNode) bool { return unrelated[n.NodeID] && n.Error != "" }), added...)
}

// addSiteReports adds the last reports of the sites that a step mentions, and of the site with the node
// id "named".
func addSiteReports(t *httpapi.Trace, sites []httpapi.Site, named string) {
	var first, others []httpapi.Site
	isMentioned := mentionsOf(*t)
	for _, s := range sites {
		s.Spools = nil
		s.Sends = nil
		s.Stages = nil
		if s.NodeID == named {
			first = append(first, s)
		} else if isMentioned(s) {
			others = append(others, s)
		}
	}
	slices.SortFunc(others, httpapi.WorstSiteFirst)
	all := append(first, others...)
	t.Sites = all[:min(len(all), maxReportedSites)]
	t.MoreSites += len(all) - len(t.Sites)
}

// nameSites names the nodes that are listed only by their node ids.
func nameSites(nodes []httpapi.TracedNode, sites []httpapi.Site) {
	for i, n := range nodes {
		if n.Name != n.NodeID {
			continue
		}
		if site, found := findSite(sites, n.NodeID); found {
			nodes[i].Name = site.Name
		}
	}
}

// mentionsOf returns a function that reports whether a site has reported a step of the trace, or is
// mentioned in a step.
func mentionsOf(t httpapi.Trace) func(httpapi.Site) bool {
	peers := map[string]bool{}
	collectors := map[string]bool{}
	reporters := map[string]bool{}
	for _, step := range t.Steps {
		_, collector, _ := httpapi.CutQueueName(step.Queue)
		peers[step.Peer] = true
		collectors[collector] = true
		reporters[step.Node] = true
	}
	for _, n := range t.Nodes {
		peers[n.NodeID] = peers[n.NodeID] || reporters[n.Name]
	}
	return func(s httpapi.Site) bool {
		return peers[s.Name] || peers[s.NodeID] || slices.ContainsFunc(s.Collectors, func(id string) bool { return collectors[id] })
	}
}
