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

// findProblems returns the problems that the nodes list, worst first. See listed.go.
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
