package datadir

// Directory is what a node remembers about an outbox, inbox or archive that it has opened.
type Directory struct {
	// Mount is the mount point of the directory's file system.
	Mount string `json:"mount"`
	// HostMount is the mount point outside the service's sandbox, or empty if that is unknown.
	HostMount string `json:"host_mount,omitempty"`
	// ID is the id of the outbox or of the inbox's ledger. It is empty for an archive.
	ID string `json:"id,omitempty"`
	// Origin is zero if it is unknown, as in the records of version 0.6.0.
	Origin Origin `json:"origin,omitzero"`
}

// Origin is the stored form of a mount.Origin.
type Origin struct {
	Path       string `json:"path"`
	FileSystem string `json:"file_system"`
	Dir        string `json:"dir"`
}
