package lookup

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// QueueOwner names the node whose queues a command has listed.
func QueueOwner(ctx context.Context, c *httpapi.Client, site string) string {
	if site != "" {
		return console.Printable(site)
	}
	status, _ := c.Status(ctx) // on failure, the name is omitted
	return console.Printable(cmp.Or(status.Name, "this node"))
}

// Queues returns the queues of one outbox, or of all for an empty name. Without a site, they are the node's own.
func Queues(ctx context.Context, c *httpapi.Client, site, outbox string) (httpapi.QueueList, error) {
	list, err := selectQueues(ctx, c, site, outbox, "")
	list.Selected = false
	return list, err
}

// selectQueues is like Queues, but returns only the queues that a name selects, unless the name is empty.
func selectQueues(ctx context.Context, c *httpapi.Client, site, outbox, name string) (httpapi.QueueList, error) {
	list, err := c.QueuesAt(site).SelectQueues(ctx, name, outbox)
	if errors.Is(err, httpapi.ErrInvalid) {
		return list, asUsage(err)
	}
	if errors.Is(err, httpapi.ErrNotFound) && site != "" {
		return list, fmt.Errorf("the node knows no member or site %q that can list its queues; run the command on a member, where %s lists the sites",
			site, cli.Suggest("sites"))
	}
	return list, err
}

// FindQueue finds a queue by its full name, its cluster, or the id or name of its collector. site and outbox
// are as for Queues.
func FindQueue(ctx context.Context, call *cli.Call, site, outbox, name string) (httpapi.Queue, error) {
	c := call.Node
	list, err := selectQueues(ctx, c, site, outbox, name)
	if err != nil {
		return httpapi.Queue{}, err
	}
	found := list.Queues
	switch {
	case len(found) == 0 || name == "":
		return httpapi.Queue{}, fmt.Errorf("there is no queue %q with waiting files on %s; %s lists the queues, and --node or --site selects another node",
			name, QueueOwner(ctx, c, site), call.SuggestForNode("queue", "ls"))
	case len(found) > 1:
		return httpapi.Queue{}, cli.Usage(fmt.Errorf("%d outboxes have a queue %s; select one, for example with --outbox %s",
			len(found), console.Printable(httpapi.ShortName(found[0].Label())), console.Printable(found[0].Spool)))
	}
	return found[0], nil
}

// MoveTarget resolves the value of --to to a queue name, and returns the label for that queue.
func MoveTarget(ctx context.Context, c *httpapi.Client, from httpapi.Queue, to string) (queue, label string, err error) {
	name := httpapi.InCluster(from.Cluster, to)
	found, err := FindCollector(ctx, c, name)
	if err != nil {
		return "", "", err
	}
	if found.Cluster != "" {
		return found.Queue(), cmp.Or(httpapi.ShortName(found.CollectorName), found.Queue()), nil
	}
	if _, _, ok := httpapi.CutQueueName(name); !ok || to == "" {
		return "", "", cli.Usage(fmt.Errorf("--to %q: want an inbox of cluster %s, CLUSTER@INBOX or CLUSTER@", to, console.Printable(from.Cluster)))
	}
	return name, name, nil
}
