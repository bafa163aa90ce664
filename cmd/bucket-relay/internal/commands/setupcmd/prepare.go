package setupcmd

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/instance"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/node/sending"
)

// NewPrepare returns the command that bucket-relay-prepare.service and bucket-relay-rebind.service run.
func NewPrepare() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "prepare",
		Short: "Check the service's disks and shares before it starts",
		Long: `Leave unreachable directories out of the service's sandbox, find the files that
mounts hide in outboxes, and create the missing --dir of each worker. systemd
runs this command before each start.`,
		Example: `  sudo bucket-relay prepare`,
		Hidden:  true,
	}
	rebind := cmd.Flags().Bool("rebind", false, "keep running, and open the copied directories again when they are replaced")
	return cli.LocalCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		if *rebind {
			return rebindCopied(ctx)
		}
		unreachable, err := service.Local().OmitUnreachable(ctx)
		for path, cause := range unreachable {
			fmt.Fprintf(c.Stderr, "warning: the service starts without %s: %v\n", path, cause)
		}
		return errors.Join(err, instance.CreateWorkDirs(ctx), reportStrays(ctx))
	})
}

func rebindCopied(ctx context.Context) error {
	unit := service.Local().Unit(ctx, setup.ServiceConfig)
	if unit == nil {
		return nil
	}
	return unit.RebindCopied(ctx, os.Stderr)
}

// reportStrays searches underneath the mounts of the service's open and closed outboxes.
func reportStrays(ctx context.Context) error {
	sending.RemoveStrayReport()
	unit := service.Local().Unit(ctx, setup.ServiceConfig)
	if unit == nil {
		return nil
	}
	if !setup.IsTrustedFile(setup.ServiceConfig) {
		return fmt.Errorf("%s is missing or another user can edit it, so files underneath mounts are not found; give it to root with the mode 0640", setup.ServiceConfig)
	}
	cfg, err := config.LoadForStart(setup.ServiceConfig, func(string) string { return "" }, config.Overrides{})
	if err != nil {
		return err
	}
	return sending.WriteStrayReport(cfg.Uploaders, unit.Closed, unit.User)
}
