package status

import (
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/internal/display"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// This file turns the node's issues into the list of problems, and into the fields that repeat a part of it.

// Problems returns the response to GET /v1/problems. It has the same causes as a [Snapshot] that is taken now.
func (r *Reporter) Problems() httpapi.ProblemList {
	s := r.read(r.readRoles())
	return httpapi.ProblemList{Problems: r.problems(&s)}
}

func (r *Reporter) problems(s *Snapshot) []httpapi.ListedProblem {
	all := []httpapi.ListedProblem{}
	for _, issue := range s.list() {
		all = append(all, r.listed(s, issue))
	}
	return all
}

// CompleteHealth adds the list of problems to a member's report for GET /v1/health. An alarm about the members makes
// the network unhealthy. Other alarms do not, because scripts wait for a healthy network before they stop the next
// member, and neither a dead letter nor a stuck site is a reason to wait.
func (r *Reporter) CompleteHealth(h *httpapi.Health) {
	s := r.read(r.readRoles())
	h.Problems = []httpapi.ListedProblem{}
	for _, issue := range s.list() {
		p := r.listed(&s, issue)
		h.Problems = append(h.Problems, p)
		if !r.isAboutMembers(issue) {
			continue
		}
		h.Warnings = append(h.Warnings, p.Sentence()) // an older command line prints only these
		h.Healthy = h.Healthy && !p.Severity.IsAlarm()
	}
}

func (r *Reporter) isAboutMembers(issue health.Issue) bool {
	return issue.Kind == health.KindMember || issue.Kind == health.KindNetwork || issue.Cause == r.networkCause()
}

// allIssues returns the issues of the node, of its network and of the sites.
func (s *Snapshot) allIssues() []health.Issue { return slices.Concat(s.Issues, siteIssues(s.Sites)) }

// list returns one issue for each cause, highest severity first. Within a severity, the node's own issues precede those
// of sites, so that a large fleet does not hide them.
func (s *Snapshot) list() (list []health.Issue) {
	all := s.allIssues()
	merged := byCause(all)
	for _, issue := range all {
		if one, isFirst := merged[issue.Cause]; isFirst {
			list = append(list, one)
			delete(merged, issue.Cause)
		}
	}
	slices.SortStableFunc(list, func(a, b health.Issue) int { return b.Severity().Compare(a.Severity()) })
	return list
}

func (r *Reporter) listed(s *Snapshot, issue health.Issue) httpapi.ListedProblem {
	p := httpapi.ListedProblem{
		ID:            issue.ID(r.cfg.Name),
		Severity:      issue.Severity(),
		Kind:          string(issue.Kind),
		Name:          issue.Name,
		CollectorName: s.NameOf(issue.Subject),
		Files:         issue.Files,
		OldestS:       issue.Oldest.Seconds(),
	}
	if issue.Kind == health.KindSite {
		p.Host = s.View.Names().Host(issue.Name)
	}
	p.SetCondition(s.View.Condition(r.sampler.withSince(issue).Condition))
	return p
}

// summarize sets the condition and the warnings of a status, and renders it.
func (r *Reporter) summarize(view display.View, st *httpapi.Status, issues []health.Issue) {
	worst := r.worst(issues)
	st.SetCondition(worst.ForNode())
	st.Source = string(worst.Kind)
	if worst.Kind == health.KindMember || worst.Kind == health.KindNetwork {
		st.Source = httpapi.SourceNode // the API has no source for these kinds
	}
	for _, issue := range issues {
		if !isWarning(issue) {
			continue
		}
		c := issue.ForNode()
		warning := c.ReasonText()
		if c.Remedy != "" {
			warning = message.Format("%s; %s", warning, c.RemedyText())
		}
		if !slices.Contains(st.Warnings, warning.String()) {
			st.Warn(warning)
		}
	}
	view.Status(st)
}

// isWarning reports whether the status must have an issue even if another one is worse.
func isWarning(issue health.Issue) bool {
	severity := issue.Severity()
	return severity == spool.SeverityAdvice || severity == spool.SeverityWarning || issue.HidesAlarms
}
