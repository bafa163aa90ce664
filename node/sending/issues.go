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
	"github.com/bucket-relay/bucket-relay/httpapi/link"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/delivery"
	"github.com/bucket-relay/bucket-relay/node/diskguard"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func (s Status) subject() health.Subject {
	return health.Subject{Kind: health.KindOutbox, Name: s.Name}
}

// issues returns the issues that follow from a snapshot. claims is the result of claimCondition.
func (s Status) issues(claims spool.Condition) (all []health.Issue) {
	subject := s.subject()
	if !claims.OK() {
		if s.Stats.Full || s.Space.Shortage != "" {
			claims = s.withRetained(claims)
		}
		all = append(all, subject.Issue("claim", claims).Affecting(s.Queued, s.Stats.Oldest))
	}
	if s.Stats.Full {
		all = append(all, subject.Issue("reserve", s.withRetained(spool.Stuck("the disk is full and the outbox's reserve is used up",
			"free space on the disk of "+s.Path))).Affecting(s.Queued, s.Stats.Oldest))
	}
	for _, u := range slices.Concat(s.Rejected, s.Waiting) {
		if u.Condition.OK() {
			continue
		}
		issue := subject.Issue(u.Condition.Reason, u.Condition.WithCode(spool.CodeUnclaimed)).Affecting(u.Files, u.Condition.Since)
		if u.Sample != "" {
			issue.Reason += " (example file: " + u.Sample + ")"
		}
		all = append(all, issue)
	}
	all = append(all, queueIssues(s.Queues)...)
	all = append(all, s.retainedIssues()...)
	if s.Stats.Dead > 0 { // dead letters are undelivered and are not retried automatically
		all = append(all, subject.Issue("dead letters", spool.Stuck("the outbox has dead letters",
			"`bucket-relay dead ls` shows the reasons and ids; `dead retry ID` sends a file again, and `dead rm ID --yes` deletes it").WithCode(spool.CodeDeadLetters)).Affecting(s.Stats.Dead, time.Time{}))
	}
	if s.Space.Shortage != "" {
		all = append(all, subject.Issue("space", s.withRetained(spool.Waiting("its disk is full, so programs may fail to write files there: "+s.Space.Shortage,
			"the node still sends its files; if that frees too little, free space on the disk of "+s.Path))))
	}
	return all
}

// queueIssues returns the issues of the queues that hold files, sorted by queue. Queues of listed collectors with
// the same remedy share a cause, so the log has one line for a collector that several outboxes wait for. Retained
// files are never late, so a queue that has no other files counts only if it is stuck or its
// queries fail.
func queueIssues(queues []delivery.QueueStatus) (all []health.Issue) {
	for _, q := range queues {
		isAffected := q.Depth.Files > 0 || q.Depth.AtLeast || q.Retained.Files > 0 && (q.Condition.Status == spool.StatusStuck || q.Condition.Code == spool.CodeRetained)
		if Exists(q) && !q.Condition.OK() && isAffected {
			issue := health.Issue{Subject: health.Subject{Kind: health.KindQueue, Name: q.Name}, Condition: q.Condition, Cause: q.Condition.Remedy}
			if q.State == delivery.StateGone { // its remedy changes with the table, which must not look like a recovery
				issue.Cause = "stranded " + q.Name
			}
			all = append(all, issue.Affecting(q.Depth.Files, q.Depth.Oldest))
		}
	}
	slices.SortFunc(all, func(a, b health.Issue) int { return httpapi.CompareNames(a.Name, b.Name) })
	return all
}

// pauseIssues reports an outbox that is paused as a whole, even if it has no files. The issue has
// the same Cause as the issues of the outbox's paused queues, so the log has one line for all of
// them.
func (o *Outboxes) pauseIssues(subject health.Subject) (all []health.Issue) {
	for _, p := range o.pauses.all() {
		if p.Kind == httpapi.PauseOutbox && p.Name == subject.Name {
			c := pauseCondition(p)
			all = append(all, health.Issue{Subject: subject, Condition: c, Cause: c.Remedy})
		}
	}
	return all
}

// formerIssues reports the former directories of an outbox that are waiting to be opened.
func (o *Outboxes) formerIssues(cfg config.Uploader) (all []health.Issue) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(o.waiting)) {
		if o.waiting[key].Spool != cfg.Spool {
			continue
		}
		path := cmp.Or(o.waiting[key].Path, key)
		c := spool.Waiting(fmt.Sprintf("files are waiting in the former outbox %s", path), "if this persists, check the collectors that the other former outboxes are waiting for")
		if err := o.waitingErr[key]; err != nil {
			failure := diskguard.Explain(path, err)
			c = spool.Stuck(c.Reason+": "+failure.Reason, failure.Remedy)
		}
		all = append(all, health.Subject{Kind: health.KindOutbox, Name: cfg.Name}.Issue(key, c))
	}
	return all
}

// claimCondition reports whether files can be claimed from the outbox.
func (r *role) claimCondition() spool.Condition {
	if reason := r.awayReason.Load(); reason != nil {
		return spool.Stuck(*reason, fmt.Sprintf("check that %s exists, that its disk works and has free space, and that the node's user can write to it", r.path()))
	}
	return r.uploader.Condition()
}

