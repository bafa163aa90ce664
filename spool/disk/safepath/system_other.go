//go:build !windows

package safepath

import "os"

func syncOpen(f *os.File) error { return f.Sync() }

// outlastReaders calls change once, because an open file can be renamed and removed on these systems.
func outlastReaders(change func() error) error { return change() }
