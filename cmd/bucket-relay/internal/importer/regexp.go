package importer

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

// maxLegacyRune is the highest code point that a legacy uploader can send in a name. Names with
// higher code points never worked, so a translation need not treat them alike. It could not do so
// anyway, because JavaScript and Go fold their case differently.
const maxLegacyRune = 0xFF

// These match the next term of an expression, outside and inside a character class.
var (
	term      = regexp.MustCompile(`(?s)^(\\x[[:xdigit:]]{2}|\\u[[:xdigit:]]{4}|\\.|\(\?<[\pL_$][\pL\pN_$]*>|\(\?.|\{\d+(,\d*)?\}|\[\^?\]?|.)`)
	classTerm = regexp.MustCompile(`(?s)^(\\x[[:xdigit:]]{2}|\\u[[:xdigit:]]{4}|\\.|.)`)
)

// translate converts a JavaScript regular expression to Go syntax. Both match the same names, among
// the single-line names that a legacy uploader can send. An error names the unsupported feature.
func translate(source, flags string) (string, error) {
	fail := func(err error) (string, error) { return "", fmt.Errorf("/%s/%s: %w", source, flags, err) }
	if strings.Contains(flags, "v") {
		return fail(errors.New("the flag v is not supported"))
	}
	out, err := translateTerms(source, flags)
	if err != nil {
		return fail(err)
	}
	if strings.Contains(flags, "i") {
		out = "(?i)" + out
	}
	if _, err := regexp.Compile(out); err != nil {
		return fail(err)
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
			t = `[^\x00-\x{10FFFF}]` // matches nothing
		case t == "[^]":
			t = "." // names are one line
		case t[0] == '[':
			var class string
			class, rest, err = translateClass(rest, flags)
			t += class
		case strings.HasPrefix(t, "(?<") && len(t) > 3:
			t = "(" // the group's name is irrelevant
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

// translateClass translates a character class, starting after its opening bracket. It also returns the
// text after the class.
func translateClass(rest, flags string) (class, after string, err error) {
	begins, single := false, false // whether the previous term can start a range, and whether it is one character
	for rest != "" {
		t := classTerm.FindString(rest)
		rest = rest[len(t):]
		if t == "]" {
			return class + t, rest, nil
		}
		next := classTerm.FindString(rest)
		if t == "-" && begins && next != "]" {
			if !single || isSet(next) { // a hyphen next to a set such as \d is literal
				t = `\-`
			}
			class += t
			rest = rest[len(next):]
			t = next
			begins = false
		} else {
			begins = true
			single = !isSet(t)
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
		case r == 's': // U+00A0 is the only non-ASCII space that can be sent
			return map[bool]string{false: `[\s\xA0]`, true: `\s\xA0`}[inClass], nil
		case r == 'S':
			return map[bool]string{false: `[^\s\xA0]`, true: `!-\x9F\xA1-\x{10FFFF}`}[inClass], nil
		case len(t) > 1+size: // \xHH, \uHHHH
			code, _ := strconv.ParseUint(t[2:], 16, 32) // the term's pattern guarantees hex digits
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
