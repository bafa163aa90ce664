package disktest

import (
	"io/fs"
	"strings"
	"syscall"
	"unicode"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// OnFAT returns an opener under which real directories behave as on a Linux mount of FAT32 with the character set ASCII.
// Names ignore case, a name that the mount cannot store fails with EINVAL, and there are no links and no tags.
func OnFAT(open func(path string) (disk.Dir, error)) func(path string) (disk.Dir, error) {
	return func(path string) (disk.Dir, error) { return wrapFATDir(wrapFoldingDir(open(path))) }
}

type fatDir struct{ disk.Dir }

func wrapFATDir(d disk.Dir, err error) (disk.Dir, error) {
	if err != nil {
		return nil, err
	}
	return fatDir{d}, nil
}

func (d fatDir) Unwrap() disk.Dir                    { return d.Dir }
func (d fatDir) Link(string, disk.Dir, string) error { return syscall.EPERM }
func (d fatDir) Symlink(string, string) error        { return syscall.EPERM }

func (d fatDir) FileSystem() (disk.FileSystem, error) {
	return disk.FileSystem{Kind: disk.FAT, Name: "FAT"}, nil
}

func (d fatDir) Open(name string) (disk.File, error) {
	return wrapFATFile(d.Dir.Open(name))
}

func (d fatDir) Append(name string) (disk.File, error) {
	return wrapFATFile(d.Dir.Append(name))
}

func (d fatDir) Create(name string, mode fs.FileMode) (disk.File, error) {
	if err := checkFATName(name); err != nil {
		return nil, err
	}
	return wrapFATFile(d.Dir.Create(name, mode))
}

func (d fatDir) Sub(name string, create bool) (disk.Dir, error) {
	if err := checkFATName(name); create && err != nil {
		return nil, err
	}
	return wrapFATDir(d.Dir.Sub(name, create))
}

func (d fatDir) Rename(name string, to disk.Dir, newName string) error {
	if err := checkFATName(newName); err != nil {
		return err
	}
	return d.Dir.Rename(name, to, newName)
}

func (d fatDir) RenameNew(name string, to disk.Dir, newName string) error {
	if err := checkFATName(newName); err != nil {
		return err
	}
	return d.Dir.RenameNew(name, to, newName)
}

func checkFATName(name string) error {
	if strings.ContainsAny(name, `\:<>"|?*`) || strings.ContainsFunc(name, func(r rune) bool { return r > unicode.MaxASCII }) {
		return &fs.PathError{Op: "fat", Path: name, Err: syscall.EINVAL}
	}
	return nil
}

type fatFile struct{ disk.File }

func wrapFATFile(f disk.File, err error) (disk.File, error) {
	if err != nil {
		return nil, err
	}
	return fatFile{f}, nil
}

func (fatFile) SetTag(string) error { return nil }
func (fatFile) Tag() string         { return "" }
