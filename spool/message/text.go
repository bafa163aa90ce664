package message

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode"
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

// Format is like fmt.Sprintf, but an argument that is a Text, a Subject, a Command or an error keeps its structure.
// A width or precision must not be *.
func Format(format string, args ...any) Text {
	if false {
		_ = fmt.Sprintf(format, args...) // lets go vet check the callers
	}
	return expand(format, args, OfError)
}

// expand implements Format. ofError returns the text of an argument that is an error.
func expand(format string, args []any, ofError func(error) Text) (t Text) {
	for next := 0; ; {
		before, rest, _ := strings.Cut(format, "%")
		t = t.append(Part{Words: before})
		end := strings.IndexFunc(rest, func(r rune) bool { return r == '%' || unicode.IsLetter(r) })
		if end < 0 {
			return t
		}
		options := rest[:end]
		verb := rest[end : end+1]
		format = rest[end+1:]
		if verb == "%" {
			t = t.append(Part{Words: verb})
			continue
		}
		options, index, hasIndex := strings.Cut(options, "[")
		if hasIndex {
			position, _ := strconv.Atoi(strings.TrimSuffix(index, "]")) // go vet has checked it
			next = position - 1
		}
		t = t.append(formatArgument("%"+options+verb, args[next], ofError)...)
		next++
	}
}

func formatArgument(verb string, arg any, ofError func(error) Text) Text {
	if verb != "%s" && verb != "%v" && verb != "%w" {
		return Of(fmt.Sprintf(verb, arg))
	}
	switch arg := arg.(type) {
	case Text:
		return arg
	case Subject:
		return Text{{Subject: &arg}}
	case Command:
		return Text{{Step: &arg}}
	case error:
		return ofError(arg)
	}
	return Of(fmt.Sprint(arg))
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

// Strings returns the result of [Text.String] for each text.
func Strings(texts []Text) (all []string) {
	for _, t := range texts {
		all = append(all, t.String())
	}
	return all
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

// MapSubjects returns a copy of the text with each subject of the sentence replaced by the result of f. The arguments
// of commands stay.
func (t Text) MapSubjects(f func(Subject) Subject) Text {
	t = slices.Clone(t)
	for i, p := range t {
		if p.Subject != nil {
			t[i].Subject = new(f(*p.Subject))
		}
	}
	return t
}

// Has reports whether the sentence has a subject of the same kind and id as s.
func (t Text) Has(s Subject) bool {
	return slices.ContainsFunc(t, func(p Part) bool { return p.Subject != nil && p.Subject.Kind == s.Kind && p.Subject.ID == s.ID })
}

// OneLine returns the text with semicolons instead of the line breaks that separate joined errors.
func (t Text) OneLine() Text {
	t = slices.Clone(t)
	for i, p := range t {
		t[i].Words = strings.ReplaceAll(p.Words, "\n", "; ")
	}
	return t
}

// Within returns the text as it reads after the path of the directory dir. Paths inside dir become relative. The
// directory itself becomes "the directory", or is omitted if it only introduces a cause, as in "open DIR: ".
// Commands keep their whole paths.
func (t Text) Within(dir string) (short Text) {
	t = slices.Clone(t)
	for i := range t {
		s := t[i].Subject
		if s == nil || s.Kind != KindPath {
			short = short.append(t[i])
			continue
		}
		inner, isInside := strings.CutPrefix(s.ID, dir+string(filepath.Separator))
		introducesCause := s.Name != "" && i+1 < len(t) && strings.HasPrefix(t[i+1].Words, ": ")
		switch {
		case isInside:
			short = short.append(Part{Words: strings.TrimSuffix(s.Name, s.ID) + inner})
		case s.ID != dir:
			short = short.append(t[i])
		case introducesCause:
			t[i+1].Words = strings.TrimPrefix(t[i+1].Words, ": ")
		default:
			short = short.append(Part{Words: "the directory"})
		}
	}
	return short
}

// SubjectIDs returns the sorted ids of the subjects in the text and in its commands. The result depends neither on
// the wording nor on the names of nodes.
func (t Text) SubjectIDs() (ids []string) {
	for _, s := range t.subjects() {
		isWording := s.Kind == KindWord || s.Kind == KindChoice || s.Kind == KindCommand
		if s.ID != "" && !isWording {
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
