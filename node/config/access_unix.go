//go:build unix

package config

import (
	"errors"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// ownedByRoot reports whether root owns a file. hasPrivateMode allows group access to such a file,
// because that is how root shares a secret with a service's user.
func ownedByRoot(info fs.FileInfo) bool {
	owner, ok := info.Sys().(*syscall.Stat_t)
	return ok && owner.Uid == 0
}

// checkWritable returns an error if the calling thread may not read and write a file, or create files
// in a directory. It returns nil if the path does not exist.
func checkWritable(path string) error {
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	mode := uint32(unix.R_OK | unix.W_OK)
	if info.IsDir() {
		mode |= unix.X_OK
	}
	return unix.Faccessat(unix.AT_FDCWD, path, mode, unix.AT_EACCESS)
}

// ownerOf returns the user and group of a file, or -1 if they are unknown.
func ownerOf(path string) (uid, gid int) {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return -1, -1
	}
	return int(st.Uid), int(st.Gid)
}

// checkReadable returns an error if the calling thread may not read a file.
func checkReadable(path string) error {
	return unix.Faccessat(unix.AT_FDCWD, path, unix.R_OK, unix.AT_EACCESS)
}
