package routing

import (
	"path"
	"regexp"

	"github.com/bucket-relay/bucket-relay/spool"
)

// hadoopTempDir is where Hadoop and Spark jobs keep their output until they commit it.
const hadoopTempDir = "_temporary"

// TempDir returns the first directory in a file's path that has a temporary name, or "". The
// file waits until that directory is renamed.
//
// The arguments filter and final are the outbox's settings filter and final_names, and may be nil.
// A directory does not count as temporary if final_names matches its path, with or without a
// trailing slash. For a file that the filter excludes, TempDir returns "", because that file stays
// in the outbox anyway.
func TempDir(name string, filter, final *regexp.Regexp) string {
	for i := range len(name) {
		if name[i] != '/' {
			continue
		}
		dir := name[:i]
		if spool.IncompleteSuffix(dir) == "" && path.Base(dir) != hadoopTempDir {
			continue
		}
		if final != nil && (final.MatchString(dir) || final.MatchString(name[:i+1])) {
			continue
		}
		if filter == nil || filter.MatchString(name) {
			return dir
		}
	}
	return ""
}
