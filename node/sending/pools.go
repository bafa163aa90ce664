package sending

import (
	"maps"
	"slices"
	"sync"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
)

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
