//go:build !linux

package inbox

// damageErrors is empty, because these systems have no error that only a directory's damage causes.
var damageErrors []error
