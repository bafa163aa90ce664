package queuecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/lookup"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// NewDead returns the command dead.
func NewDead() *cobra.Command {
	return cli.ParentCommand(&cobra.Command{
		Use:   "dead",
		Short: "List, retry or remove dead letters and failed jobs",
		Long: `A dead letter is a file that cannot be delivered or processed, for example
because an inbox has rejected it. It is kept until you retry or remove it.

A failed job is kept by its sender, so run these commands there. On a member,
--stage selects the failed jobs of one stage at all senders.`,
	}, newDeadList(), newDeadRetry(), newDeadRemove())
}

// deadSelection has the flags that select dead letters and failed jobs.
type deadSelection struct {
	filter   httpapi.DeadFilter
	node     *string
	onlyJobs bool
}

func newDeadSelection(cmd *cobra.Command) *deadSelection {
	s := &deadSelection{node: nodeFlag(cmd)}
	f := cmd.Flags()
	f.StringVar(&s.filter.Spool, "outbox", "", "select files of this outbox or inbox")
	f.StringVar(&s.filter.Cluster, "cluster", "", "select files for this cluster")
	f.StringVar(&s.filter.Collector, "collector", "", "select files that this inbox rejected, by node or id")
	f.StringVar(&s.filter.Code, "code", "", "select files with this error code, such as too-large")
	f.StringVar(&s.filter.Name, "name", "", "select files whose names match this pattern, such as '*.json', or '*/*.json' in subdirectories")
	f.StringVar(&s.filter.Stage, "stage", "", "select the jobs that have failed at this stage, at all their senders")
	f.BoolVar(&s.onlyJobs, "workers", false, "select only failed jobs")
	cli.CompleteFlag(cmd, "cluster", cli.CompleteFromNode(lookup.CompleteClusters))
	cli.CompleteFlag(cmd, "stage", cli.CompleteFromNode(lookup.CompleteClusters))
	cli.CompleteFlag(cmd, "collector", cli.CompleteFromNode(lookup.CompleteCollectors))
	cli.NoCompletion(cmd, "outbox", "code", "name")
	return s
}

// isFiltered reports whether any filter flag is set.
func (s *deadSelection) isFiltered() bool {
	f := s.filter
	return cmp.Or(f.Spool, f.Cluster, f.Collector, f.Stage, f.Code, f.Name) != ""
}

// isOfAllSenders reports whether the selection spans the network.
func (s *deadSelection) isOfAllSenders() bool { return s.filter.Stage != "" && *s.node == "" }

// complete checks the flags, and replaces the names of collectors with ids.
func (s *deadSelection) complete(ctx context.Context, c *cli.Call) error {
	f := &s.filter
	if c.Cmd.Flag("stage").Changed && f.Stage == "" { // an unset variable in a script would select too much
		return cli.Usage(errors.New("--stage is empty"))
	}
	s.onlyJobs = s.onlyJobs || f.Stage != ""
	if _, err := path.Match(f.Name, ""); err != nil {
		return cli.Usage(fmt.Errorf("--name %q: %w", f.Name, err))
	}
	if cluster, _ := httpapi.CutCollectorArgument(f.Spool); cluster != "" { // a single word is the name of an outbox
		inbox, _ := lookup.FindCollector(ctx, c.Node.At(*s.node), f.Spool) // an ambiguous name may name an outbox
		f.Spool = cmp.Or(inbox.ID, f.Spool)
	}
	if f.Collector == "" {
		return nil
	}
	found, err := lookup.FindCollector(ctx, c.Node.At(*s.node), httpapi.InCluster(f.Cluster, f.Collector))
	if found.Cluster != "" {
		f.Collector = found.ID
	}
	return err
}

// atEachNode calls do for the selected node, or for each node that keeps failed jobs of the selected stage. It then continues
// after a failure, which it prints, and returns whether it has covered all nodes.
func (s *deadSelection) atEachNode(ctx context.Context, c *cli.Call, do func(node string) error) (isComplete bool, _ error) {
	if !s.isOfAllSenders() {
		return true, do(*s.node)
	}
	list, err := c.Node.Stages(ctx, httpapi.DefaultJobsTimeout)
	if err != nil {
		return false, err
	}
	for _, stage := range list.Stages {
		if stage.Name != s.filter.Stage {
			continue
		}
		isComplete = true
		for _, sender := range stage.FailedFrom {
			if err := do(sender.Node); err != nil {
				fmt.Fprintln(c.Stderr, console.Printable(fmt.Sprintf("%s keeps %s: %v", sender.Node,
					console.Count(sender.Jobs, "failed job", "failed jobs"), err)))
				isComplete = false
			}
		}
		for _, gap := range list.Gaps {
			if gap.MayHideFailures {
				fmt.Fprintln(c.Stderr, console.Printable(gap.Node+" may have further failed jobs, because it "+gap.Reason))
				isComplete = false
			}
		}
		return isComplete, nil
	}
	return false, fmt.Errorf("there is no stage %q; %s lists the stages", s.filter.Stage, c.Suggest("jobs", "--all"))
}
