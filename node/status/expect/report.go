package expect

import (
	"fmt"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

const (
	// maxNamed limits the senders that a reason names.
	maxNamed = 20
	// failureGrace is how long a member may be unreadable before that needs an operator. A restart takes less.
	failureGrace = 2 * time.Minute
	// pendingGrace is how long the first evaluation of a rule may take before that needs an operator.
	pendingGrace = 10 * time.Minute
)

// result is what a member publishes about one rule.
type result struct {
	httpapi.Expectation
	issue health.Issue // its condition is ok if there is no problem
}

// pending returns the result of a rule that has waited for its first evaluation for the given time. Its issue has
// the cause of all others, so that a restart does not report the recovery of a file that is still missing.
func (r rule) pending(waited time.Duration) result {
	c := spool.Waiting(spool.CodeExpect, "not checked yet", "wait until the member has joined its network and has read the history")
	if waited >= pendingGrace {
		c = spool.Stuck(spool.CodeExpect, "not checked yet, because the member has not joined its network or is still reading the history",
			message.Format("%s shows the network, and %s shows whether the history can be read", message.RunOnMember("members"), message.RunOnMember("history")))
	}
	return r.result(httpapi.Expectation{State: httpapi.ExpectPending}, c, time.Time{})
}

func (r rule) result(e httpapi.Expectation, c spool.Condition, deadline time.Time) result {
	e.Name = r.Name
	e.Cluster = r.Cluster
	issue := health.Subject{Kind: health.KindExpect, Name: r.Name}.Issue("overdue", c)
	issue.Files = len(e.Missing)
	issue.Deadline = deadline
	return result{e, issue}
}

// report describes a verdict.
func (t *ruleTracker) report(v verdict, s scope, now time.Time) result {
	e := httpapi.Expectation{State: httpapi.ExpectOK, Senders: v.senders, Missing: v.missing, Unknown: v.unknown}
	var c spool.Condition
	switch {
	case len(v.missing) > 0:
		e.State = httpapi.ExpectMissing
		c = t.missingCondition(v, s)
	case len(v.unknown) > 0:
		e.State = httpapi.ExpectUnknown
		c = spool.Stuck(spool.CodeExpect, fmt.Sprintf("cannot tell whether a %s%s: %s",
			t.arrival(), fromList(v.unknown, v.senders), v.doubt.reason), v.doubt.remedy)
		if since := v.doubt.failingSince; !since.IsZero() && now.Sub(since) < failureGrace {
			c.Status = spool.StatusWaiting
		}
	case len(s.senders) == 0 && !s.hasCollector:
		e.State = httpapi.ExpectUnknown
		c = spool.Waiting(spool.CodeExpect, fmt.Sprintf("cluster %s has no inbox, and no site that matches %s may send to it, so no file is expected", t.Cluster, strings.Join(t.From, ", ")),
			message.Format("compare `cluster` with the names in %s, and `from` with those in %s", message.RunOnMember("clusters"), message.RunOnMember("sites")))
	case len(s.senders) == 0 && s.hasBarredSites:
		e.State = httpapi.ExpectUnknown
		c = spool.Waiting(spool.CodeExpect, fmt.Sprintf("no site that matches %s may send to cluster %s, so no file is expected", strings.Join(t.From, ", "), t.Cluster),
			message.Format("correct `cluster`, or run %s", t.permitCommand()))
	case len(s.senders) == 0:
		e.State = httpapi.ExpectUnknown
		c = spool.Waiting(spool.CodeExpect, fmt.Sprintf("no site matches %s, so no file is expected in cluster %s", strings.Join(t.From, ", "), t.Cluster),
			message.Format("compare `from` with the names in %s; a site counts after it has joined, and until it is revoked or may no longer send to the cluster", message.RunOnMember("sites")))
	case len(s.unmatched) > 0:
		e.State = httpapi.ExpectUnknown
		c = spool.Waiting(spool.CodeExpect, fmt.Sprintf("no site or member is named %s, so no file is expected from there", list(s.unmatched)),
			message.Format("compare `from` with the names in %s; a site counts after it has joined", message.RunOnMember("sites")))
	}
	return t.result(e, c, v.deadline)
}

// permitCommand returns the command that lets the expected senders send to the cluster.
func (t *ruleTracker) permitCommand() message.Command {
	var sites []message.Subject
	for _, pattern := range t.From {
		sites = append(sites, message.Site(pattern))
	}
	return message.RunOnMember("sites set", sites...).With("--send", message.Cluster(t.Cluster))
}

func (t *ruleTracker) missingCondition(v verdict, s scope) spool.Condition {
	reason := "no " + t.arrival() + fromList(v.missing, v.senders)
	if len(v.repeating) > 0 {
		reason += "; only files that had arrived before came again" + fromList(v.repeating, v.senders)
	}
	if len(v.unknown) > 0 {
		reason += fmt.Sprintf("; cannot tell for %s: %s", list(v.unknown), v.doubt.reason)
	}
	remedy := message.Format("check the program that writes the file at each of these senders; %s shows whether a site is silent or has waiting files", message.RunOnMember("sites"))
	switch {
	case !s.hasCollector:
		remedy = message.Format("cluster %s has no inbox; compare the name with %s", message.Cluster(t.Cluster), message.RunOnMember("clusters"))
	case len(t.From) == 0:
		remedy = message.Format("check the program that writes the file; %s shows whether it waits in an outbox", message.RunOnMember("spools").With("--all"))
	}
	if len(v.repeating) > 0 {
		remedy = message.Format("%s; an unchanged file counts again only with a new modification time", remedy)
	}
	c := spool.Stuck(spool.CodeExpect, reason, remedy)
	if t.Every == 0 {
		c.Since = t.window.Closes
	}
	return c
}

// arrival describes the expected event, as in "file sales*.csv arrived in cluster sales in the last 15m".
func (t *ruleTracker) arrival() string {
	period := "in the last " + message.Duration(t.Every)
	if t.Every == 0 {
		period = "for the window that closed at " + t.window.Closes.Format("2006-01-02 15:04 MST")
	}
	return fmt.Sprintf("%s arrived in cluster %s %s", strings.TrimSpace("file "+t.Match), t.Cluster, period)
}

// fromList names some of the senders, as in " from 2 of 5 senders: shop-2, shop-5".
func fromList(names []string, total int) string {
	switch {
	case names[0] == anySender:
		return ""
	case total == 1:
		return " from " + names[0]
	}
	return fmt.Sprintf(" from %d of %d senders (%s)", len(names), total, list(names))
}

func list(names []string) string {
	if len(names) > maxNamed {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNamed], ", "), len(names)-maxNamed)
	}
	return strings.Join(names, ", ")
}
