package query

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/history/trace"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// traceTimeout limits both searches for a base name together. It is less than a client's timeout.
const traceTimeout = siteTimeout + 5*time.Second

// Trace returns the history of the selected files. It fails only if q names a site that this node cannot
// query. No member records a file that goes from site to site, so only
// q.Site leads to such a file.
func (o *Overview) Trace(ctx context.Context, q httpapi.TraceQuery) (httpapi.Trace, error) {
	if o.cfg.SourceOf == nil {
		return o.traceBaseName(ctx, q)
	}
	source, isOwnPath := o.cfg.SourceOf(q.Name)
	if !isOwnPath {
		return o.traceBaseName(ctx, q)
	}
	q.Name = source.Name
	found, err := o.traceName(ctx, q)
	if q.Site == "" { // the site may have a directory with the same path
		source.Narrow(&found)
	}
	return found, err
}

// traceBaseName searches the subdirectories for a name that no file has as its whole name. That search reads the
// directories of all nodes, so it comes second. Other nodes get it as a pattern.
func (o *Overview) traceBaseName(ctx context.Context, q httpapi.TraceQuery) (httpapi.Trace, error) {
	deadline := time.Now().Add(traceTimeout)
	found, err := o.traceName(ctx, q)
	// The server of a client node may have searched the subdirectories already, but the client node has not.
	hasWholeName := slices.ContainsFunc(found.Steps, func(s httpapi.Step) bool { return !strings.HasSuffix(s.Name, "/"+q.Name) })
	pattern, isBaseName := trace.BaseNamePattern(q.Name)
	if err != nil || hasWholeName || !isBaseName || q.Local {
		return found, err
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	q.Name = pattern
	return o.traceName(ctx, q)
}

// traceName is Trace after this node has resolved its own paths. Other nodes resolve theirs.
func (o *Overview) traceName(ctx context.Context, q httpapi.TraceQuery) (httpapi.Trace, error) {
	site, found := findSite(o.cfg.Network.Sites(), q.Site)
	switch {
	case q.Local:
		own := o.cfg.Tracer.Trace(ctx, q.Name, q.Before)
		o.renderTrace(own, nil)
		return own, nil
	case q.Site == "":
		return o.traceAll(ctx, q.Name, q.Before, ""), nil
	case o.cfg.IsClient:
		return httpapi.Trace{}, fmt.Errorf("%w: only members can query sites", httpapi.ErrClientOnly)
	case !found:
		return httpapi.Trace{}, message.Errorf("%w: the network has no site %.120q; %s lists the sites", httpapi.ErrInvalid, q.Site, message.RunOnMember("sites"))
	}
	return o.traceAll(ctx, q.Name, q.Before, site.NodeID), nil
}

// traceAll queries all members, the sites that their steps mention, the only site, and the site with the node id "site".
func (o *Overview) traceAll(ctx context.Context, name string, before time.Time, site string) httpapi.Trace {
	out := o.cfg.Tracer.Trace(ctx, name, before)
	responses, coversAll := queryOthers(ctx, o.cfg.Network, func(ctx context.Context, c *httpapi.Client) (httpapi.Trace, error) {
		if o.cfg.IsClient && name != "" { // the server may query sites
			ctx = httpapi.WithResponseTime(ctx, queryTimeout+siteTimeout+time.Second)
		}
		return c.Search(ctx, httpapi.TraceQuery{Name: name, Local: !o.cfg.IsClient, Before: before})
	})
	sites := o.cfg.Network.Sites()
	if o.cfg.MarkLate != nil {
		o.cfg.MarkLate(sites)
	}
	var placeholders []network.Other
	for _, resp := range responses {
		if resp.KnownBy != "" && resp.NodeID == "" {
			placeholders = append(placeholders, resp.Other)
			continue
		}
		if o.cfg.IsClient && resp.err == nil {
			resp.value.Steps = stepsOfOthers(resp.value, o.cfg.NodeID)
			if name != "" {
				sites, out.MoreSites = sitesFromServer(ctx, resp, out.Steps)
			}
		}
		out.Steps = append(out.Steps, resp.value.Steps...)
		out.Summary = laterSummary(resp.value.Summary, out.Summary)
		switch {
		case resp.err == nil && (coversAll || len(resp.value.Nodes) > 0):
			out.Nodes = append(out.Nodes, resp.value.Nodes...)
		default:
			out.Nodes = append(out.Nodes, httpapi.TracedNode{Name: resp.Name, NodeID: resp.NodeID, Error: resp.failure()})
		}
	}
	if name != "" { // the page polls the latest events
		o.traceSites(ctx, &out, httpapi.TraceQuery{Name: name, Local: true, Before: before}, sites, site)
		if len(out.Steps) == 0 { // the state of the only site may explain that
			site = cmp.Or(site, onlySite(sites))
		}
		addSiteReports(&out, sites, site)
	}
	out.Nodes = append(withInvolvedSites(out, sites, site), involvedPlaceholders(out.Steps, placeholders)...)
	nameSites(out.Nodes, sites)
	out.Nodes = sortByName(uniqueNodes(out.Nodes), func(n httpapi.TracedNode) (name, id string) { return n.Name, n.NodeID })
	namePeers(out)
	o.renderTrace(out, sites)
	if name == "" {
		out.Steps = out.Steps[max(0, len(out.Steps)-trace.LatestSteps):]
	}
	return out
}

// stepsOfOthers returns the steps of a server's response without the steps of the node with the given id.
// The server queries the calling site too if an event names that site.
func stepsOfOthers(t httpapi.Trace, nodeID string) []httpapi.Step {
	i := slices.IndexFunc(t.Nodes, func(n httpapi.TracedNode) bool { return n.NodeID == nodeID })
	if i < 0 {
		return t.Steps
	}
	return slices.DeleteFunc(t.Steps, func(s httpapi.Step) bool { return s.Node == t.Nodes[i].Name })
}

// sitesFromServer returns the sites that a client node needs for its trace, and the number of involved
// sites that the result omits. No member records a file that goes from site to site, so the server's
// response may lack a peer of the node's own steps. The list of all sites crosses the link only if a peer is unknown.
func sitesFromServer(ctx context.Context, server response[httpapi.Trace], own []httpapi.Step) (sites []httpapi.Site, omitted int) {
	known := map[string]bool{}
	for _, n := range server.value.Nodes {
		known[n.NodeID] = n.Error == ""
	}
	for _, s := range server.value.Sites {
		known[s.NodeID] = true
	}
	if slices.ContainsFunc(own, func(s httpapi.Step) bool { return s.Peer != "" && !known[s.Peer] }) {
		if all, err := server.Client.Sites(httpapi.WithResponseTime(ctx, queryTimeout)); err == nil { // otherwise the trace shows node ids
			return all.Sites, 0
		}
	}
	return server.value.Sites, server.value.MoreSites
}

// uniqueNodes removes duplicate nodes and prefers an entry without an error. A node that others report
// as unreachable may have responded itself.
func uniqueNodes(all []httpapi.TracedNode) (nodes []httpapi.TracedNode) {
	for _, n := range all {
		i := slices.IndexFunc(nodes, func(one httpapi.TracedNode) bool { return one.NodeID == n.NodeID && n.NodeID != "" })
		if i < 0 {
			nodes = append(nodes, n)
		} else if i > 0 && n.Error == "" { // the first is this node
			nodes[i] = n
		}
	}
	return nodes
}

// namePeers replaces peer ids with the names that other nodes reported.
func namePeers(t httpapi.Trace) {
	names := map[string]string{}
	for _, n := range t.Nodes {
		if n.NodeID != "" { // a static table has no node ids
			names[n.NodeID] = n.Name
		}
	}
	for i, s := range t.Steps {
		t.Steps[i].Peer = cmp.Or(names[s.Peer], s.Peer)
		for j, hop := range s.ClaimedHops {
			s.ClaimedHops[j] = cmp.Or(names[hop], hop)
		}
	}
}

// involvedPlaceholders returns the placeholders that a trace lists. A static table names no nodes, so each
// of its collectors yields a placeholder that cannot be queried. A placeholder is listed if a step mentions
// its collector, or if there are no steps, because the file may then be on any of them.
func involvedPlaceholders(steps []httpapi.Step, placeholders []network.Other) (nodes []httpapi.TracedNode) {
	mentioned := map[string]bool{}
	for _, s := range steps {
		for _, queue := range []string{s.Queue, s.To} {
			_, collector, _ := httpapi.CutQueueName(queue)
			mentioned[collector] = true
		}
	}
	for _, p := range placeholders {
		if len(steps) == 0 || mentioned[p.KnownBy] {
			nodes = append(nodes, httpapi.TracedNode{Name: p.Name, Error: p.Why})
		}
	}
	return nodes
}

// nameCollectors names the collectors in a trace, and sorts its steps. It keeps the names that a server has
// given, because a client node knows none.
func nameCollectors(t httpapi.Trace, names httpapi.CollectorNames, sites []httpapi.Site) {
	isNode := map[string]bool{}
	for _, n := range t.Nodes {
		isNode[n.Name] = n.NodeID != "" && n.Name != n.NodeID
	}
	for i := range t.Steps {
		s := &t.Steps[i]
		s.CollectorName = cmp.Or(names.OfQueue(s.Queue), s.CollectorName)
		s.ToName = cmp.Or(names.OfQueue(s.To), s.ToName)
		// The peer of a delivery is right even if the collector has since been removed or passed to another node.
		if cluster, id, _ := strings.Cut(s.Queue, "@"); hasReceivingPeer(*s) && s.Peer != names.Node(id) {
			if isNode[s.Peer] {
				s.CollectorName = httpapi.CollectorName(cluster, s.Peer)
			} else if names.Node(id) != "" && !httpapi.IsDerivedID(cluster, id) {
				s.CollectorName = ""
			}
		}
		if cluster, id, _ := strings.Cut(s.Queue, "@"); s.Step == httpapi.StepReceived && isNode[s.Node] && httpapi.IsDerivedID(cluster, id) {
			s.CollectorName = cmp.Or(s.CollectorName, httpapi.CollectorName(cluster, s.Node))
		}
		if s.Queue == "" && s.Step == httpapi.StepSetAside { // in an inbox
			s.CollectorName = cmp.Or(names.Name(s.Spool), s.CollectorName)
		}
	}
	trace.SortSteps(t.Steps)
	if t.Summary != nil {
		nameRecipients(t, names, sites)
	}
}

// renderTrace prepares a trace for an operator at this node.
func (o *Overview) renderTrace(t httpapi.Trace, sites []httpapi.Site) {
	view := o.cfg.Viewer.View()
	nameCollectors(t, view.Names(), sites)
	for i, s := range t.Steps {
		if s.Reason != "" || s.Remedy != "" {
			o.viewOf(view, s.Node, sites).Step(&t.Steps[i])
		}
	}
	for i := range t.Sites {
		view.Site(&t.Sites[i])
	}
}

// hasReceivingPeer reports whether the peer of a step is the node of its collector.
func hasReceivingPeer(s httpapi.Step) bool {
	switch s.Step {
	case httpapi.StepDelivered:
		return true
	case httpapi.StepProcessed, httpapi.StepFailed, httpapi.StepDiscarded:
		return s.Peer != ""
	}
	return false
}

// nameRecipients names the collectors that the summary lists, and marks those on silent or revoked sites.
func nameRecipients(t httpapi.Trace, names httpapi.CollectorNames, sites []httpapi.Site) {
	byName := map[string]*httpapi.Site{}
	clusters := map[string]bool{}
	for i, s := range sites {
		byName[s.Name] = &sites[i]
	}
	for _, s := range t.Steps {
		if cluster, _, _ := strings.Cut(s.Queue, "@"); s.ID == t.Summary.ID && cluster != "" {
			clusters[cluster] = true
		}
	}
	setName := func(r *httpapi.Recipient) {
		cluster, id, _ := strings.Cut(r.Queue, "@")
		name := names.OfQueue(r.Queue)
		node := names.Node(id)
		switch {
		case id == "":
			r.Name = "any inbox of " + cluster
		case name == "":
			r.Name = cmp.Or(r.Name, r.Queue)
		case len(clusters) > 1 || !clusters[cluster] || name != httpapi.CollectorName(cluster, node):
			r.Name = name
		default:
			r.Name = node
		}
		site := byName[node]
		if site != nil && site.Silent {
			r.SilentSince = new(site.SilentSince())
		}
		if site != nil && site.Revoked {
			r.Reason = cmp.Or(r.Reason, "revoked")
		}
	}
	for _, list := range [][]httpapi.Recipient{t.Summary.Missing, t.Summary.Unprocessed} {
		for i := range list {
			setName(&list[i])
		}
		slices.SortFunc(list, func(a, b httpapi.Recipient) int { return httpapi.CompareNames(a.Name, b.Name) })
	}
}

// laterSummary returns the summary of the later file. Either argument may be nil.
func laterSummary(a, b *httpapi.TraceSummary) *httpapi.TraceSummary {
	if a == nil || b == nil || a.ID == b.ID {
		return cmp.Or(a, b)
	}
	if b.Taken.After(a.Taken) {
		a = b
	}
	a.Earlier = true
	return a
}

// withoutBroadcast returns the trace that decides which sites are queried. If a summarized file goes to
// several sites, the result lacks the steps that name a recipient, because the summary has the answer.
func withoutBroadcast(t httpapi.Trace, sites []httpapi.Site) httpapi.Trace {
	if t.Summary == nil {
		return t
	}
	recipients := httpapi.Trace{}
	rest := httpapi.Trace{Nodes: t.Nodes}
	for _, s := range t.Steps {
		if slices.Contains(inboxSteps, s.Step) || s.Queue == "" {
			rest.Steps = append(rest.Steps, s)
		} else {
			recipients.Steps = append(recipients.Steps, s)
		}
	}
	isRecipient := mentionsOf(recipients)
	found := 0
	for _, s := range sites {
		if isRecipient(s) {
			found++
		}
	}
	if found < 2 {
		return t
	}
	return rest
}

// inboxSteps are the steps that the node of an inbox reports.
var inboxSteps = []string{httpapi.StepReceived, httpapi.StepWithdrawn, httpapi.StepUnread, httpapi.StepTried}
