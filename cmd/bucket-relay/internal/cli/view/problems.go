package view

import (
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// FewProblems omits the problems after the first few of the same severity, kind and code, because a fleet can have
// thousands. rest is a line that counts the omitted problems, or "".
func FewProblems(problems []httpapi.ListedProblem) (few []httpapi.ListedProblem, rest string) {
	const maxSimilar = 5
	similar := map[[3]string]int{}
	for _, p := range problems {
		group := [3]string{string(p.Severity), p.Kind, string(p.Code)}
		similar[group]++
		if similar[group] <= maxSimilar || p.Kind == httpapi.SourceNode {
			few = append(few, p)
		}
	}
	if omitted := len(problems) - len(few); omitted > 0 {
		rest = "and " + console.Count(omitted, "similar problem", "similar problems") + "; --json lists all"
	}
	return few, rest
}

// ProblemLines returns a line for each result of [FewProblems], with its severity and the result of text.
func ProblemLines(problems []httpapi.ListedProblem, text func(httpapi.ListedProblem) string) (lines []string) {
	few, rest := FewProblems(problems)
	for _, p := range few {
		lines = append(lines, string(p.Severity)+": "+text(p))
	}
	if rest != "" {
		lines = append(lines, rest)
	}
	return lines
}

// Remedies are the remedies that a command has printed. One cause, such as a lost member, can have several problems.
type Remedies []string

// Sentence returns the summary of a problem, and the part of its remedy that has not been printed.
func (r *Remedies) Sentence(p httpapi.ListedProblem) string {
	remedy := p.Remedy
	if remedy == "" {
		return p.Summary()
	}
	if slices.ContainsFunc(*r, func(printed string) bool { return printed == remedy || strings.HasSuffix(printed, ", "+remedy) }) {
		return p.Summary() + " (remedy above)"
	}
	for _, printed := range *r {
		if own, endsAlike := strings.CutSuffix(remedy, ", "+printed); endsAlike {
			p.Remedy = own + ", see above"
		}
	}
	*r = append(*r, remedy)
	return p.Sentence()
}
