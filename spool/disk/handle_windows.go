package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"

	"github.com/bucket-relay/bucket-relay/spool"
)

// This file has the system calls on handles. Every name is relative to an open directory. Such a call has no limit on
// the length of the whole path, gives no special meaning to device names, and is not redirected by a junction.

const shareAll = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE

// opening says how openAt opens an entry. The zero value opens an existing entry for no access but its attributes.
type opening struct {
	access      uint32
	deny        uint32 // the share modes that other handles do not get
	disposition uint32 // 0 means FILE_OPEN
	options     uint32
	attributes  uint32 // of a new entry
}

// errLink is returned by openAt for a symbolic link or a junction, unless FILE_OPEN_REPARSE_POINT is set.
var errLink = errors.New("is a symbolic link or a junction")

// openAt opens an entry of a directory. The name "" opens the file or directory of the handle again.
func openAt(parent windows.Handle, name string, how opening) (windows.Handle, error) {
	if err := checkEntryName(name); err != nil {
		return 0, err
	}
	text, err := windows.NewNTUnicodeString(name)
	if err != nil {
		return 0, err
	}
	object := windows.OBJECT_ATTRIBUTES{RootDirectory: parent, ObjectName: text, Attributes: windows.OBJ_CASE_INSENSITIVE}
	object.Length = uint32(unsafe.Sizeof(object))
	if how.options&windows.FILE_OPEN_REPARSE_POINT == 0 {
		object.Attributes |= windows.OBJ_DONT_REPARSE
	}
	var h windows.Handle
	err = windows.NtCreateFile(&h, how.access|windows.FILE_READ_ATTRIBUTES|windows.SYNCHRONIZE, &object, &windows.IO_STATUS_BLOCK{}, nil,
		how.attributes, shareAll&^how.deny, max(how.disposition, windows.FILE_OPEN), how.options|windows.FILE_SYNCHRONOUS_IO_NONALERT, 0, 0)
	if errors.Is(err, windows.STATUS_DELETE_PENDING) && how.disposition == 0 {
		return 0, windows.ERROR_FILE_NOT_FOUND
	}
	return h, translate(err)
}

// checkEntryName rejects a name that Windows would read as a path, a stream or a pattern.
func checkEntryName(name string) error {
	if at := strings.IndexAny(name, `/\:<>"|?*`); at >= 0 {
		return fmt.Errorf("%w: Windows does not allow the character %c in a name", spool.ErrName, name[at])
	}
	return nil
}

// translate converts the error of a system call to an error that callers can test.
func translate(err error) error {
	if status, ok := errors.AsType[windows.NTStatus](err); ok {
		switch status {
		case windows.STATUS_REPARSE_POINT_ENCOUNTERED:
			return errLink
		case windows.STATUS_FILE_IS_A_DIRECTORY:
			return spool.ErrNotRegular
		case windows.STATUS_DELETE_PENDING:
			return spool.ErrInUse
		}
		err = status.Errno()
	}
	for _, inUse := range []error{windows.ERROR_SHARING_VIOLATION, windows.ERROR_LOCK_VIOLATION, windows.ERROR_USER_MAPPED_FILE} {
		if errors.Is(err, inUse) {
			return spool.ErrInUse
		}
	}
	return err
}

// basicInfo is FILE_BASIC_INFO. SetFileInformationByHandle leaves a field unchanged if it is zero.
type basicInfo struct {
	created, accessed, written, changed int64 // in units of 100 ns since 1601
	attributes                          uint32
	_                                   uint32
}

const (
	ticksPerSecond    = 10_000_000
	secondsBefore1970 = 11_644_473_600
)

// timeOfTicks returns the zero time for a time that the file system does not store.
func timeOfTicks(ticks int64) time.Time {
	if ticks == 0 {
		return time.Time{}
	}
	return time.Unix(ticks/ticksPerSecond-secondsBefore1970, ticks%ticksPerSecond*100).UTC()
}

// ticksOf returns the earliest valid time for any time before 1601.
func ticksOf(t time.Time) int64 {
	return max(1, (t.Unix()+secondsBefore1970)*ticksPerSecond+int64(t.Nanosecond()/100))
}

func setBasicInfo(h windows.Handle, info basicInfo) error {
	return windows.SetFileInformationByHandle(h, windows.FileBasicInfo, (*byte)(unsafe.Pointer(&info)), uint32(unsafe.Sizeof(info)))
}

