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
	Members    int     `json:"members,omitempty"` // for a group, the number of problems in it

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

// findProblems returns the problems of all nodes, worst first. See listed.go.
func (s *survey) findProblems() []Problem {
	all := slices.Concat(s.unresponsiveNodes(), s.expectProblems(), s.clusterProblems(), s.listedProblems(), s.deadProblems(), s.siteProblems(), s.pauseProblems())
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
		group := Problem{ID: "group " + string(first.Status) + " " + first.similar, Title: number(len(similar)) + " " + first.similar, Members: len(similar)}
		group.Status, group.Remedy = first.Status, first.Remedy
		var subjects []string
		for _, p := range similar {
			subjects = append(subjects, p.subject)
			group.Files, group.OldestS = group.Files+p.Files, max(group.OldestS, p.OldestS)
			if p.Remedy != first.Remedy {
				group.Remedy = cmp.Or(first.advice, "list them to see the remedy for each")
			}
		}
		if first.Queue != nil {
			group.Files, group.Deliveries = 0, group.Files
		}
		group.Reason = firstFew(subjects, 4, ", ")
		listed, members[group.ID] = append(listed, group), similar
	}
	return listed, members
}

// unresponsiveNodes returns the nodes whose lists cannot be read, unless the members list them as absent.
func (s *survey) unresponsiveNodes() (all []Problem) {
	for _, n := range s.nodeRows {
		isListed := slices.ContainsFunc(s.listed, func(p listedProblem) bool { return p.Kind == httpapi.SourceMember && p.Name == n.Name })
		p := Problem{ID: "node " + n.ID, Node: n.Name, Condition: n.Condition, subject: n.Name}
		switch {
		case isListed:
			continue
		case s.node(n.ID).Stopped:
			p.Title, p.similar = "Node "+n.Name+" is stopped", "nodes are stopped"
			p.Condition = spool.Condition{Status: spool.StatusWaiting, Remedy: "start the node, unless it has left the network; the files in its outboxes wait there"}
		case n.Status == statusDown:
			p.Title, p.similar = "Node "+n.Name+" is down", "nodes are down"
			p.Remedy = "start the node, or check the network path to it; the files in its outboxes wait there"
		default:
			continue
		}
		all = append(all, p)
	}
	return all
}

func (s *survey) clusterProblems() (all []Problem) {
	absent := s.absentSites()
	for _, c := range s.clusterRows {
		whole := Problem{ID: "cluster " + c.Name, Cluster: c.Name, Condition: c.availability(), subject: c.Name}
		var queues []Problem
		for _, q := range c.queues {
			switch {
			case q.Condition().OK(), s.isPaused(q):
			case whole.Status == statusDown && q.Status == httpapi.StatusWaiting: // the cluster's entry covers it
				if whole.Files, whole.OldestS = whole.Files+q.Files, max(whole.OldestS, q.OldestS); whole.Queue == nil && q.Files > 0 {
					whole.Queue = &q
				}
			case q.Files > 0 || !absent[q.nodeID] && !s.node(q.nodeID).isDown(): // the entry of its node covers an idle collector
				queues = append(queues, queueProblem(q))
			}
		}
		whole.Files = min(whole.Files, c.Files-c.AtSites) // queues may share their files
		switch {
		case whole.Status == statusDown && whole.Files == 0 && c.Collectors == 1 && absent[c.queues[0].nodeID]: // the site's entry covers it
		case whole.Status == statusDown:
			whole.Title, whole.similar = "Cluster "+c.Name+" has no reachable collector", "clusters have no reachable collector"
			all = append(all, whole)
		case isTroubled(whole.Status) && len(queues) == 0:
			whole.Title, whole.similar = "Cluster "+c.Name+" cannot receive files", "clusters cannot receive files"
			all = append(all, whole)
		}
		all = append(all, queues...)
	}
	return all
}

