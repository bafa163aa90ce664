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
func Parse(text string) (*File, error) {
	if !utf8.ValidString(text) {
		return nil, errors.New("the file is not UTF-8 text")
	}
	f := &File{newline: "\n"}
	if rest, ok := strings.CutPrefix(text, "\ufeff"); ok {
		f.bom = "\ufeff"
		text = rest
	}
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
