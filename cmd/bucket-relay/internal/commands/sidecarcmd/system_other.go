//go:build !windows

package sidecarcmd

// These commands and flags are supported.
var errNoFetch, errNoUpload, errNoService, errNoWork error

const systemHelp = serviceHelp
