package delivery

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// view is a snapshot of a queue's depth and status.
type view struct {
	outbox.Depth
	status, reason, remedy string
	since                  time.Time // when the queue became waiting or stuck; zero if unknown
}

func (v *view) pause(p Pause) {
	v.status, v.reason, v.remedy, v.since = httpapi.StatusWaiting, p.Reason, p.Remedy, p.Since
}

// Report returns the state of every collector that the rules can select or that has queued files,
// and the total number of files in flight.
func (u *Uploader) Report() (targets []httpapi.Target, inFlight int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	named := u.routes.Rules.Named()
	now := time.Now()
	targets = []httpapi.Target{}
	for _, q := range u.queues {
		t := q.target(now)
		inFlight += t.InFlight
		if t.Queued+t.InFlight > 0 || t.State != httpapi.TargetGone && (len(named) == 0 || slices.Contains(named, q.cluster)) {
			targets = append(targets, t)
		}
	}
	slices.SortFunc(targets, func(a, b httpapi.Target) int {
		return cmp.Or(httpapi.CompareNames(a.Collector, b.Collector), cmp.Compare(a.Cluster, b.Cluster))
	})
	return targets, inFlight
}

// target returns the collector's state as seen from this outbox.
func (q *queue) target(now time.Time) httpapi.Target {
	q.mu.Lock()
	defer q.mu.Unlock()
	v := q.viewLocked()
	t := httpapi.Target{
		Collector: string(q.id), Cluster: string(q.cluster), InFlight: q.itemsSending,
		Queued: max(0, v.Files-q.itemsSending), OldestS: ageOf(v.Oldest, now),
		State: httpapi.TargetOK, Reason: v.reason, Status: v.status, Remedy: v.remedy, Since: timeOf(v.since),
		Delivered: q.delivered, DeliveredBytes: q.bytes, Limit: q.limitLocked(), AtLeastOnce: q.kind == peerOriginal,
	}
	switch {
	case !q.listed:
		t.State = httpapi.TargetGone
	case q.paused.holds():
		t.State = httpapi.TargetPaused
	case q.breaker.open():
		t.State = httpapi.TargetBackoff
		if wait := q.breaker.until.Sub(now); wait > 0 {
			t.Reason += fmt.Sprintf(" (next try in %s)", wait.Round(100*time.Millisecond))
		}
	case q.draining:
		t.State, t.Reason = httpapi.TargetDraining, "takes nothing new"
	}
	return t
}

func (q *queue) viewLocked() view {
	v := view{status: httpapi.StatusOK}
	if q.files != nil {
		v.Depth = q.files.Depth()
	}
	switch {
	case !q.listed && v.Files > 0:
		v.status, v.since = httpapi.StatusStuck, q.offSince
		v.reason = fmt.Sprintf("collector %s is not in the table as one of cluster %s", q.id, q.cluster)
		v.remedy = fmt.Sprintf("start its node again, hand the files to a collector that lacks them with `bucket-relay queue move %[1]s --to COLLECTOR`, "+
			"or give them up with `bucket-relay queue drop %[1]s`", q.name())
	case !q.listed:
		v.reason = "not in the table"
	case q.paused.holds():
		v.pause(q.paused)
	case q.breaker.open():
		v.status, v.since, v.reason = httpapi.StatusWaiting, q.breaker.since, q.why
		if v.remedy = q.closedRemedyLocked(); v.remedy != "" && v.Files > 0 {
			v.status = httpapi.StatusStuck
		}
	case len(q.unfinished) > 0:
		v.status, v.reason = httpapi.StatusWaiting, "delivered files can't be removed yet: a process has them open for writing"
		v.remedy = fmt.Sprintf("if it lasts, end the process that has them open, in %s", q.u.outbox)
	case len(q.pauses) > 0:
		v.status, v.reason = httpapi.StatusWaiting, fmt.Sprintf("%d files are tried again later: %s", len(q.pauses), q.pauses[0].why)
	}
	if v.status == httpapi.StatusWaiting && v.remedy == "" {
		v.remedy = fmt.Sprintf("if it lasts, see to collector %s and its node", q.id)
	}
	q.viewHeldLocked(&v)
	q.viewFaultsLocked(&v)
	return v
}

// viewHeldLocked explains why files wait for a failing collector although others could take them.
func (q *queue) viewHeldLocked(v *view) {
	if q.failover != fsm.FailoverNever || !q.unhealthyLocked() || q.paused.holds() {
		return
	}
	held := false
	q.each(func(d *delivery) { held = held || d.inDoubt() && !d.item.Fixed })
	if !held {
		return
	}
	v.reason += "; files that it may have published do not fail over (failover_after: never)"
	if v.status == httpapi.StatusWaiting {
		v.remedy = fmt.Sprintf("restore collector %s, or accept possible duplicates and run `bucket-relay queue move %s --to COLLECTOR`", q.id, q.name())
	}
}

// closedRemedyLocked returns the remedy if the collector is not authorized to receive files, and ""
// otherwise.
func (q *queue) closedRemedyLocked() string {
	switch q.code {
	case transfer.CodePlainOnly:
		return fmt.Sprintf("give the node of collector %s a token; if it is one of the original's, add its address to plain_from and reload", q.id)
	case transfer.CodeTokenOver:
		return fmt.Sprintf("give its node a new token that has `--collect %s` and all its other scopes (`bucket-relay token new`), "+
			"or remove the collector with `bucket-relay collectors rm %s`; its queued files are kept", q.cluster, q.id)
	}
	return ""
}

