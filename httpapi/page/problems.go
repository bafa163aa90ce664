package page

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// maxSimilar is the number of similar problems that are listed separately. More become one group.
const maxSimilar = 3

// Problem is one entry of the list at the top of the page. The optional fields name its subject,
// from which the page's JavaScript derives the actions.
type Problem struct {
	ID    string `json:"id"`
	Title string `json:"title"`
	spool.Condition
	Files int `json:"files,omitempty"` // affected files
	// Deliveries replaces Files for a group of queues, which may share their files.
	Deliveries int     `json:"deliveries,omitempty"`
	OldestS    float64 `json:"oldest_s,omitempty"`
	Members    int     `json:"members,omitempty"`   // for a group, the number of problems in it
	AtWorker   bool    `json:"at_worker,omitempty"` // the files are unfinished, and not queued

	Cluster string    `json:"cluster,omitempty"`
	Node    string    `json:"node,omitempty"` // name
	Queue   *QueueRow `json:"queue,omitempty"`
	Pause   *PauseRow `json:"pause,omitempty"`
	Dead    *DeadRow  `json:"dead,omitempty"`
	Site    *SiteRow  `json:"site,omitempty"`

	subject string // short name, for the description of a group
	advice  string // remedy of a group whose members have different remedies
	similar string // title of a group, without the leading number
}

// PauseRow is a pause that an operator has set on one or more nodes.
type PauseRow struct {
	httpapi.Pause

	Nodes []string `json:"nodes"` // ids
	Label string   `json:"label"` // the kind and name for display
}

// findProblems returns the problems that the nodes list, worst first. These lists are the only source of
// the page's problems. subjects.go adds the actions.
func (s *survey) findProblems() (all []Problem) {
	listed := s.collectListed()
	rows := newSubjects(s, listed)
	var entries []Problem
	for _, p := range listed {
		entries = append(entries, rows.present(p)...)
	}
	for _, same := range groupBy(entries, func(p Problem) string { return p.ID }) {
		all = append(all, same[0])
	}
	slices.SortStableFunc(all, func(a, b Problem) int { return worseFirst(a.Status, b.Status) })
	return all
}

// groupProblems replaces each large set of similar problems with one entry. It returns the members
// by the id of that entry.
func groupProblems(all []Problem) (listed []Problem, members map[string][]Problem) {
	members = map[string][]Problem{}
	for _, similar := range groupBy(all, func(p Problem) string { return string(p.Status) + " " + p.similar }) {
		if len(similar) <= maxSimilar {
			listed = append(listed, similar...)
			continue
		}
		first := similar[0]
		group := Problem{
			ID:      "group " + string(first.Status) + " " + first.similar,
			Title:   number(len(similar)) + " " + first.similar,
			Members: len(similar),
		}
		group.Status = first.Status
		group.Remedy = first.Remedy
		group.AtWorker = first.AtWorker
		var subjects []string
		for _, p := range similar {
			subjects = append(subjects, p.subject)
			group.Files += p.Files + p.Deliveries
			group.OldestS = max(group.OldestS, p.OldestS)
			if p.Remedy != first.Remedy {
				group.Remedy = cmp.Or(first.advice, "list them to see the remedy for each")
			}
		}
		if first.Queue != nil {
			group.Deliveries = group.Files
			group.Files = 0
		}
		group.Reason = firstFew(subjects, 4, ", ")
		listed = append(listed, group)
		members[group.ID] = similar
	}
	return listed, members
}

// number formats a count with thousands separators, as the page's JavaScript does.
func number(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%s,%03d", number(n/1000), n%1000)
}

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
		for _, p := range n.Problems {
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
