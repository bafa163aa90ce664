package query

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

const (
	// siteTimeout limits all queries of sites in one trace. A new tunnel takes about five round trips.
	siteTimeout = 20 * time.Second
	// maxTracedSites limits the sites that one trace queries, because a file may go to thousands of them.
	maxTracedSites = 32
)

// findSite returns the site with a name or node id.
func findSite(sites []httpapi.Site, name string) (httpapi.Site, bool) {
	i := slices.IndexFunc(sites, func(s httpapi.Site) bool { return s.NodeID == name || strings.EqualFold(s.Name, name) })
	if i < 0 {
		return httpapi.Site{}, false
	}
	return sites[i], true
}

// onlySite returns the node id of the only site that is not revoked, or "" if there are several or none.
func onlySite(sites []httpapi.Site) (nodeID string) {
	for _, s := range sites {
		if s.Revoked {
			continue
		}
		if nodeID != "" {
			return ""
		}
		nodeID = s.NodeID
	}
	return nodeID
}

// atSite is At for a site, which is reached through its tunnel.
func (o *Overview) atSite(site httpapi.Site) (*httpapi.Client, error) {
	c, err := o.cfg.SiteClient(site.NodeID)
	if err != nil {
		return nil, fmt.Errorf("%w: node %s cannot be queried from here: %w; run the command on its host", httpapi.ErrUnavailable, site.Name, err)
	}
	return c, nil
}

// traceSites adds the steps of the sites that the trace mentions, of the only site, and of the site with the node id
// "first". Their steps may mention further sites. Other sites are not queried, because their links may
// be metered. A mentioned site that is left out gets an entry with the reason.
func (o *Overview) traceSites(ctx context.Context, t *httpapi.Trace, q httpapi.TraceQuery, sites []httpapi.Site, first string) {
	if o.cfg.IsClient { // its server has queried the sites
		return
	}
	ctx, cancel := context.WithTimeout(ctx, siteTimeout)
	defer cancel()
	if i := slices.IndexFunc(sites, func(s httpapi.Site) bool { return s.NodeID == first }); i > 0 {
		sites = slices.Concat(sites[i:i+1], sites[:i], sites[i+1:]) // the limit must not exclude it
	}
	entries := map[string]httpapi.TracedNode{} // by node id
	only := onlySite(sites)
	for queried := 0; ; {
		var next []httpapi.Site
		isMentioned := mentionsOf(withoutBroadcast(*t, sites))
		for _, s := range sites {
			isWanted := s.NodeID == first || s.NodeID == only || isMentioned(s)
			if _, done := entries[s.NodeID]; done || !isWanted {
				continue
			}
			why := o.whyNotQueried(s, s.NodeID == first, queried)
			entries[s.NodeID] = httpapi.TracedNode{Name: s.Name, NodeID: s.NodeID, Error: why}
			if why == "" {
				queried++
				next = append(next, s)
			}
		}
		if len(next) == 0 {
			break
		}
		nodes := make([]httpapi.TracedNode, len(next))
		found := make([]httpapi.Trace, len(next))
		var wg sync.WaitGroup
		for i, s := range next {
			wg.Go(func() { nodes[i], found[i] = o.traceSite(ctx, q, s) })
		}
		wg.Wait()
		for i, n := range nodes {
			entries[n.NodeID] = n
			t.Steps = append(t.Steps, found[i].Steps...)
			t.Summary = laterSummary(t.Summary, found[i].Summary)
		}
	}
	t.Nodes = slices.DeleteFunc(t.Nodes, func(n httpapi.TracedNode) bool { return entries[n.NodeID].NodeID != "" })
	t.Nodes = slices.AppendSeq(t.Nodes, maps.Values(entries))
}

// whyNotQueried returns why a trace that has queried a number of sites leaves out a further one, or "".
func (o *Overview) whyNotQueried(s httpapi.Site, named bool, queried int) string {
	switch _, err := o.cfg.SiteClient(s.NodeID); {
	case err != nil:
		return noTunnel(s)
	case named:
		return ""
	case !s.Restored.IsZero():
		return "the site has had no contact since the restore, so it was not queried"
	case s.Silent:
		return "the site is offline (last contact " + s.LastContact.UTC().Format(time.DateTime) + " UTC), so it was not queried"
	case queried >= maxTracedSites:
		return fmt.Sprintf("the site was not queried, because a trace queries at most %d sites; add `--site %s`", maxTracedSites, s.Name)
	}
	return ""
}

// noTunnel says that no member can query a site.
func noTunnel(s httpapi.Site) string {
	return strings.TrimSuffix(fmt.Sprintf("the site cannot be queried from here; run %s on its machine, %s", message.Run("trace").Mention(), s.Address), ", ")
}

// traceSite returns the entry and the trace of one site, under the site's own name whatever it reports.
func (o *Overview) traceSite(ctx context.Context, q httpapi.TraceQuery, site httpapi.Site) (node httpapi.TracedNode, _ httpapi.Trace) {
	var resp response[httpapi.Trace]
	c, err := o.cfg.SiteClient(site.NodeID)
	if err != nil {
		resp.err = err
	} else {
		resp.value, resp.err = c.Search(ctx, q)
	}
	if i := slices.IndexFunc(resp.value.Nodes, func(n httpapi.TracedNode) bool { return n.NodeID == site.NodeID }); i >= 0 {
		node = resp.value.Nodes[i]
	}
	node.Name = site.Name
	node.NodeID = site.NodeID
	if resp.err != nil {
		node.Error = resp.failure()
	}
	if errors.Is(resp.err, httpapi.ErrUnreachable) {
		node.Error = fmt.Sprintf("the site is offline or has no tunnel; if it is running, run %s on its machine", message.Run("trace").Mention())
	}
	for i := range resp.value.Steps {
		resp.value.Steps[i].Node = site.Name
	}
	return node, resp.value
}
