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
	return func(path string) (disk.Dir, error) { return wrapFATDir(open(path)) }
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
func (d fatDir) Stat(name string) (disk.Stat, error) { return d.Dir.Stat(spelling(d, name)) }
func (d fatDir) Remove(name string) error            { return d.Dir.Remove(spelling(d, name)) }

func (d fatDir) FileSystem() (disk.FileSystem, error) {
	return disk.FileSystem{Kind: disk.FAT, Name: "FAT"}, nil
}

func (d fatDir) Open(name string) (disk.File, error) {
	return wrapFATFile(d.Dir.Open(spelling(d, name)))
}

func (d fatDir) Append(name string) (disk.File, error) {
	return wrapFATFile(d.Dir.Append(spelling(d, name)))
}

func (d fatDir) Create(name string, mode fs.FileMode) (disk.File, error) {
	if err := checkFATName(name); err != nil {
		return nil, err
	}
	return wrapFATFile(d.Dir.Create(spelling(d, name), mode))
}

func (d fatDir) Sub(name string, create bool) (disk.Dir, error) {
	if err := checkFATName(name); create && err != nil {
		return nil, err
	}
	return wrapFATDir(d.Dir.Sub(spelling(d, name), create))
}

func (d fatDir) Rename(name string, to disk.Dir, newName string) error {
	if err := checkFATName(newName); err != nil {
		return err
	}
	return d.Dir.Rename(spelling(d, name), to, spelling(to, newName))
}

func (d fatDir) RenameNew(name string, to disk.Dir, newName string) error {
	if err := checkFATName(newName); err != nil {
		return err
	}
	return d.Dir.RenameNew(spelling(d, name), to, spelling(to, newName))
}

func checkFATName(name string) error {
	if strings.ContainsAny(name, `\:<>"|?*`) || strings.ContainsFunc(name, func(r rune) bool { return r > unicode.MaxASCII }) {
		return &fs.PathError{Op: "fat", Path: name, Err: syscall.EINVAL}
	}
	return nil
}

// spelling returns the entry that equals name in any case, or else name.
func spelling(d disk.Dir, name string) string {
	_ = disk.Each(d, func(e disk.Entry) error { // the operation reports a failed disk
		if strings.EqualFold(e.Name, name) {
			name = e.Name
		}
		return nil
	})
	return name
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