// queueCondition completes the condition of a queue with facts that its uploader does not know.
func queueCondition(q delivery.QueueStatus, loopback network.LoopbackCheck) spool.Condition {
	c := q.Condition
	if c.OK() {
		return c
	}
	if fault := loopback.Remote(q.Cluster, q.Collector); !fault.OK() {
		fault.Since = c.Since
		return fault
	}
	if q.State == delivery.StateGone && q.Depth.Files > 0 {
		former := loopback.Former(q.Collector) // after a restart, the queue knows only the collector's id
		q.NodeName, q.Token = cmp.Or(q.NodeName, former.NodeName), cmp.Or(q.Token, former.Token)
		c.Remedy = stranded{q, loopback.Table(), loopback.ActiveSince}.remedy()
		if q.NodeName == "" { // the collector was never in this node's table, so it may belong to a lost network
			c.Remedy = cmp.Or(loopback.AdoptionRemedy(), c.Remedy)
		}
	} else if q.State == delivery.StateBackoff && q.Code == link.CodeTokenOver {
		c.Remedy = cmp.Or(formerDeviceRemedy(q), tokenRemedy(loopback.Table(), q.Collector), c.Remedy)
	} else if q.State == delivery.StateBackoff && q.Code == link.CodeUnreachable && q.Depth.Files > 0 {
		if fault := loopback.Unreached(q.Cluster, q.Collector, c.Since, c.Reason); !fault.OK() {
			fault.Since = c.Since
			return fault
		}
		if c.Status == spool.StatusWaiting {
			c.Remedy = cmp.Or(loopback.GatewayRemedy(), c.Remedy)
		}
	}
	return c
}

// formerDeviceRemedy returns the remedy for a locked-out collector whose node has lost its name to another
// device, or "" if the node still has its name.
func formerDeviceRemedy(q delivery.QueueStatus) string {
	if !strings.Contains(q.NodeName, "~") {
		return ""
	}
	return fmt.Sprintf("another device has the site's name; unless that device is about to take over the collector, run `bucket-relay sites rm %s`; "+
		"the queued files are kept, and `bucket-relay queue ls` then shows how to move them", q.NodeName)
}

// tokenRemedy returns the remedy for a collector whose node's token is rejected, or "" if the table
// does not list the collector. For a node that was not invited, the suggested command names every cluster
// that it collects for, because the new token replaces the old one and so needs all of its scopes.
func tokenRemedy(table fsm.Table, id fsm.CollectorID) string {
	failing, listed := table.Collector(id)
	if !listed {
		return ""
	}
	if grant, _ := table.Grant(failing.Token); grant.Site != "" {
		return httpapi.LockedOutRemedy(table, grant.Site, failing.Token) + "; the queued files are kept"
	}
	if failing.Tunneled() { // only members know the site's name
		return "follow the remedy that `bucket-relay sites --problems` shows on a member; the queued files are kept"
	}
	var flags []string
	for name, cluster := range table.Clusters {
		if slices.ContainsFunc(cluster.Collectors, func(c fsm.Collector) bool { return c.Node == failing.Node }) {
			flags = append(flags, "--collect "+string(name))
		}
	}
	slices.Sort(flags)
	return fmt.Sprintf("give the collector's node a token from `bucket-relay token new %s` that also has the other scopes of its current token; "+
		"the queued files are kept", strings.Join(flags, " "))
}

// unclaimedCondition returns the condition of the files that stay in an outbox for one reason. oldest
// is the earliest time at which one of them last changed.
func unclaimedCondition(why intake.Reason, oldest time.Time) spool.Condition {
	c := spool.Condition{Status: spool.StatusOK, Reason: why.Text, Since: oldest}
	switch {
	case why.Kind == intake.Intended, why == intake.Scheduled:
	case why.Remedy != "":
		c.Status, c.Remedy = spool.StatusStuck, why.Remedy
	case !oldest.IsZero() && time.Since(oldest) >= writingTime:
		c.Status, c.Remedy = spool.StatusWaiting, "if this persists, check the program that writes these files"
	}
	return c
}

// explainMissingTable corrects the condition of files whose cluster is unknown only because the
// node has no table yet. cause says why the node has no table, and is empty if the node has a
// table.
func explainMissingTable(all []Unclaimed, cause string) {
	for i := range all {
		if c := &all[i].Condition; cause != "" && all[i].why.Kind == intake.UnknownCluster {
			c.Status, c.Reason = spool.StatusWaiting, cause+", so "+c.Reason
			c.Remedy = "the files are sent once a server responds; if this lasts, check the link and network.servers"
		}
	}
}

// writingTime is how long an unfinished file may stay unchanged before its status changes from ok
// to waiting.
const writingTime = time.Minute

// countIntended counts the files that the configuration leaves in the outbox on purpose.
func countIntended(st outbox.Stats) (n int) {
	for why, c := range st.Waiting {
		if why.Kind == intake.Intended {
			n += c.N
		}
	}
	return n
}
