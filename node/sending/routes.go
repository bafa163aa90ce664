package sending

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/node/sending/restored"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Router gives the uploaders their routes, which combine the table, the rules and the pauses. Safe for concurrent use.
type Router struct {
	Restored *restored.Hold

	node          *Config
	nodeName      string
	life          context.Context // ends when the node closes
	dirs          *outboxDirs
	network       Network
	pauses        *pauses
	pools         commandPools
	retainingHere func() map[fsm.CollectorID]bool // may be nil
	checkSoon     func()                          // requests a check of the directories
	reroute       chan struct{}                   // capacity 1: the routes are outdated, although the table is the same

	mu sync.Mutex // held while routes are given to the uploaders, so that the newest win
}

// RouteLoop gives the uploaders every new table until the node closes. It also ends their backoffs
// after a reload and when a client node reaches a server again, because the cause of the failures
// may then be gone.
func (rt *Router) RouteLoop() {
	resumed := rt.network.Resumed()
	for {
		_, changed := rt.network.Table()
		rt.route()
		select {
		case <-rt.life.Done():
			return
		case <-changed:
		case <-rt.reroute:
		case <-resumed:
			resumed = rt.network.Resumed()
			for _, r := range rt.dirs.roles() {
				r.uploader.EndBackoff()
			}
		}
	}
}

// CollectorOpened makes the outboxes call [Config.RetainingHere] again. A collector can open after the table has
// listed it, and a reload can change its settings without changing the table. The call does not block.
func (rt *Router) CollectorOpened() { rt.routeSoon() }

func (rt *Router) routeSoon() { await.Signal(rt.reroute) }

// route gives the uploaders the current table, rules and set of failed collectors.
func (rt *Router) route() {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	table, _ := rt.network.Table()
	down := rt.network.Down()
	for _, r := range rt.dirs.roles() {
		rules, known := rt.dirs.configured(r.cfg.Spool)
		if !known {
			continue // a reload is about to close it; new routes would drop its pause
		}
		rules.Ready = r.cfg.Ready // a former outbox keeps its mode, and only .done files make temporary names safe
		routes := rt.routesOf(rules, table)
		if r.outbox.CanConvert(routes.RouteOld) { // with the new routes, newer files would overtake the old ones
			r.mustReopen.Store(true)
			rt.checkSoon()
			continue
		}
		r.uploader.SetRoutes(routes)
		if r.copying != nil {
			r.copying.SetRoutes(copierRoutes(routes))
			r.copying.inboxes.follow(rt.network.ID(), routes)
		}
		r.uploader.SetDown(down)
	}
}

// reconfigure replaces the configuration of the outboxes, and transfers the pauses of the outboxes whose names change.
// It does both in one step, because route must not see the new names without their pauses. An error concerns only the
// pauses.
func (rt *Router) reconfigure(cfg []config.Uploader, newNames map[string]string) error {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	err := rt.pauses.rename(newNames)
	rt.dirs.setConfiguration(cfg)
	return err
}

// SetDown gives the uploaders the current set of failed collectors.
func (rt *Router) SetDown() {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	down := rt.network.Down()
	for _, r := range rt.dirs.roles() {
		r.uploader.SetDown(down)
	}
}

// currentRoutesOf is routesOf with the current table.
func (rt *Router) currentRoutesOf(c config.Uploader) delivery.Routes {
	table, _ := rt.network.Table()
	return rt.routesOf(c, table)
}

// routesOf builds the routes of an outbox.
func (rt *Router) routesOf(c config.Uploader, table fsm.Table) delivery.Routes {
	routes := delivery.Routes{
		Rules:     outboxRules{c.Nexthop, c.Name},
		MaySplit:  !c.Nexthop.RoutesAlike() || selectionOf(c).HasFilters(),
		Selection: selectionOf(c),
		Table:     table.WithoutPartial(),
		Pools:     rt.pools.list(),
		Urgent:    c.Nexthop.Urgent(),
		Paused:    rt.withRefusals(rt.pauses.of(c.Name), table),
	}
	rt.Restored.Follow(table)
	if unadopted, isHeld := rt.Restored.Holds(c.Spool, table.Index); isHeld {
		routes.Rules = modeAllHeldRules{routes.Rules, routes.Table, reasonRestored(unadopted)}
	} else if rt.network.AwaitsFounders(table.Index) {
		routes.Rules = modeAllHeldRules{routes.Rules, routes.Table, reasonFounding}
	}
	if rt.pauses.holds(c.Name) {
		routes.Rules = heldRules{routes.Rules, reasonHeld}
	}
	if rt.retainingHere != nil {
		routes.RetainingHere = rt.retainingHere()
	}
	// An outdated table may lack inboxes, and may list the inboxes of revoked sites.
	if outdated := rt.network.Outdated(); !outdated.OK() {
		routes.Rules = heldRules{routes.Rules, reasonOutdated}
		routes.Paused = func(fsm.ClusterName, fsm.CollectorID) spool.Condition { return outdated }
	}
	return routes
}

