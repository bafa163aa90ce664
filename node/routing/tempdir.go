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
// A directory is exempt if final matches its path, with or without a trailing slash. A file
// that does not pass filter is exempt, because it stays anyway. Both patterns may be nil.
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
