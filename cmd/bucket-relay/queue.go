package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node"
)

func newQueue() *cobra.Command {
	return parentCommand(&cobra.Command{
		Use:   "queue",
		Short: "List, move or drop the files that wait for a collector",
		Long: `An outbox keeps a queue for each collector that files wait for, a directory in
its .relay/queues/:

  cluster1@json_consumer_1   what that collector gets as one of the cluster
  cluster1@                  what any collector of the cluster may take

A queue outlives its collector, which gets the files when it returns under its id.
When it is gone for good, somebody has to decide: 'queue move' hands them to
another one, 'queue drop' gives them up.`,
	}, newQueueList(), newQueueMove(), newQueueDrop(), newQueueUnpack())
}

func newQueueList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List the queues, and what is wrong with them",
		Long: `List the queues of a node's outboxes. Those that are stuck come first, with the
reason and what to do: they do not go on until somebody acts. One that is waiting
goes on by itself.`,
		Example: `  bucket-relay queue ls
  bucket-relay queue ls --json | jq '.queues[] | select(.status == "stuck") | .queue'`,
	}
	outbox := outboxFlag(cmd, "only of this outbox")
	return nodeCommand(cmd, func(ctx context.Context, c *call) error {
		list, err := queuesOf(ctx, c.node, *outbox)
		return show(c, list, err, printQueues)
	})
}

func outboxFlag(cmd *cobra.Command, usage string) *string {
	outbox := cmd.Flags().String("outbox", "", usage)
	noCompletion(cmd, "outbox")
	return outbox
}

// queuesOf returns the queues of one outbox, or of all for an empty name.
func queuesOf(ctx context.Context, c *httpapi.Client, outbox string) (httpapi.QueueList, error) {
	list, err := c.Queues(ctx)
	if errors.Is(err, httpapi.ErrNotFound) {
		return list, errors.New("this node is of an older version, which keeps no queues; 'bucket-relay spools' shows what waits for whom")
	}
	list.Queues = slices.DeleteFunc(list.Queues, func(q httpapi.Queue) bool { return outbox != "" && q.Spool != outbox })
	return list, err
}

func printQueues(w io.Writer, list httpapi.QueueList) {
	queues := list.Queues
	urgency := []string{httpapi.StatusOK, httpapi.StatusWaiting, httpapi.StatusStuck}
	slices.SortStableFunc(queues, func(a, b httpapi.Queue) int {
		return cmp.Or(
			cmp.Compare(slices.Index(urgency, b.Status), slices.Index(urgency, a.Status)),
			httpapi.CompareNames(a.Spool, b.Spool), httpapi.CompareNames(a.Queue, b.Queue))
	})
	t := console.NewTable("QUEUE", "OUTBOX", console.Right+"FILES", console.Right+"OLDEST", "STATE")
	for _, q := range queues {
		files, state := strconv.Itoa(q.Files), q.Status
		if q.AtLeast {
			files += "+"
		}
		if q.Since != nil {
			state += " for " + console.Age(time.Since(*q.Since))
		}
		if q.Reason != "" {
			state += ": " + q.Reason
		}
		t.Add(q.Queue, q.Spool, files, oldest(q.Files, q.OldestS), state)
		if q.Remedy != "" {
			t.Add("", "", "", "", "remedy: "+q.Remedy)
		}
	}
	printOr(w, t, "there are no queues: no files wait for a collector")
}

// pickQueue finds a queue by its full name, its collector or its cluster.
func pickQueue(queues []httpapi.Queue, name string) (httpapi.Queue, error) {
	var found []httpapi.Queue
	var names []string
	for _, q := range queues {
		if name == "" || q.Queue != name && q.Collector != name && q.Cluster != name {
			continue
		}
		found = append(found, q)
		if !slices.Contains(names, q.Queue) {
			names = append(names, q.Queue)
		}
	}
	switch {
	case len(found) == 0:
		return httpapi.Queue{}, fmt.Errorf("there is no queue %q; 'bucket-relay queue ls' lists them", name)
	case len(names) > 1:
		return httpapi.Queue{}, usageError{fmt.Errorf("%q may be any of %d queues, such as %s and %s: write the whole name",
			name, len(names), console.Printable(names[0]), console.Printable(names[1]))}
	case len(found) > 1:
		return httpapi.Queue{}, usageError{fmt.Errorf("%d outboxes have a queue %s: name one with --outbox, e.g. --outbox %s",
			len(found), console.Printable(names[0]), console.Printable(found[0].Spool))}
	}
	return found[0], nil
}

// queueNames completes the names of queues.
func queueNames(ctx context.Context, c *httpapi.Client) ([]string, error) {
	list, err := c.Queues(ctx)
	var found []string
	for _, q := range list.Queues {
		found = append(found, cobra.CompletionWithDesc(q.Queue, console.Count(q.Files, "file", "files")+" of outbox "+console.Printable(q.Spool)))
	}
	return found, err
}

// queueTargets completes the destinations of 'queue move'.
func queueTargets(ctx context.Context, c *httpapi.Client) ([]string, error) {
	table, err := c.Clusters(ctx, 0, 0)
	var found []string
	for name, cluster := range table.Clusters {
		found = append(found, cobra.CompletionWithDesc(httpapi.QueueName(name, ""), "any collector of cluster "+name))
		for _, m := range cluster.Collectors {
			found = append(found, cobra.CompletionWithDesc(httpapi.QueueName(name, m.ID), "collector "+m.ID))
		}
	}
	return found, err
}

func newQueueUnpack() *cobra.Command {
	return localCommand(&cobra.Command{
		Use:   "unpack DIRECTORY",
		Short: "Put waiting files back into an outbox, to go on without this version",
		Long: `Put all files that wait in the queues of an outbox back into its directory, under
their names. You need it before an older version of bucket-relay, or another
tool, takes over the outbox: those do not know the queues. A restart does not
need it.

Stop the node first; the command asks no node, and refuses while one has the outbox
open. When it was cut short, run it again.

Whoever sends the files then sends them to every collector. Those that have a file
already get it twice, and the command says how many such files there are. When a newer
file has the name, the older one gets a number: a.json becomes a~2.json. Files that
were set aside stay so, in the form that the older version knows. An outbox with
'ready: done-file' needs a new .done file for each.`,
		Example:           `  bucket-relay queue unpack /srv/camera/out`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: firstOf(directories),
	}, func(ctx context.Context, c *call) error {
		done, err := node.UnpackOutbox(ctx, c.args[0])
		if err != nil && done == (node.Unpacked{}) {
			return err
		}
		if err = errors.Join(err, show(c, done, nil, printUnpacked)); err != nil {
			return fmt.Errorf("%w\nThe rest still waits in the queues: run it again", err)
		}
		return nil
	})
}

func printUnpacked(w io.Writer, u node.Unpacked) {
	fmt.Fprintf(w, "%s back in the outbox\n", console.Count(u.Files, "file is", "files are"))
	if u.Renamed > 0 {
		fmt.Fprintf(w, "%s another name, since a newer file has theirs\n", console.Count(u.Renamed, "of them got", "of them got"))
	}
	if u.Again > 0 {
		fmt.Fprintf(w, "%s at some collectors already, which will get them again\n", console.Count(u.Again, "of them may be", "of them may be"))
	}
	if u.Dead > 0 {
		fmt.Fprintf(w, "%s set aside in .relay/dead/, as before\n", console.Count(u.Dead, "file is", "files are"))
	}
}
