package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

func newQueueMove() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "move QUEUE [--to COLLECTOR]",
		Short: "Hand the files of a queue to another collector",
		Long: `Hand the files of a queue to another collector, or without --to back to the rules,
which decide anew as if the files had just come. Files that other collectors get as
well go by no rule: they stay without --to.

QUEUE is the name that 'queue ls' shows, or only the collector or the cluster in it
where that is clear. --to takes

  COLLECTOR           a collector of the same cluster
  CLUSTER@COLLECTOR   one of another cluster
  CLUSTER@            whichever collector of that cluster takes them

The other collector gets all of them. In a cluster of mode all it may have some
already: it publishes those once more, under new names. If nobody lacks the files, use
'queue drop'.

Files that come while it runs stay, and so do those that are being sent at that
moment: run it again for them. A file whose answer was lost may already be at the
old collector, and is then published by both.`,
		Example: `  bucket-relay queue move json_consumer_1 --dry-run
  bucket-relay queue move json_consumer_1 --to json_consumer_2
  bucket-relay queue move cluster1@json_consumer_1 --to archive@`,
	}
	q := queueChange{verb: "move", past: "moved", act: (*httpapi.Client).MoveQueue, sure: true}
	cmd.Flags().StringVar(&q.to, "to", "", "the collector or cluster that gets them; without it the rules decide")
	completeFlag(cmd, "to", knownBy(queueTargets))
	return q.command(cmd)
}

func newQueueDrop() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "drop QUEUE [--yes]",
		Short: "Give up the files of a queue for good",
		Long: `Give up the files of a queue: the collector that they wait for never gets them. Other
collectors that wait for the same files still do. A file that is in no other queue
is removed, and there is no other copy. QUEUE is as in 'queue move'.

It says how many files that are and how old, and does it only with --yes, or when
you type the number at a terminal. 'queue move' hands them to another collector.`,
		Example: `  bucket-relay queue drop json_consumer_1 --dry-run
  bucket-relay queue drop cluster1@json_consumer_1 --yes`,
	}
	q := queueChange{verb: "drop", past: "dropped for good", act: (*httpapi.Client).DropQueue}
	cmd.Flags().BoolVar(&q.sure, "yes", false, "really do it")
	return q.command(cmd)
}

// queueChange is a command that applies one action to all files of a queue.
type queueChange struct {
	verb, past string
	act        func(*httpapi.Client, context.Context, httpapi.QueueChange) (httpapi.QueueChanged, error)
	to         string // the value of --to
	sure       bool   // no confirmation is needed
}

func (q *queueChange) command(cmd *cobra.Command) *cobra.Command {
	cmd.Args = cobra.ExactArgs(1)
	cmd.ValidArgsFunction = firstOf(knownBy(queueNames))
	outbox := outboxFlag(cmd, "the queue of this outbox; needed when several have it")
	dryRun := cmd.Flags().Bool("dry-run", false, "only say how many files it would touch")
	return nodeCommand(cmd, func(ctx context.Context, c *call) error {
		list, err := queuesOf(ctx, c.node, *outbox)
		if err != nil {
			return err
		}
		queue, err := pickQueue(list.Queues, c.args[0])
		if err != nil {
			return err
		}
		return q.run(ctx, c, queue, *dryRun)
	})
}

// run counts the files and then changes them. Files that arrive after the count are not affected.
func (q *queueChange) run(ctx context.Context, c *call, queue httpapi.Queue, dryRun bool) (err error) {
	change := httpapi.QueueChange{Spool: queue.Spool, Queue: queue.Queue, DryRun: true}
	if c.cmd.Flags().Changed("to") {
		if change.To, err = targetOf(queue, q.to); err != nil {
			return err
		}
	}
	found, err := q.act(c.node, ctx, change)
	if err != nil {
		return err
	}
	what := fmt.Sprintf("%s %s of queue %s in outbox %s", q.verb, console.Count(found.Files, "file", "files"),
		console.Printable(queue.Queue), console.Printable(queue.Spool))
	if change.To != "" {
		what += " to " + change.To
	}
	if found.Files > 0 && queue.OldestS > 0 {
		what += ", the oldest " + console.Age(console.Seconds(queue.OldestS)) + " old"
	}
	if dryRun {
		return show(c, found, nil, func(w io.Writer, found httpapi.QueueChanged) {
			fmt.Fprintf(w, "this would %s\n", what)
			if found.Left > 0 {
				fmt.Fprintf(w, "%s would stay: %s\n", console.Count(found.Left, "file", "files"), q.whyLeft())
			}
		})
	}
	if q.sure || found.Files == 0 {
		fmt.Fprintf(c.stderr, "about to %s\n", what)
	} else if err := confirm(ctx, c, found.Files, what); err != nil {
		return err
	}
	if q.sure || found.Files > 0 { // an empty queue was not confirmed, so leave it unchanged
		change.DryRun, change.Before = false, found.Time
		if found, err = q.act(c.node, ctx, change); err != nil {
			return err
		}
	}
	err = show(c, found, nil, func(w io.Writer, done httpapi.QueueChanged) {
		fmt.Fprintf(w, "%s %s\n", console.Count(done.Files, "file", "files"), q.past)
	})
	if found.Left > 0 {
		fmt.Fprintf(c.stderr, "%s stayed: %s\n", console.Count(found.Left, "file", "files"), q.whyLeft())
	}
	return failUnless(found.Left == 0, err)
}

// targetOf resolves the value of --to to a queue name.
func targetOf(from httpapi.Queue, to string) (string, error) {
	name := to
	if !strings.Contains(to, "@") {
		name = httpapi.QueueName(from.Cluster, to)
	}
	if _, _, ok := httpapi.CutQueueName(name); !ok || to == "" {
		return "", usageError{fmt.Errorf("--to %q: want a collector of cluster %s, CLUSTER@COLLECTOR or CLUSTER@", to, console.Printable(from.Cluster))}
	}
	return name, nil
}

// whyLeft explains why files stayed in their queue and what to do.
func (q *queueChange) whyLeft() string {
	if q.verb == "move" && q.to == "" {
		return "run it again for those that are being sent; those that other collectors get as well, or that the rules lead nowhere, need --to"
	}
	return "they are being sent, or the disk refused: run it again"
}

// confirm asks the user to type the number of files that will be lost. Without a terminal it returns
// an error that asks for --yes.
func confirm(ctx context.Context, c *call, files int, what string) error {
	missing := usageError{fmt.Errorf("this would %s, for good; add --yes to do it", what)}
	in, ok := c.stdin.(*os.File)
	if !ok {
		return missing
	}
	info, err := in.Stat()
	if _, seen := console.Width(c.stderr); err != nil || info.Mode()&os.ModeCharDevice == 0 || !seen {
		return missing
	}
	fmt.Fprintf(c.stderr, "This would %s, for good.\nType the number of files to do it: ", what)
	typed := make(chan string, 1)
	go func() { // the read cannot be interrupted; it ends with the process
		text, _ := bufio.NewReader(in).ReadString('\n') // EOF without input yields ""
		typed <- strings.TrimSpace(text)
	}()
	select {
	case <-ctx.Done():
		return errors.New("interrupted; nothing was done")
	case text := <-typed:
		switch text {
		case strconv.Itoa(files):
			return nil
		case "":
			fmt.Fprintln(c.stderr)
			return missing
		}
		return fmt.Errorf("%.20q is not %d; nothing was done", text, files)
	}
}
