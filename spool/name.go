package spool

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Limits of the names of relayed files.
const (
	// MaxNameBytes is the length limit of one file or directory name. Common file systems have the same limit.
	MaxNameBytes = 255
	// MaxPathBytes is the length limit of a name with its directories.
	MaxPathBytes = 1024
	// MaxDepth is the maximum number of directories in a path.
	MaxDepth = 64

	// maxBasicBytes is the length limit of a basic name; see IsBasicName.
	maxBasicBytes = 200
)

// CheckName applies the rule for the names of relayed files. Outboxes, inboxes and
// commands all use it. A name is one path component of 1 to 255 bytes of valid UTF-8 and
// does not begin with a dot. It contains no control characters (C0, C1, DEL, line and
// paragraph separators) and no bidirectional embeddings, overrides or isolates.
// The direction marks U+200E, U+200F and U+061C are allowed.
//
// The error wraps ErrName and states the reason. It does not contain the name.
func CheckName(name string) error {
	if err := checkComponent(name); err != nil {
		return err
	}
	if name[0] == '.' {
		return fmt.Errorf("%w: begins with a dot", ErrName)
	}
	return nil
}

// checkComponent is CheckName for a name that may be hidden.
func checkComponent(name string) error {
	switch {
	case name == "":
		return fmt.Errorf("%w: empty", ErrName)
	case !utf8.ValidString(name):
		return ErrNameEncoding
	case len(name) > MaxNameBytes:
		return fmt.Errorf("%w: longer than %d bytes", ErrName, MaxNameBytes)
	}
	for _, r := range name {
		if why := badRune(r); why != "" {
			return fmt.Errorf("%w: contains %s (U+%04X)", ErrName, why, r)
		}
	}
	return nil
}

// badRune describes r if it is not allowed in a name. Otherwise it returns "".
func badRune(r rune) string {
	switch {
	case r == '/':
		return "a slash"
	case r == os.PathSeparator:
		return "a backslash"
	case r == 0:
		return "a NUL"
	case unicode.IsControl(r), r == '\u2028', r == '\u2029':
		return "a control character"
	case unicode.Is(unicode.Bidi_Control, r) && !isDirectionMark(r):
		return "a bidirectional control"
	}
	return ""
}

// CheckPath is like CheckName but also accepts directories, separated by slashes. Each
// component must pass CheckName. A path has at most MaxDepth directories and MaxPathBytes bytes.
func CheckPath(path string) error {
	for name := range strings.SplitSeq(path, "/") {
		if err := CheckName(name); err != nil {
			return err
		}
	}
	return checkPathLimits(path)
}

func checkPathLimits(path string) error {
	if len(path) > MaxPathBytes {
		return fmt.Errorf("%w: the path is longer than %d bytes", ErrName, MaxPathBytes)
	}
	if Depth(path) > MaxDepth {
		return fmt.Errorf("%w: the path has more than %d directories", ErrName, MaxDepth)
	}
	return nil
}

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

// CheckWindowsPath returns an error if a component of a slash-separated path is a name that Windows cannot store, or
// that its programs could not open. The error wraps ErrName and states the reason. It does not contain the whole name.
// It does not check for control characters, which [CheckName] rejects on every system.
//
// The rules come from "Naming Files, Paths, and Namespaces" in Microsoft's documentation.
func CheckWindowsPath(path string) error {
	for name := range strings.SplitSeq(path, "/") {
		if at := strings.IndexAny(name, `<>:"\|?*`); at >= 0 {
			return fmt.Errorf("%w: Windows does not allow the character %c in a name", ErrName, name[at])
		}
		if strings.HasSuffix(name, ".") || strings.HasSuffix(name, " ") {
			return fmt.Errorf("%w: Windows does not allow a name that ends with a dot or a space", ErrName)
		}
		if device := windowsDevice(name); device != "" {
			return fmt.Errorf("%w: Windows reserves the name %s for a device, with any extension", ErrName, device)
		}
	}
	return nil
}

