// Package selftestcmd has the command selftest. Package selftest performs the checks.
package selftestcmd

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/selftest"
)

const help = `Check whether this machine behaves as a node needs, and print one report. Run it
on a Windows site, because Windows support is a preview, tested only under Wine.

The checks cover the file system, the flush of a directory, the detection of
writers, the replacement of open and read-only files, difficult names, long
paths, the privacy of the service's token, and the service. They also move, copy
and archive one file. Each check passes, fails, or is skipped with a reason.

The report then says which roles work on the file system: outbox, copied
directory, archive, inbox and each --out. It ends with the tests that only a
person can do. The exit code is 1 if a check has failed. On a share, the check
file-system always fails, because no inbox can be there.

Choose a DIR on the disk of your outboxes and inboxes, but outside them. The
default is the temporary directory. The command works in a new directory in DIR,
and removes it. For a share or FAT, it also uses the temporary directory. It
changes nothing else, and can run beside the node. Only an administrator can
check the token.`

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
