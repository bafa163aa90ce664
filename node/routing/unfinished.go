package routing

import (
	"regexp"

	"github.com/bucket-relay/bucket-relay/spool"
)

// AwaitsRename reports whether name is an unfinished upload that is expected to be renamed. That is
// the case if it has a temporary suffix, final does not match it, and filter matches it with or
// without the suffix. Both patterns may be nil.
func AwaitsRename(name string, filter, final *regexp.Regexp) bool {
	ending := spool.IncompleteSuffix(name)
	if ending == "" || final != nil && final.MatchString(name) {
		return false
	}
	return filter == nil || filter.MatchString(name) || filter.MatchString(name[:len(name)-len(ending)])
}
