package disk

import (
	"io/fs"
	"os"

	"golang.org/x/sys/windows"
)

// fileSystemOf reports every network drive as SMB, because the drive type does not name the protocol.
func fileSystemOf(path string) (FileSystem, error) {
	if _, err := os.Stat(path); err != nil {
		return FileSystem{}, err
	}
	var root [windows.MAX_LONG_PATH]uint16
	name, err := windows.UTF16PtrFromString(path)
	if err == nil {
		err = windows.GetVolumePathName(name, &root[0], uint32(len(root)))
	}
	if err != nil {
		return FileSystem{}, &fs.PathError{Op: "GetVolumePathName", Path: path, Err: err}
	}
	if windows.GetDriveType(&root[0]) == windows.DRIVE_REMOTE {
		return FileSystem{SMB, "SMB"}, nil
	}
	return localFileSystem, nil
}
