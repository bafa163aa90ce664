//go:build !linux

package disk

import (
	"cmp"
	"path/filepath"
)

// statEntry is Dir.Stat for a path.
func statEntry(path string) (Stat, error) {
	dir, name := filepath.Split(path)
	parent, err := Open(cmp.Or(dir, "."))
	if err != nil {
		return Stat{}, err
	}
	defer func() { _ = parent.Close() }() // only searched
	if name == "" {
		return parent.Self()
	}
	return parent.Stat(name)
}
