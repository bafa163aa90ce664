package node

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
)

// Status implements httpapi.Reporter.
func (n *Node) Status() httpapi.Status {
	st, _ := n.report()
	return st
}

// report returns the status and all troubles of the node and its spools.
func (n *Node) report() (httpapi.Status, []trouble) {
	_, all := n.reportSpools()
	st := httpapi.Status{
		Version: n.version, NodeID: n.id.Get().NodeID, Name: n.cfg.Name, UptimeS: time.Since(n.started).Seconds(), Insecure: n.access.InsecureWarning() != "",
		MissedEvents: n.history.Missed(),
	}
	n.condition.addTo(&st)
	st.Pauses = n.outboxes.pauses.all()
	if st.Insecure {
		st.Warnings = append(st.Warnings, n.access.InsecureWarning())
	}
	if why := n.history.Fault(); why != "" {
		st.Warnings = append(st.Warnings, "the history of files can't be written, so 'trace' misses events: "+why)
	}
	if n.access.Guard() != nil {
		total, clients := n.access.Guard().Plain()
		st.PlainRequests = &total
		for _, c := range clients {
			st.PlainClients = append(st.PlainClients, httpapi.PlainClient{Address: c.Address, Requests: c.Requests, Last: c.Last.UTC()})
		}
		if own := n.access.Guard().Certificate(); own != nil {
			st.HTTPS = &httpapi.Certificate{Names: config.NamesOf(own.Leaf), Expires: own.Leaf.NotAfter.UTC()}
		}
	}
	why, remedy := n.network.Status(&st)
	if st.Reason = n.notReady(); st.Reason != "" {
		all = append(all, n.lifecycleTrouble(st.Reason))
	} else if st.Reason = why; why != "" {
		all = append(all, n.networkTrouble(why, remedy))
	}
	for _, c := range n.inboxes.all() {
		what := fmt.Sprintf("collector %s: ", c.cfg.ID)
		if why := c.state(); why != "" {
			st.Reason = cmp.Or(st.Reason, what+why)
		}
		for _, warning := range c.inbox.Load().Warnings() {
			st.Warnings = append(st.Warnings, what+warning)
		}
	}
	for _, p := range n.outboxes.reportPending() {
		st.Reason = cmp.Or(st.Reason, p.trouble.nodeWords())
	}
	for _, r := range n.network.Registrations() {
		if r.Why != "" {
			t := n.registrationTrouble(r, why == "")
			st.Reason = cmp.Or(st.Reason, t.reason)
			all = append(all, t)
		}
	}
	st.Ready = st.Reason == ""
	all = n.withNetworkFault(all)
	all = append(all, n.roomTroubles(st.Name, n.cfg.DataDir)...)
	if st.NotReloaded != "" {
		all = append(all, staleTrouble(st.Name, st.NotReloaded))
	}
	all = append(all, n.failures(st.Name)...)
	w := worst(all)
	st.Status, st.Why, st.Remedy, st.Since = w.status, w.nodeWords(), w.remedy, n.troubles.since(w)
	return st, all
}

// Spools implements httpapi.Reporter.
func (n *Node) Spools() httpapi.Spools {
	spools, _ := n.reportSpools()
	return httpapi.Spools{Spools: spools}
}

