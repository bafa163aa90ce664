package spool

import (
	"fmt"
	"path"
	"strings"
	"unicode"
)

// Pattern selects files by name, as in a shell: * and ? match characters other than a slash, [a-z]
// and [!a-z] match a set, and a backslash quotes a character. A pattern without a slash also matches
// files in subdirectories. A file whose name equals the pattern's text always matches. The zero
// Pattern matches every name.
type Pattern struct{ text, glob string }

// ParsePattern parses a pattern. An empty text matches every name.
func ParsePattern(text string) (Pattern, error) {
	if len(text) > MaxPathBytes {
		return Pattern{}, fmt.Errorf("the pattern is longer than %d bytes", MaxPathBytes)
	}
	p := Pattern{text, strings.NewReplacer(`\\`, `\\`, `\[`, `\[`, "[!", "[^").Replace(text)}
	if _, err := path.Match(p.glob, ""); err != nil {
		return Pattern{}, fmt.Errorf(`the pattern %q has an unclosed [, an empty or incomplete set, or a \ at its end; write \[ for a literal bracket`, text)
	}
	return p, nil
}

// HasWildcards reports whether text is meant as a pattern and not only as a name.
func HasWildcards(text string) bool { return strings.ContainsAny(text, "*?[") }

// Literal returns the longest run of letters, digits, dots, dashes and underscores that every matching
// name contains. It may be empty. A search can use it to skip most names cheaply.
func (p Pattern) Literal() (longest string) {
	text, _, _ := strings.Cut(p.text, "[") // the characters of a set are alternatives
	for run := range strings.FieldsFuncSeq(text, func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune(".-_", r)
	}) {
		if len(run) > len(longest) {
			longest = run
		}
	}
	return longest
}

// Matches reports whether the pattern selects a name, which may have directories.
func (p Pattern) Matches(name string) bool {
	if p.text == "" || p.text == name {
		return true
	}
	if !strings.Contains(p.text, "/") {
		name = path.Base(name)
	}
	matched, _ := path.Match(p.glob, name) // ParsePattern has checked the syntax
	return matched
}
