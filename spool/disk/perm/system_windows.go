package perm

import "io/fs"

// IDs returns -1, because a file has no numeric owner.
func IDs(fs.FileInfo) (uid, gid int) { return -1, -1 }

// Identify reports an unknown file with one name.
func Identify(fs.FileInfo) (id FileID, names int) { return FileID{}, 1 }

// CheckWritable returns nil: permission errors appear only when the path is used.
func CheckWritable(string) error { return nil }

// CheckReadable returns nil, like CheckWritable.
func CheckReadable(string) error { return nil }
