package statuscmd

import (
	"slices"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// printProblems prints the problems that the other lines of status do not describe.
func (r statusReport) printProblems(out lines) {
	few, rest := view.FewProblems(r.otherProblems())
	for _, p := range few {
		label := p.Severity
		if label == spool.SeverityAdvice || slices.Contains(r.Warnings, p.Sentence()) { // the released label
			label = spool.SeverityWarning
		}
		if p.Summary() == r.Reason { // the line "ready" has the reason
			p.Reason = "the node is not ready"
		}
		out.add(string(label), out.remedies.Sentence(p))
	}
	out.add("", rest)
}

// worstProblem returns the problem of the lines "status" and "remedy".
func (r statusReport) worstProblem() httpapi.ListedProblem {
	if i := slices.IndexFunc(r.Problems, r.mayBeStatus); i >= 0 && r.Problems[i].Remedy == r.Remedy {
		return r.Problems[i]
	}
	return httpapi.ListedProblem{Remedy: r.Remedy}
}

// sitesWithProblems returns the line "sites", or "". Scripts compare the whole line "status", so that line cannot have the note.
func (r statusReport) sitesWithProblems() string {
	names := map[string]bool{}
	for _, p := range r.Problems {
		if p.Kind == httpapi.SourceSite {
			names[p.Name] = true
		}
	}
	if len(names) == 0 {
		return ""
	}
	return console.Count(len(names), "site has a problem", "sites have problems") + " (see below); the status above does not cover sites"
}

func (r statusReport) otherProblems() []httpapi.ListedProblem {
	if r.Problems == nil {
		return r.otherWarnings()
	}
	others := slices.Clone(r.Problems)
	if i := slices.IndexFunc(others, r.mayBeStatus); i >= 0 {
		others = slices.Delete(others, i, i+1)
	}
	return slices.DeleteFunc(others, r.hasOwnLine)
}

// otherWarnings stands in for the list of a node that has none.
func (r statusReport) otherWarnings() (others []httpapi.ListedProblem) {
	for _, text := range r.Warnings {
		if text != r.Why && text != r.Why+"; "+r.Remedy {
			others = append(others, httpapi.ListedProblem{Severity: spool.SeverityWarning, Kind: httpapi.SourceNode, Reason: text})
		}
	}
	return others
}

// mayBeStatus reports whether a problem has the kind and code of the line "status". The first such problem is the
// node's worst. The reasons may differ, because they come from two requests and can contain a time.
func (r statusReport) mayBeStatus(p httpapi.ListedProblem) bool {
	source := p.Kind
	if source == httpapi.SourceMember || source == httpapi.SourceNetwork {
		source = httpapi.SourceNode
	}
	return source == r.Source && p.Code == r.Code && p.Status == r.Standing.Status
}

// hasOwnLine reports whether a line "paused" or "restart" describes a problem.
func (r statusReport) hasOwnLine(p httpapi.ListedProblem) bool {
	switch {
	case p.Kind == httpapi.SourceSite, p.Severity.IsAlarm():
		return false
	case p.Code == spool.CodePaused:
		return len(r.Pauses) > 0
	}
	return p.Detail != nil && p.Detail.Cause == httpapi.CauseRestart
}

// isListed reports whether the node's list describes an expectation.
func (r statusReport) isListed(e httpapi.Expectation) bool {
	return slices.ContainsFunc(r.Problems, func(p httpapi.ListedProblem) bool {
		return p.Kind == httpapi.SourceExpect && p.Name == e.Name && p.Reason == e.Reason
	})
}
