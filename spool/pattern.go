package spool

import (
	"errors"
	"fmt"
	"iter"
	"path"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxAlternatives is the number of alternatives to which the braces of a pattern may expand.
const maxAlternatives = 256

// Pattern selects files by name, as in a shell: * and ? match characters other than a slash, [a-z]
// and [!a-z] match a set, {csv,txt} matches one of several texts, and a backslash quotes a character.
// A pattern without a slash also matches files in subdirectories. A file whose name equals the pattern's
// text always matches. The zero Pattern matches every name.
type Pattern struct {
	text  string
	globs string     // the alternatives for path.Match, separated by NUL, which no name contains
	paths *pathGlobs // the alternatives that only ParseSelector understands; usually nil
}

// ParsePattern parses a pattern. An empty text matches every name.
func ParsePattern(text string) (Pattern, error) {
	if len(text) > MaxPathBytes {
		return Pattern{}, fmt.Errorf("the pattern is longer than %d bytes", MaxPathBytes)
	}
	glob := strings.NewReplacer(`\\`, `\\`, `\[`, `\[`, "[!", "[^").Replace(text)
	if _, err := path.Match(glob, ""); err != nil {
		return Pattern{}, fmt.Errorf(`the pattern %q has an unclosed [, an empty or incomplete set, or a \ at its end; write \[ for a literal bracket`, text)
	}
	var globs []string
	for pending := []string{glob}; len(pending) > 0; pending = pending[1:] {
		if expanded := expandBraces(pending[0]); expanded != nil {
			pending = append(pending, expanded...)
		} else {
			globs = append(globs, pending[0])
		}
		if len(globs)+len(pending)-1 > maxAlternatives {
			return Pattern{}, fmt.Errorf("the braces of the pattern %q have more than %d combinations", text, maxAlternatives)
		}
	}
	return Pattern{text: text, globs: strings.Join(globs, "\x00")}, nil
}

// syntaxBytes yields the bytes of a pattern that are neither quoted nor in a set, with their offsets.
func syntaxBytes(text string) iter.Seq2[int, byte] {
	return func(yield func(int, byte) bool) {
		for i, inSet := 0, false; i < len(text); i++ {
			switch c := text[i]; {
			case c == '\\':
				i++
			case inSet || c == '[':
				inSet = c != ']'
			case !yield(i, c):
				return
			}
		}
	}
}

// expandBraces expands one pair of braces, or returns nil. As in a shell, braces without a comma are ordinary characters.
func expandBraces(glob string) (expanded []string) {
	var open [][]int // for each unclosed brace, the offsets of the brace and its commas
	for i, c := range syntaxBytes(glob) {
		switch last := len(open) - 1; {
		case c == '{':
			open = append(open, []int{i})
		case last < 0:
		case c == ',':
			open[last] = append(open[last], i)
		case c == '}' && len(open[last]) == 1:
			open = open[:last]
		case c == '}':
			at := append(open[last], i)
			for n := range len(at) - 1 {
				expanded = append(expanded, glob[:at[0]]+glob[at[n]+1:at[n+1]]+glob[i+1:])
			}
			return expanded
		}
	}
	return nil
}

// CheckNoList returns an error with the correct form if a pattern reads as a list, such as *.csv,*.txt. Such a
// pattern is valid, but matches only names that contain the separator.
func CheckNoList(text string) error {
	var parts []string
	from, depth := 0, 0
	for i, c := range syntaxBytes(text) {
		switch {
		case c == '{':
			depth++
		case c == '}' && depth > 0:
			depth--
		case depth == 0 && (strings.IndexByte(",;|", c) >= 0 || separatesEndings(text, from, i)):
			parts = append(parts, strings.TrimSpace(text[from:i]))
			from = i + 1
		}
	}
	parts = append(parts, strings.TrimSpace(text[from:]))
	isFragment := func(part string) bool { return strings.Trim(part, "*?") == "" || !strings.ContainsAny(part, "*?.") }
	if len(parts) == 1 || slices.ContainsFunc(parts, isFragment) {
		return nil
	}
	return fmt.Errorf("the pattern %q looks like a list: write '{%s}', or put a backslash before a separator that is part of the name", text, strings.Join(parts, ","))
}

// separatesEndings reports whether text[i] is the space in a list such as "*.csv *.xml" that begins at text[from].
func separatesEndings(text string, from, i int) bool {
	return strings.HasPrefix(text[i:], " *.") && strings.HasPrefix(text[from:], "*.")
}

// HasWildcards reports whether text is meant as a pattern and not only as a name.
func HasWildcards(text string) bool {
	return strings.ContainsAny(text, "*?[") || expandBraces(text) != nil
}

// Literal returns the longest run of letters, digits, dots, dashes and underscores that every matching
// name contains. It may be empty. A search can use it to skip most names cheaply.
func (p Pattern) Literal() (longest string) {
	text, _, _ := strings.Cut(p.text, "[") // the contents of sets and braces are alternatives
	text, _, _ = strings.Cut(text, "{")
	for run := range strings.FieldsFuncSeq(text, func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune(".-_", r)
	}) {
		if len(run) > len(longest) {
			longest = run
		}
	}
	return longest
}

