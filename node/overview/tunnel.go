package overview

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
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

// atSite is At for a site, which is reached through its tunnel.
func (o *Overview) atSite(site httpapi.Site) (*httpapi.Client, error) {
	c, err := o.cfg.SiteClient(site.NodeID)
	if err != nil {
		return nil, fmt.Errorf("%w: node %s cannot be queried from here: %w; run the command on its host", httpapi.ErrUnavailable, site.Name, err)
	}
	return c, nil
}

// TraceFrom is like Trace, and also queries the site with the given name or node id. No member records
// a file that goes from site to site, so nothing else would lead to it.
func (o *Overview) TraceFrom(ctx context.Context, name, site string) (httpapi.Trace, error) {
	if o.cfg.IsClient {
		return httpapi.Trace{}, fmt.Errorf("%w: only members can query sites", httpapi.ErrClientOnly)
	}
	first, found := findSite(o.cfg.Network.Sites(), site)
	if !found {
		return httpapi.Trace{}, fmt.Errorf("%w: the network has no site %.120q; `bucket-relay sites` lists the sites", httpapi.ErrInvalid, site)
	}
	return o.traceAll(ctx, name, first.NodeID), nil
}

// traceSites adds the steps of the sites that the trace mentions, and of the site with the node id
// "first". Their steps may mention further sites. Other sites are not queried, because their links may
// be metered.
func (o *Overview) traceSites(ctx context.Context, t *httpapi.Trace, name string, sites []httpapi.Site, first string) {
	ctx, cancel := context.WithTimeout(ctx, siteTimeout)
	defer cancel()
	for queried := map[string]bool{}; ; {
		var next []httpapi.Site
		isMentioned := mentionsOf(*t)
		for _, s := range sites {
			if !queried[s.NodeID] && len(queried) < maxTracedSites && (s.NodeID == first || !s.Silent && isMentioned(s)) {
				queried[s.NodeID], next = true, append(next, s)
			}
		}
		if len(next) == 0 {
			return
		}
		found := make([]httpapi.Trace, len(next))
		var wg sync.WaitGroup
		for i, s := range next {
			wg.Go(func() { found[i] = o.traceSite(ctx, name, s, s.NodeID == first) })
		}
		wg.Wait()
		for _, one := range found {
			for _, n := range one.Nodes {
				t.Nodes = append(slices.DeleteFunc(t.Nodes, func(other httpapi.TracedNode) bool { return other.NodeID == n.NodeID }), n)
			}
			t.Steps = append(t.Steps, one.Steps...)
		}
	}
}

// traceSite returns the steps of one site, under the site's own name whatever it reports. The result is
// empty for a site without a tunnel, unless the operator has named the site.
func (o *Overview) traceSite(ctx context.Context, name string, site httpapi.Site, named bool) httpapi.Trace {
	var resp response[httpapi.Trace]
	c, err := o.cfg.SiteClient(site.NodeID)
	if resp.err = err; err == nil {
		resp.value, resp.err = c.Trace(ctx, name, true)
	}
	if !named && (err != nil || errors.Is(resp.err, httpapi.ErrUnreachable)) {
		return httpapi.Trace{}
	}
	var node httpapi.TracedNode
	if i := slices.IndexFunc(resp.value.Nodes, func(n httpapi.TracedNode) bool { return n.NodeID == site.NodeID }); i >= 0 {
		node = resp.value.Nodes[i]
	}
	if node.Name, node.NodeID = site.Name, site.NodeID; resp.err != nil {
		node.Error = resp.failure()
	}
	for i := range resp.value.Steps {
		resp.value.Steps[i].Node = site.Name
	}
	return httpapi.Trace{Steps: resp.value.Steps, Nodes: []httpapi.TracedNode{node}}
}
