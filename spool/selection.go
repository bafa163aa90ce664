package spool

import (
	"path"
	"slices"
	"strings"
)

// Patterns is the value of match or exclude in an outbox, a copied directory or a fetcher.
type Patterns []Pattern

// Matches reports whether a pattern matches a file. ending is the temporary ending of the name, or "". An unfinished file
// also matches under the name that it will get.
func (ps Patterns) Matches(name, ending string) bool {
	final := name[:len(name)-len(ending)]
	return slices.ContainsFunc(ps, func(p Pattern) bool {
		return p.Matches(name) || (ending != "" && p.Matches(final))
	})
}

// Selects is like Matches, but an empty list selects every file.
func (ps Patterns) Selects(name, ending string) bool {
	return len(ps) == 0 || ps.Matches(name, ending)
}

// MatchesDir reports whether a pattern matches a directory. A pattern that ends with a slash matches only directories.
func (ps Patterns) MatchesDir(dir string) bool {
	for _, p := range ps {
		if strings.TrimSuffix(p.text, "/") == dir {
			return true
		}
		for glob := range strings.SplitSeq(p.globs, "\x00") {
			if matchesGlob(strings.TrimSuffix(glob, "/"), dir) {
				return true
			}
		}
	}
	return false
}

// matchesGlob applies one alternative of a Pattern.
func matchesGlob(glob, name string) bool {
	if !strings.Contains(glob, "/") {
		name = path.Base(name)
	}
	matched, _ := path.Match(glob, name) // ParsePattern has checked the syntax
	return matched
}