// viewFaultsLocked reports problems that need an operator even if the collector is healthy: disk
// errors, unreadable files and names that the collector does not support.
func (q *queue) viewFaultsLocked(v *view) {
	if v.status == httpapi.StatusStuck {
		return
	}
	for _, what := range slices.Sorted(maps.Keys(q.faults)) {
		v.status, v.reason = httpapi.StatusStuck, fmt.Sprintf("%s: %v", what, q.faults[what])
		v.remedy = q.u.diskRemedy()
		return
	}
	for _, d := range q.pauses {
		switch d.code {
		case codeUnreadable:
			v.status, v.reason = httpapi.StatusStuck, fmt.Sprintf("%s can't be read: %s", d.item.Name, d.why)
			v.remedy = fmt.Sprintf("give the node's user the right to read it; it lies in .relay of %s", q.u.outbox)
			if strings.Contains(v.reason, syscall.EMFILE.Error()) {
				v.remedy = intake.MoreOpenFiles
			}
			return
		case transfer.CodeNoExtendedNames:
			v.status, v.reason = httpapi.StatusStuck, fmt.Sprintf("cannot send %s to collector %s: %s", d.item.Name, q.id, d.why)
			v.remedy = "upgrade the node of that collector; the files are then delivered within a minute"
			return
		case transfer.CodeLegacyName:
			v.status, v.reason = httpapi.StatusStuck, fmt.Sprintf("cannot send %s to collector %s: %s", d.item.Name, q.id, d.why)
			v.remedy = "replace that collector with a bucket-relay node, or stop this node, " +
				"run `bucket-relay queue unpack` and give the files shorter names"
			return
		case transfer.CodeNoSubdirectories:
			v.status, v.reason = httpapi.StatusStuck, fmt.Sprintf("collector %s takes no files into directories, e.g. %s", q.id, d.item.Name)
			v.remedy = "write `subdirectories: true` at that collector and reload its node; an older version has to be upgraded first, " +
				"and the original's collector can't do it"
			return
		}
	}
}

// lastFailure describes the collector's last failure, or returns "" if it is healthy.
func (q *queue) lastFailure() string {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.why
}

// diskRemedy returns the remedy for files that cannot be moved or removed.
func (u *Uploader) diskRemedy() string {
	return fmt.Sprintf("look at the disk of %s: is it there, with room, and may the node's user write to it", u.outbox)
}

// noteFault records the failure of the disk operation what. A nil err clears it.
func (q *queue) noteFault(what string, err error) {
	if q.u.canceled(err) {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if err == nil {
		delete(q.faults, what)
		return
	}
	if q.faults == nil {
		q.faults = map[string]error{}
	}
	q.faults[what] = err
}

// viewLocked is called with the uploader's mu held.
func (p *pool) viewLocked() view {
	v := view{Depth: p.files.Depth(), status: httpapi.StatusOK}
	if v.Files == 0 && p.fault == nil {
		return v
	}
	cl := p.u.routes.Table.Clusters[p.cluster]
	now := time.Now()
	switch {
	case p.fault != nil:
		v.status, v.reason, v.remedy = httpapi.StatusStuck, "files can't be handed on: "+p.fault.Error(), p.u.diskRemedy()
	case p.u.routes.pausedAt(p.cluster, "").holds():
		v.pause(p.u.routes.pausedAt(p.cluster, ""))
	case len(cl.Collectors) == 0:
		v.status, v.reason = httpapi.StatusStuck, fmt.Sprintf("cluster %s has no members", p.cluster)
		v.remedy = fmt.Sprintf("start a collector for it, or hand the files to another cluster with `bucket-relay queue move %s --to CLUSTER@`", p.files.Name())
	case !slices.ContainsFunc(p.u.members[p.cluster], func(q *queue) bool { return q.works(now) }):
		v.status, v.reason = httpapi.StatusWaiting, fmt.Sprintf("no collector of cluster %s takes files at the moment", p.cluster)
		v.remedy = fmt.Sprintf("if it lasts, see to the collectors of cluster %s and their nodes", p.cluster)
	}
	return v
}

// Queues returns the state of every queue, sorted by name. spool is the name of the outbox.
func (u *Uploader) Queues(spool string) []httpapi.Queue {
	u.mu.Lock()
	defer u.mu.Unlock()
	now := time.Now()
	out := []httpapi.Queue{}
	add := func(name string, cluster fsm.ClusterName, id fsm.CollectorID, v view) {
		out = append(out, httpapi.Queue{
			Spool: spool, Queue: name, Cluster: string(cluster), Collector: string(id), Files: v.Files, AtLeast: v.AtLeast,
			OldestS: ageOf(v.Oldest, now), Status: v.status, Reason: v.reason, Remedy: v.remedy, Since: timeOf(v.since),
		})
	}
	for name, q := range u.queues {
		q.mu.Lock()
		v, has := q.viewLocked(), q.files != nil && (q.listed || q.files.Len() > 0)
		q.mu.Unlock()
		if has {
			add(name, q.cluster, q.id, v)
		}
	}
	for _, p := range u.pools {
		add(p.files.Name(), p.cluster, "", p.viewLocked())
	}
	slices.SortFunc(out, func(a, b httpapi.Queue) int { return httpapi.CompareNames(a.Queue, b.Queue) })
	return out
}

func ageOf(oldest, now time.Time) float64 {
	if oldest.IsZero() {
		return 0
	}
	return max(0, now.Sub(oldest).Seconds())
}

func timeOf(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	t = t.UTC()
	return &t
}
