// Package selftestcmd has the command selftest. Package selftest performs the checks.
package selftestcmd

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/selftest"
)

const help = `Check whether this machine and its file system behave as a node needs, and print
a report. Run it on a Windows site, because Windows support is a preview, tested
only under Wine. The exit code is 1 if a check has failed. On a share, the check
file-system always fails, because no inbox can be there.

Choose a DIR on the disk of your outboxes and inboxes, but outside them. The
default is the temporary directory. The command leaves nothing behind, and can
run beside the node.`

// NewSelftest returns the command selftest.
func NewSelftest(version string) *cobra.Command {
	return cli.LocalCommand(&cobra.Command{
		Use:   "selftest [DIR]",
		Short: "Check whether this machine behaves as a node needs",
		Long:  help,
		Example: `  bucket-relay selftest
  sudo bucket-relay selftest /srv --json`,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: cli.FirstArgOnly(cli.Directories),
	}, func(ctx context.Context, c *cli.Call) error {
		cfg := selftest.DefaultConfig(version)
		if len(c.Args) > 0 {
			cfg.Dir = c.Args[0]
		}
		report, err := selftest.Run(ctx, cfg)
		if len(report.Checks) == 0 {
			return err
		}
		return cli.FailUnless(report.OK, cmp.Or(cli.Show(c, report, nil, selftest.Print), err))
	})
}
