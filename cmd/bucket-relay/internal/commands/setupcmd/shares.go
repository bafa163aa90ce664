package setupcmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// setupCommand is [cli.LocalCommand] for a command that examines the operator's directories as root. An NFS server can
// deny any of its steps.
func setupCommand(cmd *cobra.Command, run func(context.Context, *cli.Call) error) *cobra.Command {
	return cli.LocalCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		err := run(ctx, c)
		if dir := squashedDir(err); dir != "" {
			return fmt.Errorf("%w\n%s", err, squashRemedy(dir, perm.OwnerOf(dir)))
		}
		return err
	})
}

// squashedDir is [mount.SquashedDir], also for an error whose cause has no whole path.
func squashedDir(err error) string {
	if sharing, ok := errors.AsType[*setup.ShareError](err); ok {
		err = &fs.PathError{Path: sharing.Dir, Err: sharing.Err}
	}
	return mount.SquashedDir(err)
}

func squashRemedy(dir string, owner *userdb.User) string {
	cause := dir + " is on NFS, and the server treats root as a guest (root_squash).\n"
	if owner.UID == 0 {
		return cause + "On the server, create the directory, give it to the node's user, and let others read it. Then repeat the command."
	}
	return cause + fmt.Sprintf("Repeat the command with --user %s, so that the node runs as the directory's owner. Before that, do one of these:\n"+
		"  - As that user, create any missing directory, and let others read it: chmod o+rx %s\n"+
		"  - Export the share with no_root_squash.", config.ShellWord(owner.Name), config.ShellWord(dir))
}

// mountRemedy returns the remedy for a [setup.ShareError] on a file system whose permissions root cannot change, or "".
func mountRemedy(err error) string {
	if sharing, ok := errors.AsType[*setup.ShareError](err); ok {
		return mount.AccessRemedy(sharing.Dir, sharing.User)
	}
	return ""
}

// aclRemedy returns the remedy for a [setup.ShareError] on a local file system without ACLs, or "".
func aclRemedy(err error) string {
	if sharing, ok := errors.AsType[*setup.ShareError](err); ok && errors.Is(err, errors.ErrUnsupported) {
		return mount.ACLRemedy(sharing.Dir)
	}
	return ""
}

// ownerRemedy says how the node's user becomes the owner of a directory.
func ownerRemedy(sharing *setup.ShareError, node *userdb.User) string {
	if sharing.Owner.UID != 0 && sharing.Owner.UID != node.UID {
		return "run the node as the directory's owner: repeat the command with --user " + config.ShellWord(sharing.Owner.Name)
	}
	return fmt.Sprintf("run 'sudo chown %s %s', and repeat the command", config.ShellWord(node.Name), config.ShellWord(sharing.Dir))
}
