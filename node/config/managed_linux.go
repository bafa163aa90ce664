package config

import "syscall"

// hasDefaultACL reports whether a directory passes a POSIX ACL on to its new entries.
func hasDefaultACL(dir string) bool {
	size, err := syscall.Getxattr(dir, "system.posix_acl_default", nil)
	return err == nil && size > 0
}