// pauseFunc is the type of delivery.Routes.Paused.
type pauseFunc = func(fsm.ClusterName, fsm.CollectorID) spool.Condition

// withRefusals also pauses the queues for the nodes that are too old.
func (rt *Router) withRefusals(paused pauseFunc, table fsm.Table) pauseFunc {
	return func(cluster fsm.ClusterName, id fsm.CollectorID) spool.Condition {
		collector, _ := table.Clusters[cluster].Collector(id)
		return spool.Worst(paused(cluster, id), rt.network.Refusal(collector.Node))
	}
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
		return nil, intake.Reason{Kind: intake.Intended, Code: "rules", Text: d.Reason}
	}
	return nil, intake.Unrouted(d.Reason)
}

// Named implements delivery.Rules.
func (r outboxRules) Named() []fsm.ClusterName { return r.rules.Clusters() }

// reasonHeld is the reason of the files in a held outbox. Its kind keeps the order of an ordered outbox.
var reasonHeld = intake.Reason{
	Kind:   intake.NoCollector,
	Code:   "held",
	Text:   "is not routed, because the table may still lack inboxes",
	Remedy: "resume the outbox",
}

// reasonOutdated keeps a file in the outbox until the member has rejoined its network.
var reasonOutdated = intake.Reason{Kind: intake.NoCollector, Code: "outdated-table", Text: "is not routed, because this member's table is outdated"}

// reasonFounding keeps a file of mode all in the outbox while a network forms.
var reasonFounding = intake.Reason{
	Kind:   intake.NoCollector,
	Code:   "awaits-founders",
	Text:   "is held while the founding members register their inboxes",
	Remedy: "wait for up to a minute",
}

// heldRules gives no file a cluster.
type heldRules struct {
	delivery.Rules
	why intake.Reason
}

// Clusters implements delivery.Rules.
func (r heldRules) Clusters(name string, size int64) ([]fsm.ClusterName, intake.Reason) {
	if clusters, reason := r.Rules.Clusters(name, size); len(clusters) == 0 {
		return nil, reason
	}
	return nil, r.why
}

// commandPools holds the clusters that count as pools while a command works on their jobs. The table does not show that
// a cluster without an invitation is a pool, so its files would otherwise stay unclaimed while it has no worker.
// Safe for concurrent use.
type commandPools struct {
	mu       sync.Mutex
	commands map[fsm.ClusterName]int // the running commands
}

// add changes the number of commands for some clusters.
func (p *commandPools) add(clusters []fsm.ClusterName, commands int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.commands == nil {
		p.commands = map[fsm.ClusterName]int{}
	}
	for _, name := range clusters {
		p.commands[name] += commands
		if p.commands[name] == 0 {
			delete(p.commands, name)
		}
	}
}

func (p *commandPools) list() []fsm.ClusterName {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Keys(p.commands))
}

// treatAsPools lets the outboxes queue files for the named clusters that lack a worker, until the caller calls end.
func (rt *Router) treatAsPools(clusters []fsm.ClusterName) (end func()) {
	table, _ := rt.network.Table()
	before := delivery.Routes{Table: table}
	after := delivery.Routes{Table: table, Pools: clusters}
	affected := slices.DeleteFunc(slices.Clone(clusters), func(name fsm.ClusterName) bool {
		return before.AwaitsWorker(name) == after.AwaitsWorker(name)
	})
	if len(affected) == 0 { // new routes would cost a scan of every directory
		return func() {}
	}
	rt.pools.add(affected, 1)
	rt.route()
	return func() {
		rt.pools.add(affected, -1)
		rt.route()
	}
}
