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
		Short: "Show the running jobs, or with --all the stages of all pipelines",
		Long: `List this node's running jobs, oldest first. With --all, a member lists each
stage with the jobs of all members and sites; its figures are a few seconds old.
A job's results are in transit until every later stage has finished with them.

ATTEMPT includes the attempts at earlier workers. LAST OUTPUT is the last line
that the command has printed. To or from a site, it may need --send-errors.

'bucket-relay dead ls' lists the failed jobs, and
'bucket-relay queue drop CLUSTER --cancel --running' ends the running ones.`,
		Example: `  sudo bucket-relay jobs
  sudo bucket-relay jobs --all
  sudo bucket-relay jobs --timeout 10s --json`,
	}
	node := nodeFlag(cmd)
	timeout := cli.DurationFlag(cmd, "timeout", httpapi.DefaultJobsTimeout, "how long to wait for a worker, or with --all for a node")
	ofAll := cmd.Flags().Bool("all", false, "list the stages of the whole network")
	cmd.MarkFlagsMutuallyExclusive("all", "node")
	cmd.MarkFlagsMutuallyExclusive("all", "site")
	cli.NoCompletion(cmd, "timeout")
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		if *timeout <= 0 || *timeout > httpapi.MaxJobsTimeout {
			return cli.Usage(fmt.Errorf("--timeout: want a positive duration of at most %s", httpapi.MaxJobsTimeout))
		}
		if *ofAll {
			list, err := c.Node.Stages(ctx, *timeout)
			return cli.Show(c, list, err, func(w io.Writer, list httpapi.StageList) { view.PrintStages(w, list, c.CommandLine) })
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
