package command

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// valuePrefix matches the text before the path in --option=PATH, in dd's of=PATH and in curl's @PATH.
var valuePrefix = regexp.MustCompile(`^([\w-]+=)?@?`)

// RelativeArguments returns the paths in the arguments that depend on the current directory, and the words with absolute
// paths in their place. A command in a scratch directory would miss those files, or write where nothing is kept.
//
// hasOutput says that a command without output fails. Otherwise "." after the input counts too, as in `cp {} .`.
func (l Line) RelativeArguments(hasOutput bool) (paths, corrected []string) {
	corrected = slices.Clone(l.Words)
	for i := 1; i < len(l.Words); i++ {
		word := l.Words[i]
		path := word
		if !exists(word) {
			path = valuePrefix.ReplaceAllString(word, "")
		}
		mayBeTarget := !hasOutput && slices.ContainsFunc(l.Words[:i], l.hasPlaceholder)
		if l.hasPlaceholder(word) || !isRelative(path, mayBeTarget) {
			continue
		}
		absolute, err := filepath.Abs(path)
		if err != nil { // the current directory is gone, with its files
			continue
		}
		if strings.HasSuffix(path, "/") {
			absolute += "/"
		}
		paths = append(paths, path)
		corrected[i] = strings.TrimSuffix(word, path) + absolute
	}
	return paths, corrected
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
