//go:build !linux

package backup

import (
	"io/fs"
	"os"
)

func readPermissions(_ *os.File, info fs.FileInfo) (Permissions, error) {
	return Permissions{Mode: info.Mode() & savedModeBits}, nil
}

func (p Permissions) apply(f *os.File) error { return os.Chmod(f.Name(), p.Mode&savedModeBits) }

func isMount(string) bool { return false }
