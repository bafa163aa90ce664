package sending

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

func (s Status) subject() health.Subject {
	return health.Subject{Kind: health.KindOutbox, Name: s.Name}
}

// issues returns the issues that follow from a snapshot. claims is the result of claimCondition.
func (s Status) issues(claims spool.Condition) (all []health.Issue) {
	subject := s.subject()
	if !claims.OK() {
		if s.Stats.Full || s.space.Shortage != "" {
			claims = s.withRetained(claims)
		}
		all = append(all, subject.Issue("claim", claims).Affecting(s.Queued, s.Stats.Oldest))
	}
	if s.Stats.Full {
		all = append(all, subject.Issue("reserve", s.withRetained(spool.Stuck(spool.CodeDisk, "the disk is full and the outbox's reserve is used up",
			"free space on the disk of "+s.Path))).Affecting(s.Queued, s.Stats.Oldest))
	}
	for _, u := range s.unclaimed {
		if u.Condition.OK() {
			continue
		}
		issue := subject.Issue(fmt.Sprint("unclaimed ", u.why.Code, " ", u.why.Cluster), u.Condition.WithCode(spool.CodeUnclaimed)).
			Affecting(u.Files, u.Condition.Since)
		if u.Sample != "" {
			issue.SetReason("%s (example file: %s)", issue.ReasonText(), u.Sample)
		}
		all = append(all, issue)
	}
	all = append(all, queueIssues(s.Queues)...)
	all = append(all, s.failedJobIssues()...)
	all = append(all, s.retainedIssues()...)
	all = append(all, s.obstacleIssues()...)
	if s.Stats.Dead > s.countObstructed() { // dead letters are undelivered and are not retried automatically
		remedy := message.Format("%s shows the reasons and ids; after you remove the cause, %s sends the files again; %s deletes one",
			message.Run("dead ls"), message.Run("dead retry").With("--all").With("--outbox", message.Outbox(s.Name)),
			message.Run("dead rm", message.Choice("ID")).With("--yes"))
		all = append(
			all,
			subject.Issue("dead letters", spool.Stuck(spool.CodeDeadLetters, "the outbox has dead letters", remedy)).
				Affecting(s.Stats.Dead-s.countObstructed(), time.Time{}),
		)
	}
	if s.space.Shortage != "" {
		all = append(all, subject.Issue("space", s.withRetained(spool.Waiting(spool.CodeDisk, "its disk is full, so programs may fail to write files there: "+s.space.Shortage,
			"the node still sends its files; if that frees too little, free space on the disk of "+s.Path))))
	}
	return all
}

// queueIssues returns the issues of the queues that hold files, sorted by queue. Queues of listed collectors
// may share a cause, so the log has one line for a collector that several outboxes wait for. A queue
// that has only retained files counts only if it is stuck or its queries fail.
func queueIssues(queues []delivery.QueueStatus) (all []health.Issue) {
	for _, q := range queues {
		hasUnsent := q.Depth.Files > 0 || q.Depth.AtLeast
		concernsRetained := q.Condition.Status == spool.StatusStuck || q.Condition.Code == spool.CodeRetained || q.LacksWorker
		isAffected := hasUnsent || (concernsRetained && q.Retained.Files > 0)
		if isVisible(q) && !q.Condition.OK() && isAffected {
			issue := health.Issue{Subject: health.Subject{Kind: health.KindQueue, Name: q.Name}, Condition: q.Condition, Cause: q.Condition.Cause()}
			issue.IsMinor = true               // the outbox warns when its retained files approach a limit
			if q.State == delivery.StateGone { // its remedy changes with the table, which must not look like a recovery
				issue.Cause = "stranded " + q.Name
			}
			all = append(all, issue.Affecting(q.Depth.Files, q.Depth.Oldest))
		}
	}
	slices.SortFunc(all, func(a, b health.Issue) int { return httpapi.CompareNames(a.Name, b.Name) })
	return all
}

