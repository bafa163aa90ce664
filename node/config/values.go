package config

import (
	"cmp"
	"fmt"
	"io/fs"
	"log/slog"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/goccy/go-yaml/ast"
)

// Untranslated is the prefix of a placeholder for a value that `bucket-relay import` could not
// translate. The reason follows the prefix. Load rejects a placeholder in any setting.
const Untranslated = "not translated: "

// str returns the value of a scalar that must be a non-empty string.
func (r *reader) str(n ast.Node, path string) (string, bool) {
	var s string
	switch v := n.(type) {
	case *ast.StringNode:
		s = v.Value
	case *ast.LiteralNode:
		s = strings.TrimRight(v.Value.Value, "\n")
	case *ast.IntegerNode, *ast.FloatNode, *ast.BoolNode:
		r.problems.add(r.at(n), fmt.Sprintf("put it in quotes: '%s'", n.GetToken().Value),
			"%s must be a string, not %s", settingName(path), describe(n))
		return "", false
	default:
		r.wrongType(n, path, "a string")
		return "", false
	}
	if s == "" {
		r.problems.add(r.at(n), "give it a value or remove the setting", "%s is empty", settingName(path))
		return "", false
	}
	if reason, ok := strings.CutPrefix(s, Untranslated); ok {
		r.problems.add(r.at(n), "replace the placeholder with a value", "%s could not be imported: %s", settingName(path), reason)
		return "", false
	}
	return s, true
}

// text reads a non-empty string.
func (r *reader) text(to *string) decodeFunc {
	return func(n ast.Node, path string) {
		if s, ok := r.str(n, path); ok {
			*to = s
		}
	}
}

// boolean reads true or false.
func (r *reader) boolean(to *bool) decodeFunc {
	return func(n ast.Node, path string) {
		if b, ok := n.(*ast.BoolNode); ok {
			*to = b.Value
			return
		}
		r.wrongType(n, path, "true or false")
	}
}

// integer reads a decimal integer.
func (r *reader) integer(to *int) decodeFunc {
	return func(n ast.Node, path string) {
		if _, ok := n.(*ast.IntegerNode); ok {
			if i, err := strconv.Atoi(n.GetToken().Value); err == nil {
				*to = i
				return
			}
		}
		r.wrongType(n, path, "an integer")
	}
}

// parsed reads a string or an integer, and passes its literal text to parse.
func parsed[T any](r *reader, to *T, want, remedy string, parse func(string) (T, error)) decodeFunc {
	return func(n ast.Node, path string) {
		text, ok := "", false
		switch n.(type) {
		case *ast.IntegerNode:
			text = n.GetToken().Value
			ok = true
		case *ast.StringNode:
			text, ok = r.str(n, path)
		default:
			r.wrongType(n, path, want)
		}
		if !ok {
			return
		}
		v, err := parse(text)
		if err != nil {
			r.problems.add(r.at(n), remedy, "%s: %v", settingName(path), err)
			return
		}
		*to = v
	}
}

// duration reads a duration such as 30s or 30d.
func (r *reader) duration(to *time.Duration) decodeFunc {
	return parsed(r, to, "a duration such as 30s", "use a number with a unit, such as 500ms, 30s, 5m, 72h or 30d", parseDuration)
}

func parseDuration(s string) (time.Duration, error) {
	if days, ok := strings.CutSuffix(s, "d"); ok {
		if n, err := strconv.ParseUint(days, 10, 16); err == nil { // 16 bits of days cannot overflow a Duration
			return time.Duration(n) * 24 * time.Hour, nil
		}
	}
	d, err := time.ParseDuration(s)
	if err != nil {
		err = fmt.Errorf("%s is not a duration", quote(s))
	}
	return d, err
}

// size reads a number of bytes.
func (r *reader) size(to *int64) decodeFunc {
	return parsed(r, to, "a size such as 2GiB", "use an integer with an optional unit, such as 500KB, 64MiB or 2GiB", parseSize)
}

