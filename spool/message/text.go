package message

import (
	"fmt"
	"slices"
	"strings"
)

// Text is a sentence whose names and commands are data. The empty Text is nil.
type Text []Part

// Part is one piece of a reason or remedy. Exactly one field is set.
type Part struct {
	Words   string   `json:"words,omitempty"` // for people; the wording may change
	Subject *Subject `json:"subject,omitempty"`
	Step    *Command `json:"step,omitempty"`
}

// Source is a Text, or a string without names and commands.
type Source interface{ string | Text }

// Of converts a source to a Text. It does not interpret a string.
func Of[S Source](source S) Text {
	if words, ok := any(source).(string); ok {
		return Text(nil).append(Part{Words: words})
	}
	return any(source).(Text)
}

// Format is like fmt.Sprintf, but an argument that is a Text, a Subject or a Command keeps its structure.
// The verbs must have no flags, widths or indexes.
func Format(format string, args ...any) (t Text) {
	if false {
		_ = fmt.Sprintf(format, args...) // lets go vet check the callers
	}
	rest := format
	for _, arg := range args {
		before, after, _ := strings.Cut(rest, "%")
		t, rest = t.append(Part{Words: before}), after[1:]
		switch arg := arg.(type) {
		case Text:
			t = t.append(arg...)
		case Subject:
			t = t.append(Part{Subject: &arg})
		case Command:
			t = t.append(Part{Step: &arg})
		default:
			t = t.append(Part{Words: fmt.Sprintf("%"+after[:1], arg)})
		}
	}
	return t.append(Part{Words: rest})
}

// First returns the first text that is not empty.
func First(texts ...Text) Text {
	for _, t := range texts {
		if len(t) > 0 {
			return t
		}
	}
	return nil
}

// String renders the text for a reader about whom nothing is known. Collectors appear with their ids.
func (t Text) String() string { return Place{}.Text(t) }

// IsPlain reports whether the text has neither subjects nor steps.
func (t Text) IsPlain() bool {
	return !slices.ContainsFunc(t, func(p Part) bool { return p.Subject != nil || p.Step != nil })
}

// Steps returns the commands in the text.
func (t Text) Steps() (steps []Command) {
	for _, p := range t {
		if p.Step != nil {
			steps = append(steps, *p.Step)
		}
	}
	return steps
}

// MapSteps returns a copy of the text with each command replaced by the result of f.
func (t Text) MapSteps(f func(Command) Command) Text {
	t = slices.Clone(t)
	for i, p := range t {
		if p.Step != nil {
			t[i].Step = new(f(*p.Step))
		}
	}
	return t
}

// SubjectIDs returns the sorted ids of the subjects in the text and in its commands. The result depends neither on
// the wording nor on the names of nodes.
func (t Text) SubjectIDs() (ids []string) {
	for _, s := range t.subjects() {
		if s.ID != "" && s.Kind != KindWord && s.Kind != KindChoice {
			ids = append(ids, s.ID)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// ContainsFunc reports whether f is true for a rune in any string of the text that can be shown.
func (t Text) ContainsFunc(f func(rune) bool) bool {
	return slices.ContainsFunc(t, func(p Part) bool { return strings.ContainsFunc(p.Words, f) }) ||
		slices.ContainsFunc(t.Steps(), func(c Command) bool { return strings.ContainsFunc(c.Name+c.Node, f) }) ||
		slices.ContainsFunc(t.subjects(), func(s Subject) bool { return strings.ContainsFunc(s.ID+s.Name, f) })
}

func (t Text) subjects() (all []Subject) {
	for _, p := range t {
		if p.Subject != nil {
			all = append(all, *p.Subject)
		}
	}
	for _, step := range t.Steps() {
		if all = append(all, step.Args...); step.Collector != nil {
			all = append(all, *step.Collector)
		}
	}
	return all
}

// append adds parts to a text that is under construction, and joins adjacent words.
func (t Text) append(parts ...Part) Text {
	for _, p := range parts {
		switch last := len(t) - 1; {
		case p == Part{}:
		case p.Words != "" && last >= 0 && t[last].Words != "":
			t[last].Words += p.Words
		default:
			t = append(t, p)
		}
	}
	return t
}
