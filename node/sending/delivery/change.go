package delivery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Changed is the result of a move or a drop. Files counts the affected files. Left counts the files
// that could not be moved or dropped. Delivered is how many of Files had a receipt, and were not known
// to be processed. AtStandIns counts the retained files that a move leaves alone, because a stand-in has them.
type Changed struct{ Files, Left, Delivered, AtStandIns int }

// Count returns how many files Drop would delete now, without stopping the queue.
func (u *Uploader) Count(ctx context.Context, name string) (Changed, error) {
	c, _, err := u.count(ctx, name, allFiles)
	return c, err
}

// CountMove returns what Move would do now, without stopping the queue.
func (u *Uploader) CountMove(ctx context.Context, name, to string) (Changed, error) {
	if to != "" {
		if _, err := u.checkTarget(name, to); err != nil {
			return Changed{}, err
		}
	}
	c, shared, err := u.count(ctx, name, exceptAtStandIns)
	u.mu.Lock()
	defer u.mu.Unlock()
	if _, movable := u.router.clusterForShared(name); !movable && to == "" {
		c.Files -= shared
		c.Left = shared
		c.Delivered = min(c.Delivered, c.Files)
	}
	return c, err
}

// count counts the files of a queue, including the retained files in scope, and how many of them are shared.
func (u *Uploader) count(ctx context.Context, name string, s scope) (c Changed, shared int, err error) {
	h, err := u.find(name)
	if err != nil {
		return c, 0, err
	}
	d, err := h.files.Count(ctx)
	delivered := h.files.Delivered()
	if h.queue != nil {
		c.AtStandIns, shared = h.queue.retention.countExcluded(s)
	}
	retained := max(0, delivered.Retained-c.AtStandIns)
	c.Files = d.Files + retained
	c.Delivered = retained + delivered.Released
	return c, d.Shared + max(0, delivered.Shared-shared), err
}

// Move moves the files of a queue that entered it before the given time to the queue named to. If
// to is empty, the files are routed again; see [reroute]. Move first waits for requests in flight.
func (u *Uploader) Move(ctx context.Context, name, to string, before time.Time) (Changed, error) {
	var target *outbox.Queue
	fixed := false
	if to != "" {
		var err error
		if fixed, err = u.checkTarget(name, to); err != nil {
			return Changed{}, err
		}
		if target, err = u.outbox.Queue(to); err != nil {
			return Changed{}, fmt.Errorf("%w: %w", ErrTarget, err)
		}
	}
	if h, err := u.find(name); err == nil && h.queue != nil {
		if err := u.runs.abandon(h.queue, to); err != nil {
			return Changed{}, err
		}
	}
	again := &reroute{env: &u.environment, uploader: u, ordered: u.outbox.Ordered()}
	c, err := u.eachWaiting(ctx, name, before, exceptAtStandIns, func(from *outbox.Queue, items []outbox.Item) (int, []outbox.Item, error) {
		u.keepFileIDs(from, items)
		passed := slices.Clone(items)
		for i, it := range items {
			next := newFile(it, time.Now()).forNextQueue()
			next.duplicate = next.duplicate || it.FromEarlierRun
			next.isPlaced = true
			passed[i].Note = next
		}
		if target == nil {
			n, left, err := again.batch(ctx, from, passed)
			return n, unmoved(items, left), err
		}
		for i := range passed {
			passed[i].Fixed = fixed
		}
		n, left, err := u.moveTo(ctx, from, target, passed)
		return n, unmoved(items, left), err
	})
	u.endClaim()
	return c, err
}

// moveTo moves files for an operator. It returns their number and the files that stay.
func (u *Uploader) moveTo(ctx context.Context, from, target *outbox.Queue, items []outbox.Item) (int, []outbox.Item, error) {
	moved, left, err := u.events.move(ctx, from, target, items, reasonOperator, false)
	target.Return(moved...)
	return len(moved), left, err
}

// unmoved returns the items that have the ids of left. A file that could not be moved must keep its
// previous note, which says whether it is in doubt.
func unmoved(items, left []outbox.Item) []outbox.Item {
	isLeft := idsOf(left)
	return slices.DeleteFunc(slices.Clone(items), func(it outbox.Item) bool { return !isLeft[it.ID] })
}