// rate reads a number of bytes per second. Units ignore case, so it warns about a unit that usually
// means bits.
func (r *reader) rate(to *int64) decodeFunc {
	decode := parsed(r, to, "a rate such as 10MB/s", "use bytes per second, such as 10MB/s (80 Mbit/s)", func(s string) (int64, error) {
		size, ok := strings.CutSuffix(s, "/s")
		if !ok && s != "0" {
			return 0, fmt.Errorf("%s does not end in /s", quote(s))
		}
		return parseFractionalSize(strings.TrimSpace(size))
	})
	return func(n ast.Node, path string) {
		decode(n, path)
		if s, ok := n.(*ast.StringNode); ok && *to > 0 && strings.HasSuffix(strings.TrimSpace(strings.TrimSuffix(s.Value, "/s")), "b") {
			r.warnings.add(r.at(n), "write the unit with a capital B, and divide the number by 8 if you mean bits",
				"%s %s is read as bytes per second, not bits", settingName(path), quote(s.Value))
		}
	}
}

// choice reads a string that must be one of a few words, which want lists. The caller checks the
// word. Unlike text, choice does not suggest quotes for a boolean or a number.
func (r *reader) choice(to *string, want string) decodeFunc {
	return func(n ast.Node, path string) {
		switch n.(type) {
		case *ast.IntegerNode, *ast.FloatNode, *ast.BoolNode:
			r.wrongType(n, path, want)
		default:
			r.text(to)(n, path)
		}
	}
}

// fileMode reads permission bits in octal, quoted or not.
func (r *reader) fileMode(to *fs.FileMode) decodeFunc {
	return parsed(r, to, `an octal mode such as "0640"`, `use octal permissions as for chmod, such as "0640"`, parseFileMode)
}

// group reads a group's name or number.
func (r *reader) group(to *string) decodeFunc {
	return parsed(r, to, "a group name or number", "", func(s string) (string, error) { return s, nil })
}

func (r *reader) logLevel(to *slog.Level) decodeFunc {
	return parsed(r, to, "a string", remedyLevel, parseLevel)
}

// texts reads a list of strings, or one comma-separated string as in a flag.
func (r *reader) texts(to *[]string) decodeFunc {
	return func(n ast.Node, path string) {
		if _, ok := n.(*ast.StringNode); ok {
			if text, ok := r.str(n, path); ok {
				*to = splitList(text)
			}
			return
		}
		*to = nil
		r.list(n, path, func(n ast.Node, path string) {
			text, ok := "", false
			if n.Type() == ast.MappingType {
				text, ok = r.joinSplitScalar(n)
			}
			if !ok {
				text, ok = r.str(n, path)
			}
			if ok {
				*to = append(*to, text)
			}
		})
	}
}

// joinSplitScalar reassembles a scalar that the parser has split. In a list inside braces, the parser reads
// n1:10090 as a mapping, although no space follows the colon.
func (r *reader) joinSplitScalar(n ast.Node) (string, bool) {
	m, ok := n.(*ast.MappingNode)
	if !ok {
		return n.GetToken().Value, n.Type() == ast.StringType || n.Type() == ast.IntegerType
	}
	if m.IsFlowStyle || len(m.Values) != 1 {
		return "", false
	}
	v := m.Values[0]
	tail, ok := r.joinSplitScalar(v.Value)
	adjacent := r.at(v.Value).col == v.GetToken().Position.Column+1
	return v.Key.GetToken().Value + ":" + tail, ok && adjacent
}

// regexp reads a regular expression.
func (r *reader) regexp(to **regexp.Regexp) decodeFunc {
	return func(n ast.Node, path string) {
		text, ok := r.str(n, path)
		if !ok {
			return
		}
		re, err := regexp.Compile(text)
		if err != nil {
			r.problems.add(r.at(n), "use Go's RE2 syntax (https://golang.org/s/re2syntax)",
				"%s: invalid regular expression: %s", settingName(path), strings.TrimPrefix(err.Error(), "error parsing regexp: "))
			return
		}
		*to = re
	}
}

// match reads a regular expression that may be empty. An empty expression matches every name.
func (r *reader) match(to **regexp.Regexp) decodeFunc {
	return func(n ast.Node, path string) {
		if s, ok := n.(*ast.StringNode); ok && s.Value == "" {
			*to = regexp.MustCompile("")
			return
		}
		r.regexp(to)(n, path)
	}
}

