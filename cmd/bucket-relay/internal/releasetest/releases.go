package releasetest

import (
	_ "embed" // for releases.txt
	"fmt"
	"strings"
)

//go:embed releases.txt
var list string

// Release is a released version of the program.
type Release struct {
	Version string // such as 0.8.0
	Commit  string // the first 7 digits of the commit ID, as in the names of the release's test data
}

// All returns every release, oldest first. It panics if releases.txt is malformed.
func All() []Release {
	var all []Release
	for line := range strings.Lines(list) {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(line, "#") {
			continue
		}
		if len(fields) != 2 || len(fields[1]) != 40 {
			panic(fmt.Sprintf("releases.txt: %q is not a version and a full commit ID", line))
		}
		all = append(all, Release{Version: fields[0], Commit: fields[1][:7]})
	}
	return all
}
