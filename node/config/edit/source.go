package edit

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/lexer"
	"github.com/goccy/go-yaml/parser"
	"github.com/goccy/go-yaml/token"
)

// span is a range of bytes. It excludes end.
type span struct{ start, end int }

// source is a parsed text. Its methods whose names begin with "with" return an edited text.
type source struct {
	text   string
	root   *ast.MappingNode // nil if the text has only comments
	tokens token.Tokens
	spans  map[*token.Token]span
}

func parse(text string) (source, error) {
	s := source{text: text, tokens: lexer.Tokenize(text), spans: map[*token.Token]span{}}
	if err := s.locateTokens(); err != nil {
		return s, err
	}
	file, err := parser.Parse(s.tokens, 0)
	if err != nil {
		return s, ErrLayout // the parser's error quotes lines, which may hold a password
	}
	for _, doc := range file.Docs {
		if m, ok := doc.Body.(*ast.MappingNode); ok {
			s.root = m
		}
	}
	return s, nil
}

var doubleQuoted = regexp.MustCompile(`(?s)"(\\.|[^"\\])*"`)

// locateTokens finds each token in the text. The lexer reports neither byte offsets nor the end of a token.
func (s source) locateTokens() error {
	at := 0
	for _, t := range s.tokens {
		words := strings.Fields(t.Origin)
		start := at
		if t.Type == token.DoubleQuoteType {
			words = []string{doubleQuoted.FindString(s.text[at:])}
		}
		for i, word := range words {
			skipped := strings.Index(s.text[at:], word)
			if skipped < 0 {
				return fmt.Errorf("%w in line %d", ErrLayout, t.Position.Line)
			}
			if i == 0 {
				start = at + skipped
			}
			at += skipped + len(word)
		}
		s.spans[t] = span{start, at}
	}
	return nil
}

// decode returns the entries of a list, and all other settings.
func (s source) decode(list string) (entries []any, others map[string]any, err error) {
	others = map[string]any{}
	if s.root != nil && yaml.NodeToValue(s.root, &others) != nil {
		return nil, nil, ErrLayout
	}
	entries, _ = others[list].([]any)
	delete(others, list)
	return entries, others, nil
}

// find returns a setting of a mapping, or nil.
func find(m *ast.MappingNode, name string) *ast.MappingValueNode {
	for _, v := range m.Values {
		if v.Key.GetToken().Value == name {
			return v
		}
	}
	return nil
}

// list returns an existing top-level list.
func (s source) list(name string) *ast.SequenceNode {
	return find(s.root, name).Value.(*ast.SequenceNode)
}

// end returns the position after a node, or 0 for an omitted value.
func (s source) end(n ast.Node) int {
	switch n := n.(type) {
	case *ast.MappingNode:
		if n.IsFlowStyle {
			return s.spans[n.End].end
		}
		return s.end(n.Values[len(n.Values)-1])
	case *ast.SequenceNode:
		if n.IsFlowStyle {
			return s.spans[n.End].end
		}
		return s.end(n.Values[len(n.Values)-1])
	case *ast.MappingValueNode:
		return max(s.afterColon(n), s.end(n.Value))
	case *ast.LiteralNode:
		return s.end(n.Value)
	}
	return s.spans[n.GetToken()].end
}

func (s source) afterColon(v *ast.MappingValueNode) int {
	return s.first(token.MappingValueType, span{s.end(v.Key), len(s.text)}).end
}

// all returns the tokens of one type in a range.
func (s source) all(kind token.Type, in span) (found []span) {
	for _, t := range s.tokens {
		if at := s.spans[t]; t.Type == kind && at.start >= in.start && at.end <= in.end {
			found = append(found, at)
		}
	}
	return found
}

// first returns the first token of a type in a range, or else the empty span at the range's start.
func (s source) first(kind token.Type, in span) span {
	return append(s.all(kind, in), span{in.start, in.start})[0]
}

func (s source) lineStart(at int) int { return strings.LastIndexByte(s.text[:at], '\n') + 1 }

func (s source) nextLine(at int) int { return at + strings.IndexByte(s.text[at:], '\n') + 1 }

// indent returns the spaces that lead to the column of a token.
func (s source) indent(t *token.Token) string {
	at := s.spans[t].start
	return strings.Repeat(" ", at-s.lineStart(at))
}

// comments returns the comments in a range, each on its own line.
func (s source) comments(in span, indent string) string {
	var lines strings.Builder
	for _, c := range s.all(token.CommentType, in) {
		lines.WriteString(indent + s.text[c.start:c.end] + "\n")
	}
	return lines.String()
}

func (s source) withText(at int, text string) string { return s.text[:at] + text + s.text[at:] }

// withReplaced replaces a range. The comments in the range move above its first line.
func (s source) withReplaced(old span, text string) string {
	line := s.lineStart(old.start)
	head := s.text[line:old.start]
	indent := head[:len(head)-len(strings.TrimLeft(head, " "))]
	return s.text[:line] + s.comments(old, indent) + head + text + s.text[old.end:]
}

func (s source) withSetting(m *ast.MappingNode, setting Setting) string {
	switch old := find(m, setting.Name); {
	case old != nil:
		return s.withReplaced(span{s.afterColon(old), s.end(old)}, " "+setting.Value)
	case len(m.Values) == 0:
		return s.withText(s.spans[m.Start].end, setting.String())
	case m.IsFlowStyle:
		return s.withText(s.end(m.Values[len(m.Values)-1]), ", "+setting.String())
	}
	return s.withText(s.nextLine(s.end(m)), s.indent(m.Values[0].Key.GetToken())+setting.String()+"\n")
}

func (s source) withEntry(list string, settings []string) string {
	flow := "{ " + strings.Join(settings, ", ") + " }"
	block := func(indent string) string { return indent + "- " + strings.Join(settings, "\n  "+indent) + "\n" }
	if s.root == nil {
		return s.text + list + ":\n" + block("  ")
	}
	old := find(s.root, list)
	if old != nil {
		if seq, ok := old.Value.(*ast.SequenceNode); ok && !seq.IsFlowStyle {
			return s.withText(s.nextLine(s.end(seq)), block(s.indent(seq.Start)))
		} else if ok && len(seq.Values) > 0 {
			return s.withText(s.end(seq.Values[len(seq.Values)-1]), ", "+flow)
		}
	}
	if s.root.IsFlowStyle {
		return s.withSetting(s.root, Setting{list, "[ " + flow + " ]"})
	}
	indent := s.indent(s.root.Values[0].Key.GetToken())
	if old == nil {
		return s.withText(s.nextLine(s.end(s.root)), indent+list+":\n"+block(indent+"  "))
	}
	s.text = s.withText(s.nextLine(s.end(old)), block(indent+"  ")) // earlier positions stay valid
	return s.withReplaced(span{s.afterColon(old), s.end(old)}, "")
}

func (s source) withoutEntry(seq *ast.SequenceNode, index int) string {
	entry := span{s.spans[seq.Start].start, s.end(seq.Values[index])}
	if index > 0 {
		entry.start = s.end(seq.Values[index-1])
	}
	switch {
	case !seq.IsFlowStyle:
		lines := span{s.lineStart(s.first(token.SequenceEntryType, entry).start), s.nextLine(entry.end)}
		return s.text[:lines.start] + s.comments(lines, s.indent(seq.Start)) + s.text[lines.end:]
	case index == 0: // the comma follows the entry
		entry = span{s.spans[seq.Start].end, s.first(token.CollectEntryType, span{entry.end, s.end(seq)}).end}
	}
	return s.withReplaced(entry, "")
}
