//go:build !linux

package inbox

// lacksTags returns true, because package disk stores tags only on Linux.
func lacksTags(string) bool { return true }