// waitingCondition explains why the files of a waiting directory are not being sent.
func (v *view) waitingCondition() spool.Condition {
	reason := "files are waiting in the former outbox " + v.path
	if v.cause == nil {
		return spool.Waiting(spool.CodeNotReady, reason, "if this persists, check the inboxes that the other former outboxes are waiting for")
	}
	failure := diskguard.Explain(v.path, v.cause)
	return spool.Stuck(spool.CodeDisk, reason+": "+failure.Reason, failure.Remedy)
}

// claimCondition reports whether files can be claimed from a directory that has a role.
func (v *view) claimCondition() spool.Condition {
	if v.state == stateAway {
		reason, remedy := message.Explain(v.cause)
		if len(remedy) > 0 {
			return spool.Stuck(spool.CodeDisk, reason, remedy)
		}
		return spool.Stuck(spool.CodeDisk, reason, fmt.Sprintf("check that %s exists, that its disk works and has free space, and that user %s can write to it", v.path, userdb.OwnName()))
	}
	return v.role.uploader.Condition()
}

// queueCondition completes the condition of a queue with facts that its uploader does not know.
func queueCondition(q delivery.QueueStatus, loopback network.LoopbackCheck) spool.Condition {
	c := q.Condition
	if c.OK() {
		return c
	}
	if reserved := reservedCondition(q, loopback.Table()); !reserved.OK() {
		return reserved
	}
	if fault := loopback.Remote(q.Cluster, q.Collector); !fault.OK() {
		fault.Since = c.Since
		return fault
	}
	if remedy := missingRightRemedy(loopback.Table(), q); remedy != nil {
		c.SetRemedy("%s", remedy)
		return c
	}
	if q.State == delivery.StateGone && q.Depth.Files > 0 {
		former := loopback.Former(q.Collector) // after a restart, the queue knows only the collector's id
		q.NodeName = cmp.Or(q.NodeName, former.NodeName)
		q.Token = cmp.Or(q.Token, former.Token)
		queue := stranded{q, loopback.Table(), loopback.ActiveSince}
		c.SetRemedy("%s", queue.remedy())
		if former.IsReservation {
			c.SetRemedy("%s", message.First(otherInboxRemedy(queue), c.RemedyText()))
		}
		if q.NodeName == "" { // the collector was never in this node's table, so it may belong to a lost network
			c.SetRemedy("%s", message.First(loopback.AdoptionRemedy(), c.RemedyText()))
		}
	} else if q.State == delivery.StateBackoff && q.Code == link.CodeTokenOver {
		c.SetRemedy("%s", message.First(formerDeviceRemedy(q), tokenRemedy(loopback.Table(), q.Collector), c.RemedyText()))
	} else if q.State == delivery.StateBackoff && q.Code == link.CodeUnreachable && q.Depth.Files > 0 {
		if fault := loopback.Unreached(q.Cluster, q.Collector, c.Since, c.ReasonText()); !fault.OK() {
			fault.Since = c.Since
			return fault
		}
		if c.Status == spool.StatusWaiting {
			c.SetRemedy("%s", message.First(loopback.GatewayRemedy(), c.RemedyText()))
		}
	}
	if q.State == delivery.StateBackoff && c.Code == spool.CodeRetrying {
		c.SetRemedy("%s", withAbsence(c.RemedyText(), loopback.AbsenceRemedy(q.Collector)))
	}
	return c
}

// withAbsence returns the remedy of a queue whose deliveries fail. absence is the remedy for the collector's member, or
// nil unless that member is absent. It replaces the queue's guess, but not a way to move the files.
func withAbsence(own, absence message.Text) message.Text {
	movesFiles := slices.ContainsFunc(own.Steps(), func(c message.Command) bool { return c.Name == "queue move" })
	if absence != nil && movesFiles {
		return message.Format("%s; to restore the inbox, %s", own, absence)
	}
	return message.First(absence, own)
}

