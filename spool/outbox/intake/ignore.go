package intake

import (
	"path"
	"regexp"
)

// lostAndFound is the directory that mkfs and fsck keep at the top of a file system.
const lostAndFound = "lost+found"

// Ignores reports whether an outbox skips an entry: a directory named lost+found, an entry whose
// path matches pattern, or anything below such a directory. The path of a directory is matched
// both with and without a trailing slash. The pattern may be nil.
func Ignores(pattern *regexp.Regexp, name string, isDir bool) bool {
	if isDir {
		name += "/"
	}
	for i := range len(name) {
		if name[i] != '/' {
			continue
		}
		if path.Base(name[:i]) == lostAndFound || pattern != nil && (pattern.MatchString(name[:i]) || pattern.MatchString(name[:i+1])) {
			return true
		}
	}
	return pattern != nil && pattern.MatchString(name)
}

func (f *Finder) ignores(name string, isDir bool) bool { return Ignores(f.cfg.Ignore, name, isDir) }
