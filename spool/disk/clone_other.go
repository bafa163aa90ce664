//go:build !linux

package disk

// Clone reports false, because reflinks are used only on Linux.
func Clone(to, from File) bool { return false }

// KeepAccessTime has an effect only on Linux.
func KeepAccessTime(File) {}

// Evict has an effect only on Linux.
func Evict(File) {}
