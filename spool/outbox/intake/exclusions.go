package intake

import (
	"io/fs"
	"path"
	"regexp"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Exclusions selects the entries that are left out because of their paths. A nil regular expression matches nothing.
// The path of a directory is matched both with and without a trailing slash.
type Exclusions struct {
	// Tree includes hidden entries and empty directories. A Finder ignores it without Config.Kept.
	Tree bool
	// Match selects the files that are sent, or all files if it is empty. It does not apply to directories.
	Match spool.Patterns
	// Exclude matches files and directories that are left out.
	Exclude spool.Patterns
	// HasDoneFiles makes Match and Exclude treat a .done file like the file that it declares complete.
	HasDoneFiles bool
	// Ignore matches entries that are left out.
	Ignore *regexp.Regexp
	// Final matches system entries that are sent nevertheless.
	Final *regexp.Regexp
}

// Excludes reports whether an entry or one of its parents is left out.
func (x Exclusions) Excludes(name string, isDir bool) bool {
	return x.ReasonFor(name, isDir).Text != ""
}

// ReasonFor returns why an entry or one of its parents is left out. The reason is zero if neither is.
func (x Exclusions) ReasonFor(name string, isDir bool) Reason {
	if isDir {
		name += "/"
	}
	for i := range len(name) {
		if name[i] != '/' && i < len(name)-1 {
			continue
		}
		if why := x.checkLast(name[:i+1]); why.Text != "" {
			return why
		}
	}
	return Reason{}
}

// pathReason is like ReasonFor, and includes hidden entries.
func (x Exclusions) pathReason(name string, isDir bool) Reason {
	if x.Hides(name) {
		return x.hiddenReason()
	}
	return x.ReasonFor(name, isDir)
}

// checkLast is ReasonFor without the parents. The path of a directory ends with a slash.
func (x Exclusions) checkLast(entry string) Reason {
	name, isDir := strings.CutSuffix(entry, "/")
	matches := func(pattern *regexp.Regexp) bool {
		if pattern == nil {
			return false
		}
		return pattern.MatchString(name) || (isDir && pattern.MatchString(entry))
	}
	switch base := path.Base(name); {
	case matches(x.Ignore):
		return Ignored
	case isDir && base == "lost+found": // only root can read it, so Final does not apply
		return SystemEntry
	case isSystemEntry(base) && !matches(x.Final):
		return SystemEntry
	case x.Tree && hiddenSystemEntry.MatchString(base) && !matches(x.Final):
		return SystemEntry
	case !isDir:
		return x.checkPatterns(name)
	case x.Exclude.MatchesDir(name):
		return Excluded
	}
	return Reason{}
}

// checkPatterns applies Match and Exclude to a file. An unfinished file passes Match if it may get a matching name, so
// that a flush waits for it.
func (x Exclusions) checkPatterns(name string) Reason {
	if len(x.Match)+len(x.Exclude) == 0 {
		return Reason{}
	}
	ending := ""
	if x.HasDoneFiles {
		name = strings.TrimSuffix(name, DoneSuffix)
	} else if x.Final == nil || !x.Final.MatchString(name) {
		ending = spool.IncompleteSuffix(name)
	}
	switch {
	case x.Exclude.Matches(name, ending):
		return Excluded
	case !x.Hides(name) && !x.Match.Selects(name, ending):
		return Unmatched
	}
	return Reason{}
}

// admitMatching gives a file recipients only if its present name matches. A file that is renamed to a temporary name
// passes checkPatterns and counts as complete, so it would otherwise be sent.
func (x Exclusions) admitMatching(admit func(File) File) func(File) File {
	if len(x.Match) == 0 {
		return admit
	}
	return func(file File) File {
		routed := admit(file)
		if !x.Match.Matches(file.Name, "") {
			routed.To = nil
			routed.Reason = Unmatched
		}
		return routed
	}
}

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

func (f *Finder) isExcludedDir(name string, mode fs.FileMode) bool {
	return mode.IsDir() && f.cfg.Excludes(name, true)
}
