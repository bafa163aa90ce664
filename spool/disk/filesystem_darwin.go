package disk

import (
	"io/fs"
	"strings"

	"golang.org/x/sys/unix"
)

func fileSystemOf(path string) (FileSystem, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return FileSystem{}, &fs.PathError{Op: "statfs", Path: path, Err: err}
	}
	switch name := unix.ByteSliceToString(st.Fstypename[:]); {
	case name == "nfs":
		return FileSystem{NFS, "NFS"}, nil
	case name == "smbfs":
		return FileSystem{SMB, "SMB"}, nil
	case name == "msdos":
		return FileSystem{FAT, "FAT"}, nil
	case name == "exfat":
		return FileSystem{FAT, "exFAT"}, nil
	case strings.Contains(name, "fuse"):
		return FileSystem{FUSE, "FUSE"}, nil
	case st.Flags&unix.MNT_LOCAL == 0:
		return FileSystem{OtherRemote, name}, nil
	}
	return localFileSystem, nil
}
