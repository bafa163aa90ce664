package queuecmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

func newDeadList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List dead letters and failed jobs",
		Long: `List a node's dead letters and failed jobs with their ids and reasons. A file has
one row for each inbox at which it has failed.

Below a failed job are the last lines that its command has printed. If they are
missing, see the worker's log, or give --send-errors to 'each' or 'work'.`,
		Example: `  sudo bucket-relay dead ls
  sudo bucket-relay dead ls --site a
  sudo bucket-relay dead ls --cluster files --name '*.txt'`,
	}
	s := newDeadSelection(cmd)
	wide := cli.WideFlag(cmd)
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		if err := s.complete(ctx, c); err != nil {
			return err
		}
		ctx = httpapi.WithResolvedIDs(ctx)
		list := deadList{Dead: []deadRow{}}
		isComplete, err := s.atEachNode(ctx, c, func(node string) error { return list.addNode(ctx, c.Node, s, node) })
		return cli.FailUnless(isComplete, cli.Show(c, list, err, func(w io.Writer, list deadList) {
			asked := console.Printable(askedNode(ctx, c.Node, *s.node))
			list.print(w, *wide)
			if len(list.Dead) == 0 && !list.More {
				fmt.Fprintln(w, s.noneText(asked))
			}
			if _, isTerminal := console.Width(c.Stderr); isTerminal && !s.isOfAllSenders() { // cron would mail the note
				fmt.Fprintf(c.Stderr, "only node %s was asked; to ask another, use --node or --site; %s counts the failed jobs of all nodes\n",
					asked, c.Suggest("jobs", "--all"))
			}
			if list.countFiles() < len(list.Dead) {
				fmt.Fprintln(c.Stderr, "rows with the same id are one file that failed at several inboxes")
			}
			if list.More {
				fmt.Fprintln(c.Stderr, "the list is incomplete: there are more dead letters than the node can list")
			}
		}))
	})
}

// noneText says that a node has nothing of the selection.
func (s *deadSelection) noneText(node string) string {
	switch {
	case s.onlyJobs && s.isFiltered():
		return "no failed files match the filter flags"
	case s.onlyJobs:
		return "no files of node " + node + " are known to have failed at workers"
	case s.isFiltered():
		return "no dead letters match the filter flags"
	}
	return "there are no dead letters on node " + node
}

// askedNode returns the name of the node that a command has asked, given the value of --node or --site.
func askedNode(ctx context.Context, c *httpapi.Client, chosen string) string {
	if chosen != "" {
		return chosen
	}
	status, _ := c.Status(ctx) // the address names the node too
	return cmp.Or(status.Name, c.Addr())
}

// deadList combines all pages of GET /v1/dead and GET /v1/failed.
type deadList struct {
	Dead  []deadRow `json:"dead"`
	Total int       `json:"total"`
	More  bool      `json:"more"` // there are more than the node can list
}

// deadRow is a dead letter or a failed job.
type deadRow struct {
	httpapi.DeadFile
	IsJob  bool   `json:"job,omitempty"`
	Sender string `json:"sender,omitempty"` // set in a list of all senders
}

// deadLister returns one page of dead letters or of failed jobs.
type deadLister func(c *httpapi.Client, ctx context.Context, f httpapi.DeadFilter, after string, limit int) (httpapi.DeadList, error)

func listerOf(isJob bool) deadLister {
	if isJob {
		return (*httpapi.Client).ListFailed
	}
	return (*httpapi.Client).ListDead
}

// addNode adds the selected dead letters of a node, and then its failed jobs.
func (l *deadList) addNode(ctx context.Context, c *httpapi.Client, s *deadSelection, node string) error {
	row := deadRow{IsJob: s.onlyJobs}
	if s.isOfAllSenders() {
		row.Sender = node
	}
	jobs, err := l.add(ctx, c.At(node), s.filter, row)
	if err != nil || row.IsJob || jobs == 0 {
		return err
	}
	row.IsJob = true
	_, err = l.add(ctx, c.At(node), s.filter, row)
	return err
}

// add adds all pages of one kind, as copies of row. It returns the node's [httpapi.DeadList.AtWorkers].
func (l *deadList) add(ctx context.Context, c *httpapi.Client, filter httpapi.DeadFilter, row deadRow) (jobs int, _ error) {
	for after := ""; ; {
		page, err := listerOf(row.IsJob)(c, ctx, filter, after, httpapi.MaxDeadPage)
		if err != nil {
			return 0, err
		}
		for _, row.DeadFile = range page.Dead {
			l.Dead = append(l.Dead, row)
		}
		l.Total += page.Total // only the first page has a total
		if after = page.Next; after == "" {
			l.More = l.More || page.More
			return page.AtWorkers, nil
		}
	}
}

// countFiles counts the files. A file has one row for each collector at which it failed, and they share its id.
func (l *deadList) countFiles() int {
	ids := map[string]bool{}
	for _, d := range l.Dead {
		ids[d.ID] = true
	}
	return len(ids)
}

// print prints a table for the dead letters, and one for the failed jobs of each sender.
func (l *deadList) print(w io.Writer, wide bool) {
	for rest := l.Dead; len(rest) > 0; {
		first := rest[0]
		if len(rest) < len(l.Dead) {
			fmt.Fprintln(w)
		}
		var files []httpapi.DeadFile
		for ; len(rest) > 0 && rest[0].IsJob == first.IsJob && rest[0].Sender == first.Sender; rest = rest[1:] {
			files = append(files, rest[0].DeadFile)
		}
		if first.Sender != "" {
			fmt.Fprintf(w, "failed jobs of %s:\n", console.Printable(first.Sender))
		}
		if first.IsJob {
			view.PrintFailed(w, files, wide)
		} else {
			printDead(w, files, wide)
		}
	}
}

func printDead(w io.Writer, files []httpapi.DeadFile, wide bool) {
	t := console.NewTable("ID", "NAME", console.Right+"SIZE", console.Right+"AGE", "OUTBOX/INBOX", "WHY")
	for _, d := range files {
		where := view.WithID(d.CollectorName, d.Spool, wide)
		reason := d.Reason
		if d.Collector != "" {
			where = d.Spool
			reason = view.WithID(d.CollectorName, d.Collector, wide) + ": " + reason
		}
		t.Add(d.ID, d.Name, console.Bytes(d.Size), console.Age(time.Since(d.At)), where, reason)
	}
	t.Print(w)
}
