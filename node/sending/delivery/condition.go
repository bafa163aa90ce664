package delivery

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/outbox/loan"
)

var healthy = spool.Condition{Status: spool.StatusOK}

// diagnosis explains the state of a queue to an operator. Its methods only read the queue, and the
// caller must hold the queue's mutex.
type diagnosis struct {
	q     *queue
	files int // in the queue
}

// condition returns the queue's most important problem.
func (d diagnosis) condition() spool.Condition {
	c := d.withRetained(d.sending())
	if c.Status == spool.StatusWaiting && c.Remedy == "" {
		c.SetRemedy("if this persists, check %s and the network path to it", d.collector())
	}
	if d.holdsFilesInDoubt() {
		c.SetReason("%s; files that the inbox may have published do not fail over (failover_after: never)", c.ReasonText())
		if c.Status == spool.StatusWaiting && !d.q.collector.isPaused() {
			c.SetRemedy("restore %s, or accept possible duplicates and run %s", d.collector(), d.command("queue move").With("--to", message.Choice("INBOX")))
		}
	}
	if c.Status == spool.StatusStuck {
		return c
	}
	if stuck := d.stuckFiles(); !stuck.OK() {
		stuck.Since = c.Since
		return stuck
	}
	return c
}

// sending returns the reason why the queue sends nothing, or why some files wait.
func (d diagnosis) sending() spool.Condition {
	q := d.q
	period := d.q.env.period.Load()
	switch state := q.stateLocked(); {
	case state == StateGone:
		return d.unlisted()
	case state == StatePaused:
		return q.pause
	case state == StateBackoff && d.isVanishedWorker():
		return healthy
	case state == StateBackoff:
		return period.annotate(d.failing(), &q.env.cfg)
	case period.closed && d.files > q.schedule.FilesInFlight():
		return period.condition(&q.env.cfg)
	case q.dir == nil:
		return healthy
	}
	if n, _ := q.dir.pendingRemovals(); n > 0 {
		return spool.Waiting(spool.CodeStillOpen, "cannot remove delivered files yet, because a process has them open", openFilesRemedy(q.env.outbox))
	}
	if f, _, ok := q.schedule.FirstDelayed(); ok {
		files := "1 file"
		if n := q.schedule.NumDelayed(); n > 1 {
			files = strconv.Itoa(n) + " files"
		}
		return spool.Waiting(spool.CodeRetrying, message.Format("%s will be retried at %s: %s",
			files, d.collector(), cmp.Or(f.reason, "disk error")), d.retryRemedy(f))
	}
	return healthy
}

// isVanishedWorker reports whether the collector is a worker that does not respond, and no file waits for it.
// Workers come and go. The unassigned queue reports the files that find no worker.
func (d diagnosis) isVanishedWorker() bool {
	failure := d.q.collector.failure
	isSilent := failure.Status == 0 && !failure.Untrusted()
	return d.files == 0 && isSilent && d.q.worker.isWorker()
}

// retryRemedy returns the remedy for a delayed file, or nil if its failure has no specific remedy.
func (d diagnosis) retryRemedy(f *file) message.Text {
	switch {
	case f.code == codeIO:
		return diskErrorRemedy(d.q.id)
	case f.code == codeCopying:
		return message.Format("wait; that takes longer for a larger file")
	case f.code != link.CodeInUse:
		return nil
	case f.readErr != nil:
		return openFilesRemedy(d.q.env.outbox)
	}
	return message.Format("if this persists, close %s in the program that reads %s", f.item.Name, d.collector())
}

// unlisted describes a collector that is not in the table. Package sending replaces the remedy if another
// step applies.
func (d diagnosis) unlisted() spool.Condition {
	q := d.q
	if d.files == 0 {
		return spool.Condition{Status: spool.StatusOK, Reason: "the inbox is no longer registered"}
	}
	if d.isHandingOver() {
		return spool.Waiting(spool.CodeRetrying, message.Format("%s has left, and its jobs go to the other workers", d.collector()),
			message.Format("if this persists, check the workers of cluster %s", message.Cluster(q.cluster)))
	}
	c := spool.Stuck(spool.CodeStranded, message.Format("%s is not registered in cluster %s", d.collector(), q.cluster),
		message.Format("the files are kept; add an inbox to cluster %s", message.Cluster(q.cluster)))
	c.Since = q.collector.unlistedSince
	return c
}

// isHandingOver reports whether a request has all loaded files of a worker in a pool.
func (d diagnosis) isHandingOver() bool {
	for range d.q.schedule.Waiting() {
		return false
	}
	return d.q.loaded > 0 && d.q.collector.mode == fsm.ModeOne && d.q.worker.isWorker()
}

