package safepath

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"
)

// realPath asks Windows only about a path with a junction, which package os takes for an irregular file. For other paths,
// Windows would also replace the letter of a mapped drive.
func realPath(path string) (string, error) {
	resolved, err := filepath.EvalSymlinks(path)
	if errors.Is(err, syscall.ENOTDIR) {
		return finalPath(path)
	}
	if err != nil {
		return "", err
	}
	if info, err := os.Lstat(resolved); err == nil && info.Mode().Type() == fs.ModeIrregular {
		return finalPath(resolved)
	}
	return resolved, nil
}

func finalPath(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }() // not read
	buffer := make([]uint16, windows.MAX_LONG_PATH)
	if _, err := windows.GetFinalPathNameByHandle(windows.Handle(f.Fd()), &buffer[0], uint32(len(buffer)), 0); err != nil {
		return "", &fs.PathError{Op: "resolve", Path: path, Err: err}
	}
	final := windows.UTF16ToString(buffer)
	if share, isShare := strings.CutPrefix(final, `\\?\UNC\`); isShare {
		return filepath.Clean(`\\` + share), nil
	}
	return filepath.Clean(strings.TrimPrefix(final, `\\?\`)), nil
}

// syncOpen opens a directory again, because Windows flushes only through a handle with write access.
func syncOpen(f *os.File) error {
	if info, err := f.Stat(); err != nil || !info.IsDir() {
		return errors.Join(err, f.Sync())
	}
	if err := flushDir(f); err != nil {
		return &fs.PathError{Op: "sync", Path: f.Name(), Err: err}
	}
	return nil
}

// flushDir flushes an open directory through a second handle.
func flushDir(f *os.File) error {
	itself := windows.OBJECT_ATTRIBUTES{RootDirectory: windows.Handle(f.Fd()), ObjectName: &windows.NTUnicodeString{}}
	itself.Length = uint32(unsafe.Sizeof(itself))
	const shareAll = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
	var h windows.Handle
	err := windows.NtCreateFile(&h, windows.FILE_WRITE_DATA|windows.SYNCHRONIZE, &itself, &windows.IO_STATUS_BLOCK{}, nil, 0,
		shareAll, windows.FILE_OPEN, windows.FILE_DIRECTORY_FILE|windows.FILE_SYNCHRONOUS_IO_NONALERT, 0, 0)
	if status, ok := errors.AsType[windows.NTStatus](err); ok {
		return status.Errno()
	}
	if err != nil {
		return err
	}
	return errors.Join(windows.FlushFileBuffers(h), windows.CloseHandle(h))
}

// outlastReaders repeats a rename or removal while a reader or a virus scanner may have the file open. Windows reports
// an open target of a rename as "access denied".
func outlastReaders(change func() error) error {
	for end := time.Now().Add(ScanTime); ; time.Sleep(ScanPause) {
		err := change()
		mayBeOpen := errors.Is(err, windows.ERROR_SHARING_VIOLATION) || errors.Is(err, windows.ERROR_ACCESS_DENIED)
		if !mayBeOpen || time.Now().After(end) {
			return err
		}
	}
}
