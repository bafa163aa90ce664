//go:build !linux

package launch

// isReadOnly matters only for the sandbox of systemd.
func isReadOnly(string) bool { return false }
