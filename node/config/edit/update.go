package edit

import (
	"reflect"
	"slices"
	"strings"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"
)

// Update is like [File.Set], but an empty value removes the setting. It leaves the text as it is if the entry already
// has that value. The index -1 denotes the last entry.
func (f *File) Update(list string, index int, setting Setting) (changed bool, _ error) {
	before, err := f.entries(list)
	if err != nil {
		return false, err
	}
	if index < 0 {
		index = len(before) - 1
	}
	next := *f
	if setting.Value == "" {
		err = next.unset(list, index, setting.Name)
	} else {
		err = next.Set(list, index, setting)
	}
	if err != nil {
		return false, err
	}
	after, err := next.entries(list)
	if err != nil || reflect.DeepEqual(before, after) {
		return false, err
	}
	*f = next
	return true, nil
}

func (f *File) entries(list string) ([]any, error) {
	s, err := parse(f.text)
	if err != nil {
		return nil, err
	}
	entries, _, err := s.decode(list)
	return entries, err
}

func (f *File) unset(list string, index int, name string) error {
	return f.change(list, func(s source, entries []any) (string, []any) {
		node := s.list(list).Values[index].(*ast.MappingNode)
		entry := entries[index].(map[string]any)
		outer, inner, isNested := strings.Cut(name, ".")
		if nested, ok := entry[outer].(map[string]any); ok && isNested {
			node = find(node, outer).Value.(*ast.MappingNode)
			entry = nested
			name = inner
		}
		delete(entry, name)
		return s.withoutSetting(node, name), entries
	})
}

// withoutSetting keeps the comments. It does not remove the only setting of a mapping.
func (s source) withoutSetting(m *ast.MappingNode, name string) string {
	i := slices.Index(m.Values, find(m, name))
	key := func(i int) *token.Token { return m.Values[i].Key.GetToken() }
	switch {
	case i < 0 || len(m.Values) == 1:
		return s.text
	case i == 0: // the next setting takes its place after the dash or bracket
		return s.withReplaced(span{s.spans[key(0)].start, s.spans[key(1)].start}, "")
	case m.IsFlowStyle:
		return s.withReplaced(span{s.end(m.Values[i-1]), s.end(m.Values[i])}, "")
	}
	lines := span{s.lineStart(s.spans[key(i)].start), s.nextLine(s.end(m.Values[i]))}
	return s.text[:lines.start] + s.comments(lines, s.indent(key(i))) + s.text[lines.end:]
}
