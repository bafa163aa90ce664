package spool

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"
)

// wildcard matches paths by the wildcards that path.Match and rsync share, and by ** and classes such as [:digit:].
// It is a regular expression, so no pattern takes exponential time.
type wildcard struct {
	literal string // a part of every matching path, which rejects most paths cheaply
	expr    *regexp.Regexp
}

// The beginnings of a wildcard's expression.
const (
	atTop      = `^`
	atAnyDepth = `(?:^|/)`
)

// namedClass matches a POSIX character class at the start of a text. Package regexp has the same classes, for ASCII.
var namedClass = regexp.MustCompile(`^\[:(alnum|alpha|blank|cntrl|digit|graph|lower|print|punct|space|upper|xdigit):\]`)

// classSyntax also matches a class with an unknown name.
var classSyntax = regexp.MustCompile(`^\[:[^\]]*:\]`)

var errUnclosedSet = errors.New(`has an unclosed [; write \[ for a literal bracket`)

func (w wildcard) matches(path string) bool {
	return strings.Contains(path, w.literal) && w.expr.MatchString(path)
}

// translation is a glob as a part of a regular expression.
type translation struct {
	expr    string
	literal string // the longest run of characters without a wildcard
}

// compile returns the wildcard that has the translation between two further expressions.
func (t translation) compile(before, after string) (wildcard, error) {
	expr, err := regexp.Compile("(?s)" + before + t.expr + after)
	if err != nil {
		return wildcard{}, errors.New("is too complex")
	}
	return wildcard{t.literal, expr}, nil
}

// translateGlob translates *, **, ?, sets and backslashes. Only ** and a slash match a slash. With skipsDirs, /**/ also
// matches a single slash. An error continues a sentence that begins with the pattern.
func translateGlob(glob string, skipsDirs bool) (t translation, _ error) {
	var expr strings.Builder
	run := ""
	for rest := glob; rest != ""; {
		part, char := "", ""
		switch {
		case skipsDirs && strings.HasPrefix(rest, "/**/"):
			part, rest = `(?:/.*)?`, rest[len("/**"):]
		case strings.HasPrefix(rest, "**"):
			part, rest = `.*`, strings.TrimLeft(rest, "*")
		case rest[0] == '*':
			part, rest = `[^/]*`, rest[1:]
		case rest[0] == '?':
			part, rest = `[^/]`, rest[1:]
		case rest[0] == '[':
			var err error
			if part, rest, err = translateSet(rest[1:]); err != nil {
				return t, err
			}
		case rest == `\`:
			return t, errors.New(`ends with a \`)
		default:
			var r rune
			r, rest = cutQuoted(rest)
			char = string(r)
			part = regexp.QuoteMeta(char)
		}
		expr.WriteString(part)
		run += char
		if char == "" {
			run = ""
		}
		if len(run) > len(t.literal) {
			t.literal = run
		}
	}
	t.expr = expr.String()
	return t, nil
}

// translateSet translates the set whose opening bracket precedes text, and returns the text after the set.
func translateSet(text string) (expr, rest string, _ error) {
	isNegated := strings.HasPrefix(text, "!") || strings.HasPrefix(text, "^")
	if isNegated {
		text = text[1:]
	}
	members := ""
	for rest = text; rest == text || !strings.HasPrefix(rest, "]"); { // a ] at the start is a member
		if rest == "" || rest == `\` {
			return "", "", errUnclosedSet
		}
		if class := namedClass.FindString(rest); class != "" {
			members += classWithoutSlash(class)
			rest = rest[len(class):]
			continue
		}
		if classSyntax.MatchString(rest) {
			return "", "", errors.New("has an unknown character class; use one such as [[:digit:]] or [[:alpha:]]")
		}
		var first rune
		first, rest = cutQuoted(rest)
		members += rangeWithoutSlash(first, first)
		if isRange := len(rest) > 1 && rest[0] == '-' && rest[1] != ']'; isRange {
			var last rune
			last, rest = cutQuoted(rest[1:])
			members += rangeWithoutSlash(first, last)
		}
	}
	if isNegated {
		return "[^/" + members + "]", rest[1:], nil
	}
	return `[\x00` + members + "]", rest[1:], nil // no name has a NUL, and the set may have no other member
}

func classWithoutSlash(class string) string {
	switch class {
	case "[:graph:]":
		return rangeWithoutSlash('!', '~')
	case "[:print:]":
		return rangeWithoutSlash(' ', '~')
	case "[:punct:]":
		return rangeWithoutSlash('!', '/') + rangeWithoutSlash(':', '@') + rangeWithoutSlash('[', '`') + rangeWithoutSlash('{', '~')
	}
	return class
}

// rangeWithoutSlash returns "" for an empty range.
func rangeWithoutSlash(first, last rune) string {
	switch {
	case first > last:
		return ""
	case first <= '/' && '/' <= last:
		return rangeWithoutSlash(first, '/'-1) + rangeWithoutSlash('/'+1, last)
	}
	return fmt.Sprintf(`\x{%x}-\x{%x}`, first, last)
}

// cutQuoted removes the first character of a text, together with a backslash that quotes it.
func cutQuoted(text string) (first rune, rest string) {
	if len(text) > 1 && text[0] == '\\' {
		text = text[1:]
	}
	first, size := utf8.DecodeRuneInString(text)
	return first, text[size:]
}