// missingRightRemedy returns the remedy for a failing collector whose site has got another invitation without the
// cluster, or else nil. The collector stays listed under the site's former token.
func missingRightRemedy(table fsm.Table, q delivery.QueueStatus) message.Text {
	if q.State != delivery.StateBackoff || q.NodeName == "" {
		return nil
	}
	former, found := table.Grant(q.Token)
	isInUse := strings.EqualFold(former.Site, q.NodeName) && !table.IsRevoked(q.Token)
	if !found || isInUse {
		return nil
	}
	current, found := validGrant(table, q.NodeName)
	if !found || current.Allows("collect:"+string(q.Cluster)) {
		return nil
	}
	return message.Format("the site's new invitation lacks this cluster; deliver the files with %s", allowCollecting(current.Site, q.Cluster))
}

// formerDeviceRemedy returns the remedy for a locked-out collector whose node has lost its name to another
// device, or nil if the node still has its name.
func formerDeviceRemedy(q delivery.QueueStatus) message.Text {
	if !strings.Contains(q.NodeName, "~") {
		return nil
	}
	return message.Format("another device has the site's name; unless that device is about to take over the inbox, run %s; "+
		"the queued files are kept, and %s then shows how to move them", message.RunOnMember("sites rm", message.Site(q.NodeName)), message.Run("queue ls"))
}

// tokenRemedy returns the remedy for a collector whose node's token is rejected, or nil if the table
// does not list the collector. For a node that was not invited, the suggested command names every cluster
// that it collects for, because the new token replaces the old one and so needs all of its scopes.
func tokenRemedy(table fsm.Table, id fsm.CollectorID) message.Text {
	failing, listed := table.Collector(id)
	if !listed {
		return nil
	}
	if grant, _ := table.Grant(failing.Token); grant.Site != "" {
		return message.Format("%s; the queued files are kept", httpapi.LockedOutRemedy(table, grant.Site, failing.Token))
	}
	if failing.Tunneled() { // only members know the site's name
		return message.Format("follow the remedy from %s; the queued files are kept", message.RunOnMember("sites").With("--problems"))
	}
	create := message.RunOnMember("token new")
	for _, name := range slices.Sorted(maps.Keys(table.Clusters)) {
		if slices.ContainsFunc(table.Clusters[name].Collectors, func(c fsm.Collector) bool { return c.Node == failing.Node }) {
			create = create.With("--collect", message.Cluster(name))
		}
	}
	return message.Format("give the inbox's node a token from %s that also has the other scopes of its current token; the queued files are kept", create)
}

// obstacleIssues reports the dead letters that an entry of an inbox has caused. It names the first such entry.
func (s Status) obstacleIssues() []health.Issue {
	if len(s.obstacles) == 0 {
		return nil
	}
	first := s.obstacles[0]
	reason := message.Format("files for %s are dead letters: %s", message.Queue(first.Queue), first.Reason)
	if len(s.obstacles) > 1 {
		reason = message.Format("%s; %s shows further directories", reason, message.Run("dead ls"))
	}
	retry := message.Run("dead retry").With("--all").
		With("--code", message.Word(httpapi.CodeUnwritable)).With("--outbox", message.Outbox(s.Name))
	remedy := message.Format("remove that cause in the inbox, and the files are sent automatically; %s sends them at once", retry)
	switch {
	case s.Config.Ordered:
		remedy = message.Format("after you remove that cause in the inbox, %s sends the files again", retry)
	case s.Config.MaxAge > 0:
		remedy = message.Format("%s, and is needed for files that are older than max_age", remedy)
	}
	c := spool.Stuck(spool.CodeDeadLetters, reason, remedy)
	return []health.Issue{s.subject().Issue("obstacles", c).Affecting(s.countObstructed(), time.Time{})}
}

// countObstructed returns the number of dead letters that obstacleIssues reports.
func (s Status) countObstructed() (files int) {
	for _, o := range s.obstacles {
		files += o.Files
	}
	return files
}
