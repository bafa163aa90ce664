package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node"
	"github.com/bucket-relay/bucket-relay/spool"
)

func newQueue() *cobra.Command {
	return parentCommand(&cobra.Command{
		Use:   "queue",
		Short: "List, move, drop or skip queued files",
		Long: `An outbox has one queue for each collector with undelivered files. Each queue is
a directory under .relay/queues/ in the outbox, named after its destination:

  cluster1@json_consumer_1   files for collector json_consumer_1 of cluster1
  cluster1@                  files for any collector of cluster1

Commands call a queue by its collector's name, as in 'prices on shop-4', if that
name is known. 'bucket-relay queue ls --wide' adds the directory names.

A queue is kept when its collector is removed, and is delivered if a collector
with the same id returns. If the collector will not return, redirect the files
with 'bucket-relay queue move' or discard them with 'bucket-relay queue drop'.

Each node has its own queues. On a member, --site selects a site's queues.`,
	}, newQueueList(), newQueueMove(), newQueueDrop(), newQueueSkip(), newQueueUnpack())
}

func newQueueList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List queues and their status",
		Long: `List the queues of a node's outboxes. Stuck queues come first, each with a
reason and a remedy. A stuck queue needs an operator. A waiting queue resumes by
itself.

FILES and OLDEST cover the undelivered files. A line below a queue counts the
files that it has delivered and retains until they are processed.`,
		Example: `  bucket-relay queue ls
  bucket-relay queue ls --site shop-3
  bucket-relay queue ls --json | jq '.queues[] | select(.status == "stuck") | .queue'`,
	}
	outbox := outboxFlag(cmd, "list only the queues of this outbox")
	wide, site := wideFlag(cmd), queueSiteFlag(cmd, "list the queues of this `site`, through its tunnel")
	return nodeCommand(cmd, func(ctx context.Context, c *call) error {
		list, err := queuesOf(ctx, c.node, *site, *outbox)
		return show(c, list, err, func(w io.Writer, list httpapi.QueueList) {
			switch {
			case len(list.Queues) > 0:
				printQueues(w, list, *wide)
			case *outbox != "":
				fmt.Fprintf(w, "there are no queues in an outbox named %s on %s\n", console.Printable(*outbox), queueOwner(ctx, c.node, *site))
			default:
				fmt.Fprintf(w, "there are no queues on %s: none of its files are waiting for a collector\n", queueOwner(ctx, c.node, *site))
			}
		})
	})
}

func outboxFlag(cmd *cobra.Command, usage string) *string {
	outbox := cmd.Flags().String("outbox", "", usage)
	noCompletion(cmd, "outbox")
	return outbox
}

func queueSiteFlag(cmd *cobra.Command, usage string) *string {
	site := cmd.Flags().String("site", "", usage)
	completeFlag(cmd, "site", completeFromNode(siteNames))
	return site
}

// queueOwner names the node whose queues a command has listed.
func queueOwner(ctx context.Context, c *httpapi.Client, site string) string {
	if site != "" {
		return console.Printable(site)
	}
	status, _ := c.Status(ctx) // on failure, the name is omitted
	return console.Printable(cmp.Or(status.Name, "this node"))
}

// queuesOf returns the queues of one outbox, or of all for an empty name. Without a site, they are the node's own.
func queuesOf(ctx context.Context, c *httpapi.Client, site, outbox string) (httpapi.QueueList, error) {
	list, err := c.QueuesAt(site).Queues(ctx)
	if errors.Is(err, httpapi.ErrNotFound) && site != "" {
		return list, fmt.Errorf("the node knows no site %q that can list its queues; run the command on a member, where 'bucket-relay sites' lists the sites", site)
	}
	if errors.Is(err, httpapi.ErrNotFound) {
		return list, errors.New("the node runs an older version that has no queues; use 'bucket-relay spools' to see its undelivered files")
	}
	list.Queues = slices.DeleteFunc(list.Queues, func(q httpapi.Queue) bool { return outbox != "" && q.Spool != outbox })
	return list, err
}

func printQueues(w io.Writer, list httpapi.QueueList, wide bool) {
	queues := list.Queues
	slices.SortStableFunc(queues, func(a, b httpapi.Queue) int {
		return cmp.Or(
			spool.WorstFirst(a.Condition().Status, b.Condition().Status),
			httpapi.CompareNames(a.Spool, b.Spool), httpapi.CompareNames(a.Label(), b.Label()))
	})
	t := console.NewTable("QUEUE", "OUTBOX", console.Right+"FILES", console.Right+"OLDEST", "STATE")
	for _, q := range queues {
		files := strconv.Itoa(q.Files)
		if q.AtLeast {
			files += "+"
		}
		t.Add(withID(q.CollectorName, q.Queue, wide), q.Spool, files, oldest(q.Files, q.OldestS), conditionTextWithAge(q.Condition()))
		addRemedy(t, q.Remedy)
		addRetained(t, q.Retained)
	}
	t.Print(w)
}

