package preflight

import (
	"os"
	"path/filepath"
	"slices"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// UnreadableCopies returns the obstacles that come from the permissions of copied directories.
func (c Check) UnreadableCopies() config.Problems {
	copied := c.Config.CopiedDirs()
	return slices.DeleteFunc(c.accessProblems(), func(p config.Problem) bool { return !slices.Contains(copied, p.Inaccessible) })
}

// checkCopied tests whether the node can list and enter a copied directory.
func (a *access) checkCopied(u config.Directory) {
	unit := a.unit.ForReading()
	if unit.Hides(u.Path) || unit.Hides(u.Resolved) {
		a.problems.AddSandboxed(u, "hidden by")
		return
	}
	dir, err := os.Open(a.throughMount(unit, u.Path) + string(filepath.Separator) + ".")
	switch {
	case err == nil:
		_ = dir.Close() // it was not read
	case mount.IsUnreachable(err):
		a.problems.Add(u.At, message.Of("repair its disk or share, and mount it again"), "%s %s is unreachable: %v", u.Role, u.Path, config.Cause(err))
	default:
		a.problems.Add(u.At, config.ReadAccessRemedy(a.user), "%s: %s cannot read %s: %v", u.Role, a.subject, u.Path, config.Cause(err))
		a.problems[len(a.problems)-1].Inaccessible = u.Path
	}
}
