package status

import (
	"fmt"
	"maps"
	"slices"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/node/sending"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// This file finds the issues that belong to the network and not to this node. Each member finds them by itself.

// The subjects of the issues of the whole network.
var (
	subjectQuorum = health.Subject{Kind: health.KindNetwork, Name: "quorum"}
	subjectVoters = health.Subject{Kind: health.KindNetwork, Name: "voters"}
)

// memberIssues returns the absent members, the lost redundancy, the members with a removed network key, and advice
// on the number of voters.
func (r *Reporter) memberIssues() (all []health.Issue) {
	for _, p := range slices.Concat(r.cfg.Network.MemberProblems(), r.cfg.Network.KeyProblems()) {
		all = append(all, memberIssue(p))
	}
	members, _ := r.cfg.Network.Members() // it fails on a node that is no member
	voters := 0
	for _, m := range members.Members {
		if m.Role == httpapi.RoleVoter || m.Role == httpapi.RoleLeader {
			voters++
		}
	}
	if voters > 0 && voters%2 == 0 {
		reason := fmt.Sprintf("%d voters tolerate only as many failures as %d voters do", voters, voters-1)
		if voters == 2 {
			reason = "if one of the 2 voters fails, the network cannot accept changes, but files are still delivered"
		}
		all = append(all, subjectVoters.Issue("even", spool.Waiting(spool.CodeVoters, reason, "add a node")))
	}
	return all
}

// briefAbsences returns a notice for each absent member that may be restarting. It has the cause of the later warning.
func (r *Reporter) briefAbsences() (all []health.Issue) {
	for _, p := range r.cfg.Network.BriefAbsences() {
		issue := memberIssue(p)
		issue.Status = spool.StatusWaiting
		issue.IsMinor = true
		all = append(all, issue)
	}
	return all
}

func memberIssue(p network.MemberProblem) health.Issue {
	if p.Name == "" {
		return subjectVoters.Issue(string(p.Code), p.Condition)
	}
	return health.Subject{Kind: health.KindMember, Name: p.Name}.Issue(string(p.Code), p.Condition)
}

// clusterIssues returns an issue for each cluster that has an unreachable collector, or none that accepts files. It also
// covers idle clusters, whose queues have no issue. A site has only a part of the table, and leaves this to the members.
func (r *Reporter) clusterIssues(outboxes []sending.Status, sites []httpapi.Site) (all []health.Issue) {
	if r.cfg.IsClient {
		return nil
	}
	failing := map[string]collectorFailure{} // by the id of a collector
	for _, s := range outboxes {
		for _, q := range s.Queues {
			if q.State == delivery.StateBackoff && q.Code != link.CodePaused { // a paused inbox responds
				failing[string(q.Collector)] = collectorFailure{isFull: q.Code == link.CodeFull, remedy: q.Condition.RemedyText()}
			}
		}
	}
	isWorker := map[string]bool{} // by the id of a collector
	for _, site := range sites {
		for _, id := range site.Collectors {
			isWorker[id] = site.WorkerOf != ""
			if site.IsLockedOut() { // the table lists it as alive until it misses heartbeats
				failing[id] = collectorFailure{}
			}
		}
	}
	clusters := r.cfg.Network.Clusters().Clusters
	absences := r.cfg.Network.Loopback()
	for _, name := range slices.Sorted(maps.Keys(clusters)) {
		cluster := clusters[name]
		cluster.Collectors = slices.DeleteFunc(slices.Clone(cluster.Collectors), func(c httpapi.ClusterCollector) bool {
			failure, isFailing := failing[c.ID]
			isGoing := !c.Alive || c.State != fsm.StateActive || (isFailing && !failure.isFull)
			return isWorker[c.ID] && isGoing // workers may vanish
		})
		c := availability(name, cluster, failing, absences.AbsenceRemedy)
		if len(cluster.Collectors) == 0 && r.invitesWorkers(name) {
			c = spool.NoWorker(spool.CodeUnavailable, name)
		}
		if !c.OK() {
			all = append(all, health.Subject{Kind: health.KindCluster, Name: name}.Issue("availability", c))
		}
	}
	return all
}

func (r *Reporter) invitesWorkers(cluster string) bool {
	table, _ := r.cfg.Network.Table()
	return table.InvitesWorkers(fsm.ClusterName(cluster))
}

// collectorFailure describes a collector that accepts no files, even if its node is alive.
type collectorFailure struct {
	isFull bool
	remedy message.Text // of a queue for the collector
}

// availability describes a cluster. absenceRemedy returns the advice about a collector's member, or nil unless it is absent.
func availability(
	name string,
	cluster httpapi.Cluster,
	failing map[string]collectorFailure,
	absenceRemedy func(fsm.CollectorID) message.Text,
) spool.Condition {
	var remedy, spaceRemedy message.Text
	total := len(cluster.Collectors)
	var reachable, active, full int
	for _, c := range cluster.Collectors {
		failure, isFailing := failing[c.ID]
		if c.Alive && failure.isFull {
			full++
			spaceRemedy = message.First(spaceRemedy, failure.remedy)
			continue
		}
		if !c.Alive || isFailing {
			remedy = message.First(remedy, absenceRemedy(fsm.CollectorID(c.ID)))
			continue
		}
		reachable++
		if c.State == fsm.StateActive {
			active++
		}
	}
	remedy = message.First(remedy, message.Of("check the nodes of the inboxes, and the network path to them; files wait in their outboxes until then"))
	allRespond := reachable+full == total
	switch {
	case total == 0:
		return spool.Waiting(spool.CodeUnavailable, "cluster "+name+" has no inboxes",
			message.Format("add an inbox to this cluster; files for it wait until then; if the cluster is no longer used, run %s", message.RunOnMember("clusters rm", message.Cluster(name))))
	case full == total:
		return spool.Waiting(spool.CodeUnavailable, "cluster "+name+" has no inbox with enough free space", spaceRemedy)
	case full > 0 && allRespond:
		return spool.Waiting(spool.CodeUnavailable, fmt.Sprintf("only %d of the %d inboxes of cluster %s have enough free space", reachable, total, name), spaceRemedy)
	case full > 0:
		return spool.Waiting(spool.CodeUnavailable, fmt.Sprintf("%d of the %d inboxes of cluster %s are full or unreachable", total-reachable, total, name),
			message.Format("%s; for a full inbox: %s", remedy, spaceRemedy))
	case reachable == 0:
		return spool.Waiting(spool.CodeUnavailable, "cluster "+name+" has no reachable inbox", remedy)
	case active == 0:
		return spool.Waiting(spool.CodeUnavailable, "all reachable inboxes of cluster "+name+" are draining", "stop draining an inbox, or start another one")
	case reachable < total:
		return spool.Waiting(spool.CodeUnavailable, fmt.Sprintf("only %d of the %d inboxes of cluster %s can be reached", reachable, total, name), remedy)
	}
	return spool.Condition{}
}
