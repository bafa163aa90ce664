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

// pickLoop puts files that are ready into the queues of those that they are for, those
// of version 1 first. It sleeps while there is nothing to do.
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

// Trouble says why no files are taken from the outbox at the moment, "" if they are.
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

// pickEnded begins to empty the queues that got their first files.
func (u *Uploader) pickEnded() {
	u.mu.Lock()
	for _, q := range u.queues {
		q.pickEnded()
	}
	u.mu.Unlock()
	u.attachAll()
}

// admit says which queues a file is for. The outbox calls it.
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

// ReasonFilter is why a file that no rule was asked about stays, as it is meant to.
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

// recipientsInLocked says who of a cluster gets a file. An old one was claimed by version 1:
// it is for those that drain, too, and one collector is chosen for it now, since it keeps its
// id only as long as it is in one queue.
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

// chooseLocked returns the collector of a one or key cluster that gets a file; nil when it
// is to wait for whoever has room first.
func (u *Uploader) chooseLocked(cl fsm.Cluster, members []*queue, name string, old bool) *queue {
	if cl.Mode == fsm.ModeKey || old {
		return preferred(members, routing.KeyOf(cl, name), time.Now())
	}
	if p := u.pools[cl.Name]; p != nil && !p.files.Empty() {
		return nil // others were there before
	}
	q, _ := u.leastFullLocked(members, false)
	return q
}

// preferred chooses by rendezvous hashing among the collectors that work, or among all
// when none does.
func preferred(members []*queue, key string, now time.Time) *queue {
	working := slices.DeleteFunc(slices.Clone(members), func(q *queue) bool { return !q.works(now) })
	if len(working) == 0 {
		working = members
	}
	home, highest := working[0], uint64(0)
	for _, q := range working { // one hash for each, unlike with Prefer
		if s := routing.Score(q.id, key); s > highest {
			home, highest = q, s
		}
	}
	return home
}

// leastFullLocked returns the collector that is least full, and how many files it takes, any of
// those that are alike; nil when none has room.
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

// boundLocked returns the queue of a file that is for one collector alone: version 1 had bound it
// to that one, or had given it to others. It stays with it as long as the rules lead there: in an
// all cluster the others have it, in another one nobody knows whether that collector does.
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
	if routing.IsAll(cl.Mode) { // nobody else may have it: it waits for that collector, or for a person
		return []intake.Recipient{{Queue: outbox.QueueName(string(cl.Name), string(id)), Fixed: true}}, ""
	}
	return u.recipientsInLocked(cl, f.Name, true)
}
