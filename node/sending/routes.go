package sending

import (
	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// RouteLoop gives the uploaders every new table until the node closes. It also ends their backoffs
// after a reload and when a client node reaches a server again, because the cause of the failures
// may then be gone.
func (o *Outboxes) RouteLoop() {
	resumed := o.network.Resumed()
	for {
		_, changed := o.network.Table()
		o.route()
		select {
		case <-o.life.Done():
			return
		case <-changed:
		case <-o.reroute:
		case <-resumed:
			resumed = o.network.Resumed()
			for _, r := range o.all() {
				r.uploader.EndBackoff()
			}
		}
	}
}

// CollectorOpened makes the outboxes call [Config.RetainingHere] again. A collector can open after the table has
// listed it, and a reload can change its settings without changing the table. The call does not block.
func (o *Outboxes) CollectorOpened() {
	select {
	case o.reroute <- struct{}{}:
	default:
	}
}

// route gives the uploaders the current table, rules and set of failed collectors.
func (o *Outboxes) route() {
	o.routing.Lock()
	defer o.routing.Unlock()
	table, _ := o.network.Table()
	down := o.network.Down()
	for _, r := range o.all() {
		rules, known := o.configured(r.cfg.Spool)
		if !known {
			continue // a reload is about to close it; new routes would drop its pause
		}
		routes := o.routesOf(rules, table)
		r.uploader.SetRoutes(routes)
		if r.copying != nil {
			r.copying.SetRoutes(copierRoutes(routes))
			r.copying.inboxes.follow(o.network.ID(), routes)
		}
		r.uploader.SetDown(down)
	}
}

// SetDown gives the uploaders the current set of failed collectors.
func (o *Outboxes) SetDown() {
	o.routing.Lock()
	defer o.routing.Unlock()
	down := o.network.Down()
	for _, r := range o.all() {
		r.uploader.SetDown(down)
	}
}

// routesOf builds the routes of an outbox.
func (o *Outboxes) routesOf(c config.Uploader, table fsm.Table) delivery.Routes {
	routes := delivery.Routes{
		Rules: outboxRules{c.Nexthop, c.Name}, Filter: c.Filter, Final: c.FinalNames, Table: table.WithoutPartial(),
		Urgent: c.Nexthop.Urgent(), Paused: o.pauses.of(c.Name),
	}
	if o.pauses.holds(c.Name) {
		routes.Rules = heldRules{routes.Rules, reasonHeld}
	}
	if o.retainingHere != nil {
		routes.RetainingHere = o.retainingHere()
	}
	// An outdated table may lack inboxes, and may list the inboxes of revoked sites.
	if outdated := o.network.Outdated(); !outdated.OK() {
		routes.Rules = heldRules{routes.Rules, reasonOutdated}
		routes.Paused = func(fsm.ClusterName, fsm.CollectorID) spool.Condition { return outdated }
	}
	return routes
}

// outboxRules binds the routing rules to one outbox.
type outboxRules struct {
	rules  routing.Rules
	outbox string
}

// Clusters implements delivery.Rules.
func (r outboxRules) Clusters(name string, size int64) ([]fsm.ClusterName, intake.Reason) {
	d := r.rules.Route(routing.FileFacts{Name: name, Size: size, Outbox: r.outbox})
	switch {
	case len(d.Clusters) > 0:
		return d.Clusters, intake.Reason{}
	case d.Intended:
		return nil, intake.Reason{Kind: intake.Intended, Text: d.Reason}
	}
	return nil, intake.Unrouted(d.Reason)
}

// Named implements delivery.Rules.
func (r outboxRules) Named() []fsm.ClusterName { return r.rules.Clusters() }
