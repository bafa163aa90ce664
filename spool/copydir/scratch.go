package copydir

import (
	"path"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// reasonScratch is the reason of a file that isScratch matches.
var reasonScratch = intake.Reason{Kind: intake.Intended, Code: intake.Temporary.Code, Text: "is a lock file or temporary file; final_names can allow its name"}

// scratchPatterns match the lower-case names of the temporary files of office programs, Emacs and Vim. An outbox sends
// such a file if it is renamed in, so they are not among the system entries of package intake.
var scratchPatterns = []string{"*.tmp", "#*#", "*~", "*.swp", "*.swo"}

func isScratch(name string) bool {
	base := strings.ToLower(path.Base(name))
	if stem, ok := strings.CutSuffix(base, ".ldb"); ok { // a lock of Access, unless it is a table of LevelDB such as 000005.ldb
		return len(stem) < 6 || strings.Trim(stem, "0123456789") != ""
	}
	return slices.ContainsFunc(scratchPatterns, func(pattern string) bool {
		prefix, suffix, _ := strings.Cut(pattern, "*")
		return strings.HasPrefix(base, prefix) && strings.HasSuffix(base, suffix)
	})
}
