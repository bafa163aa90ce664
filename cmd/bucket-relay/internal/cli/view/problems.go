package view

import (
	"cmp"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// FewProblems omits the problems after the first few of the same severity, kind, code and node, because a fleet can
// have thousands. rest is a line that counts the omitted problems, or "".
func FewProblems(problems []httpapi.ListedProblem) (few []httpapi.ListedProblem, rest string) {
	const maxSimilar = 5
	similar := map[[4]string]int{}
	for _, p := range problems {
		group := [4]string{string(p.Severity), p.Kind, string(p.Code), p.Node}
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

// UncoveredLines names the nodes whose problems a list of all nodes lacks.
func UncoveredLines(nodes []httpapi.SurveyedNode) (lines []string) {
	var silent, skipped []string
	for _, n := range nodes {
		if n.Skipped {
			skipped = append(skipped, n.Name)
		} else if n.Error != "" {
			silent = append(silent, n.Name)
		}
	}
	if len(silent) > 0 {
		lines = append(lines, "unknown: the problems of "+strings.Join(silent, ", ")+", which did not respond")
	}
	if len(skipped) > 0 {
		lines = append(lines, "unknown: the problems of "+strings.Join(skipped, ", ")+", which cannot be queried from here")
	}
	return lines
}

// Remedies are the remedies that a command has printed, so that it prints each once. One cause, such as a lost member, can
// have several problems. Remedies that differ only in their outbox count as one.
type Remedies []printedRemedy

type printedRemedy struct {
	text   string
	outbox string // empty unless the problem belongs to an outbox
	form   string // the remedy without the name of that outbox
}

// Refer returns a reference to the remedy of a problem if it has been printed. Otherwise it returns "", and the caller
// must print the remedy.
func (r *Remedies) Refer(p httpapi.ListedProblem) string {
	if p.Remedy == "" {
		return ""
	}
	next := printedRemedy{text: p.Remedy}
	if p.Kind == string(httpapi.KindOutbox) {
		next.outbox = p.Name
		next.form = withoutName(p.Condition().RemedyText(), p.Name).String()
	}
	for _, printed := range *r {
		switch {
		case printed.text == next.text:
			return " (remedy above)"
		case next.form != "" && printed.form == next.form:
			return " (remedy above, with " + next.outbox + " in place of " + printed.outbox + ")"
		}
	}
	*r = append(*r, next)
	return ""
}

// Clause returns the end of a sentence, with the remedy of a problem or a reference to it.
func (r *Remedies) Clause(p httpapi.ListedProblem) string {
	if p.Remedy == "" {
		return ""
	}
	return cmp.Or(r.Refer(p), "; "+p.Remedy)
}

// Sentence returns the summary of a problem, and its remedy unless that has been printed.
func (r *Remedies) Sentence(p httpapi.ListedProblem) string { return p.Summary() + r.Clause(p) }

// withoutName blanks a name in the subjects and the commands of a text.
func withoutName(t message.Text, name string) message.Text {
	blank := func(s message.Subject) message.Subject {
		if s.ID == name {
			return message.Subject{}
		}
		return s
	}
	return t.MapSubjects(blank).MapSteps(func(c message.Command) message.Command {
		c.Args = slices.Clone(c.Args)
		for i, arg := range c.Args {
			c.Args[i] = blank(arg)
		}
		return c
	})
}
