package page

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// This file collects the nodes' lists, which are the only source of the page's problems. subjects.go adds the actions.

// listedProblem is an entry in the list of one node.
type listedProblem struct {
	httpapi.ListedProblem
	node *NodeReport
}

// ListProblems returns the problems that the page shows for the result of [Network.Survey], before it groups them.
func ListProblems(nodes []NodeReport) []httpapi.ListedProblem {
	s := &survey{nodes: nodes}
	problems := []httpapi.ListedProblem{}
	for _, p := range s.collectListed() {
		if p.node != &s.nodes[0] || p.isOfNode() {
			p.Node = p.node.Name
		}
		problems = append(problems, p.ListedProblem)
	}
	return problems
}

func (p listedProblem) isOfNode() bool {
	return slices.Contains([]string{httpapi.SourceNode, string(httpapi.KindOutbox), string(httpapi.KindInbox), httpapi.SourceQueue}, p.Kind)
}

// collectListed returns the entries of all lists. If several members list a problem, the highest severity counts, and
// then the first member.
func (s *survey) collectListed() (all []listedProblem) {
	for i := range s.nodes {
		n := &s.nodes[i]
		if n.Error != "" {
			continue
		}
		for _, p := range s.listOf(n) {
			if p.Code == spool.CodeCutOff && p.Kind == httpapi.SourceFleet { // an older member gives it no id
				p.ID = "cut off"
			}
			all = append(all, listedProblem{p, n})
		}
	}
	all = append(all, s.unreadableLists(all)...)
	for i, p := range all {
		if s.isMissingMember(p) && !p.Severity.IsAlarm() { // even a brief absence may hide a critical problem
			all[i].Severity = spool.SeverityWarning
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

// isMissingMember reports whether a problem is the absence of a member whose list is unknown. A new node may respond
// under the name of that member.
func (s *survey) isMissingMember(p listedProblem) bool {
	if p.Kind != httpapi.SourceMember || p.Code != spool.CodeAbsent {
		return false
	}
	return !s.responds(p.Name) || slices.ContainsFunc(s.nodes, func(n NodeReport) bool { return n.Name == p.Name && n.isDown() })
}

func (s *survey) responds(name string) bool {
	return slices.ContainsFunc(s.nodes, func(n NodeReport) bool { return n.Name == name && n.Error == "" })
}

// unreadableLists returns an entry in place of each list that could not be read, unless a member lists that node as down.
func (s *survey) unreadableLists(listed []listedProblem) (all []listedProblem) {
	for i, n := range s.nodes {
		isAbsence := func(p listedProblem) bool { return p.Code == spool.CodeAbsent && p.Name == n.Name }
		if !n.isDown() || slices.ContainsFunc(listed, isAbsence) {
			continue
		}
		p := httpapi.ListedProblem{ID: "node " + n.id(), Severity: spool.SeverityWarning, Kind: httpapi.SourceMember, Name: n.Name}
		p.SetCondition(spool.Waiting(spool.CodeAbsent, n.Error, "start the node, or check the network path to it; the files in its outboxes wait there"))
		all = append(all, listedProblem{p, &s.nodes[i]})
	}
	return all
}

// describe gives a listed problem its title.
func (s *survey) describe(listed listedProblem) Problem {
	p := Problem{ID: listed.ID, Condition: listed.Condition(), Files: listed.Files, OldestS: listed.OldestS, subject: listed.Name}
	is := "is " + listed.Status
	are := "are " + listed.Status
	switch listed.Severity {
	case spool.SeverityWarning:
		p.Status = statusWarning
		is = "needs attention"
		are = "need attention"
	case spool.SeverityAdvice:
		p.Status = statusAdvice
		is = "has advice"
		are = "have advice"
	}
	one, many := "Node", "nodes"
	switch listed.Kind {
	case httpapi.SourceNode:
		p.Node = listed.Name
	case httpapi.SourceMember:
		p.Node = listed.Name
		if listed.Code == spool.CodeAbsent && !s.responds(listed.Name) {
			p.Status = statusDown
			is = "is down"
			are = "are down"
		}
	case string(httpapi.KindOutbox):
		one = "Outbox"
		many = "outboxes"
		p.Node = listed.node.Name
		p.subject = listed.Name + " on " + listed.node.Name
	case string(httpapi.KindInbox):
		one = "Inbox"
		many = "inboxes"
		p.Node = listed.node.Name
		_, p.AtWorker = s.workers[spoolID{listed.node.id(), listed.Name}]
		p.subject = s.names.ofSpool(httpapi.Spool{Kind: httpapi.KindInbox, Name: listed.Name}, listed.node.Name)
	case httpapi.SourceQueue:
		one = "Queue"
		many = "queues"
		p.Node = listed.node.Name
		p.subject = cmp.Or(listed.CollectorName, listed.Name)
	case httpapi.SourceCluster:
		one = "Cluster"
		many = "clusters"
		p.Cluster = listed.Name
	case httpapi.SourceSite:
		one = "Site"
		many = "sites"
	case httpapi.SourceExpect:
		one = "Expectation"
		many = "expectations"
	default:
		p.Title = cmp.Or(networkTitles[listed.Code], "The network "+is)
		p.similar = "problems concern the network"
		return p
	}
	p.Title = fmt.Sprintf("%s %s %s", one, p.subject, is)
	p.similar = many + " " + are
	switch listed.Code {
	case spool.CodeTokenExpiry:
		p.Title = "The token of site " + listed.Name + " expires soon"
		p.similar = "sites have a token that expires soon"
	case spool.CodeNotWorker:
		p.Title = "An inbox of a pool is not a worker"
		p.similar = "notices name an inbox that is not a worker"
	case spool.CodeUnconfigured:
		p.Title = "A removed inbox of " + listed.Name + " is still in the table"
		p.similar = "removed inboxes are still in the table"
	}
	return p
}

var networkTitles = map[spool.Code]string{
	spool.CodeCutOff:     "Sites cannot reach the centre",
	spool.CodeDependent:  "Sites depend on one member",
	spool.CodeRedundancy: "The network can lose no more members",
}
