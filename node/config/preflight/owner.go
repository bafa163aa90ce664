package preflight

import (
	"os"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// LastUser returns the user that last started the node, or nil if that is unknown. Every start rewrites the identity
// file, so that user owns it.
func LastUser(c config.Config) *userdb.User {
	identity, err := os.Lstat(filepath.Join(c.DataDir, datadir.IdentityFile))
	if err != nil {
		return nil
	}
	return perm.Owner(identity)
}

// OtherUserRemedy returns the remedy for the owner of the data directory after another user, usually root, has run the
// node. It returns "" if no other user has, or if uid is not that owner.
func OtherUserRemedy(c config.Config, uid int) string {
	owner := perm.OwnerOf(c.DataDir)
	last := LastUser(c)
	if last == nil || owner.UID != uid || last.UID == uid {
		return ""
	}
	return "the node last ran as " + last.Name + "; stop that process if it still runs, and then run: " + ChownCommand(c, owner.Name)
}

// ChownCommand returns the shell command that gives the node's own files to a user.
func ChownCommand(c config.Config, user string) string {
	var spools []string
	for _, u := range c.Uploaders {
		spools = append(spools, u.ListedSpool())
	}
	for _, col := range c.Collectors {
		spools = append(spools, col.Spool)
	}
	command := "sudo chown -R " + config.ShellWord(user) + " " + config.ShellWord(c.DataDir)
	for _, dir := range spools {
		if dir != "" {
			command += " " + config.ShellWord(filepath.Join(dir, ".relay"))
		}
	}
	return command
}
