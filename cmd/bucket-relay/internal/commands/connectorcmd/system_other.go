//go:build !windows

package connectorcmd

// These commands and flags are supported.
var errNoFetch, errNoUpload, errNoService, errNoWork error

const systemHelp = serviceHelp
