//go:build !linux

package hostmount

// Inherited returns nil, because only Linux has mount namespaces.
func Inherited() *View { return nil }

// IsMissing returns false, because only Linux has mount namespaces.
func IsMissing() bool { return false }
