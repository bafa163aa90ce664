//go:build !windows

package safepath

import (
	"os"
	"path/filepath"
)

func realPath(path string) (string, error) { return filepath.EvalSymlinks(path) }

func syncOpen(f *os.File) error { return f.Sync() }

// outlastReaders calls change once, because an open file can be renamed and removed on these systems.
func outlastReaders(change func() error) error { return change() }
