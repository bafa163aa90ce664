package query

import (
	"cmp"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/history/trace"
)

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
