package queuecmd

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// NewJobs returns the command jobs.
func NewJobs() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "jobs",
		Short: "Show which jobs are running on which workers",
		Long: `List this node's running jobs, the one that has been running longest first. A
job is a file for 'work', or for 'each' in an inbox with the option 'worker' or
'processed'. The node asks the workers now, and names those that do not respond.

ATTEMPT includes the attempts at earlier workers. LAST OUTPUT is the last line
that the command has printed. Like an error text, it needs a token with the
scope admin. 'each' on a site sends it only with --send-errors, and a site gets
it only with that flag.

'bucket-relay dead ls --workers' lists the failed jobs, and
'bucket-relay queue drop CLUSTER --cancel --running' ends the running ones.`,
		Example: `  sudo bucket-relay jobs
  sudo bucket-relay jobs --timeout 10s --json`,
	}
	node := nodeFlag(cmd)
	timeout := cli.DurationFlag(cmd, "timeout", httpapi.DefaultJobsTimeout, "how long to wait for a worker")
	cli.NoCompletion(cmd, "timeout")
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		if *timeout <= 0 || *timeout > httpapi.MaxJobsTimeout {
			return cli.Usage(fmt.Errorf("--timeout: want a positive duration of at most %s", httpapi.MaxJobsTimeout))
		}
		list, err := c.Node.Jobs(ctx, *node, *timeout)
		return cli.Show(c, list, err, printJobs)
	})
}

func printJobs(w io.Writer, list httpapi.JobList) {
	view.PrintRunning(w, list.Running)
	for _, unknown := range list.Unknown {
		fmt.Fprintln(w, view.UnknownJobs(unknown))
	}
	fmt.Fprintln(w, view.JobCounts(list))
}
