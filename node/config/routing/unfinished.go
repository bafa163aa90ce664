package routing

import (
	"regexp"

	"github.com/bucket-relay/bucket-relay/spool"
)

// AwaitsRename reports whether name is an unfinished upload that is expected to be renamed. The
// arguments filter and final are the outbox's settings filter and final_names, and may be nil. The
// result is true if the name has a temporary suffix, final_names does not match the name, and the
// filter matches the name with or without that suffix.
func AwaitsRename(name string, filter, final *regexp.Regexp) bool {
	ending := spool.IncompleteSuffix(name)
	if ending == "" || final != nil && final.MatchString(name) {
		return false
	}
	return filter == nil || filter.MatchString(name) || filter.MatchString(name[:len(name)-len(ending)])
}