// Alternatives returns the patterns that result from expanding the braces.
func (p Pattern) Alternatives() []string { return strings.Split(p.globs, "\x00") }

// Matches reports whether the pattern selects a name, which may have directories.
func (p Pattern) Matches(name string) bool {
	return p.text == "" || p.text == name || p.MatchesWithEnding(name, "") || p.paths.matchesFile(name)
}

// MatchesWithEnding reports whether the pattern selects a name and spells out the given ending, in any case.
// The pattern *.TMP does so for a.TMP and .tmp, but a.* does not.
func (p Pattern) MatchesWithEnding(name, ending string) bool {
	for glob := range strings.SplitSeq(p.globs, "\x00") {
		matched := matchesGlob(glob, name)
		if at := len(glob) - len(ending); matched && at >= 0 && strings.EqualFold(glob[at:], ending) {
			return true
		}
	}
	return false
}

// wildcard matches paths by the wildcards that path.Match and rsync share, and by ** and classes such as [:digit:].
// Only ** and a slash match a slash. A wildcard keeps only its text and never backtracks, so a match takes at most the
// length of the text times the length of the path.
type wildcard struct {
	glob       string
	isAnchored bool   // a match begins at the top, and not after any slash
	skipsDirs  bool   // /**/ also matches a single slash
	literal    string // a part of every matching path, which rejects most paths cheaply
}

// anyDirs is the token for any number of directories. A slash follows it.
const anyDirs = "/**"

// classRanges has the first and the last character of each range of a POSIX class.
var classRanges = map[string]string{
	"alnum":  "09AZaz",
	"alpha":  "AZaz",
	"blank":  "\t\t  ",
	"cntrl":  "\x00\x1f\x7f\x7f",
	"digit":  "09",
	"graph":  "!~",
	"lower":  "az",
	"print":  " ~",
	"punct":  "!/:@[`{~",
	"space":  "\t\r  ",
	"upper":  "AZ",
	"xdigit": "09AFaf",
}

