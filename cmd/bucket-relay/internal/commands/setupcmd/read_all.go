package setupcmd

import (
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// readAllFlag adds --read-all. The returned function yields nil unless the flag is given.
func readAllFlag(cmd *cobra.Command) func() *bool {
	on := cmd.Flags().Bool("read-all", false, "let the systemd service read files whatever their owner and mode; asks first; --read-all=false withdraws that")
	cmd.Flag("read-all").Hidden = service.IsBuiltIn
	return func() *bool {
		if !cmd.Flags().Changed("read-all") {
			return nil
		}
		return on
	}
}

func explainReadAll(err error) error {
	return cli.Usage(fmt.Errorf("--read-all: %w; nothing was changed", err))
}

// exposureOfPlan returns what the operator must confirm if a plan turns --read-all on.
func exposureOfPlan(p setup.Plan) ([]string, error) {
	gains, err := p.GainsReadAll()
	if err != nil {
		return nil, explainReadAll(err)
	}
	if !gains {
		return nil, nil
	}
	return describeExposure(p.Owner), nil
}

func describeExposure(user *userdb.User) []string {
	lines := []string{
		"With --read-all, the service can read files whatever their owner and mode.",
		"It sends only the files in its outboxes and copied directories, including the private files.",
		"An attacker who takes over the node could also read other files, such as /etc/shadow.",
	}
	if user != nil && user.Name != service.User {
		lines = append(lines, "The service runs as "+user.Name+", who can read the queued copies and make the node read any other file. To prevent that, add --user "+service.User+".")
	}
	return lines
}

// reader describes the access of a node to the files of other users.
type reader struct {
	user                *userdb.User // nil is the caller
	isService, readsAll bool
	grants              []setup.Grant // of this command
}

// noteUnreadable explains the cases in which an ACL cannot help the node to send the files of an outbox.
func noteUnreadable(w io.Writer, dir string, subdirectories bool, node reader) {
	if node.user == nil {
		return
	}
	owner := perm.OwnerOf(dir)
	grant := grantCommand(node.user.Name, dir)
	cure := grant
	if node.isService {
		cure = "sudo bucket-relay add --read-all"
	}
	switch private := setup.FirstPrivateFile(node.grants, node.user.Name, dir); {
	case node.readsAll:
	case private != "":
		fmt.Fprintf(w, "warning: %q is private. The node may now read it, but the next such file would wait until you run: %s\n", private, cure)
	case owner.UID != node.user.UID:
		fmt.Fprintf(w, "note: a private file (mode 0600) would wait in %s until you run: %s\n", dir, cure)
	}
	if owner.UID == node.user.UID {
		return
	}
	if info, err := os.Stat(dir); err == nil && info.Mode()&fs.ModeSticky != 0 {
		fmt.Fprintf(w, "warning: the sticky bit keeps the node from taking files out of %s; run: sudo chmod -t %s\n", dir, config.ShellWord(dir))
	}
	if !subdirectories {
		return
	}
	cure = grant
	if owner.UID != 0 && node.isService && node.user.Name == service.User { // otherwise the present user's files would wait instead
		cure = "sudo bucket-relay add --user " + config.ShellWord(owner.Name)
	}
	fmt.Fprintf(w, "note: a directory that is copied or moved into %s would wait until you run: %s\n", dir, cure)
}
