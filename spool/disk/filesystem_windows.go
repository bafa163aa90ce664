package disk

import (
	"fmt"
	"io/fs"
	"os"
	"strings"

	"golang.org/x/sys/windows"

	"github.com/bucket-relay/bucket-relay/spool"
)

// fileSystemOf reports every network drive as SMB, because the drive type does not name the protocol.
func fileSystemOf(path string) (FileSystem, error) {
	if _, err := os.Stat(path); err != nil {
		return FileSystem{}, err
	}
	name, err := windows.UTF16PtrFromString(path)
	if err != nil {
		return FileSystem{}, &fs.PathError{Op: "GetVolumePathName", Path: path, Err: err}
	}
	var root [windows.MAX_LONG_PATH]uint16
	if err := windows.GetVolumePathName(name, &root[0], uint32(len(root))); err != nil {
		return FileSystem{}, &fs.PathError{Op: "GetVolumePathName", Path: path, Err: err}
	}
	if windows.GetDriveType(&root[0]) == windows.DRIVE_REMOTE {
		return FileSystem{SMB, "SMB"}, nil
	}
	var kind [windows.MAX_PATH + 1]uint16
	if err := windows.GetVolumeInformation(&root[0], nil, 0, nil, nil, nil, &kind[0], uint32(len(kind))); err != nil {
		return FileSystem{}, &fs.PathError{Op: "GetVolumeInformation", Path: path, Err: err}
	}
	on := FileSystem{Local, windows.UTF16ToString(kind[:])}
	if strings.Contains(on.Name, "FAT") {
		on.Kind = FAT
	}
	return on, nil
}

func checkSpool(f FileSystem) error {
	if f == (FileSystem{Local, "NTFS"}) {
		return nil
	}
	return fmt.Errorf("%w: it is on %s, but outboxes and inboxes on Windows need a local NTFS volume", spool.ErrUnsafe, f.Name)
}