// failing describes a collector whose breaker is open. Queued files are stuck if the collector is
// not authorized to receive them.
func (d diagnosis) failing() spool.Condition {
	q := d.q
	c := spool.Waiting(spool.CodeRetrying, d.failure(), "")
	c.Since = q.schedule.Health().Since
	switch q.collector.failureCode() {
	case link.CodePlainOnly:
		c.Code = spool.CodeToken
		c.SetRemedy("configure a token on the node of %s; for a Node.js collector, add its address to plain_from on %s and reload", message.Collector(q.id, ""), message.ThisNode())
	case link.CodeOtherUser:
		c.Code = spool.CodeToken
		c.SetRemedy("if another program has the port of %s, stop it; to trust all local users, set `plain_from: [127.0.0.1]` on %s and reload; the files are kept",
			d.collector(), message.ThisNode())
	case link.CodeTokenOver:
		c.Code = spool.CodeToken
		c.SetRemedy("follow the remedy from %s; the queued files are kept", message.RunOnMember("sites").With("--problems"))
	case codeWrongCollector:
		c.SetRemedy("%s", wrongCollectorRemedy(q.id))
	case link.CodePaused:
		c.SetRemedy("%s", resumeRemedy(q.id))
	case link.CodeFull:
		c.SetRemedy("%s", spaceRemedy(q.id))
	case codeIO:
		c.SetRemedy("%s", diskErrorRemedy(q.id))
	}
	if c.Code == spool.CodeToken && d.files > 0 {
		c.Status = spool.StatusStuck
	}
	return c
}

// spaceRemedy returns the remedy at a sender whose files wait for a full inbox.
func spaceRemedy(id fsm.CollectorID) message.Text {
	return message.Format("if this persists, free space on the disk of the inbox; %s shows its directory", message.RunAtCollector(id, "status"))
}

// resumeRemedy returns the remedy at a sender whose files wait for a paused inbox.
func resumeRemedy(id fsm.CollectorID) message.Text {
	return message.Format("%s ends the pause; until then, the files are kept", message.RunAtCollector(id, "resume", message.Word("collector"), message.CollectorID(id)))
}

// codeIO is the response of a collector whose disk has failed.
const codeIO = "io"

func diskErrorRemedy(id fsm.CollectorID) message.Text {
	return message.Format("if this persists, run %s and follow the remedy; the files are kept", message.RunAtCollector(id, "status"))
}

// Another collector responds at the address in the table. That is brief unless the node cannot update its table.
const codeWrongCollector = "wrong-collector"

func wrongCollectorRemedy(id fsm.CollectorID) message.Text {
	return message.Format("if this persists, run %s, then %s, and follow the remedy; the files are kept",
		message.Run("status"), message.RunAtCollector(id, "status"))
}

// failure describes the collector's last failure.
func (d diagnosis) failure() message.Text {
	e := d.q.collector.failure
	if e.Code == codeGossip {
		return message.Format("%s is unreachable (%s)", d.collector(), e.Detail)
	}
	return e.Describe(d.collector())
}

// collector names the queue's collector, and its node if the name is known.
func (d diagnosis) collector() message.Text { return message.Collector(d.q.id, d.q.nodeNameLocked()) }

// command returns a command whose argument is the queue.
func (d diagnosis) command(name string) message.Command {
	return message.Run(name, message.Queue(d.q.name))
}

// holdsFilesInDoubt reports whether files wait for a failing collector only because they
// never fail over.
func (d diagnosis) holdsFilesInDoubt() bool {
	if !d.q.failover.isActiveLocked() || d.q.failover.limitLocked() != fsm.FailoverNever {
		return false
	}
	for f := range d.q.schedule.Waiting() {
		if f.mobility() == byStandIn {
			return true
		}
	}
	return false
}

// stuckFiles returns a problem that needs an operator even if the collector is healthy: a disk
// error, an unreadable file, or a name that the collector does not support.
func (d diagnosis) stuckFiles() spool.Condition {
	q := d.q
	if fault := q.diskFaultLocked(); fault != nil {
		return diskCondition(fault, q.env.outbox)
	}
	for f := range q.schedule.Delayed() {
		if c := d.stuckFile(f); !c.OK() {
			return c
		}
	}
	return healthy
}

