package setupcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// NewInit returns the command init.
func NewInit() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "init [NAME]",
		Short: "Configure this machine as the first member of a new network",
		Long: `Create a network key and configure this machine as the first member of a new
network. The node's name defaults to the host name. Run the command on only one
machine. Add the others with 'bucket-relay invite' and 'bucket-relay join'.

The node listens on every interface. Other machines reach it by its host name,
unless you give --advertise.

The node forms its network once, in the data directory that the command
prepares. With any other empty data directory, it waits for that network.

` + optionsHelp() + `

` + directoriesHelp + `

Nothing is changed if the machine already has a configuration or a network key.
A configuration that has only comments, as the package installs it, is kept
below the new settings. If you repeat the same command with --start, it keeps
the network key and starts the node.

With --force, the command creates a new network. The next start moves the state
of the previous network to previous/ in the data directory, and deletes nothing.`,
		Example: `  sudo bucket-relay init --collect files=/srv/B --start
  sudo bucket-relay init --collect sales=/srv/sales,by-sender --start
  sudo bucket-relay init hub1 --advertise hub1.example.com --collect tracking`,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	spools := addSpoolFlags(cmd).addCopyFlags(cmd)
	machine := machineFlags(cmd)
	return setupCommand(cmd, func(ctx context.Context, c *cli.Call) (err error) {
		inv := setup.Invitation{Keys: keyring.NewKey(time.Now()).Secret()}
		if len(c.Args) > 0 {
			inv.Name = c.Args[0]
		} else if inv.Name, err = os.Hostname(); err != nil {
			return cli.Usage(fmt.Errorf("give the node a name, because the host name is unknown: %w", err))
		}
		if err := spools.addTo(&inv, setup.LocalDir); err != nil {
			return err
		}
		if err := spools.planCopies(machine, &inv); err != nil {
			return err
		}
		machine.choices.Local, machine.choices.Off = spools.options, spools.off
		plan, err := machine.plan(ctx, inv, false)
		if err != nil {
			return err
		}
		plan.FormsOnce = plan.KnowsDataDir() // a node that cannot find its permit would never form the network
		if machine.start && !machine.force { // without --start, scripts may rely on a second run failing
			plan = plan.WithExistingKey()
		}
		if err := plan.Check(); errors.Is(err, setup.ErrExists) && plan.LacksSettings() {
			return fmt.Errorf("%w; nothing was changed\nAn earlier installation has left that file. To start again, repeat the command with --force, which deletes nothing.\n"+
				"Each other machine then needs a new invitation. To keep those machines connected instead, restore %s", err, plan.ConfigFile)
		} else if errors.Is(err, setup.ErrExists) {
			return fmt.Errorf("%w; nothing was changed\nThis machine is already configured. To add or change a directory, use %s.\n"+
				"--force creates a new network key, which existing members and sites do not accept; it keeps backups, and sets the state of this network aside", err, c.Suggest("add"))
		}
		if err := checkMachine(plan); err != nil {
			return err
		}
		if err := machine.confirmDirectories(ctx, c, plan, nil); err != nil {
			return err
		}
		if err := spools.chooseForPlan(ctx, c, &plan, machine.yes || machine.dryRun); err != nil {
			return err
		}
		return machine.apply(ctx, c, plan)
	})
}
