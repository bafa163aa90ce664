package status

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/node/receiving"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Network is the part of the node's network that a Reporter reads. See [network.Network].
type Network interface {
	Status(st *httpapi.Status) spool.Condition
	Fault() spool.Condition
	CutOff() spool.Condition
	MemberProblems() []network.MemberProblem
	KeyProblems() []network.MemberProblem
	BriefAbsences() []network.MemberProblem
	Members() (httpapi.Members, error)
	Clusters() httpapi.Clusters
	Loopback() network.LoopbackCheck
	Table() (fsm.Table, <-chan struct{})
	Sites() []httpapi.Site
	InvitedPools() []httpapi.InvitedPool
	AwaitedSites() []network.AwaitedSite
	InvitedServers(token string) []string
}

// Collectors reports on the node's own collectors. See [network.Collectors].
type Collectors interface {
	Registrations() []network.Registration
	Abandoned() []network.AbandonedCollector
}

// Departure reports whether the node leaves its network. See [network.Departure].
type Departure interface {
	Leaving() bool
	HasLeft() bool
}

// settleTime is how long a member may be without a working network, or a collector without its
// registration, before the node is stuck. Elections and restarts of other nodes take far less.
const settleTime = 2 * time.Minute

var remedyPeers = message.Format("if this persists, check that the other nodes are running and reachable; %s lists them", message.RunOnMember("health"))

// networkSubject returns the subject of a network that does not work. All members have the lack of a leader, so that
// belongs to the network.
func (r *Reporter) networkSubject(st httpapi.Status) health.Subject {
	isMember := !r.cfg.IsClient && st.NetworkID != "" && !r.cfg.Departure.Leaving() && !r.cfg.Departure.HasLeft()
	if isMember && st.Leader == "" {
		return subjectQuorum
	}
	return r.node
}

// networkCause returns the cause of the issue that keeps this node out of its network.
func (r *Reporter) networkCause() string { return r.node.Issue("network", spool.Condition{}).Cause }

// networkIssue describes a node whose network does not work.
//
// A client node is stuck only if its token is rejected. A lost link is normal for a remote site, and
// the client reconnects by itself.
func (r *Reporter) networkIssue(subject health.Subject, c spool.Condition) health.Issue {
	reason := c.ReasonText()
	remedy := c.RemedyText()
	issue := subject.Issue("network", spool.Waiting(c.Code, reason, message.First(remedy, remedyPeers)))
	switch {
	case r.cfg.UsesToken && remedy != nil:
		issue.Condition = spool.Stuck(c.Code, reason, remedy)
	case !r.cfg.IsClient && r.hasLasted(issue):
		issue.Condition = spool.Stuck(c.Code, reason, message.First(remedy, message.Format("check that the other nodes are running and reachable; %s shows which nodes this one reaches", message.Run("members"))))
	}
	return issue
}

// withNetworkFault adds an issue if the network has a fault that needs an operator. This issue
// replaces any earlier issue from networkIssue. It comes first, because the fault may cause the others.
func (r *Reporter) withNetworkFault(all []health.Issue) []health.Issue {
	if c := r.cfg.Network.CutOff(); !c.OK() { // it explains the problems of queues and expectations
		all = slices.Insert(all, 0, health.Subject{Kind: health.KindFleet, Name: "sites"}.Issue("cut off", c))
	}
	if c := r.cfg.Access.Fault(); !c.OK() { // it explains why the members reject files or an inbox
		all = slices.Insert(all, 0, r.node.Issue("rights", c))
	}
	fault := r.cfg.Network.Fault()
	if fault.OK() {
		return all
	}
	all = slices.DeleteFunc(all, func(other health.Issue) bool {
		return other.Cause == r.networkCause() || other.Subject == subjectQuorum
	})
	subject := r.node
	if fault.Detail != nil && fault.Detail.Cause == network.CauseQuorum {
		subject = subjectQuorum
	}
	return slices.Insert(all, 0, subject.Issue("network", fault))
}

