package selftest

import (
	"fmt"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/windows"
)

func thisSystem() System {
	v := windows.RtlGetVersion()
	s := System{Name: fmt.Sprintf("Windows %d.%d, build %d", v.MajorVersion, v.MinorVersion, v.BuildNumber)}
	if windows.NewLazySystemDLL("ntdll.dll").NewProc("wine_get_version").Find() == nil {
		s.Name += ", imitated by Wine"
		s.IsWine = true
	}
	return s
}

var writers = []writer{
	{"a writer that shares nothing", sharing(0)},
	{"a writer that shares reading", sharing(windows.FILE_SHARE_READ)},
	{"a writer that shares writing", sharing(windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE)},
	{"a writer that shares deletion", sharing(windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE)},
}

func sharing(mode uint32) func(path string) (io.Closer, error) {
	return func(path string) (io.Closer, error) {
		name, err := windows.UTF16PtrFromString(path)
		if err != nil {
			return nil, err
		}
		handle, err := windows.CreateFile(name, windows.GENERIC_WRITE, mode, nil, windows.CREATE_NEW, windows.FILE_ATTRIBUTE_NORMAL, 0)
		if err != nil {
			return nil, &fs.PathError{Op: "create", Path: path, Err: err}
		}
		return os.NewFile(uintptr(handle), path), nil
	}
}
