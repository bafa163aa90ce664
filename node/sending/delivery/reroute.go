package delivery

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// reroute is a move without a destination. A file that only this queue has is routed like a new file. A
// shared file goes to another collector of the queue's cluster, because its other clusters have it or
// have their own queue entries. The same applies to a copy of such a file; see [reroute.isShared].
//
// In an ordered outbox, a file stays if its route leads to the same queue, because it would return behind
// later files. A file that stays for any other reason holds back all later files.
type reroute struct {
	env      *environment
	uploader *Uploader
	from     *outbox.Queue
	ordered  bool
	held     bool // an earlier file of an ordered queue has stayed

	// The files of the current batch that are routed but not moved yet:
	direct map[string][]outbox.Item // by their only destination
	asNew  []outbox.Item            // for [outbox.Outbox.Reroute]

	// The result of the current batch:
	moved int
	left  []outbox.Item
	err   error
}

// batch moves files, and returns their number and the files that stay.
func (r *reroute) batch(ctx context.Context, from *outbox.Queue, items []outbox.Item) (int, []outbox.Item, error) {
	*r = reroute{env: r.env, uploader: r.uploader, ordered: r.ordered, from: from, held: r.held, direct: map[string][]outbox.Item{}}
	for _, it := range items {
		shared := r.isShared(it)
		if !r.ordered && !shared {
			r.asNew = append(r.asNew, it)
			continue
		}
		to := r.route(it, shared)
		if r.ordered && r.mayOvertake(to) {
			r.flush(ctx)
		}
		switch {
		case r.held || len(to) == 0:
			r.left = append(r.left, it)
			r.held = r.ordered
		case r.leadsBack(to):
			r.left = append(r.left, it)
		case len(to) == 1:
			it.Fixed = to[0].Fixed
			r.direct[to[0].Queue] = append(r.direct[to[0].Queue], it)
		default:
			r.asNew = append(r.asNew, it)
		}
	}
	r.flush(ctx)
	return r.moved, r.left, r.err
}

// mayOvertake reports whether a file with these recipients could overtake the files that are routed but not moved
// yet. Only moves of the same kind keep their order.
func (r *reroute) mayOvertake(to []intake.Recipient) bool {
	hasDirect := len(r.direct) > 0
	hasAsNew := len(r.asNew) > 0
	switch len(to) {
	case 0: // the file stays
		return hasDirect || hasAsNew
	case 1: // the file moves directly
		return hasAsNew
	}
	return hasDirect
}

// flush moves the files that have been routed.
func (r *reroute) flush(ctx context.Context) {
	for _, name := range slices.Sorted(maps.Keys(r.direct)) {
		items := r.direct[name]
		target, err := r.env.outbox.Queue(name)
		if err != nil {
			r.count(len(items), 0, items, err)
			continue
		}
		n, left, err := r.uploader.moveTo(ctx, r.from, target, items)
		r.count(len(items), n, left, err)
	}
	if len(r.asNew) > 0 {
		n, left, err := r.env.events.reroute(ctx, r.env.outbox, r.from, r.asNew, r.admit)
		r.count(len(r.asNew), n, left, err)
	}
	clear(r.direct)
	r.asNew = nil
}

// count adds the result of one move to the result of the batch.
func (r *reroute) count(tried, moved int, left []outbox.Item, err error) {
	r.moved += moved
	r.left = append(r.left, left...)
	r.err = errors.Join(r.err, err)
	isIncomplete := moved < tried || err != nil
	if r.ordered && isIncomplete {
		r.held = true
	}
}

func (r *reroute) leadsBack(to []intake.Recipient) bool {
	return slices.ContainsFunc(to, func(to intake.Recipient) bool { return to.Queue == r.from.Name() })
}

// withRouter calls route with the router, in which the queue named emptied does not keep its routing keys.
func (u *Uploader) withRouter(emptied string, route func(*router)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.router.emptied = u.queues[emptied]
	route(&u.router)
	u.router.emptied = nil
}

func (r *reroute) admit(f intake.File) (routed intake.File) {
	r.uploader.withRouter(r.from.Name(), func(rt *router) { routed = rt.admit(f) })
	return routed
}

// isShared reports whether other clusters or collectors get a file without this queue. For a file that may
// be a copy, it assumes so if the rules name the queue's cluster and another cluster.
func (r *reroute) isShared(it outbox.Item) bool {
	if it.Shared() {
		return true
	}
	var clusters []fsm.ClusterName
	r.uploader.withRouter(r.from.Name(), func(rt *router) { clusters, _ = rt.Rules.Clusters(it.Name, it.Size) })
	own, _, _ := outbox.CutQueueName(r.from.Name())
	isOther := func(name fsm.ClusterName) bool { return string(name) != own }
	return slices.Contains(clusters, fsm.ClusterName(own)) && slices.ContainsFunc(clusters, isOther) && r.env.outbox.MayBeCopy(it)
}

// route returns the new recipients of a file, or nil if it has none.
func (r *reroute) route(it outbox.Item, shared bool) (to []intake.Recipient) {
	if !shared {
		f := intake.File{Name: it.Name}
		f.Stat.Size = it.Size
		return r.admit(f).To
	}
	if it.Shared() && it.Fixed && !r.ordered { // the cluster had mode all when the file was claimed
		return nil
	}
	r.uploader.withRouter(r.from.Name(), func(rt *router) {
		cl, ok := rt.clusterForShared(r.from.Name())
		if clusters, _ := rt.Rules.Clusters(it.Name, it.Size); ok && slices.Contains(clusters, cl.Name) {
			to, _ = rt.recipientsIn(cl, it.Name, false)
		}
	})
	return to
}

// clusterForShared returns the cluster of a queue, and whether its other collectors lack the queue's
// shared files. In mode all they have them.
func (r *router) clusterForShared(queue string) (cl fsm.Cluster, ok bool) {
	name, _, _ := outbox.CutQueueName(queue)
	cl, ok = r.Table.Clusters[fsm.ClusterName(name)]
	return cl, ok && !routing.IsAll(cl.Mode)
}