// registrationIssue describes a collector that is not registered. The argument "connected" is true
// if the node's network works. In that case the cause cannot be that other nodes are unreachable.
func (r *Reporter) registrationIssue(reg network.Registration, connected bool) health.Issue {
	collector := "collector " + string(reg.ID)
	inbox := message.Inbox(reg.ID)
	if httpapi.IsDerivedID(string(reg.Cluster), string(reg.ID)) { // the table cannot name the collector yet
		inbox.Name = httpapi.CollectorName(string(reg.Cluster), r.cfg.Name)
	}
	reason := message.Format("inbox %s: %s", inbox, reg.ReasonText())
	issue := r.node.Issue(collector+": network", spool.Waiting(spool.CodeUnregistered, reason, remedyPeers))
	switch {
	case r.cfg.Inboxes.ListenErr(reg.Spool) != nil:
		issue.Condition = spool.Stuck(spool.CodeUnregistered, reason, "set the inbox's `address` to an address of this machine, and reload")
	case reg.Status == spool.StatusStuck:
		issue.Condition = spool.Stuck(spool.CodeUnregistered, reason, reg.RemedyText())
	case connected:
		remedy := message.First(reg.RemedyText(),
			message.Format("if this persists, check the inbox's id, cluster and port; %s shows the ids and ports that are in use", message.Run("collectors").With("--wide")))
		issue = r.node.Issue(collector+": rejected", spool.Waiting(spool.CodeUnregistered, reason, remedy))
		if r.hasLasted(issue) {
			issue.Status = spool.StatusStuck
		}
	}
	return issue
}

// unregisteredInbox is the issue of a collector that is not registered.
type unregisteredInbox struct {
	health.Issue
	id fsm.CollectorID
}

// unregisteredInboxes returns, by inbox path, the issues of collectors whose registration needs an
// operator. The node's status lists them as issues of the node.
func (r *Reporter) unregisteredInboxes() map[string]unregisteredInbox {
	found := map[string]unregisteredInbox{}
	connected := sync.OnceValue(func() bool { return r.cfg.Network.Status(&httpapi.Status{}).OK() })
	for _, reg := range r.cfg.Collectors.Registrations() {
		if reg.OK() {
			continue
		}
		if issue := r.registrationIssue(reg, connected()); issue.Status == spool.StatusStuck {
			issue.SetReason("%s", reg.ReasonText())
			found[reg.Spool] = unregisteredInbox{issue, reg.ID}
		}
	}
	return found
}

// inboxStatuses returns the status of every inbox. An inbox also has an issue if senders cannot
// reach its collector.
func (r *Reporter) inboxStatuses() []receiving.Status {
	all := r.cfg.Inboxes.Statuses()
	loopback := r.cfg.Network.Loopback()
	for i, s := range all {
		subject := health.Subject{Kind: health.KindInbox, Name: string(s.Collector.ID)}
		if c := r.cfg.Tunnels.InboxCondition(s.Collector.ID, s.Contacted); !c.OK() {
			all[i].Issues = append(s.Issues, subject.Issue("unreachable", c))
		} else if c := loopback.Own(s.Collector.Cluster, s.Collector.ID); !c.OK() {
			all[i].Issues = append(s.Issues, subject.Issue("loopback", c))
		}
	}
	return all
}

// tunnelIssues adds the tunnels of a site to its status, and returns an issue if none is open. While
// the network is down too, that is the issue, unless the tunnels know a remedy.
func (r *Reporter) tunnelIssues(st *httpapi.Status, networkDown bool) []health.Issue {
	st.Tunnels = r.cfg.Tunnels.Statuses()
	c := r.cfg.Tunnels.Condition()
	isExplainedByNetwork := networkDown && c.Status != spool.StatusStuck
	if c.OK() || isExplainedByNetwork {
		return nil
	}
	st.Reason = cmp.Or(st.Reason, c.Reason)
	return []health.Issue{r.node.Issue("tunnel", c)}
}

// hasLasted reports whether an issue has been present for settleTime.
func (r *Reporter) hasLasted(issue health.Issue) bool {
	since := r.sampler.withSince(issue).Since
	return !since.IsZero() && time.Since(since) >= settleTime
}
