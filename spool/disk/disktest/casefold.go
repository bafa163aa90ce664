package disktest

import (
	"io/fs"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// IgnoringCase returns an opener under which real directories ignore the case of names, as on ext4 with casefold. They
// store every name, and count as a local file system.
func IgnoringCase(open func(path string) (disk.Dir, error)) func(path string) (disk.Dir, error) {
	return func(path string) (disk.Dir, error) { return wrapFoldingDir(open(path)) }
}

type foldingDir struct{ disk.Dir }

func wrapFoldingDir(d disk.Dir, err error) (disk.Dir, error) {
	if err != nil {
		return nil, err
	}
	return foldingDir{d}, nil
}

func (d foldingDir) Unwrap() disk.Dir                      { return d.Dir }
func (d foldingDir) Stat(name string) (disk.Stat, error)   { return d.Dir.Stat(spelling(d, name)) }
func (d foldingDir) Remove(name string) error              { return d.Dir.Remove(spelling(d, name)) }
func (d foldingDir) Open(name string) (disk.File, error)   { return d.Dir.Open(spelling(d, name)) }
func (d foldingDir) Append(name string) (disk.File, error) { return d.Dir.Append(spelling(d, name)) }

func (d foldingDir) Create(name string, mode fs.FileMode) (disk.File, error) {
	return d.Dir.Create(spelling(d, name), mode)
}

func (d foldingDir) Sub(name string, create bool) (disk.Dir, error) {
	return wrapFoldingDir(d.Dir.Sub(spelling(d, name), create))
}

func (d foldingDir) Rename(name string, to disk.Dir, newName string) error {
	return d.Dir.Rename(spelling(d, name), to, spelling(to, newName))
}

func (d foldingDir) RenameNew(name string, to disk.Dir, newName string) error {
	return d.Dir.RenameNew(spelling(d, name), to, spelling(to, newName))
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
