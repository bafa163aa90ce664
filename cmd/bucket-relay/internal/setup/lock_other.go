//go:build !linux

package setup

// lockDir does nothing. Only the comparison of the file's content detects a concurrent change.
func lockDir(string) (unlock func(), err error) { return func() {}, nil }