// prepare checks the syntax and finds the literal. An error continues a sentence that begins with the pattern.
func (w *wildcard) prepare() error {
	for rest := w.glob; rest != ""; {
		after, err := w.skipToken(rest)
		if err != nil {
			return err
		}
		token := strings.TrimSuffix(rest, after)
		if len(token) > len(w.literal) && !strings.ContainsAny(token, `*?[\`) {
			w.literal = token
		}
		rest = after
	}
	return nil
}

// skipToken returns the text after the first wildcard, set, quoted character or run of ordinary characters.
func (w *wildcard) skipToken(text string) (rest string, err error) {
	switch text[0] {
	case '*':
		return strings.TrimLeft(text, "*"), nil
	case '?':
		return text[1:], nil
	case '[':
		_, rest, err = matchSet(text, 0)
		return rest, err
	case '\\':
		if len(text) == 1 {
			return "", errors.New(`ends with a \`)
		}
		_, rest = cutQuoted(text)
		return rest, nil
	}
	end := strings.IndexAny(text, `*?[\`)
	switch {
	case end < 0:
		return "", nil
	case !w.skipsDirs || !strings.HasPrefix(text[end-1:], anyDirs+"/"):
		return text[end:], nil
	case end == 1:
		return text[len(anyDirs):], nil
	}
	return text[end-1:], nil // the slash belongs to anyDirs
}

func (w *wildcard) matches(path string) bool { return slices.Contains(w.ends(path), len(path)) }

// ends returns the offsets in a path at which a match can end, in ascending order.
func (w *wildcard) ends(path string) []int {
	if !strings.Contains(path, w.literal) {
		return nil
	}
	offsets := make([]int, 1, len(path)+1)
	next := make([]int, 0, len(path)+1)
	for i := range len(path) {
		if path[i] == '/' && !w.isAnchored {
			offsets = append(offsets, i+1)
		}
	}
	for rest := w.glob; rest != "" && len(offsets) > 0; {
		after, _ := w.skipToken(rest) // prepare has checked the syntax
		token := strings.TrimSuffix(rest, after)
		for _, at := range offsets {
			next = appendEnds(next, token, path, at)
		}
		offsets, next = next, offsets
		next = next[:0]
		rest = after
	}
	return offsets
}

// appendEnds appends the offsets at which a token can end if it begins at path[at]. ends has the results for smaller offsets.
func appendEnds(ends []int, token, path string, at int) []int {
	rest := path[at:]
	if token[0] != '*' && token != anyDirs {
		if size, ok := matchPrefix(token, rest); ok {
			return append(ends, at+size)
		}
		return ends
	}
	isCovered := len(ends) > 0 && ends[len(ends)-1] >= at
	if isCovered || (token == anyDirs && !strings.HasPrefix(rest, "/")) {
		return ends
	}
	if token == "*" {
		rest, _, _ = strings.Cut(rest, "/")
	}
	for i := range rest {
		ends = append(ends, at+i)
	}
	return append(ends, at+len(rest))
}

// matchPrefix applies a token of a fixed number of characters to the start of a text. size is in bytes.
func matchPrefix(token, text string) (size int, ok bool) {
	if token[0] != '?' && token[0] != '[' {
		literal := strings.TrimPrefix(token, `\`)
		return len(literal), strings.HasPrefix(text, literal)
	}
	r, size := utf8.DecodeRuneInString(text)
	if size == 0 || r == '/' {
		return 0, false
	}
	if token == "?" {
		return size, true
	}
	ok, _, _ = matchSet(token, r) // prepare has checked the syntax
	return size, ok
}

// matchSet reports whether the set at the start of a text matches r, and returns the text after the set.
func matchSet(text string, r rune) (ok bool, rest string, _ error) {
	text = text[len("["):]
	isNegated := strings.HasPrefix(text, "!") || strings.HasPrefix(text, "^")
	if isNegated {
		text = text[1:]
	}
	isMember := false
	for rest = text; rest == text || !strings.HasPrefix(rest, "]"); { // a ] at the start is a member
		if rest == "" || rest == `\` {
			return false, "", errors.New(`has an unclosed [; write \[ for a literal bracket`)
		}
		if name, after, isClass := cutClass(rest); isClass {
			if classRanges[name] == "" {
				return false, "", errors.New("has an unknown character class; use one such as [[:digit:]] or [[:alpha:]]")
			}
			isMember = isMember || isInClass(name, r)
			rest = after
			continue
		}
		var first, last rune
		first, rest = cutQuoted(rest)
		if isRange := len(rest) > 1 && rest[0] == '-' && rest[1] != ']'; isRange {
			last, rest = cutQuoted(rest[1:])
		}
		isMember = isMember || (first <= r && r <= max(first, last))
	}
	return isMember != isNegated, rest[1:], nil
}

// cutClass removes a class such as [:digit:] from the start of a text. Its name may be unknown.
func cutClass(text string) (name, rest string, ok bool) {
	if !strings.HasPrefix(text, "[:") {
		return "", text, false
	}
	name, rest, isClosed := strings.Cut(text[len("[:"):], "]")
	name, hasColon := strings.CutSuffix(name, ":")
	return name, rest, isClosed && hasColon
}

func isInClass(name string, r rune) bool {
	for ranges := classRanges[name]; ranges != ""; ranges = ranges[2:] {
		if rune(ranges[0]) <= r && r <= rune(ranges[1]) {
			return true
		}
	}
	return false
}

// cutQuoted removes the first character of a text, together with a backslash that quotes it.
func cutQuoted(text string) (first rune, rest string) {
	if len(text) > 1 && text[0] == '\\' {
		text = text[1:]
	}
	first, size := utf8.DecodeRuneInString(text)
	return first, text[size:]
}