// windowsDevice returns the device that Windows opens in place of a file, or "".
func windowsDevice(name string) string {
	stem, _, _ := strings.Cut(name, ".")
	stem = strings.ToUpper(strings.TrimRight(stem, " "))
	if slices.Contains([]string{"CON", "PRN", "AUX", "NUL", "CONIN$", "CONOUT$"}, stem) {
		return stem
	}
	isPort := strings.HasPrefix(stem, "COM") || strings.HasPrefix(stem, "LPT")
	if letters := []rune(stem); isPort && len(letters) == 4 && strings.ContainsRune("0123456789¹²³", letters[3]) {
		return stem
	}
	return ""
}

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

// Depth returns the number of directories in a path. A last component counts only if a slash follows it.
func Depth(path string) int { return strings.Count(path, "/") }

// IsBasicName reports whether a name or path that passes CheckPath is "basic": it has no direction marks and at most
// 200 bytes. In a path with directories, a percent sign counts as two bytes toward that limit. A Node.js collector gets only
// basic names.
func IsBasicName(path string) bool {
	return basicSize(path) <= maxBasicBytes && !strings.ContainsFunc(path, isDirectionMark)
}

func basicSize(path string) int {
	if !strings.Contains(path, "/") {
		return len(path)
	}
	return len(path) + strings.Count(path, "%")
}

func isDirectionMark(r rune) bool { return r == '\u200e' || r == '\u200f' || r == '\u061c' }

// unfinishedEndings are the suffixes, in lower case, that programs append to the name of an
// incomplete file. They come from editors, browsers, WinSCP, lftp, rclone, hdfs, Spring Integration and others.
var unfinishedEndings = []string{
	"~", ".tmp", ".temp", ".part", ".partial", ".filepart", ".crdownload", ".opdownload", "._copying_",
	".lftp", ".uploading", ".inprogress", ".incomplete", ".writing",
}

// IncompleteSuffix returns the suffix that marks name as an incomplete file, in lower case, or ""
// if there is none. The comparison ignores case.
func IncompleteSuffix(name string) string {
	for _, ending := range unfinishedEndings {
		if at := len(name) - len(ending); at >= 0 && strings.EqualFold(name[at:], ending) {
			return ending
		}
	}
	return ""
}

// maxEndingBytes is the maximum total length that SuffixedName treats as extensions.
const maxEndingBytes = 32

// SuffixedName returns an alternative for a name that is in use. It inserts a tilde and a
// short suffix before all extensions, so that patterns still match: a.tar.gz becomes
// a~2.tar.gz. In a path, only the last component changes.
//
// The part before the extensions is shortened as needed to keep the result within the limits of
// CheckPath. If name satisfies [IsBasicName], it is shortened so that the result does too. If the
// directories leave no space for the suffix, the result fails CheckPath. Callers that pass a path
// must check it.
func SuffixedName(name, suffix string) string {
	dir, base := path.Split(name)
	at := endingsAt(base)
	stem := base[:at]
	tail := "~" + suffix + base[at:]
	basic := IsBasicName(name)
	fits := func() bool {
		if basic {
			return basicSize(dir+stem+tail) <= maxBasicBytes
		}
		return len(stem)+len(tail) <= min(MaxNameBytes, MaxPathBytes-len(dir))
	}
	for !fits() {
		_, size := utf8.DecodeLastRuneInString(stem)
		if size == len(stem) {
			break
		}
		stem = stem[:len(stem)-size]
	}
	return dir + stem + tail
}

// endingsAt returns the index at which the extensions of name begin. The text after the last dot is
// an extension. An earlier part counts only if it is alphanumeric and contains a letter, so
// 2024.05.json has one extension.
func endingsAt(name string) int {
	at := len(name)
	for {
		dot := strings.LastIndexByte(name[:at], '.')
		if dot <= 0 || len(name)-dot > maxEndingBytes {
			return at
		}
		if isInner := at < len(name); isInner && !isEnding(name[dot+1:at]) {
			return at
		}
		at = dot
	}
}

func isEnding(s string) bool {
	letter := false
	for _, r := range s {
		if !unicode.IsLetter(r) && !unicode.IsDigit(r) {
			return false
		}
		letter = letter || unicode.IsLetter(r)
	}
	return letter
}
