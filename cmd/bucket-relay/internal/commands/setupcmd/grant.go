package setupcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// NewGrant returns the command grant.
func NewGrant() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "grant USER DIRECTORY...",
		Short: "Let a user add, read and remove files in an outbox or inbox",
		Long: `Let USER add, read and remove files in each DIRECTORY, including its existing
files and subdirectories. The command adds entries to access control lists
(ACLs), and changes no owner or group. It needs no restart or new login.

Name yourself to use a directory of the node, or bucket-relay to let the node use
a directory of yours. A private file that appears later is not covered;
'bucket-relay add --read-all' lets the service read such files.`,
		Example: `  sudo bucket-relay grant www-data /srv/B
  sudo bucket-relay grant bucket-relay /srv/A
  sudo bucket-relay grant --remove www-data /srv/B`,
		Args: cobra.MinimumNArgs(2),
	}
	remove := cmd.Flags().Bool("remove", false, "withdraw the access instead")
	return setupCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		user, err := userdb.Lookup(c.Args[0])
		if err != nil {
			return cli.Usage(err)
		}
		dirs := make([]string, len(c.Args)-1)
		for i, arg := range c.Args[1:] {
			dirs[i], err = setup.LocalDir(arg)
			if err != nil {
				return cli.Usage(err)
			}
		}
		if *remove {
			return removeGrant(ctx, c, user, dirs)
		}
		grants, err := setup.Share(user, dirs...)
		remedy := mountRemedy(err)
		switch {
		case remedy != "":
			return fmt.Errorf("%s; nothing was changed\nInstead, %s", err.Error(), remedy) // no further remedy applies
		case errors.Is(err, fs.ErrPermission) && !service.IsAdmin():
			return fmt.Errorf("%w; nothing was changed\nRun the command with sudo:\n  %s", err, grantCommand(user.Name, dirs...))
		case aclRemedy(err) != "":
			return fmt.Errorf("%w; nothing was changed\nBefore you repeat the command, %s.\nWithout ACLs, run the node as the user who works in the directory", err, aclRemedy(err))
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

func removeGrant(ctx context.Context, c *cli.Call, user *userdb.User, dirs []string) error {
	grants, err := setup.Unshare(user, dirs...)
	if err != nil {
		return explainChange(err, nil)
	}
	for _, dir := range dirs {
		if perm.OwnerOf(dir).UID == user.UID {
			fmt.Fprintf(c.Stderr, "warning: %s owns %s, and so can still use it\n", user.Name, console.Printable(dir))
		}
	}
	if len(grants) > 0 {
		warnOfServiceUser(c.Stderr, service.Local().Unit(ctx, setup.ServiceConfig), user, dirs)
	}
	return cli.Show(c, granted{append([]setup.Grant{}, grants...)}, nil, func(w io.Writer, g granted) {
		printGrants(w, g.Grants)
		if len(g.Grants) == 0 {
			fmt.Fprintf(w, "%s has no granted access\n", user.Name)
		}
	})
}

// warnOfServiceUser warns if the user who has lost access runs the service. unit may be nil.
func warnOfServiceUser(w io.Writer, unit *service.Unit, user *userdb.User, dirs []string) {
	if unit != nil && (unit.User == user.Name || unit.User == fmt.Sprint(user.UID)) {
		fmt.Fprintf(w, "warning: the service runs as %s; if it still needs this access, run: %s\n", user.Name, grantCommand(user.Name, dirs...))
	}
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
