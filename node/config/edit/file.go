package edit

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"

	"github.com/bucket-relay/bucket-relay/spool"
)

// ErrLayout is returned if the file uses a form of YAML in which the edit would not have the intended result.
var ErrLayout = errors.New("the file's layout is not supported")

// Setting is a name and its value. The value is YAML on one line, and must be valid inside brackets.
type Setting struct{ Name, Value string }

// String returns the setting as YAML.
func (s Setting) String() string { return s.Name + ": " + s.Value }

// File is the text of a configuration. A method that fails leaves the text unchanged.
// An index must denote an existing entry that is a mapping.
type File struct {
	text         string // without a byte order mark; every line ends in \n
	bom, newline string
}

// Parse returns a File for a text that the loader has accepted.
func Parse(content string) (*File, error) {
	if !utf8.ValidString(content) {
		return nil, errors.New("the file is not UTF-8 text")
	}
	text := string(spool.DecodeBOM([]byte(content)))
	f := &File{bom: strings.TrimSuffix(content, text), newline: "\n"}
	if strings.Contains(text, "\r\n") {
		f.newline = "\r\n"
	}
	f.text = strings.ReplaceAll(text, "\r\n", "\n")
	if text != "" && !strings.HasSuffix(text, "\n") {
		f.text += "\n"
	}
	return f, nil
}

// String returns the text with all edits.
func (f *File) String() string { return f.bom + strings.ReplaceAll(f.text, "\n", f.newline) }

// Append adds an entry to a top-level list, and creates the list if necessary.
func (f *File) Append(list string, entry ...Setting) error {
	lines := make([]string, len(entry))
	for i, s := range entry {
		lines[i] = s.String()
	}
	var value any
	if err := yaml.Unmarshal([]byte(strings.Join(lines, "\n")), &value); err != nil {
		return err
	}
	return f.change(list, func(s source, entries []any) (string, []any) {
		return s.withEntry(list, lines), append(entries, value)
	})
}

// Set adds or replaces a setting in an entry of a list. A name such as after.archive denotes a nested setting.
// It keeps the other nested settings, and replaces an outer value that is not a mapping.
func (f *File) Set(list string, index int, setting Setting) error {
	var value any
	if err := yaml.Unmarshal([]byte(setting.Value), &value); err != nil {
		return err
	}
	return f.change(list, func(s source, entries []any) (string, []any) {
		node := s.list(list).Values[index].(*ast.MappingNode)
		entry := entries[index].(map[string]any)
		if outer, inner, isNested := strings.Cut(setting.Name, "."); isNested {
			setting.Name = inner
			if nested, ok := entry[outer].(map[string]any); ok {
				node = find(node, outer).Value.(*ast.MappingNode)
				entry = nested
			} else {
				setting = Setting{outer, "{ " + setting.String() + " }"}
				value = map[string]any{inner: value}
			}
		}
		entry[setting.Name] = value
		return s.withSetting(node, setting), entries
	})
}

// Remove deletes an entry of a list. The comments inside the entry stay.
func (f *File) Remove(list string, index int) error {
	return f.change(list, func(s source, entries []any) (string, []any) {
		return s.withoutEntry(s.list(list), index), slices.Delete(entries, index, index+1)
	})
}

// change applies an edit, which returns the new text and the entries that this text must have.
func (f *File) change(list string, edit func(source, []any) (string, []any)) error {
	before, err := parse(f.text)
	if err != nil {
		return err
	}
	entries, others, err := before.decode(list)
	if err != nil {
		return err
	}
	text, want := edit(before, entries)
	after, err := parse(text)
	if err != nil {
		return err
	}
	got, rest, err := after.decode(list)
	if err != nil {
		return err
	}
	if !slices.EqualFunc(got, want, reflect.DeepEqual) || !reflect.DeepEqual(rest, others) {
		return fmt.Errorf("%w: the edit would change other settings", ErrLayout)
	}
	f.text = text
	return nil
}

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

// SetText adds or replaces a string in nested mappings, such as the one at clusters, work and mode. It creates the
// mappings that are missing.
func (f *File) SetText(path []string, value string) error {
	before, err := parse(f.text)
	if err != nil {
		return err
	}
	_, want, err := before.decode("")
	if err != nil || before.root == nil {
		return ErrLayout
	}
	setNested(want, path, value)
	after, err := parse(before.withNested(before.root, path, value))
	if err != nil {
		return err
	}
	if _, got, err := after.decode(""); err != nil || !reflect.DeepEqual(got, want) {
		return fmt.Errorf("%w: the edit would change other settings", ErrLayout)
	}
	f.text = after.text
	return nil
}

func (s source) withNested(m *ast.MappingNode, path []string, value string) string {
	name := path[0]
	old := find(m, name)
	if old == nil {
		return s.withSetting(m, Setting{Scalar(name), nestedText(path[1:], value)})
	}
	if inner, isMapping := old.Value.(*ast.MappingNode); isMapping && len(path) > 1 {
		return s.withNested(inner, path[1:], value)
	}
	return s.withSetting(m, Setting{name, nestedText(path[1:], value)})
}

func nestedText(path []string, value string) string {
	if len(path) == 0 {
		return Scalar(value)
	}
	return "{ " + Scalar(path[0]) + ": " + nestedText(path[1:], value) + " }"
}

// setNested makes the edit of [File.SetText] in decoded YAML.
func setNested(m map[string]any, path []string, value string) {
	for _, name := range path[:len(path)-1] {
		inner, isMapping := m[name].(map[string]any)
		if !isMapping {
			inner = map[string]any{}
			m[name] = inner
		}
		m = inner
	}
	m[path[len(path)-1]] = value
}
