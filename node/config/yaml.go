package config

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/lexer"
	"github.com/goccy/go-yaml/parser"
	"github.com/goccy/go-yaml/token"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Limits of a file. The parser is recursive, and its cost grows quadratically with the depth and
// with the number of documents, so both are checked before parsing.
const (
	maxFileBytes = 4 << 20
	maxNesting   = 200 // also limits the number of documents; only one may have content
	maxNameBytes = 256 // the parser copies the name of a mapping or list into each value below it
)

// reader decodes a YAML file into Go values. After an error it records the problem, leaves the
// value unchanged and continues.
type reader struct {
	file      string
	problems  Problems
	warnings  Problems
	positions positions
}

func newReader(file string) *reader { return &reader{file: file, positions: positions{}} }

// decodeFunc decodes the YAML node of the setting at path.
type decodeFunc func(n ast.Node, path string)

// field is the name of a setting in a mapping and the function that decodes its value.
type field struct {
	key    string
	decode decodeFunc
}

// document parses a file and returns its one document, or nil when it is empty
// or not YAML.
func (r *reader) document(data []byte) (body ast.Node) {
	defer func() {
		if p := recover(); p != nil { // report a parser panic as an error in the file
			r.problems.add(Position{file: r.file}, "check the quotes and the indentation", "cannot be parsed as YAML")
			body = nil
		}
	}()
	data = bytes.ReplaceAll(spool.DecodeBOM(data), []byte("\r\n"), []byte("\n")) // the parser miscounts lines that end in CRLF
	if !r.checkSizeAndEncoding(data) {
		return nil
	}
	tokens, ok := r.tokenize(string(data))
	if !ok {
		return nil
	}
	f, err := parser.Parse(tokens, 0, parser.AllowDuplicateMapKey())
	if err != nil {
		r.syntaxError(err)
		return nil
	}
	for _, d := range f.Docs {
		switch {
		case d.Body == nil || d.Body.Type() == ast.DirectiveType || d.Body.Type() == ast.CommentType:
		case body != nil:
			r.problems.add(r.at(d.Body), "merge the documents or remove one", "the file contains a second YAML document")
		default:
			body = d.Body
		}
	}
	return body
}

// checkSizeAndEncoding rejects a file that is too large or is not UTF-8 text.
func (r *reader) checkSizeAndEncoding(data []byte) bool {
	if len(data) > maxFileBytes {
		r.problems.add(Position{file: r.file}, "make the file smaller", "is larger than %d bytes", maxFileBytes)
		return false
	}
	number := 0
	for line := range bytes.Lines(data) {
		number++
		if !utf8.Valid(line) || bytes.IndexByte(line, 0) >= 0 {
			r.problems.add(Position{file: r.file, line: number, col: 1}, "save the file as UTF-8 text", "the line contains invalid UTF-8 or a NUL byte")
			return false
		}
	}
	return true
}

// tokenize returns the tokens of a text that passes checkNesting.
//
// The lexer cannot be stopped, and needs over 100 bytes for each bracket. tokenize therefore first checks
// prefixes of the text. Each prefix has twice as many characters that can open a level as the one before,
// but at most maxStep more.
func (r *reader) tokenize(text string) (token.Tokens, bool) {
	const (
		maxStep   = 1 << 18
		cutTokens = 4 // the cut may change the last tokens of a prefix
	)
	openers, limit := 0, 4096
	for i := range len(text) {
		if strings.IndexByte("[{-?:!&", text[i]) < 0 {
			continue
		}
		openers++
		if openers == limit {
			limit += min(limit, maxStep)
			if tokens := lexer.Tokenize(text[:i]); !r.checkNesting(tokens[:max(0, len(tokens)-cutTokens)]) {
				return nil, false
			}
		}
	}
	tokens := lexer.Tokenize(text)
	return tokens, r.checkNesting(tokens)
}

// checkNesting rejects excessive nesting, in block or flow style, too many documents and long names.
func (r *reader) checkNesting(tokens token.Tokens) bool {
	documents, brackets := 0, 0 // documents seen, and brackets still open
	prefixes := 0               // consecutive entry, key, tag and anchor tokens inside brackets
	for _, t := range tokens {
		column := 0 // start of a list, mapping, tag or anchor; in block style each level needs a column
		switch t.Type {
		case token.SequenceStartType, token.MappingStartType:
			brackets++
		case token.SequenceEndType, token.MappingEndType:
			brackets = max(0, brackets-1)
			prefixes = 0
		case token.MappingValueType:
			if column = t.Position.Column; t.Prev != nil && t.Prev.Position.Line == t.Position.Line {
				column = t.Prev.Position.Column // the column of the mapping key
			}
		case token.SequenceEntryType, token.MappingKeyType, token.TagType, token.AnchorType:
			column = t.Position.Column
			prefixes++
		case token.DocumentHeaderType:
			documents++
		default:
			prefixes = 0
		}
		if brackets == 0 {
			prefixes = 0
		} else {
			column = 0
		}
		at := Position{file: r.file, line: t.Position.Line, col: t.Position.Column}
		if brackets+prefixes+column > maxNesting {
			r.problems.add(at, "reduce the nesting", "the YAML is nested more than %d levels deep", maxNesting)
			return false
		}
		if t.Type == token.MappingValueType && t.Prev != nil && len(t.Prev.Value) > maxNameBytes {
			r.problems.add(at, "check the quotes and the indentation", "the name before the colon is longer than %d bytes", maxNameBytes)
			return false
		}
		if documents > maxNesting {
			r.problems.add(at, "keep only one document", "the file contains more than %d YAML documents", maxNesting)
			return false
		}
	}
	return true
}

