package trace

import (
	"context"
	"errors"
	"strings"
	"unicode/utf8"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// NamesIn returns the names to look for in an outbox or inbox. For a name or an id, that is the
// wanted text itself. For a pattern, it also returns the matching files in dir.
func (s *Search) NamesIn(
	ctx context.Context, open func(path string) (disk.Dir, error), dir string, subdirectories bool,
) (names []string, err error) {
	names = []string{s.Wanted.Name}
	pattern, ok := s.Wanted.Pattern()
	if !ok {
		return names, nil
	}
	top, err := open(dir)
	if err != nil {
		return names, err
	}
	defer func() { err = errors.Join(err, top.Close()) }()
	walk, err := disk.NewTree(top).Walk(nil)
	if err != nil {
		return names, err
	}
	walk.Skip = func(string) bool { return !subdirectories }
	err = disk.EachOf(walk, func(e disk.Entry) error {
		if e.Name != s.Wanted.Name && pattern.Matches(e.Name) {
			if len(names) > maxSteps {
				return errTooMany
			}
			names = append(names, e.Name)
		}
		return ctx.Err()
	})
	return names, err
}

// BaseNamePattern returns the pattern that selects the files with exactly this name in all subdirectories. ok is false
// if name is a path, an id, or a pattern with * or ?.
func BaseNamePattern(name string) (pattern string, ok bool) {
	if _, err := spool.ParseID(name); err == nil || name == "" || strings.ContainsAny(name, "/*?") {
		return "", false
	}
	// A text without wildcards is a name, so the last character becomes a set. The rest still speeds up the search.
	_, size := utf8.DecodeLastRuneInString(name)
	start := name[:len(name)-size]
	last := name[len(name)-size:]
	pattern = strings.NewReplacer(`\`, `\\`, "[", `\[`, "{", `\{`).Replace(start) + `[\` + last + "]"
	_, err := spool.ParsePattern(pattern)
	return pattern, err == nil
}