// statHandle describes an open file. The size and times in a listing may be outdated while the file has a writer.
func statHandle(h windows.Handle) (Stat, error) {
	var file windows.ByHandleFileInformation
	if err := windows.GetFileInformationByHandle(h, &file); err != nil {
		return Stat{}, err
	}
	var basic basicInfo
	if err := windows.GetFileInformationByHandleEx(h, windows.FileBasicInfo,
		(*byte)(unsafe.Pointer(&basic)), uint32(unsafe.Sizeof(basic))); err != nil {
		return Stat{}, err
	}
	mode, err := modeOf(h, file.FileAttributes)
	return Stat{
		Size:  int64(file.FileSizeHigh)<<32 | int64(file.FileSizeLow),
		MTime: timeOfTicks(basic.written),
		CTime: timeOfTicks(basic.changed),
		Mode:  mode,
		Ino:   uint64(file.FileIndexHigh)<<32 | uint64(file.FileIndexLow),
		Dev:   uint64(file.VolumeSerialNumber),
		Links: uint64(file.NumberOfLinks),
	}, err
}

// modeOf derives a mode from attributes. A junction counts as a symbolic link. Other reparse points, such as
// deduplicated or cloud files, are ordinary files and directories.
func modeOf(h windows.Handle, attributes uint32) (fs.FileMode, error) {
	if attributes&windows.FILE_ATTRIBUTE_REPARSE_POINT != 0 {
		const nameSurrogate = 1 << 29 // the reparse point stands for another file
		var info struct{ attributes, tag uint32 }
		err := windows.GetFileInformationByHandleEx(h, windows.FileAttributeTagInfo, (*byte)(unsafe.Pointer(&info)), uint32(unsafe.Sizeof(info)))
		if err != nil || info.tag&nameSurrogate != 0 {
			return fs.ModeSymlink | 0o777, err
		}
	}
	switch {
	case attributes&windows.FILE_ATTRIBUTE_DIRECTORY != 0:
		return fs.ModeDir | 0o755, nil
	case attributes&windows.FILE_ATTRIBUTE_READONLY != 0:
		return 0o444, nil
	}
	return 0o644, nil
}

// Further classes of NtSetInformationFile. windows.FileLinkInformation is the extended class, which older systems lack.
const (
	fileLinkInformation     = 11
	fileRenameInformationEx = 65
)

// lacksPOSIX reports whether the system or the file system has rejected a request for POSIX semantics. With them, a
// name disappears at once, and the handles that share deletion stay valid.
func lacksPOSIX(err error) bool {
	return errors.Is(err, windows.STATUS_INVALID_INFO_CLASS) || errors.Is(err, windows.STATUS_INVALID_PARAMETER) ||
		errors.Is(err, windows.STATUS_NOT_SUPPORTED) || errors.Is(err, windows.STATUS_NOT_IMPLEMENTED)
}

// setName gives an open file a name in a directory. class selects a rename or a hard link.
func setName(h, dir windows.Handle, name string, class, flags uint32) error {
	text, err := windows.UTF16FromString(name)
	if err := errors.Join(err, checkEntryName(name)); err != nil {
		return err
	}
	info := struct {
		flags uint32
		dir   windows.Handle
		bytes uint32
		name  [windows.MAX_PATH]uint16
	}{flags: flags, dir: dir, bytes: 2 * uint32(len(text)-1)}
	if copy(info.name[:], text) < len(text) {
		return windows.ERROR_FILENAME_EXCED_RANGE
	}
	return windows.NtSetInformationFile(h, &windows.IO_STATUS_BLOCK{}, (*byte)(unsafe.Pointer(&info)), uint32(unsafe.Sizeof(info)), class)
}

// renameHandle is always a single rename, so it fails for another volume.
func renameHandle(h, dir windows.Handle, name string, replace bool) error {
	if !replace {
		return translate(setName(h, dir, name, windows.FileRenameInformation, 0))
	}
	err := setName(h, dir, name, fileRenameInformationEx, windows.FILE_RENAME_REPLACE_IF_EXISTS|windows.FILE_RENAME_POSIX_SEMANTICS)
	if lacksPOSIX(err) {
		err = setName(h, dir, name, windows.FileRenameInformation, windows.FILE_RENAME_REPLACE_IF_EXISTS)
	}
	return translate(err)
}

// removeHandle removes the name of an open file when the handle is closed.
func removeHandle(h windows.Handle) error {
	flags := uint32(windows.FILE_DISPOSITION_DELETE | windows.FILE_DISPOSITION_POSIX_SEMANTICS)
	err := windows.NtSetInformationFile(h, &windows.IO_STATUS_BLOCK{},
		(*byte)(unsafe.Pointer(&flags)), 4, windows.FileDispositionInformationEx)
	if lacksPOSIX(err) {
		err = windows.NtSetInformationFile(h, &windows.IO_STATUS_BLOCK{}, new(byte(1)), 1, windows.FileDispositionInformation)
	}
	if errors.Is(err, windows.STATUS_CANNOT_DELETE) { // the file is read-only or mapped into memory
		if st, statErr := statHandle(h); statErr == nil && st.Mode&0o200 != 0 {
			return spool.ErrInUse
		}
	}
	return translate(err)
}