// syntaxError records a parser error as a problem.
func (r *reader) syntaxError(err error) {
	at := Position{file: r.file}
	message := firstLine(err.Error())
	if syntax, ok := errors.AsType[*yaml.SyntaxError](err); ok {
		message = firstLine(syntax.Message)
		if t := syntax.Token; t != nil && t.Position != nil {
			at.line = t.Position.Line
			at.col = t.Position.Column
		}
	}
	r.problems.add(at, syntaxRemedy(message)+"; the rest of the file was not checked", "invalid YAML: %s", message)
}

// syntaxRemedy returns advice for the common causes of a parser error.
func syntaxRemedy(message string) string {
	switch {
	case strings.Contains(message, "unknown escape"):
		return `use single quotes, which keep backslashes as written: '\.json$'`
	case strings.Contains(message, "mapping value is not allowed"):
		return `quote values that contain ": ", and indent all settings of a section equally`
	case strings.Contains(message, "pre-defined"), strings.Contains(message, "reserved"), strings.Contains(message, "alias"):
		return `quote values that start with *, &, !, %, @ or a quotation mark, as in "*/10 * * * * *"`
	case strings.Contains(message, "cannot start any token"):
		return "indent with spaces, not with tabs"
	}
	return "check the quotes, the brackets and the indentation"
}

// at returns the position of a node.
func (r *reader) at(n ast.Node) Position {
	at := Position{file: r.file}
	if m, ok := n.(*ast.MappingNode); ok && !m.IsFlowStyle && len(m.Values) > 0 {
		n = m.Values[0].Key // the mapping's own token is the first colon
	}
	if n == nil {
		return at
	}
	if t := n.GetToken(); t != nil && t.Position != nil {
		at.line = t.Position.Line
		at.col = t.Position.Column
	}
	return at
}

// mapping reads a mapping with a fixed set of settings. Null counts as an empty mapping. It reports
// whether n is a mapping or null.
func (r *reader) mapping(n ast.Node, path string, fields ...field) bool {
	known := make([]string, len(fields))
	for i, f := range fields {
		known[i] = f.key
	}
	return r.entries(n, path, func(key string, keyNode, value ast.Node) {
		for _, f := range fields {
			if f.key == key {
				f.decode(value, join(path, key))
				return
			}
		}
		remedy := "valid settings here: " + strings.Join(known, ", ")
		if near := closestMatch(key, known); near != "" {
			remedy = fmt.Sprintf("did you mean %q?", near)
		}
		if key == "priority" && slices.Contains(known, "nexthop") {
			remedy = "priority belongs in a rule of nexthop, such as { match: '^alarm-', cluster: NAME, priority: high }"
		}
		r.problems.add(r.at(keyNode), remedy, "unknown setting %s", quote(key))
	})
}

// entries reads a mapping with arbitrary names, and records duplicates as problems. It reports
// whether n is a mapping or null.
func (r *reader) entries(n ast.Node, path string, each func(key string, keyNode, value ast.Node)) bool {
	if n == nil || n.Type() == ast.NullType {
		return true
	}
	m, ok := n.(*ast.MappingNode)
	if !ok {
		r.wrongType(n, path, "a mapping (name: value)")
		return false
	}
	r.positions[path] = r.at(n)
	first := map[string]int{}
	for _, v := range m.Values {
		key, ok := r.key(v.Key)
		if !ok {
			continue
		}
		if line, ok := first[key]; ok {
			r.problems.add(r.at(v.Key), "remove one of them", "%s is already defined on line %d", quote(key), line)
			continue
		}
		first[key] = r.at(v.Key).line
		r.positions[join(path, key)] = r.at(v.Value)
		each(key, v.Key, v.Value)
	}
	return true
}

// key returns the text of a mapping's key.
func (r *reader) key(n ast.Node) (string, bool) {
	switch n.(type) {
	case *ast.StringNode, *ast.IntegerNode, *ast.FloatNode, *ast.BoolNode, *ast.NullNode:
		return n.GetToken().Value, true
	}
	r.problems.add(r.at(n), "use a plain name; YAML merge keys, tags and anchors are not supported", "invalid setting name")
	return "", false
}

// list reads a list. Null counts as an empty list. It reports whether n is a list or null.
func (r *reader) list(n ast.Node, path string, each decodeFunc) bool {
	if n == nil || n.Type() == ast.NullType {
		return true
	}
	s, ok := n.(*ast.SequenceNode)
	if !ok {
		r.wrongType(n, path, `a list (lines that start with "-", or [a, b])`)
		return false
	}
	for i, item := range s.Values {
		at := fmt.Sprintf("%s[%d]", path, i)
		r.positions[at] = r.at(item)
		each(item, at)
	}
	return true
}

// oneOrList reads a list, or a single item in its place.
func (r *reader) oneOrList(each decodeFunc) decodeFunc {
	return func(n ast.Node, path string) {
		if _, isList := n.(*ast.SequenceNode); isList {
			r.list(n, path, each)
		} else {
			each(n, path)
		}
	}
}

// join appends the name of a setting to a path.
func join(path, key string) string {
	if path == "" {
		return key
	}
	return path + "." + key
}

// settingName returns the name of a setting for a message: the last element of its path, or "an item of"
// and the name of its list.
func settingName(path string) string {
	path = path[strings.LastIndexByte(path, '.')+1:]
	if list, _, ok := strings.Cut(path, "["); ok {
		return "an item of " + list
	}
	return path
}

func firstLine(s string) string {
	line, _, _ := strings.Cut(s, "\n")
	return line
}
