package intake

import (
	"io/fs"
	"path"
	"regexp"
	"strings"
)

// Exclusions selects the entries that are left out because of their paths. A nil pattern matches nothing. The path of a
// directory is matched both with and without a trailing slash.
type Exclusions struct {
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
	}
	return Reason{}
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