func (d diagnosis) stuckFile(f *file) spool.Condition {
	q := d.q
	switch f.code {
	case codeUnreadable:
		remedy := message.Format("give user %s read access to the file, which is in the .relay directory of %s", userdb.OwnName(), q.env.outbox.Text())
		if errors.Is(f.readErr, syscall.EMFILE) {
			remedy = message.Of(intake.RemedyOpenFiles)
		} else if errors.Is(f.readErr, loan.ErrOrphaned) {
			remedy = message.Format("move the replaced staging area back, or delete it when its other files are sent")
		} else if errors.Is(f.readErr, syscall.EACCES) && !message.ThisSystem.IsWindows() {
			remedy = intake.AccessRemedy(userdb.OwnName(), q.env.outbox.Dir())
		}
		return spool.Stuck(spool.CodeUnreadable, message.Format("file %s cannot be read: %s", f.item.Name, f.reason), remedy)
	case link.CodeLegacyName:
		remedy := message.Format("replace %s with a bucket-relay node", d.collector())
		if !q.env.outbox.Ordered() { // unpacking and renaming would change the order
			remedy = message.Format("%s, or stop %s, run %s as user %s and give the files shorter names",
				remedy, message.ThisNode(), message.Run("queue unpack", message.Path(q.env.outbox.Dir())), userdb.OwnName())
		}
		return spool.Stuck(spool.CodeUnsupported, message.Format("cannot send %s to %s: %s", f.item.Name, d.collector(), f.reason), remedy)
	case link.CodeNoTree:
		return spool.Stuck(spool.CodeUnsupported, message.Format("cannot send %s, because %s lacks the option `tree`", f.item.Name, d.collector()),
			message.Format("run %s", message.AddAtCollector(q.id, string(q.cluster)+",tree")))
	case link.CodeNoSubdirectories:
		return spool.Stuck(spool.CodeUnsupported, message.Format("cannot send %s, because %s does not accept files in subdirectories", f.item.Name, d.collector()),
			message.Format("run %s; a Node.js collector does not support subdirectories",
				message.AddAtCollector(q.id, string(q.cluster)).With("--subdirectories")))
	}
	return healthy
}

// conditionLocked explains why files stay unassigned. The caller must hold the uploader's mutex.
func (uq *unassignedQueue) conditionLocked(r *router, depth outbox.Depth) spool.Condition {
	period := uq.env.period.Load()
	now := time.Now()
	switch {
	case uq.fault != nil:
		return diskCondition(fmt.Errorf("cannot distribute files to the inboxes: %w", uq.fault), uq.env.outbox)
	case depth.Files == 0:
		return healthy
	case !r.pauseOf(uq.cluster, "").OK():
		return r.pauseOf(uq.cluster, "")
	case r.AwaitsWorker(uq.cluster), len(r.listed[uq.cluster]) == 0 && r.Table.InvitesWorkers(uq.cluster):
		return spool.NoWorker(spool.CodeNoWorker, string(uq.cluster))
	case len(r.listed[uq.cluster]) == 0:
		return spool.Stuck(spool.CodeStranded, message.Format("cluster %s has no inboxes", uq.cluster),
			message.Format("add an inbox to that cluster, or move the files to another cluster with %s",
				message.Run("queue move", message.Queue(uq.files.Name())).With("--to", message.Choice("CLUSTER@"))))
	case period.closed && !uq.files.HasUrgent():
		return period.condition(&uq.env.cfg)
	case !slices.ContainsFunc(r.listed[uq.cluster], func(q *queue) bool { return q.available(now) }):
		return noneAvailable(uq.cluster, r.listed[uq.cluster])
	}
	return healthy
}

// noneAvailable describes a cluster whose collectors accept no files. It names the first paused inbox, or else the
// first full one.
func noneAvailable(cluster fsm.ClusterName, queues []*queue) spool.Condition {
	c := spool.Waiting(spool.CodeRetrying, message.Format("no inbox of cluster %s is accepting files", cluster),
		message.Format("if this persists, check the inboxes of cluster %s and their nodes", message.Cluster(cluster)))
	for _, q := range queues {
		if pause := q.failureWith(link.CodePaused); pause != nil {
			c.SetReason("%s; %s", c.ReasonText(), pause)
			c.SetRemedy("%s", resumeRemedy(q.id))
			return c
		}
	}
	for _, q := range queues {
		if full := q.failureWith(link.CodeFull); full != nil {
			c.SetReason("%s; %s", c.ReasonText(), full)
			c.SetRemedy("%s", spaceRemedy(q.id))
			return c
		}
	}
	return c
}

// diskCondition describes a failing operation on the files of an outbox.
func diskCondition(err error, ob *outbox.Outbox) spool.Condition {
	if errors.Is(err, spool.ErrInUse) {
		return spool.Waiting(spool.CodeRetrying, err.Error(), openFilesRemedy(ob))
	}
	if reason, remedy := message.Explain(err); len(remedy) > 0 { // as for an archive behind a rejected link
		return spool.Stuck(spool.CodeDisk, reason, remedy)
	}
	return spool.Stuck(spool.CodeDisk, err.Error(), diskRemedy(ob))
}

// openFilesRemedy returns the remedy for claimed files that another process has open.
func openFilesRemedy(ob *outbox.Outbox) message.Text {
	return message.Format("if this persists, stop the process that has files open in %s; on a share, it may run on another computer", ob.Text())
}

// diskRemedy returns the remedy for files that cannot be claimed, moved or removed.
func diskRemedy(ob *outbox.Outbox) message.Text {
	return message.Format("check that the disk of %s is %s, has free space and is writable by user %s", ob.Text(), message.BySystem("mounted", "connected"), userdb.OwnName())
}
