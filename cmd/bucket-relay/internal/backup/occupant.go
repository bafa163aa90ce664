package backup

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

// waitingState lists the files of a member that has only waited for its network. They describe a node that no other node
// knows, so a restore discards them. The identity is first, so that it never stands beside restored state.
var waitingState = []string{
	datadir.IdentityFile, datadir.CollectorsFile, datadir.LedgersFile, datadir.InboxesFile, datadir.DirectoriesFile,
	datadir.SitesFile, datadir.AddressesFile, datadir.NodeNamesFile, datadir.ListedCollectorsFile, datadir.FormerCollectorsFile,
	"notified.json", // of package notify
}

// checkOccupant rejects a data directory whose node runs or has a network. It plans to discard the state of any other node.
func (p *planner) checkOccupant() {
	in := func(name string) string { return filepath.Join(p.DataDir, name) }
	if !exists(in(datadir.IdentityFile)) && !exists(in(datadir.LockFile)) {
		return
	}
	id, err := datadir.ReadIdentity(in(datadir.IdentityFile))
	isUnreadable := err != nil && !errors.Is(err, fs.ErrNotExist)
	if isUnreadable || id.NetworkID != "" || exists(in(datadir.TableFile)) || exists(in(datadir.ClientFile)) {
		p.reject("%s already holds a node; stop that node and move the directory away", p.DataDir)
		return
	}
	if err := checkUnlocked(in(datadir.LockFile)); err != nil {
		p.reject("%s: %v; stop that node", p.DataDir, err)
	}
	for _, name := range waitingState {
		if exists(in(name)) {
			p.discarded = append(p.discarded, in(name))
		}
	}
}

// checkUnlocked returns an error if a node holds the lock file. It does not create the file.
func checkUnlocked(path string) error {
	if !exists(path) {
		return nil
	}
	lock, err := datadir.Lock(path)
	if err != nil {
		return err
	}
	return datadir.Unlock(lock)
}