// checkTarget verifies that the table has a destination for the queue named to. It reports whether
// files in that queue are copies that no other collector may take.
func (u *Uploader) checkTarget(from, to string) (fixed bool, err error) {
	if to == from {
		return false, targetError("the source and the destination are the same queue")
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	cluster, collector, ok := outbox.CutQueueName(to)
	cl, known := u.router.Table.Clusters[fsm.ClusterName(cluster)]
	switch {
	case !ok || !known:
		return false, targetError("the destination cluster %s does not exist; %s lists the names", cluster, message.Run("clusters").Mention())
	case collector == "" && u.outbox.Ordered():
		return false, targetError("the files of an ordered outbox cannot go to any inbox of a cluster; name an inbox, or omit the destination")
	case collector == "":
		return false, nil
	case !slices.ContainsFunc(cl.Collectors, func(c fsm.Collector) bool { return string(c.ID) == collector }):
		return false, targetError("inbox %s is not in cluster %s; %s lists the names and ids", collector, cluster, message.Run("collectors").With("--wide").Mention())
	}
	return routing.IsAll(cl.Mode), nil
}

// Drop deletes the files of a queue that entered it before a time.
func (u *Uploader) Drop(ctx context.Context, name string, before time.Time) (Changed, error) {
	return u.eachWaiting(ctx, name, before, allFiles, func(from *outbox.Queue, items []outbox.Item) (int, []outbox.Item, error) {
		return u.dropItems(ctx, from, items)
	})
}

// dropItems deletes files for an operator. It returns their number and the files that stay.
func (u *Uploader) dropItems(ctx context.Context, from *outbox.Queue, items []outbox.Item) (int, []outbox.Item, error) {
	if len(items) == 0 {
		return 0, nil, nil
	}
	errs, err := from.Drop(ctx, items)
	left, err := undropped(items, errs, err)
	u.events.record(history.Removed, from.Name(), without(items, left), func(_ int, e *history.Event) { e.Reason = "dropped by an operator" })
	return len(items) - len(left), left, err
}

// undropped returns the items that stay after a call of [outbox.Queue.Drop], and joins the errors of that call.
func undropped(items []outbox.Item, errs []error, err error) (left []outbox.Item, _ error) {
	for i, it := range items {
		if err != nil || errs[i] != nil {
			left = append(left, it)
		}
	}
	return left, errors.Join(append(errs, err)...)
}

// eachWaiting suspends a queue, forgets its receipts in scope, calls do with batches of the files that entered it
// before the given time, and resumes the queue. do returns the number of files it handled and the files
// that stay.
func (u *Uploader) eachWaiting(
	ctx context.Context,
	name string,
	before time.Time,
	s scope,
	do func(from *outbox.Queue, items []outbox.Item) (int, []outbox.Item, error),
) (Changed, error) {
	h, err := u.find(name)
	if err != nil {
		return Changed{}, err
	}
	h.suspend()
	defer h.resume()
	var c Changed
	if h.queue != nil {
		h.queue.setChanging(true)
		defer h.queue.setChanging(false)
		if err := h.queue.unload(ctx); err != nil {
			return Changed{}, err
		}
		c.AtStandIns = h.queue.forgetReceipts(s)
	}
	var stay []outbox.Item
	behindNewer := false // in an ordered queue, a file that stays holds back the later files
	for err == nil {
		var items, old []outbox.Item
		if items, err = h.files.Dequeue(ctx, schedule.MaxBatchFiles); len(items) == 0 {
			break
		}
		for _, it := range items {
			if it.Arrived.Before(before) && !behindNewer {
				old = append(old, it)
			} else {
				stay = append(stay, it)
				behindNewer = u.outbox.Ordered()
			}
		}
		if len(old) == 0 {
			if items[len(items)-1].Urgent {
				continue // urgent files may be dequeued before older ones
			}
			break // the remaining files are newer
		}
		n, left, doErr := do(h.files, old)
		c.Files += n
		c.Delivered += min(n, countReleased(old)-countReleased(left))
		c.Left += len(old) - n
		stay = append(stay, left...)
		err = errors.Join(err, doErr)
	}
	h.files.Return(stay...)
	return c, err
}

func countReleased(items []outbox.Item) (n int) {
	for _, it := range items {
		if it.Released {
			n++
		}
	}
	return n
}

// Retry requeues the selected dead letters that match, and returns their number. Each goes to the
// collector whose queue it came from. Retry does not read the dead letters that are not selected.
func (u *Uploader) Retry(ctx context.Context, selects outbox.DeadSelector, match func(outbox.Dead) bool) (int, error) {
	u.endOutdatedFailures(ctx)
	defer u.endClaim()
	return u.outbox.DeadLetters().Retry(ctx, selects, match)
}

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
			to, _ = rt.recipientsIn(cl, it.Name)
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

// keepFileIDs lets the files that a worker may have keep their file ids through an operator's move. A failure does not
// stop the move, which may be the remedy for a full disk.
func (u *Uploader) keepFileIDs(from *outbox.Queue, items []outbox.Item) {
	h, err := u.find(from.Name())
	if err != nil || h.queue == nil { // an unassigned queue delivers no files
		return
	}
	kind := h.queue.worker.currentKind()
	var delivered []outbox.Item
	for _, it := range items {
		if mayBeAtWorker(kind, from, it) {
			delivered = append(delivered, it)
		}
	}
	h.queue.dir.keepFileIDs(delivered)
}

// mayBeAtWorker reports whether a worker may have a file from the queue of a collector of the given kind.
func mayBeAtWorker(kind collectorKind, from *outbox.Queue, it outbox.Item) bool {
	if kind == kindOther || it.Fixed {
		return false
	}
	if kind == kindWorker {
		return it.Released || it.FromEarlierRun || newFile(it, time.Now()).inDoubt()
	}
	// The collector has not responded since the sender's start. It may be a worker if it has asked to retain the file.
	return wasDelivered(from, it)
}