// absentSites returns the ids of the sites that are silent or have no valid token.
func (s *survey) absentSites() map[string]bool {
	absent := map[string]bool{}
	for _, site := range s.sites {
		absent[site.ID] = site.Silent || site.lockedOut != ""
	}
	return absent
}

// isPaused reports whether a pause explains why all files of a queue wait.
func (s *survey) isPaused(row QueueRow) bool {
	return row.Status == httpapi.StatusWaiting && row.Files > 0 && !slices.ContainsFunc(row.In, func(q OutboxQueue) bool {
		return !q.Condition().OK() && !slices.ContainsFunc(s.node(q.Node).Status.Pauses, func(p httpapi.Pause) bool { return covers(p, q.Queue) })
	})
}

// covers reports whether a pause applies to a queue of its node.
func covers(p httpapi.Pause, q httpapi.Queue) bool {
	return p.Kind == httpapi.PauseOutbox && p.Name == q.Spool || p.Kind == httpapi.PauseQueue && p.Name == q.Queue ||
		p.Kind == httpapi.PauseCollector && p.Name == q.Collector
}

func queueProblem(q QueueRow) Problem {
	p := Problem{
		ID: "queue " + q.Queue.Queue, Cluster: q.Cluster, Queue: &q, Files: q.Files, OldestS: q.OldestS, Condition: conditionOf(q.Condition()),
		Title: fmt.Sprintf("Files for %s are %s", q.Name, q.Status), subject: q.Name, similar: "queues are " + q.Status,
	}
	if len(q.In) == 0 {
		p.Title, p.similar = fmt.Sprintf("Collector %s is unreachable", q.Name), "collectors are unreachable"
		p.Remedy = "start the collector's node, or check the network path to it"
	}
	return p
}

func (s *survey) deadProblems() (all []Problem) {
	for _, d := range s.deadRows {
		subject := d.Label
		title := number(d.Files) + " dead letters in " + subject
		if d.Files == 1 {
			title = "1 dead letter in " + subject
		}
		all = append(all, Problem{
			ID: "dead " + d.Node + " " + d.Spool, Title: title, Dead: &d, subject: subject, similar: "outboxes or inboxes have dead letters",
			Condition: spool.Condition{Status: spool.StatusStuck, Remedy: "review why the files failed, fix the cause, and then retry or remove them"},
		})
	}
	return all
}

func (s *survey) pauseProblems() (all []Problem) {
	type nodePause struct {
		httpapi.Pause
		node NodeReport
	}
	var pauses []nodePause
	for _, n := range s.nodes {
		for _, p := range n.Status.Pauses {
			pauses = append(pauses, nodePause{p, n})
		}
	}
	for _, same := range groupBy(pauses, func(p nodePause) string { return p.Kind + " " + p.Name }) {
		row := &PauseRow{Pause: same[0].Pause, Label: s.names.ofPause(same[0].Pause)}
		p := Problem{ID: "pause " + row.Kind + " " + row.Name, Pause: row, subject: row.Label, similar: "pauses are set"}
		var names []string
		for _, one := range same {
			row.Nodes, names = append(row.Nodes, one.node.id()), append(names, one.node.Name)
			held := map[string]int{} // by outbox
			for _, q := range one.node.Queues {
				if covers(one.Pause, q) {
					held[q.Spool], p.OldestS = held[q.Spool]+q.Files, max(p.OldestS, q.OldestS)
				}
			}
			for _, sp := range one.node.Spools {
				if sp.Kind == httpapi.KindOutbox {
					p.Files += min(held[sp.Name], sp.Queued+sp.InFlight) // queues may share their files
				}
			}
		}
		slices.SortFunc(names, httpapi.CompareNames)
		p.Title = fmt.Sprintf("The %s is paused on %s", row.Label, firstFew(names, 3, ", "))
		p.Condition = spool.Condition{Status: spool.StatusWaiting, Reason: row.Why, Since: row.Since}
		all = append(all, p)
	}
	return all
}

// number formats a count with thousands separators, as the page's JavaScript does.
func number(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%s,%03d", number(n/1000), n%1000)
}
