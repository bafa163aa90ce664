package delivery

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/routing"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// pickPause is how long pickLoop waits after the outbox could not be read.
const pickPause = time.Second

// pickLoop claims ready files into their recipients' queues, starting with the claims of spool
// format version 1. It sleeps while there is nothing to do.
func (u *Uploader) pickLoop() {
	again := time.NewTimer(0)
	defer again.Stop()
	for {
		select {
		case <-u.ctx.Done():
			return
		case <-u.outbox.Wake():
		case <-again.C:
		}
		for more := true; more && u.ctx.Err() == nil && !u.closing.Load(); {
			var err error
			more, err = u.pick()
			if err == nil || u.canceled(err) {
				u.trouble.Store("")
				continue
			}
			u.trouble.Store("files can't be taken: " + err.Error())
			more = false
			again.Reset(pickPause)
		}
	}
}

// Trouble returns why files cannot be claimed from the outbox, or "" if they can.
func (u *Uploader) Trouble() string {
	why, _ := u.trouble.Load().(string) // nil before the first try
	return why
}

// pick claims one batch and reports whether there may be more.
func (u *Uploader) pick() (bool, error) {
	old, err := u.outbox.Adopt(u.ctx, u.afresh.Swap(false), u.admit)
	if err == nil {
		var more bool
		more, err = u.outbox.Pick(u.ctx, batchFiles, u.admit)
		old = old || more
	}
	u.pickEnded()
	return old && err == nil, err
}

// pickEnded clears the promised counts and starts the queues that received their first files.
func (u *Uploader) pickEnded() {
	u.mu.Lock()
	for _, q := range u.queues {
		q.pickEnded()
	}
	u.mu.Unlock()
	u.attachAll()
}

// admit chooses the queues for a file. The outbox calls it.
func (u *Uploader) admit(c intake.File) intake.File {
	u.mu.Lock()
	defer u.mu.Unlock()
	r := intake.File{Final: !routing.AwaitsRename(c.Name, u.routes.Filter, u.routes.Final)}
	r.InTempDir = routing.TempDir(c.Name, u.routes.Filter, u.routes.Final) != ""
	if len(c.Only) == 0 {
		r.To, r.Reason = u.recipientsLocked(c)
		return r
	}
	for _, id := range c.Only {
		to, why := u.boundLocked(c, fsm.CollectorID(id))
		if why != "" {
			return intake.File{Reason: why}
		}
		r.To = append(r.To, to...)
	}
	return r
}

// ReasonFilter is the reason given for a file that stays because the filter excludes it.
const ReasonFilter = "name does not pass the filter"

// recipientsLocked applies the rules and the modes of the clusters.
func (u *Uploader) recipientsLocked(f intake.File) ([]intake.Recipient, string) {
	if u.routes.Filter != nil && !u.routes.Filter.MatchString(f.Name) {
		return nil, ReasonFilter
	}
	clusters, why := u.routes.Rules.Clusters(f.Name, f.Stat.Size)
	if len(clusters) == 0 {
		return nil, why
	}
	var to []intake.Recipient
	for i, c := range clusters {
		if slices.Contains(clusters[:i], c) { // rules may name a cluster twice
			continue
		}
		cl, ok := u.routes.Table.Clusters[c]
		if !ok {
			return nil, "cluster " + string(c) + " is unknown"
		}
		in, why := u.recipientsInLocked(cl, f.Name, f.Old)
		if len(in) == 0 {
			return nil, why
		}
		to = append(to, in...)
	}
	return to, ""
}

