package config

import "io/fs"

// ownedByRoot returns false: Windows has no root user.
func ownedByRoot(fs.FileInfo) bool { return false }

// checkWritable returns nil: on Windows, permission errors appear only when the path is used.
func checkWritable(string) error { return nil }

// ownerOf returns -1: files have no numeric owner.
func ownerOf(string) (uid, gid int) { return -1, -1 }

// checkReadable returns nil: on Windows only the current user can be tested, and Load has already
// read the file as that user.
func checkReadable(string) error { return nil }
