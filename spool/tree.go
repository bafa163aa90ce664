package spool

import (
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// TreeFlag is the name of a flag file in the directory .relay of an inbox that accepts a tree.
const TreeFlag = "tree"

// SubdirectoriesFlag is the name of a flag file in the directory .relay of an inbox that accepts paths.
const SubdirectoriesFlag = "subdirectories"

// Acceptance says which entries an inbox accepts. Each level includes the lower levels. The log of a copied directory
// stores the numbers.
type Acceptance uint8

// The levels of acceptance.
const (
	AcceptsUnknown        Acceptance = iota
	AcceptsFiles                     // names that pass CheckName
	AcceptsSubdirectories            // names that pass CheckPath
	AcceptsTree                      // names that pass CheckTreePath, and the executable bit
)

// AcceptanceFor returns the lowest level that accepts a valid name.
func AcceptanceFor(name string) Acceptance {
	switch {
	case IsHidden(name), IsDirectory(name):
		return AcceptsTree
	case strings.Contains(name, "/"):
		return AcceptsSubdirectories
	}
	return AcceptsFiles
}

// IsHidden reports whether a component of a path begins with a dot.
func IsHidden(path string) bool { return strings.HasPrefix(path, ".") || strings.Contains(path, "/.") }

// IsDirectory reports whether an item stands for a directory. Its name ends with a slash, and it has no content.
func IsDirectory(name string) bool { return strings.HasSuffix(name, "/") }

// IsExecutable reports whether the owner of a file may execute it.
func IsExecutable(mode fs.FileMode) bool { return mode&0o100 != 0 }

// CheckTreePath is like CheckPath, but also accepts hidden names that are not reserved, and a directory.
func CheckTreePath(path string) error {
	if err := checkTreeSyntax(path); err != nil {
		return err
	}
	if IsReserved(path) {
		return errReserved
	}
	return nil
}

// checkTreeSyntax is CheckTreePath for a path that may be reserved.
func checkTreeSyntax(path string) error {
	for name := range strings.SplitSeq(strings.TrimSuffix(path, "/"), "/") {
		if err := checkComponent(name); err != nil {
			return err
		}
		if name == "." || name == ".." {
			return fmt.Errorf("%w: the path has the component %q", ErrName, name)
		}
	}
	return checkPathLimits(path)
}

var errReserved = fmt.Errorf("%w: reserved for the relay's own files", ErrName)

// CheckUnreserved returns an error that wraps ErrName if a component of a path is reserved. Unlike in [IsReserved], a
// backslash is an ordinary character, because [CheckName] rejects it where it separates components.
func CheckUnreserved(path string) error {
	for name := range strings.SplitSeq(path, "/") {
		if isReservedName(name) {
			return errReserved
		}
	}
	return nil
}

// The names that the relay creates among the files of its users, in lower case.
var (
	reservedNames    = []string{".relay", ".each", ".fetch", ".copy", ".bucket"}
	reservedPrefixes = []string{".relay-", ".bucket-relay-", ".new.", ".long~"}
)

// IsReserved reports whether some file system could take a component of a path for one of the relay's own names. The rule
// applies at any depth, because a subdirectory may be the inbox or outbox of another process. It does not cover short
// names, which only the directory knows.
func IsReserved(path string) bool {
	for name := range strings.FieldsFuncSeq(path, func(r rune) bool { return r == '/' || r == '\\' }) {
		if isReservedName(name) {
			return true
		}
	}
	return false
}

// isReservedName is IsReserved for one component.
func isReservedName(name string) bool {
	if name == "" || (name[0] != '.' && name[0] < utf8.RuneSelf) {
		return false
	}
	folded := strings.Map(foldRune, name)
	// A prefix may itself end with a dot, so only whole names are compared as Windows shortens them.
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(folded, prefix) }
	onWindows, _, _ := strings.Cut(folded, ":") // a stream of NTFS
	onWindows = strings.TrimRight(onWindows, ". ")
	return slices.Contains(reservedNames, onWindows) || slices.ContainsFunc(reservedPrefixes, hasPrefix)
}

// foldRune folds the case, and drops the invisible characters that HFS+ and ext4 with casefold ignore.
func foldRune(r rune) rune {
	if r >= utf8.RuneSelf && unicode.In(r, unicode.Cf, unicode.Variation_Selector, unicode.Other_Default_Ignorable_Code_Point) {
		return -1
	}
	return unicode.ToLower(unicode.ToUpper(r))
}
