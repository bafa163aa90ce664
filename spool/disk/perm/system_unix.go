//go:build unix

package perm

import (
	"errors"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// IDs returns the user and group of a file, or -1 if they are unknown. info may be nil.
func IDs(info fs.FileInfo) (uid, gid int) {
	if info == nil {
		return -1, -1
	}
	st := info.Sys().(*syscall.Stat_t)
	return int(st.Uid), int(st.Gid)
}

// Identify returns the identity of a file and the number of its names.
func Identify(info fs.FileInfo) (id FileID, names int) {
	st := info.Sys().(*syscall.Stat_t)
	return FileID{uint64(st.Dev), st.Ino}, int(st.Nlink)
}

// CheckWritable returns an error if the calling thread may not read and write a file, or create files
// in a directory. It returns nil if the path does not exist.
func CheckWritable(path string) error {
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

// CheckReadable returns an error if the calling thread may not read a file.
func CheckReadable(path string) error {
	if safepath.ReadsAll() { // before Linux 5.8, no variant of access(2) considers the capability
		f, err := safepath.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
		if err != nil {
			return err
		}
		return f.Close()
	}
	return unix.Faccessat(unix.AT_FDCWD, path, unix.R_OK, unix.AT_EACCESS)
}
