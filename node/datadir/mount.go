package datadir

import "path/filepath"

// Directory is what a node remembers about an outbox, inbox or archive that it has opened.
type Directory struct {
	// Mount is the mount point of the directory's file system.
	Mount string `json:"mount"`
	// HostMount is the mount point outside the service's sandbox, or empty if that is unknown.
	HostMount string `json:"host_mount,omitempty"`
	// ID is the id of the outbox or of the inbox's ledger. It is empty for an archive.
	ID string `json:"id,omitempty"`
}

// MountOf returns the mount point of the file system that holds path, with symbolic links resolved.
// It does not detect a bind mount within one file system.
func MountOf(path string) (string, error) {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return "", err
	}
	for ; filepath.Dir(path) != path; path = filepath.Dir(path) {
		if same, err := sameDevice(path, filepath.Dir(path)); err != nil || !same {
			return path, err
		}
	}
	return path, nil
}