// wrongType records that a setting has a value of the wrong type.
func (r *reader) wrongType(n ast.Node, path, want string) {
	remedy := "use " + want
	switch n.(type) {
	case *ast.AnchorNode, *ast.AliasNode, *ast.TagNode:
		remedy = "use a literal value; YAML anchors, aliases and tags are not supported"
	}
	r.problems.add(r.at(n), remedy, "%s cannot be %s", cmp.Or(settingName(path), "the file"), describe(n))
}

// describe describes a YAML node for a message.
func describe(n ast.Node) string {
	switch v := n.(type) {
	case nil, *ast.NullNode:
		return "empty"
	case *ast.StringNode:
		return "the string " + quote(v.Value)
	case *ast.LiteralNode:
		return "a string"
	case *ast.IntegerNode, *ast.FloatNode, *ast.InfinityNode, *ast.NanNode:
		return "the number " + n.GetToken().Value
	case *ast.BoolNode:
		return n.GetToken().Value
	case *ast.SequenceNode:
		return "a list"
	case *ast.MappingNode:
		return "a mapping"
	case *ast.AnchorNode:
		return "an anchor"
	case *ast.AliasNode:
		return "an alias"
	case *ast.TagNode:
		return "a tagged value"
	}
	return "this kind of YAML value"
}

// sizeForm is stricter than humanize, which reads 1,5MB as 15 MB, 1.500 as one byte, and the ambiguous 1M as 1 MB.
var sizeForm = regexp.MustCompile(`(?i)^[0-9]{1,19}( ?|(\.[0-9]{1,6})? ?([KMGT]i?)?B)$`)

// parseSize parses a number of bytes: an integer with B, KB, MB, GB or TB (powers of 1000), KiB,
// MiB, GiB or TiB (powers of 1024), or no unit. Units are case-insensitive. Fractions are rejected,
// so 1.5GiB must be written as 1536MiB.
func parseSize(s string) (int64, error) {
	if strings.Contains(s, ".") {
		return 0, fmt.Errorf("%s is not a size", quote(s))
	}
	return parseFractionalSize(s)
}

// parseFractionalSize is like parseSize, but also accepts a fraction with a unit, such as 1.5MB. It
// rounds down to whole bytes, but never to 0, which would mean no limit.
func parseFractionalSize(s string) (int64, error) {
	if !sizeForm.MatchString(s) {
		return 0, fmt.Errorf("%s is not a size", quote(s))
	}
	n, err := humanize.ParseBigBytes(s) // ParseBytes reads 8.2MB as 8199999
	if err != nil || !n.IsInt64() {
		return 0, fmt.Errorf("%s is too large", quote(s))
	}
	if n.Sign() == 0 && strings.ContainsAny(s, "123456789") {
		return 1, nil
	}
	return n.Int64(), nil
}

// parseFileMode parses permission bits as chmod does: octal, with or without a leading 0 or 0o. It
// rejects the setuid, setgid and sticky bits.
func parseFileMode(s string) (fs.FileMode, error) {
	n, err := strconv.ParseUint(strings.TrimPrefix(s, "0o"), 8, 32)
	if err != nil {
		return 0, fmt.Errorf("%s is not an octal mode", quote(s))
	}
	if n > 0o777 {
		return 0, fmt.Errorf("%s has bits outside 0777", quote(s))
	}
	return fs.FileMode(n), nil
}

// parseLevel reads debug, info, warn or error.
func parseLevel(s string) (level slog.Level, err error) {
	switch s {
	case "debug", "info", "warn", "error":
		return level, level.UnmarshalText([]byte(s))
	}
	return level, fmt.Errorf("%s is not a log level", quote(s))
}

// splitList splits a comma-separated list. It trims spaces and drops empty items.
func splitList(s string) []string {
	var out []string
	for item := range strings.SplitSeq(s, ",") {
		if item = strings.TrimSpace(item); item != "" {
			out = append(out, item)
		}
	}
	return out
}
