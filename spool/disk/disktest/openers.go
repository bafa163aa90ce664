package disktest

import (
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// WithoutLeases is like disk.Open, but File.Writer always returns disk.ErrNoLease.
func WithoutLeases(path string) (disk.Dir, error) {
	d, err := disk.Open(path)
	return &leaselessDir{d}, err
}

type leaselessDir struct{ disk.Dir }

func (d *leaselessDir) Unwrap() disk.Dir { return d.Dir }

func (d *leaselessDir) Sub(name string, create bool) (disk.Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	return &leaselessDir{sub}, err
}

func (d *leaselessDir) Open(name string) (disk.File, error) {
	f, err := d.Dir.Open(name)
	return leaselessFile{f}, err
}

type leaselessFile struct{ disk.File }

func (leaselessFile) Writer() (bool, error) { return false, disk.ErrNoLease }

// WithMounts returns an opener under which subdirectories with the given name appear to be mount
// points.
func WithMounts(name string) func(path string) (disk.Dir, error) {
	return func(path string) (disk.Dir, error) {
		d, err := disk.Open(path)
		return &mountDir{d, name}, err
	}
}

type mountDir struct {
	disk.Dir
	mount string // the name of the mount points
}

func (d *mountDir) Unwrap() disk.Dir { return d.Dir }

func (d *mountDir) Sub(name string, create bool) (disk.Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	return &mountDir{sub, d.mount}, err
}

func (d *mountDir) Self() (disk.Stat, error) {
	st, err := d.Dir.Self()
	if filepath.Base(d.Path()) == d.mount {
		st.Dev++
	}
	return st, err
}