// recipientsInLocked returns a file's recipients in one cluster. old marks a file claimed in format
// version 1. Such a file may also go to draining collectors. It bypasses the pool, because it keeps
// its id only while it stays in one queue.
func (u *Uploader) recipientsInLocked(cl fsm.Cluster, name string, old bool) ([]intake.Recipient, string) {
	if len(cl.Collectors) == 0 {
		return nil, "cluster " + string(cl.Name) + " has no members"
	}
	var members []*queue
	for i, q := range u.members[cl.Name] {
		if cl.Collectors[i].State != fsm.StateDraining || old {
			members = append(members, q)
		}
	}
	if len(members) == 0 {
		return nil, "every collector of cluster " + string(cl.Name) + " drains"
	}
	if routing.IsAll(cl.Mode) {
		to := make([]intake.Recipient, len(members))
		for i, q := range members {
			to[i] = intake.Recipient{Queue: q.name(), Fixed: true}
		}
		return to, ""
	}
	if q := u.chooseLocked(cl, members, name, old); q != nil {
		q.promise()
		return []intake.Recipient{{Queue: q.name()}}, ""
	}
	return []intake.Recipient{{Queue: outbox.QueueName(string(cl.Name), "")}}, ""
}

// chooseLocked returns the collector for a file in mode one or key, or nil if the file should wait
// in the pool.
func (u *Uploader) chooseLocked(cl fsm.Cluster, members []*queue, name string, old bool) *queue {
	if cl.Mode == fsm.ModeKey || old {
		return preferred(members, routing.KeyOf(cl, name), time.Now())
	}
	if p := u.pools[cl.Name]; p != nil && !p.files.Empty() {
		return nil // do not overtake the files in the pool
	}
	q, _ := u.leastFullLocked(members, false)
	return q
}

// preferred chooses by rendezvous hashing among the healthy collectors, or among all collectors if
// none is healthy.
func preferred(members []*queue, key string, now time.Time) *queue {
	working := slices.DeleteFunc(slices.Clone(members), func(q *queue) bool { return !q.works(now) })
	if len(working) == 0 {
		working = members
	}
	home, highest := working[0], uint64(0)
	for _, q := range working { // unlike Prefer, this hashes each collector once
		if s := routing.Score(q.id, key); s > highest {
			home, highest = q, s
		}
	}
	return home
}

// leastFullLocked returns the least full collector and how many files it can accept, or nil if none
// has capacity. Ties are broken randomly.
func (u *Uploader) leastFullLocked(members []*queue, bulk bool) (best *queue, most int) {
	now := time.Now()
	alone := !slices.ContainsFunc(members, func(q *queue) bool { return q.works(now) })
	least, first := 1.0, rand.IntN(len(members)+1)
	for i := range members {
		q := members[(i+first)%len(members)]
		if n, full := q.takes(now, bulk, alone); n > 0 && full < least {
			best, most, least = q, n, full
		}
	}
	return best, most
}

// boundLocked returns the queue for a file that is bound to one collector: format version 1 assigned
// it to that collector or already delivered it to the others. The binding holds while the rules lead
// to that collector. In mode all, the others have the file. In other modes, the collector may
// already have it.
func (u *Uploader) boundLocked(f intake.File, id fsm.CollectorID) ([]intake.Recipient, string) {
	clusters, why := u.routes.Rules.Clusters(f.Name, f.Stat.Size)
	if len(clusters) == 0 {
		return nil, why
	}
	for _, c := range clusters {
		cl := u.routes.Table.Clusters[c]
		if slices.ContainsFunc(cl.Collectors, func(c fsm.Collector) bool { return c.ID == id }) {
			return []intake.Recipient{{Queue: outbox.QueueName(string(c), string(id)), Fixed: routing.IsAll(cl.Mode)}}, ""
		}
	}
	cl, ok := u.routes.Table.Clusters[clusters[0]]
	if !ok {
		return nil, "cluster " + string(clusters[0]) + " is unknown"
	}
	if routing.IsAll(cl.Mode) { // only that collector may take it, unless an operator moves it
		return []intake.Recipient{{Queue: outbox.QueueName(string(cl.Name), string(id)), Fixed: true}}, ""
	}
	return u.recipientsInLocked(cl, f.Name, true)
}
