package setupcmd

import "strings"

// This file reads the results of a reload of version 0.6.0 and older, which have no structure. Their wording is fixed.
// The exit code of `add` depends on it, because an inbox that waits for its right is no failure.

// isAboutInboxInReleased reports whether a failure says that the inbox at path is not open yet, or cannot be opened.
func isAboutInboxInReleased(failure, path string) bool {
	return strings.Contains(failure, " "+path+" ")
}
