//go:build !crashpoints

package disk

// Crash marks a crash point. Without the build tag crashpoints it does nothing.
func Crash(CrashPoint) {}
