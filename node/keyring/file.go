package keyring

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// File is the text of a key file, which has one network key per line. Empty lines and lines that begin with # are
// ignored. Network keys may also share a line, because appending to a file without a final newline joins them.
//
// A File is immutable. Its edits keep the comments and the kind of line break.
type File struct{ lines []fileLine }

// fileLine is a line with its line break, or one of several network keys that have shared a line.
type fileLine struct {
	text  string
	key   Key
	isKey bool
}

// keyStart cannot match inside a network key, whose alphabet has neither "1" nor "-".
var keyStart = regexp.MustCompile(`(?i)` + keyPrefix)

// secretText matches the first half of a network key.
var secretText = regexp.MustCompile(`(?i)` + keyPrefix + `[a-z2-7]{32}`)

// MayHaveSecret reports whether a text contains a network key or a large part of one, and so must not be printed.
func MayHaveSecret(text string) bool { return secretText.MatchString(text) }

// ParseFile parses a key file. It returns ErrNoKey or ErrMistyped, with the line number but never the line's contents.
func ParseFile(text string) (File, error) {
	var f File
	number := 0
	newline := newlineOf(text)
	for line := range strings.Lines(text) {
		number++
		if !strings.HasSuffix(line, "\n") {
			line += newline
		}
		if content := strings.TrimSpace(line); content == "" || content[0] == '#' {
			f.lines = append(f.lines, fileLine{text: line})
			continue
		}
		for _, part := range splitKeys(strings.TrimSpace(line)) {
			k, err := ParseKey(part)
			if err != nil {
				return File{}, fmt.Errorf("line %d: %w", number, err)
			}
			f.lines = append(f.lines, fileLine{part + newline, k, true})
		}
	}
	if len(f.Keys()) == 0 {
		return File{}, ErrNoKey
	}
	return f, nil
}

// Keys returns the distinct network keys in the order of their lines.
func (f File) Keys() (keys []Key) {
	for _, line := range f.lines {
		if line.isKey && !slices.Contains(keys, line.key) {
			keys = append(keys, line.key)
		}
	}
	return keys
}

// Ring returns the network keys as a ring. Of two network keys from the same second, the later line is the newer.
func (f File) Ring() *Ring {
	keys := f.Keys()
	slices.Reverse(keys)
	return NewRing(keys...)
}

// Append returns the file with a network key in its last line.
func (f File) Append(k Key) File { return File{append(slices.Clone(f.lines), f.lineOf(k))} }

// Prepend returns the file with a network key before all other network keys.
func (f File) Prepend(k Key) File {
	first := slices.IndexFunc(f.lines, func(line fileLine) bool { return line.isKey })
	return File{slices.Insert(slices.Clone(f.lines), first, f.lineOf(k))}
}

// OnlyNewest returns the file without its older network keys.
func (f File) OnlyNewest() File {
	newest := f.Ring().Newest()
	return File{slices.DeleteFunc(slices.Clone(f.lines), func(line fileLine) bool { return line.isKey && line.key.ID() != newest })}
}

// Secret returns the text, with each network key on its own line and with a final line break.
func (f File) Secret() string {
	var text strings.Builder
	for _, line := range f.lines {
		text.WriteString(line.text)
	}
	return text.String()
}

// String returns the public IDs, so that logs and errors cannot reveal the secrets by accident.
func (f File) String() string { return fmt.Sprint(f.Keys()) }

// GoString is String, for %#v.
func (f File) GoString() string { return f.String() }

func (f File) lineOf(k Key) fileLine { return fileLine{k.Secret() + newlineOf(f.Secret()), k, true} }

func newlineOf(text string) string {
	if strings.Contains(text, "\r\n") {
		return "\r\n"
	}
	return "\n"
}

// splitKeys cuts a line before each network key but the first.
func splitKeys(line string) (parts []string) {
	from := 0
	for _, at := range keyStart.FindAllStringIndex(line, -1) {
		if at[0] > 0 {
			parts = append(parts, strings.TrimSpace(line[from:at[0]]))
			from = at[0]
		}
	}
	return append(parts, line[from:])
}
