package setupcmd

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
)

// invitedRisks describes the directories that the invitation chose and the operator must confirm: those outside
// the base directory, and inboxes that are in use. Even a new directory can be one that the system reads, such as
// a systemd drop-in directory.
func invitedRisks(p setup.Plan, f *spoolFlags) (risks []string) {
	base, _ := setup.ResolveDir(p.Dir) // after an error, every directory counts as outside
	isOutside := func(s setup.Spool) bool {
		relative, err := filepath.Rel(base, s.Path)
		return err != nil || !filepath.IsLocal(relative)
	}
	for _, s := range withoutNamed(p.SendDirs, f.send) {
		if isOutside(s) {
			risks = append(risks, fmt.Sprintf("The invitation moves every file in %s, which is outside %s, to other machines; to choose another directory, add --send %s=DIRECTORY.", s.Path, p.Dir, s.Cluster))
		}
	}
	for _, s := range withoutNamed(p.CollectDirs, f.collect) {
		var reasons []string
		if entries, _ := os.ReadDir(s.Path); len(entries) > 0 { // Apply reports an unreadable directory
			reasons = append(reasons, "not empty")
		}
		if isOutside(s) {
			reasons = append(reasons, "outside "+p.Dir)
		}
		if len(reasons) > 0 {
			risks = append(risks, fmt.Sprintf("The invitation lets other machines add files to %s, which is %s; to choose another directory, add --collect %s=DIRECTORY.", s.Path, strings.Join(reasons, " and "), s.Cluster))
		}
	}
	return risks
}

// withoutNamed omits the directories that the values of --send or --collect have chosen.
func withoutNamed(dirs []setup.Spool, values []string) []setup.Spool {
	return slices.DeleteFunc(slices.Clone(dirs), func(s setup.Spool) bool {
		return slices.ContainsFunc(values, func(value string) bool { return strings.HasPrefix(value, s.Cluster+"=") })
	})
}