// reportSpools returns the status of every spool and all of their troubles.
func (n *Node) reportSpools() (spools []httpapi.Spool, all []trouble) {
	spools = []httpapi.Spool{}
	loopback := n.network.Loopback()
	unregistered := n.unregisteredInboxes()
	add := func(s httpapi.Spool, ts []trouble) {
		ts = withLoopbackFaults(loopback, s, ts)
		setTokenRemedies(loopback.Table(), s.Targets, ts)
		w := worst(ts)
		if t, found := unregistered[s.Path]; found && s.Kind == httpapi.KindInbox {
			w = worst(append(slices.Clip(ts), t)) // not in all: report adds it as the node's trouble
		}
		s.Status, s.Reason, s.Remedy, s.Since = w.status, w.words(), w.remedy, n.troubles.since(w)
		spools, all = append(spools, s), append(all, ts...)
	}
	for _, r := range n.outboxes.all() {
		s := r.report()
		ts := r.troubles(s)
		if isStalled(r.monitor) {
			ts = slices.Insert(ts, 0, stallTrouble(s, outboxDirs(r.cfg)))
		}
		if !r.former {
			ts = slices.Concat(n.outboxes.pauseTroubles(r.name), ts, n.outboxes.troubles(r.cfg))
		}
		add(s, ts)
	}
	for _, p := range n.outboxes.reportPending() {
		add(p.spool, []trouble{p.trouble})
	}
	for _, r := range n.inboxes.all() {
		s := r.report()
		add(s, append(r.troubles(s), eachTroubles(s)...))
	}
	return spools, all
}

// unregisteredInboxes returns, by inbox directory, the troubles of collectors whose registration
// needs an operator.
func (n *Node) unregisteredInboxes() map[string]trouble {
	found := map[string]trouble{}
	connected := sync.OnceValue(func() bool {
		why, _ := n.network.Status(&httpapi.Status{})
		return why == ""
	})
	for _, r := range n.network.Registrations() {
		if r.Why == "" {
			continue
		}
		if t := n.registrationTrouble(r, connected()); t.status == httpapi.StatusStuck {
			t.reason = r.Why
			found[r.Spool] = t
		}
	}
	return found
}

// Clusters implements httpapi.Reporter.
func (n *Node) Clusters(ctx context.Context, index uint64, wait time.Duration) (httpapi.Clusters, error) {
	return n.network.Clusters(ctx, index, wait)
}

// NetworkNumbers implements httpapi.Reporter.
func (n *Node) NetworkNumbers() (httpapi.NetworkNumbers, bool) { return n.network.NetworkNumbers() }

// Blocked implements httpapi.Reporter. Neither a stale table nor a failing remote collector makes
// the node blocked.
func (n *Node) Blocked() string {
	switch why := n.notReady(); {
	case why != "":
		return why
	case n.network.Leaving(), n.network.HasLeft():
		return "leaving the network"
	}
	open := map[string]bool{}
	for _, r := range n.inboxes.all() {
		if ts := r.blockers(); len(ts) > 0 {
			return ts[0].nodeWords()
		}
		open[r.cfg.Spool] = true
	}
	if pending := n.outboxes.reportPending(); len(pending) > 0 {
		return pending[0].trouble.nodeWords()
	}
	ups := n.outboxes.all()
	for _, r := range ups {
		if isStalled(r.monitor) {
			return fmt.Sprintf("outbox %s: %v", r.name, errStalled)
		}
		if why := r.trouble(); why != "" {
			return fmt.Sprintf("outbox %s: %s", r.name, why)
		}
		if r.outbox.Stats().Full {
			return fmt.Sprintf("outbox %s: the disk is full", r.name)
		}
	}
	for _, r := range n.network.Registrations() {
		if !open[r.Spool] { // it has no port yet
			return fmt.Sprintf("collector %s: %s", r.ID, cmp.Or(r.Why, "not listening yet"))
		}
	}
	if st := n.Status(); len(ups) > 0 && !st.Ready && len(n.Table().Clusters) == 0 {
		return "no table yet: " + st.Reason
	}
	return ""
}

// Flowing implements network.Host. It describes what the node still does without a leader. It
// returns nil for a node without outboxes and inboxes.
func (h host) Flowing() []string {
	switch why := h.Blocked(); {
	case len(h.outboxes.configuration())+len(h.inboxes.all()) == 0:
		return nil
	case why != "":
		return []string{"this node moves no files: " + why}
	}
	return []string{"this node goes on taking files and sending them, by the last table"}
}
