package sending

import (
	"cmp"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// This file handles the queues of invited sites; see [fsm.Collector.IsReservation].

const (
	// releaseDelay lets the uploaders and the record of former collectors follow a new table.
	releaseDelay = time.Second
	// releaseInterval covers an outbox that opens later, and a long queue that is still being counted.
	releaseInterval = time.Minute
)

// reservedCondition describes a queue whose site has not opened its inbox yet. It is healthy for any other queue.
func reservedCondition(q delivery.QueueStatus, table fsm.Table) spool.Condition {
	c, _ := table.Clusters[q.Cluster].Collector(q.Collector)
	if !c.IsReservation() || q.Condition.Code != spool.CodeRetrying {
		return spool.Condition{}
	}
	site := cmp.Or(q.NodeName, "SITE")
	waiting := spool.Waiting(spool.CodeRetrying, message.Format("%s is invited, and has not opened its inbox yet", message.Site(site)), httpapi.AwaitedRemedy(site))
	waiting.Since = q.Condition.Since
	return waiting
}

// explainUnjoined says why the reserved inbox of a queue does not respond.
func explainUnjoined(queues []delivery.QueueStatus, queue string) (cause, remedy message.Text) {
	site := "SITE"
	if i := slices.IndexFunc(queues, func(q delivery.QueueStatus) bool { return q.Name == queue }); i >= 0 {
		site = cmp.Or(queues[i].NodeName, site)
	}
	return message.Format("%s has not joined yet, or has not opened its inbox", message.Site(site)), httpapi.AwaitedRemedy(site)
}

// otherInboxRemedy returns the remedy for the queue of an invitation whose site has registered another id, as after a
// rename. It returns nil in other cases.
func otherInboxRemedy(q stranded) message.Text {
	own := slices.DeleteFunc(q.active(), func(c fsm.Collector) bool { return c.Token != q.Token })
	if len(own) == 0 {
		return nil
	}
	return message.Format("the site has opened another inbox; if that inbox has the files, as after a rename, run %s; otherwise %s",
		message.Run("queue drop", message.Queue(q.Name)), q.moveTo(own))
}

// ReleaseLoop releases the queues of revoked invitations until the node closes.
func (rt *Router) ReleaseLoop() {
	for rt.life.Err() == nil {
		table, changed := rt.network.Table()
		var again <-chan time.Time
		if len(table.Revoked) > 0 {
			await.Sleep(rt.life, releaseDelay)
			rt.release(rt.network.Loopback())
			again = time.After(releaseInterval)
		}
		select {
		case <-rt.life.Done():
		case <-changed:
		case <-again:
		}
	}
}

// release drops the files that waited for revoked invitations, if they have other copies. Any other queue stays stranded,
// and its status has the remedy.
func (rt *Router) release(check network.LoopbackCheck) {
	table := check.Table()
	for _, r := range rt.dirs.roles() {
		for _, q := range r.uploader.Status() {
			_, isListed := table.Clusters[q.Cluster].Collector(q.Collector)
			if isListed || q.State != delivery.StateGone || q.Depth.Files == 0 {
				continue
			}
			former := check.Former(q.Collector)
			if !former.IsReservation || !table.IsRevoked(former.Token) {
				continue
			}
			if hasOriginals := r.cfg.Copy != ""; !hasOriginals && !isQueuedForOthers(stranded{q, table, check.ActiveSince}) {
				continue
			}
			dropped, err := r.uploader.Drop(rt.life, q.Name, time.Now())
			if err != nil {
				rt.node.Logger.Debug("cannot release the queue of a revoked invitation yet", "queue", q.Name, "err", err)
				continue
			}
			rt.node.Logger.Info("queue of a revoked invitation released", "site", former.NodeName, "queue", q.Name, "files", dropped.Files)
		}
	}
}

// isQueuedForOthers reports whether another collector of the cluster has each file, or has it in its queue.
func isQueuedForOthers(q stranded) bool {
	cluster := q.table.Clusters[q.Cluster]
	return cluster.Mode == fsm.ModeAll && q.hasOnlyCopies(q.active())
}
