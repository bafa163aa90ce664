package page

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// This file shows the nodes' lists of problems. A problem of a queue, a cluster, a site, an expectation, a pause or
// dead letters has a row that combines all nodes and offers actions. Every other problem is shown as it is listed.

// listedProblem is an entry in the list of one node.
type listedProblem struct {
	httpapi.ListedProblem
	node *NodeReport
}

// collectListed returns the entries of all lists. If several members list a problem, the highest severity counts, and
// then the first member.
func (s *survey) collectListed() (all []listedProblem) {
	for i := range s.nodes {
		n := &s.nodes[i]
		if n.Error != "" {
			continue
		}
		list := n.Problems
		if list == nil {
			list = n.inferProblems()
		}
		for _, p := range list {
			if p.Code == spool.CodeCutOff && p.Kind == httpapi.SourceFleet { // an older member gives it no id
				p.ID = "cut off"
			}
			all = append(all, listedProblem{p, n})
		}
	}
	slices.SortStableFunc(all, func(a, b listedProblem) int { return b.Severity.Compare(a.Severity) })
	seen := map[string]bool{}
	return slices.DeleteFunc(all, func(p listedProblem) bool {
		isRepeated := seen[p.ID]
		seen[p.ID] = true
		return isRepeated
	})
}

// listedProblems returns the listed problems that no row shows.
func (s *survey) listedProblems() (all []Problem) {
	sites := make(map[string]*SiteRow, len(s.sites))
	for i := range s.sites {
		sites[s.sites[i].Name] = &s.sites[i]
	}
	queues := map[string]bool{}
	for _, rows := range s.queues {
		for _, q := range rows {
			queues[q.Queue.Queue] = q.Files > 0 && !q.Condition().OK()
		}
	}
	for _, listed := range s.listed {
		var site *SiteRow
		if listed.Kind == httpapi.SourceSite {
			site = sites[listed.Name]
		}
		hasSiteRow := site != nil && isTroubled(site.Status) && site.Code == listed.Code
		hasQueueRow := listed.Kind == httpapi.SourceQueue && queues[listed.Name]
		if !hasSiteRow && !hasQueueRow && !s.hasOtherRow(listed) {
			p := s.describe(listed)
			p.Site = site
			all = append(all, p)
		}
	}
	return all
}

// hasOtherRow reports whether the row of a cluster, an expectation, a pause or dead letters shows a problem.
func (s *survey) hasOtherRow(p listedProblem) bool {
	switch {
	case p.Kind == httpapi.SourceCluster && p.Code == spool.CodeUnavailable:
		return slices.ContainsFunc(s.clusterRows, func(c ClusterRow) bool { return c.Name == p.Name && isTroubled(c.Status) })
	case p.Kind == httpapi.SourceExpect:
		return slices.ContainsFunc(s.expectations(), func(e httpapi.Expectation) bool { return e.Name == p.Name && e.Status == p.Status })
	case p.Code == spool.CodePaused:
		return len(p.node.Status.Pauses) > 0
	case p.Code == spool.CodeDeadLetters:
		return slices.ContainsFunc(s.deadRows, func(d DeadRow) bool { return d.Node == p.node.id() && d.Spool == p.Name })
	}
	return false
}

// describe gives a listed problem its title.
func (s *survey) describe(listed listedProblem) Problem {
	p := Problem{ID: listed.ID, Condition: listed.Condition(), Files: listed.Files, OldestS: listed.OldestS, subject: listed.Name}
	is, are := "is "+listed.Status, "are "+listed.Status
	switch listed.Severity {
	case spool.SeverityWarning:
		p.Status, is, are = statusWarning, "needs attention", "need attention"
	case spool.SeverityAdvice:
		p.Status, is, are = statusAdvice, "has advice", "have advice"
	}
	one, many := "Node", "nodes"
	switch listed.Kind {
	case httpapi.SourceNode:
		p.Node = listed.Name
	case httpapi.SourceMember:
		p.Node, is, are = listed.Name, "is absent", "are absent"
		if slices.ContainsFunc(s.nodes, func(n NodeReport) bool { return n.Name == listed.Name && n.isDown() && !n.Stopped }) {
			p.Status, is, are = statusDown, "is down", "are down"
		}
	case string(httpapi.KindOutbox):
		one, many, p.Node, p.subject = "Outbox", "outboxes", listed.node.Name, listed.Name+" on "+listed.node.Name
	case string(httpapi.KindInbox):
		one, many, p.Node = "Inbox", "inboxes", listed.node.Name
		p.subject = s.names.ofSpool(httpapi.Spool{Kind: httpapi.KindInbox, Name: listed.Name}, listed.node.Name)
	case httpapi.SourceQueue:
		one, many, p.Node, p.subject = "Queue", "queues", listed.node.Name, cmp.Or(listed.CollectorName, listed.Name)
	case httpapi.SourceCluster:
		one, many, p.Cluster = "Cluster", "clusters", listed.Name
	case httpapi.SourceSite:
		one, many = "Site", "sites"
	case httpapi.SourceExpect:
		one, many = "Expectation", "expectations"
	default:
		p.Title, p.similar = cmp.Or(networkTitles[listed.Code], "The network "+is), "problems concern the network"
		return p
	}
	p.Title, p.similar = fmt.Sprintf("%s %s %s", one, p.subject, is), many+" "+are
	if listed.Code == spool.CodeTokenExpiry {
		p.Title, p.similar = "The token of site "+listed.Name+" expires soon", "sites have a token that expires soon"
	}
	return p
}

var networkTitles = map[spool.Code]string{
	spool.CodeCutOff:     "Sites cannot reach the centre",
	spool.CodeDependent:  "Sites depend on one member",
	spool.CodeRedundancy: "The network can lose no more members",
}
