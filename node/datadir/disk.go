package datadir

import (
	"io"
	"os"
)

// Disk has the steps that replace a file. Tests implement it to simulate a power cut between any two steps.
type Disk interface {
	// Create creates or truncates a file.
	Create(path string, mode os.FileMode) (PartialFile, error)
	Rename(path, newPath string) error
	Remove(path string) error
	// SyncDir makes the entries of a directory durable.
	SyncDir(path string) error
}

// PartialFile is a file that is being written under a temporary name.
type PartialFile interface {
	io.WriteCloser
	Sync() error
}