// findQueue finds a queue by its full name, its cluster, or the id or name of its collector. site and outbox
// are as for queuesOf.
func findQueue(ctx context.Context, c *httpapi.Client, site, outbox, name string) (httpapi.Queue, error) {
	list, err := queuesOf(ctx, c, site, outbox)
	if err != nil {
		return httpapi.Queue{}, err
	}
	d := loadDirectory(ctx, c)
	if _, id, _ := d.Resolve(name, d.queues); id == "" {
		d.CollectorNames = d.WithNamesOf(list.Queues)
	} else if err := checkNameReuse(d, name, id, list.Queues); err != nil {
		return httpapi.Queue{}, badUsage(err)
	}
	if name, err = expandQueueName(d, name, namesOfQueues(list)); err != nil {
		return httpapi.Queue{}, badUsage(err)
	}
	var found []httpapi.Queue
	for _, q := range list.Queues {
		if q.Queue != name {
			continue
		}
		found = append(found, q)
	}
	switch {
	case len(found) == 0:
		return httpapi.Queue{}, fmt.Errorf("there is no queue %q with waiting files on %s; 'bucket-relay queue ls' lists the queues, and --site selects a site's queues",
			name, queueOwner(ctx, c, site))
	case len(found) > 1:
		return httpapi.Queue{}, badUsage(fmt.Errorf("%d outboxes have a queue %s; select one, for example with --outbox %s",
			len(found), console.Printable(found[0].Label()), console.Printable(found[0].Spool)))
	}
	return found[0], nil
}

// checkNameReuse returns an error if arg selects the registered collector id by a name that a removed collector
// with a queue has too. A remedy from before the reuse would otherwise change the wrong queue.
func checkNameReuse(d directory, arg, id string, queues []httpapi.Queue) error {
	_, word := httpapi.CutCollectorArgument(arg)
	for _, q := range queues {
		if word != id && strings.HasPrefix(q.CollectorName, d.Name(id)+" (") {
			return fmt.Errorf("%q matches a removed and a registered collector; give %s for the removed one, or %s for the registered one",
				arg, console.Printable(q.Queue), console.Printable(httpapi.QueueName(q.Cluster, id)))
		}
	}
	return nil
}

func namesOfQueues(list httpapi.QueueList) (names []string) {
	for _, q := range list.Queues {
		names = append(names, q.Queue)
	}
	return names
}

// expandQueueName returns the full name of the one queue that an argument selects, or else the argument. A
// cluster or an id takes precedence over the name of a node.
func expandQueueName(known directory, arg string, queues []string) (string, error) {
	found := slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(queues))), func(full string) bool {
		cluster, collector, _ := httpapi.CutQueueName(full)
		return arg == "" || arg != full && arg != cluster && arg != collector
	})
	if len(found) == 1 {
		return found[0], nil
	}
	if len(found) > 1 {
		return "", fmt.Errorf("%q matches %d queues, such as %s and %s; give the full name",
			arg, len(found), console.Printable(known.queueArgument(found[0])), console.Printable(known.queueArgument(found[1])))
	}
	queue, err := known.findQueue(arg, queues)
	return cmp.Or(queue, arg), err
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
		Short: "Move queued files back into an outbox before a downgrade",
		Long: `Move all queued files of an outbox back into the outbox directory, under their
own names. Do this before an older version of bucket-relay or another tool takes
over the outbox, because those programs cannot read the queues. It is not needed
for a restart.

Stop the node first. The command works directly on the directory, and fails if a
node has the outbox open. If the command is interrupted, run it again.

The next program sends the files to every collector, so a collector that already
has a file receives it twice. The command reports how many files this affects.
The files of an ordered outbox lose their order.

If a newer file has the same name, the older file is renamed: a.json becomes
a~2.json. Dead letters remain dead letters, in the format of the older version.
In an outbox with 'ready: done-file', each file needs a new .done file.`,
		Example:           `  bucket-relay queue unpack /srv/camera/out`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: firstArgOnly(directories),
	}, func(ctx context.Context, c *call) error {
		done, err := node.UnpackOutbox(ctx, c.args[0])
		if err != nil && done == (node.Unpacked{}) {
			return err
		}
		if err = errors.Join(err, show(c, done, nil, printUnpacked)); err != nil {
			return fmt.Errorf("%w\nThe remaining files are still queued. Run the command again", err)
		}
		return nil
	})
}

func printUnpacked(w io.Writer, u node.Unpacked) {
	fmt.Fprintf(w, "%s back in the outbox\n", console.Count(u.Files, "file is", "files are"))
	if u.Renamed > 0 {
		fmt.Fprintf(w, "%s renamed because a newer file has the same name\n", console.Count(u.Renamed, "file was", "files were"))
	}
	if u.Again > 0 {
		fmt.Fprintf(w, "%s may be delivered to some collectors a second time\n", console.Count(u.Again, "file", "files"))
	}
	if u.Dead > 0 {
		fmt.Fprintf(w, "%s in .relay/dead/\n", console.Count(u.Dead, "dead letter remains", "dead letters remain"))
	}
}
