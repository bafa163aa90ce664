package intake

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

// This file lists the names that a Selection treats specially without any setting.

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
