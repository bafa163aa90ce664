package importer

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

// maxLegacyRune is the last character that the original can send in a name. Beyond it there is
// nothing to agree with, and what JavaScript and Go find perCluster differs.
const maxLegacyRune = 0xFF

// What an expression consists of, outside of a class and in one.
var (
	term      = regexp.MustCompile(`(?s)^(\\x[[:xdigit:]]{2}|\\u[[:xdigit:]]{4}|\\.|\(\?<[\pL_$][\pL\pN_$]*>|\(\?.|\{\d+(,\d*)?\}|\[\^?\]?|.)`)
	classTerm = regexp.MustCompile(`(?s)^(\\x[[:xdigit:]]{2}|\\u[[:xdigit:]]{4}|\\.|.)`)
)

// translate writes a regular expression of JavaScript in the syntax of Go, so that both
// match the same names: those of one line that the original can send. The error says in
// words what Go does not have.
func translate(source, flags string) (string, error) {
	out, err := translateTerms(source, flags)
	if strings.Contains(flags, "i") {
		out = "(?i)" + out
	}
	if strings.Contains(flags, "v") {
		err = errors.New("the flag v is not supported")
	}
	if err == nil {
		_, err = regexp.Compile(out)
	}
	if err != nil {
		return "", fmt.Errorf("/%s/%s: %w", source, flags, err)
	}
	return out, nil
}

func translateTerms(rest, flags string) (string, error) {
	var out strings.Builder
	for rest != "" {
		t := term.FindString(rest)
		rest = rest[len(t):]
		var err error
		switch {
		case t == "[]":
			t = `[^\x00-\x{10FFFF}]` // nothing
		case t == "[^]":
			t = "." // names are one line
		case t[0] == '[':
			var class string
			class, rest, err = translateClass(rest, flags)
			t += class
		case strings.HasPrefix(t, "(?<") && len(t) > 3:
			t = "(" // its name makes no difference
		case strings.HasPrefix(t, "(?") && t != "(?:":
			err = errors.New("lookahead and lookbehind are not supported")
		case t == `\b`, t == `\B`, t == "(?:", t[0] == '{' && len(t) > 1, strings.Contains(".^$|()*+?", t):
		default:
			t, err = translateChar(t, flags, false)
		}
		if err != nil {
			return "", err
		}
		out.WriteString(t)
	}
	return out.String(), nil
}

// translateClass translates a class from behind its bracket on, and returns what follows it.
func translateClass(rest, flags string) (class, after string, err error) {
	begins, single := false, false // the last term may begin a range; it is one character
	for rest != "" {
		t := classTerm.FindString(rest)
		rest = rest[len(t):]
		if t == "]" {
			return class + t, rest, nil
		}
		next := classTerm.FindString(rest)
		if t == "-" && begins && next != "]" {
			if !single || isSet(next) { // a hyphen beside a set
				t = `\-`
			}
			class, rest = class+t, rest[len(next):]
			t, begins = next, false
		} else {
			begins, single = true, !isSet(t)
		}
		text, err := translateChar(t, flags, true)
		if err != nil {
			return "", "", err
		}
		class += text
	}
	return "", "", errors.New("unterminated character class")
}

// isSet reports whether a term stands for several characters.
func isSet(t string) bool { return len(t) == 2 && t[0] == '\\' && strings.Contains("dDwWsS", t[1:]) }

// translateChar translates a character or a set of them, escaped or not.
func translateChar(t, flags string, inClass bool) (string, error) {
	r, _ := utf8.DecodeRuneInString(t)
	if r == '\\' && len(t) > 1 {
		var size int
		r, size = utf8.DecodeRuneInString(t[1:])
		switch {
		case strings.ContainsRune("dDwW", r):
			return t, nil
		case r == 's': // of the spaces beyond ASCII one can be sent
			return map[bool]string{false: `[\s\xA0]`, true: `\s\xA0`}[inClass], nil
		case r == 'S':
			return map[bool]string{false: `[^\s\xA0]`, true: `!-\x9F\xA1-\x{10FFFF}`}[inClass], nil
		case len(t) > 1+size: // \xHH, \uHHHH
			code, _ := strconv.ParseUint(t[2:], 16, 32) // they are digits
			r = rune(code)
		case strings.ContainsRune("0123456789k", r):
			return "", fmt.Errorf("the backreference %s is not supported", t)
		case strings.ContainsRune("cpP", r), strings.ContainsRune("xu", r) && strings.Contains(flags, "u"):
			return "", fmt.Errorf("the escape %s is not supported", t)
		case strings.ContainsRune("bnrtvf", r):
			r = rune("\b\n\r\t\v\f"[strings.IndexRune("bnrtvf", r)])
		}
	}
	switch {
	case r > 0xFFFF, r == utf8.RuneError, 0xD800 <= r && r < 0xE000, r > maxLegacyRune && strings.Contains(flags, "i"):
		return "", fmt.Errorf("%q is outside the characters that bucket-relay for Node.js can send in a name", r)
	case !strconv.IsPrint(r):
		return fmt.Sprintf(`\x{%X}`, r), nil
	case inClass && !strings.ContainsRune(`\]^-[`, r):
		return string(r), nil
	case inClass:
		return `\` + string(r), nil
	}
	return regexp.QuoteMeta(string(r)), nil
}
