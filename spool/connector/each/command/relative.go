package command

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var (
	// valuePrefix matches the text before the path in --option=PATH, in dd's of=PATH and in curl's @PATH.
	valuePrefix = regexp.MustCompile(`^([\w-]+=)?@?`)
	// scriptWord matches a word of a script. A quoted text that begins with a slash or a variable is one word.
	scriptWord = regexp.MustCompile(`"[/$][^"]*"[^\s;|&<>()]*|'/[^']*'|[^\s"'=@;|&<>()]+`)
)

// RelativeArguments returns the paths in the arguments that depend on the current directory, and the words with absolute
// paths in their place. A command in a scratch directory would miss those files, or write where nothing is kept.
//
// hasOutput says that a command without output fails. Otherwise "." after the input counts too, as in `cp {} .`.
func (l Line) RelativeArguments(hasOutput bool) (paths, corrected []string) {
	var c correction
	corrected = slices.Clone(l.Words)
	for i := 1; i < len(l.Words); i++ {
		word := l.Words[i]
		switch {
		case l.hasPlaceholder(word):
		case exists(word) || !expectsCode(l.Words[:i]):
			mayBeTarget := !hasOutput && slices.ContainsFunc(l.Words[:i], l.hasPlaceholder)
			corrected[i] = c.argument(word, mayBeTarget)
		default:
			corrected[i] = c.script(word, !hasOutput)
		}
	}
	return c.paths, corrected
}

// correction collects the relative paths that its methods replace.
type correction struct{ paths []string }

func (c *correction) argument(word string, mayBeTarget bool) string {
	path := word
	if !exists(word) {
		path = valuePrefix.ReplaceAllString(word, "")
	}
	if !isRelative(path, mayBeTarget) {
		return word
	}
	absolute, err := filepath.Abs(path)
	if err != nil { // the current directory is gone, with its files
		return word
	}
	if strings.HasSuffix(path, "/") {
		absolute += "/"
	}
	c.paths = append(c.paths, path)
	return strings.TrimSuffix(word, path) + absolute
}

// script corrects a script up to its first cd. A word without a slash or an extension may be a keyword, as "done" is.
func (c *correction) script(text string, mayBeTarget bool) string {
	hasMoved := false
	return scriptWord.ReplaceAllStringFunc(text, func(word string) string {
		hasMoved = hasMoved || word == "cd"
		looksLikePath := strings.Contains(word, "/") || strings.Contains(strings.Trim(word, "."), ".")
		if hasMoved || !looksLikePath {
			return word
		}
		return c.argument(word, mayBeTarget)
	})
}

// isRelative reports whether a text names an entry of the current directory, or a path below such an entry.
func isRelative(text string, mayBeTarget bool) bool {
	first, _, _ := strings.Cut(filepath.ToSlash(text), "/")
	if first == "" || filepath.VolumeName(text) != "" {
		return false
	}
	if first == "." && mayBeTarget {
		return true
	}
	entry, _, hasMore := strings.Cut(filepath.ToSlash(filepath.Clean(text)), "/")
	if hasMore {
		return exists(entry + "/.")
	}
	return entry != "." && exists(entry)
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
