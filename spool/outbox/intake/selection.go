package intake

import (
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Selection decides which entries of a directory are sent. It has all settings that select entries, and no other code
// evaluates them. It neither reads the disk nor knows the routing rules. The zero value is a plain outbox.
//
// [Selection.Judge] gives the verdict in two steps, which a caller that walks a tree can take separately:
//
//  1. [Selection.Hides] and [Selection.Excludes] drop an entry by its path. A pass never examines such an entry.
//  2. [Selection.JudgeName] decides about each remaining file. Only this step uses Filter, which a reload can replace.
//
// A nil regular expression has no effect. Ignore and Final match the path of a directory both with and without a
// trailing slash.
type Selection struct {
	// Subdirectories includes the files in subdirectories. The name of a file is then its relative path.
	Subdirectories bool
	// Tree includes hidden entries and empty directories. A Finder ignores it without Config.Kept.
	Tree bool
	// IsCopied says that the directory keeps its files. Links and the working files of editors are normal there.
	IsCopied bool
	// HasDoneFiles says that a .done file declares a file complete, whatever its name. The patterns treat both files alike.
	HasDoneFiles bool
	// Match selects the files that are sent, or all files if it is empty. It keeps no directory from being read.
	Match spool.Patterns
	// Exclude and ExcludeFrom leave out files and directories.
	Exclude     spool.Patterns
	ExcludeFrom *spool.ExcludeRules
	// Filter selects the files that are sent.
	Filter *regexp.Regexp
	// Ignore matches entries that are left out.
	Ignore *regexp.Regexp
	// Final matches the temporary names and system entries that are sent nevertheless.
	Final *regexp.Regexp
}

// HasFilters reports whether a setting may leave out a file with an ordinary name.
func (s Selection) HasFilters() bool {
	hasPatterns := len(s.Match) > 0 || len(s.Exclude) > 0 || s.ExcludeFrom != nil
	return hasPatterns || s.Filter != nil || s.Ignore != nil
}

// Verdict says what happens to an entry. The zero value means that the entry has not been judged.
type Verdict struct {
	Decision Decision
	Reason   Reason // zero for Send
}

// Decision is the kind of a Verdict.
type Decision uint8

// The decisions about an entry.
const (
	Send     Decision = iota + 1 // a file is sent once it is complete, and a directory is entered
	Wait                         // the entry is not sent until its producer or an operator changes it
	LeaveOut                     // the entry is not meant to be sent
)

// VerdictOf returns the verdict that has a reason.
func VerdictOf(why Reason) Verdict {
	switch {
	case why.Text == "":
		return Verdict{Decision: Send}
	case why.Kind == Intended:
		return Verdict{LeaveOut, why}
	}
	return Verdict{Wait, why}
}

// Judge returns the verdict on an entry. An Entry with only a name is a regular file that was written in place.
func (s Selection) Judge(e Entry) Verdict {
	mode := e.Stat.Mode
	switch why, parent := s.firstPathReason(e.Name, mode.IsDir(), true); {
	case parent != "":
		return VerdictOf(why.Below(parent))
	case why.Text != "":
		return VerdictOf(why)
	case e.IsOwn:
		return VerdictOf(OwnEntry)
	case e.IsEmptyDir && s.Subdirectories && !s.Tree:
		return VerdictOf(EmptyDir)
	case mode.IsDir() && s.Subdirectories:
		return Verdict{Decision: Send}
	case !mode.IsRegular() && s.IsCopied:
		return VerdictOf(keptReason(checkType(mode)))
	case !mode.IsRegular():
		return VerdictOf(checkType(mode))
	case s.isDoneFile(e.Name):
		return VerdictOf(DoneFlag)
	}
	if err := s.checkName(e.Name); err != nil {
		return VerdictOf(invalidName(err))
	}
	return s.JudgeName(e.Name, e.IsRenamedIn)
}

// Sends reports whether a regular file that was written in place is sent.
func (s Selection) Sends(name string) bool { return s.Judge(Entry{Name: name}).Decision == Send }

// Hides reports whether a path is left out as hidden. In a tree, that applies only to reserved names.
func (s Selection) Hides(name string) bool {
	if s.Tree {
		return name == "" || spool.IsReserved(name)
	}
	return isHidden(name)
}

// Excludes reports whether a pattern or the list of system entries leaves out an entry or one of its parents.
func (s Selection) Excludes(name string, isDir bool) bool {
	return s.exclusionReason(name, isDir).Text != ""
}

// Enters reports whether a walk that has entered the parent of a directory enters the directory too.
func (s Selection) Enters(dir string) bool {
	return s.Subdirectories && !s.Hides(path.Base(dir)) && s.lastPathReason(dir, true).Text == ""
}

// Reaches reports whether a pass examines a file, or an empty directory whose name ends with a slash.
func (s Selection) Reaches(name string) bool {
	isTooDeep := !s.Subdirectories && strings.Contains(name, "/")
	needsTree := !s.Tree && spool.IsDirectory(name)
	return !isTooDeep && !needsTree && !s.Hides(name) && !s.Excludes(name, false)
}

// JudgeName is the second step of Judge. The name of an empty directory of a tree ends with a slash. It takes every name
// for data, because a Finder never asks about a .done file, unless another .done file declares it complete.
func (s Selection) JudgeName(name string, isRenamedIn bool) Verdict {
	filtered := s.FilterReason(name)
	waitsForDir := !s.HasDoneFiles || spool.IsDirectory(name)
	switch {
	case filtered == WorkingFile:
		return VerdictOf(filtered)
	case filtered.Text == "" && waitsForDir && s.TemporaryDir(name) != "":
		return VerdictOf(AwaitsDirRename)
	case !isRenamedIn && s.awaitsRename(name):
		return VerdictOf(AwaitsRename)
	case !s.Match.Selects(name, ""): // the first step has also passed the names that match without their temporary ending
		return VerdictOf(Unmatched)
	}
	return VerdictOf(filtered)
}

// Route returns the recipients that route chooses for a file, with the verdict of JudgeName. It also serves files that
// were found under earlier settings, so only [Selection.FilterReason] withholds the recipients.
func (s Selection) Route(f File, route func(File) File) File {
	routed := File{Reason: s.FilterReason(f.Name)}
	if routed.Reason.Text == "" {
		routed = route(f)
	}
	routed.Verdict = s.JudgeName(f.Name, f.movedIn)
	return routed
}

// FilterReason returns why a file gets no recipient even if it has been queued, recorded or archived, or the zero Reason.
func (s Selection) FilterReason(name string) Reason {
	switch {
	case s.IsCopied && isWorkingFile(name) && !matches(s.Final, name):
		return WorkingFile
	case !s.passesFilter(name):
		return Filtered
	}
	return Reason{}
}

// RoutedReason returns why a pass leaves out a regular file that has passed the first step, or the zero Reason. routed is
// the result of the function "admit" of [Finder.Find].
func (s Selection) RoutedReason(name string, routed File) Reason {
	if s.isDoneFile(name) {
		return DoneFlag
	}
	routed = s.enforce(File{Name: name}, routed)
	if routed.Verdict.Decision != Send {
		return routed.Verdict.Reason.AsLeftOut()
	}
	if len(routed.To) == 0 && routed.Reason.Kind == Intended {
		return routed.Reason
	}
	return Reason{}
}

// PatternReason applies Match, Exclude and ExcludeFrom to a file, but not to its parents. Unless isFinal is set, a file
// with a temporary ending passes Match if it may get a matching name, so that a flush waits for it.
func (s Selection) PatternReason(name string, isFinal bool) Reason {
	ending := ""
	if s.HasDoneFiles {
		name = strings.TrimSuffix(name, DoneSuffix)
	} else if !isFinal && len(s.Match)+len(s.Exclude) > 0 {
		ending = spool.IncompleteSuffix(name)
	}
	switch {
	case s.Exclude.Matches(name, ending):
		return Excluded
	case s.ExcludeFrom.Excludes(name, false):
		return ExcludedByFile
	case !s.Match.Selects(name, ending):
		return Unmatched
	}
	return Reason{}
}

// TemporaryDir returns the first directory in a file's path that has a temporary name, or "".
func (s Selection) TemporaryDir(name string) string {
	for i := range len(name) {
		if name[i] != '/' {
			continue
		}
		dir := name[:i]
		isTemporary := spool.IncompleteSuffix(dir) != "" || path.Base(dir) == hadoopTempDir
		if isTemporary && !matchesEntry(s.Final, dir, true) {
			return dir
		}
	}
	return ""
}

// OfOutbox returns the selection of the outbox itself. It differs only for a copied directory, whose copies pass
// through an ordinary outbox.
func (s Selection) OfOutbox() Selection {
	s.Tree = false
	s.IsCopied = false
	return s
}

// WithoutPatterns returns the selection without the settings whose files a copied directory keeps in its record.
func (s Selection) WithoutPatterns() Selection {
	s.Match = nil
	s.Exclude = nil
	s.ExcludeFrom = nil
	s.Filter = nil
	return s
}

// enforce completes the result of the function "admit" of [Finder.Find], and withdraws the recipients of a file that
// is left out.
func (s Selection) enforce(f, routed File) File {
	if routed.Verdict == (Verdict{}) {
		routed.Verdict = s.JudgeName(f.Name, f.movedIn)
	}
	if routed.Verdict.Decision == LeaveOut {
		routed.To = nil
		routed.Reason = routed.Verdict.Reason
	}
	return routed
}

// exclusionReason returns the reason of Excludes.
func (s Selection) exclusionReason(name string, isDir bool) Reason {
	why, _ := s.firstPathReason(name, isDir, false)
	return why
}

// firstPathReason takes the first step for each parent of an entry, and then for the entry. It also returns the parent
// that has the reason, if any. A name that ends with a slash is a directory.
func (s Selection) firstPathReason(name string, isDir, includesHidden bool) (why Reason, parent string) {
	name, hasSlash := strings.CutSuffix(name, "/")
	check := func(name string, isDir bool) Reason {
		if includesHidden && s.Hides(name) {
			return s.hiddenReason()
		}
		return s.lastPathReason(name, isDir)
	}
	for i := range len(name) {
		if name[i] != '/' {
			continue
		}
		if why := check(name[:i], true); why.Text != "" {
			return why, name[:i]
		}
	}
	return check(name, isDir || hasSlash), ""
}

// lastPathReason is exclusionReason without the parents.
func (s Selection) lastPathReason(name string, isDir bool) Reason {
	base := path.Base(name)
	isSystem := isSystemEntry(base) || (s.Tree && hiddenSystemEntry.MatchString(base))
	switch {
	case matchesEntry(s.Ignore, name, isDir):
		return Ignored
	case isUnsendableSystemEntry(base, isDir):
		return UnsendableSystem
	case isSystem && !matchesEntry(s.Final, name, isDir):
		return SystemEntry
	case isDir && s.Exclude.MatchesDir(name):
		return Excluded
	case isDir && s.ExcludeFrom.Excludes(name, true):
		return ExcludedByFile
	case isDir:
		return Reason{}
	}
	why := s.PatternReason(name, matches(s.Final, name))
	if why == Unmatched && s.Hides(name) { // a producer may rename it to a matching name, so a flush waits for it
		return Reason{}
	}
	return why
}

func (s Selection) hiddenReason() Reason {
	if s.Tree {
		return Reserved
	}
	return Hidden
}

// checkName rejects a name that the directory cannot send.
func (s Selection) checkName(name string) error {
	switch {
	case s.Tree:
		return spool.CheckTreePath(name)
	case s.Subdirectories:
		return spool.CheckPath(name)
	}
	return spool.CheckName(name)
}

// awaitsRename reports whether a file has a temporary name, and passes Filter under that name or under its final one.
func (s Selection) awaitsRename(name string) bool {
	ending := spool.IncompleteSuffix(name)
	if ending == "" || s.HasDoneFiles || matches(s.Final, name) {
		return false
	}
	return s.passesFilter(name) || s.passesFilter(name[:len(name)-len(ending)])
}

func (s Selection) isDoneFile(name string) bool {
	return s.HasDoneFiles && strings.HasSuffix(name, DoneSuffix)
}

func (s Selection) passesFilter(name string) bool {
	return s.Filter == nil || s.Filter.MatchString(name)
}

func matches(pattern *regexp.Regexp, name string) bool {
	return pattern != nil && pattern.MatchString(name)
}

func matchesEntry(pattern *regexp.Regexp, name string, isDir bool) bool {
	if pattern == nil {
		return false
	}
	return pattern.MatchString(name) || (isDir && pattern.MatchString(name+"/"))
}

func (f *Finder) isExcludedDir(name string, mode fs.FileMode) bool {
	return mode.IsDir() && f.cfg.Excludes(name, true)
}

// A Selection treats the following names specially, without any setting.

// hadoopTempDir is where Hadoop and Spark jobs keep their output until they commit it.
const hadoopTempDir = "_temporary"

// hiddenSystemEntry matches the snapshots of file systems, the remains of deleted files that are still open, and the
// locks of LibreOffice.
var hiddenSystemEntry = regexp.MustCompile(`^\.(snapshots?|zfs|(nfs|fuse_hidden)[0-9a-f]{16,}|~lock\..*#)$`)

// isSystemEntry reports whether a NAS, a desktop or an office program creates an entry for its own use. The list is the
// same on all systems, because shares and USB disks bring these entries to any of them. It omits hidden names.
func isSystemEntry(name string) bool {
	name = strings.ToLower(name)
	switch name {
	case "#recycle", "#snapshot", "@eadir", "@sharebin", // Synology
		"@recycle", "@recently-snapshot", // QNAP
		"~snapshot",                                                                            // NetApp
		"network trash folder",                                                                 // macOS
		"$recycle.bin", "system volume information", "thumbs.db", "ehthumbs.db", "desktop.ini": // Windows
		return true
	}
	switch path.Ext(name) {
	case ".laccdb", ".dwl", ".dwl2", ".idlk": // the locks of Access, AutoCAD and InDesign
		return true
	}
	return strings.HasPrefix(name, "~$") // the locks of Word, Excel and PowerPoint
}

// isUnsendableSystemEntry reports whether a system entry is left out despite Selection.Final. Only root can read
// lost+found. The file in which macOS keeps the icon of a folder has a control character in its name.
func isUnsendableSystemEntry(name string, isDir bool) bool {
	if isDir {
		return name == "lost+found"
	}
	return name == "Icon\r"
}

// workingPatterns match the lower-case names of the temporary files of office programs, Emacs and Vim. An outbox sends
// such a file if it is renamed in, so they are not among the system entries.
var workingPatterns = []string{"*.tmp", "#*#", "*~", "*.swp", "*.swo"}

func isWorkingFile(name string) bool {
	base := strings.ToLower(path.Base(name))
	if stem, ok := strings.CutSuffix(base, ".ldb"); ok { // a lock of Access, unless it is a table of LevelDB such as 000005.ldb
		return len(stem) < 6 || strings.Trim(stem, "0123456789") != ""
	}
	return slices.ContainsFunc(workingPatterns, func(pattern string) bool {
		prefix, suffix, _ := strings.Cut(pattern, "*")
		return strings.HasPrefix(base, prefix) && strings.HasSuffix(base, suffix)
	})
}
