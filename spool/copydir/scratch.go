package copydir

import (
	"path"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// reasonScratch is the reason of a file that isScratch matches.
var reasonScratch = intake.Reason{Kind: intake.Intended, Text: "is a lock file or temporary file; final_names can allow its name"}

// scratchPatterns match the lower-case names of the working files of Microsoft Office, Access, AutoCAD, InDesign, Emacs, Vim
// and Windows Explorer. LibreOffice and macOS use hidden names.
var scratchPatterns = []string{"~$*", "*.tmp", "*.laccdb", "*.dwl", "*.dwl2", "*.idlk", "#*#", "*~", "*.swp", "*.swo", "thumbs.db", "desktop.ini"}

func isScratch(name string) bool {
	base := strings.ToLower(path.Base(name))
	if stem, ok := strings.CutSuffix(base, ".ldb"); ok { // a lock of Access, unless it is a table of LevelDB such as 000005.ldb
		return len(stem) < 6 || strings.Trim(stem, "0123456789") != ""
	}
	return slices.ContainsFunc(scratchPatterns, func(pattern string) bool {
		prefix, suffix, hasWildcard := strings.Cut(pattern, "*")
		if !hasWildcard {
			return base == pattern
		}
		return strings.HasPrefix(base, prefix) && strings.HasSuffix(base, suffix)
	})
}
