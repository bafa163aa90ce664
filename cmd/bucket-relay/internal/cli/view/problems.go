package view

import (
	"slices"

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

// Sentence returns the summary of a problem, and its remedy unless that has been printed.
func (r *Remedies) Sentence(p httpapi.ListedProblem) string {
	if p.Remedy != "" && slices.Contains(*r, p.Remedy) {
		return p.Summary() + " (remedy above)"
	}
	*r = append(*r, p.Remedy)
	return p.Sentence()
}
