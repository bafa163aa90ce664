package backup

import (
	"path/filepath"
	"time"

	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/fleet"
	"github.com/bucket-relay/bucket-relay/node/sending/restored"
	"github.com/bucket-relay/bucket-relay/node/status/backupcheck"
)

// records returns the files of the data directory that describe the restore to the node: its state is in a backup, and
// no site has returned yet.
func (a Archive) records() ([]Entry, error) {
	described, err := backupcheck.Describe(a.Snapshot, nil, a.Saved)
	if err != nil {
		return nil, err
	}
	latest := Entry{Path: filepath.Join(a.DataDir, datadir.BackupFile), Kind: KindFile, Permissions: a.NodePermissions()}
	latest.content, err = backupcheck.Encode(described)
	if err != nil {
		return nil, err
	}
	sites := a.entry(filepath.Join(a.DataDir, datadir.SitesFile))
	if sites.Path == "" {
		return []Entry{latest}, nil
	}
	sites.content, err = fleet.MarkRestored(sites.content, time.Now())
	return []Entry{latest, sites}, err
}

// holdRecord returns the file that makes the node wait for the sites that the backup lacks.
func (a Archive) holdRecord(generation uint64) (Entry, error) {
	content, err := restored.NewRecord(generation, a.Saved)
	return Entry{Path: filepath.Join(a.DataDir, datadir.RestoreFile), Kind: KindFile, Permissions: a.NodePermissions(), content: content}, err
}
