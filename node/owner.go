package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
)

// explainOtherOwner adds a remedy to a denied start if another user, usually root, has run the node in this user's data
// directory. Every start rewrites the identity file, so its owner is the user of the last start.
func explainOtherOwner(err error, cfg config.Config) error {
	if !errors.Is(err, fs.ErrPermission) {
		return err
	}
	identity, statErr := os.Lstat(filepath.Join(cfg.DataDir, datadir.IdentityFile))
	own, last := perm.OwnerOf(cfg.DataDir), perm.Owner(identity)
	if statErr != nil || own.UID != os.Geteuid() || last.UID == own.UID {
		return err
	}
	var spools []string
	for _, u := range cfg.Uploaders {
		spools = append(spools, u.ListedSpool())
	}
	for _, c := range cfg.Collectors {
		spools = append(spools, c.Spool)
	}
	paths := config.ShellWord(cfg.DataDir)
	for _, dir := range spools {
		if dir != "" {
			paths += " " + config.ShellWord(filepath.Join(dir, ".relay"))
		}
	}
	return fmt.Errorf("%w; the node has last run as %s; stop that process if it still runs, and then run: sudo chown -R %s %s",
		err, last.Name, config.ShellWord(own.Name), paths)
}
