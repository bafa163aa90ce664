package setupcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/setup"
	"github.com/bucket-relay/bucket-relay/node/config"
)

// NewGrant returns the command grant.
func NewGrant() *cobra.Command {
	return cli.LocalCommand(&cobra.Command{
		Use:   "grant USER DIRECTORY...",
		Short: "Let a user add, read and remove files in an outbox or inbox",
		Long: `Let USER add, read and remove files in each DIRECTORY, including its existing
files and subdirectories. The directory's owner can use the files that USER
creates. No other user gains access, and no owner or group is changed. In an
outbox, USER may also list the queued files and run 'bucket-relay fetch'.

Name the node's user, bucket-relay, to let the node use a directory of yours.
Name yourself to use a directory that belongs to the node. USER is a name, also
from LDAP, SSSD or Active Directory, or a numeric id.

Root follows a symbolic link only if root or the target's owner owns the link.

The command adds entries to POSIX access control lists (ACLs) and prints each
change. It takes effect at once, without a restart or a new login. The node
sends a file that was unreadable after its next scan, by default within 10 s.`,
		Example: `  sudo bucket-relay grant alice /srv/relay/in/orders
  sudo bucket-relay grant bucket-relay /srv/scans`,
		Args: cobra.MinimumNArgs(2),
	}, func(_ context.Context, c *cli.Call) error {
		user, err := setup.LookupUser(c.Args[0])
		if err != nil {
			return cli.Usage(err)
		}
		dirs := make([]string, len(c.Args)-1)
		for i, arg := range c.Args[1:] {
			if dirs[i], err = setup.LocalDir(arg); err != nil {
				return cli.Usage(err)
			}
		}
		grants, err := setup.Share(user, dirs...)
		switch {
		case errors.Is(err, fs.ErrPermission):
			return fmt.Errorf("%w; nothing was changed\nRun the command with sudo:\n  %s", err, grantCommand(user.Name, dirs...))
		case errors.Is(err, errors.ErrUnsupported):
			return fmt.Errorf("%w; nothing was changed\nThe file system has no POSIX ACLs. Run the node as the user who works in the directory", err)
		}
		return cli.Show(c, granted{append([]setup.Grant{}, grants...)}, err, func(w io.Writer, g granted) {
			printGrants(w, g.Grants)
			if len(g.Grants) == 0 {
				fmt.Fprintf(w, "%s already has access\n", user.Name)
			}
		})
	})
}

// grantCommand returns the command line that gives a user access to directories.
func grantCommand(user string, dirs ...string) string {
	command := "sudo bucket-relay grant " + config.ShellWord(user)
	for _, dir := range dirs {
		command += " " + config.ShellWord(dir)
	}
	return command
}

// granted is the JSON output of grant.
type granted struct {
	Grants []setup.Grant `json:"grants"`
}

func printGrants(w io.Writer, grants []setup.Grant) {
	for _, g := range grants {
		fmt.Fprintf(w, "access   %s: %s %s\n", console.Printable(g.Path), g.User, g.Effect)
	}
}
