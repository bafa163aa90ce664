package setup

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// KnowsDataDir reports whether the plan determines the node's data directory. A user without a home has no default, so
// the operator gives the directory at the start.
func (p Plan) KnowsDataDir() bool {
	usesHome := p.DataDir == "" && p.DropIn == "" && p.Owner != nil && p.Owner.Name != service.User
	return !usesHome || exists(p.Owner.Home)
}

// firstDataDir returns the data directory that the node will have at its first start.
func (p Plan) firstDataDir(r Result) string {
	inherited := os.Getenv("BUCKET_RELAY_DATA_DIR") // set in the image
	switch {
	case p.DropIn != "" || p.DataDir != "":
		return r.Config.DataDir
	case inherited != "" && p.Owner == nil && !p.Starts:
		return inherited
	}
	return p.ProcessDataDir(r)
}

// writePermit lets the first member form its network, unless its data directory already holds one.
func (p Plan) writePermit(in *installer) error {
	dir := p.firstDataDir(in.result)
	id, _ := datadir.ReadIdentity(filepath.Join(dir, datadir.IdentityFile)) // the node reports an unreadable identity
	if id.NetworkID != "" || datadir.HasPermit(dir) {
		return nil
	}
	if err := in.createPermit(dir); err != nil {
		return fmt.Errorf("prepare the data directory, which --data-dir chooses: %w", err)
	}
	return nil
}

func (in *installer) createPermit(dataDir string) error {
	if err := in.makeDataDir(dataDir); err != nil {
		return err
	}
	path := filepath.Join(dataDir, datadir.PermitFile)
	uid, gid := in.owner.IDs()
	if err := safepath.ReplaceFile(path, nil, 0o640, uid, gid); err != nil {
		return err
	}
	in.undo = append(in.undo, func() error { return safepath.Remove(path) })
	return nil
}

// makeDataDir creates a default data directory. Missing parents in the home of the node's user belong to that user.
func (in *installer) makeDataDir(dir string) error {
	if parent := filepath.Dir(dir); in.owner != nil && !exists(parent) && nearestOwner(parent).UID == in.owner.UID {
		if err := in.makeDataDir(parent); err != nil {
			return err
		}
	}
	return in.makeDir(dir, 0o750, in.owner)
}
