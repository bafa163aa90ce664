package lookup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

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
	list, err := c.QueuesAt(site).Queues(ctx)
	if errors.Is(err, httpapi.ErrNotFound) && site != "" {
		return list, fmt.Errorf("the node knows no member or site %q that can list its queues; run the command on a member, where %s lists the sites",
			site, cli.Suggest("sites"))
	}
	if errors.Is(err, httpapi.ErrNotFound) {
		return list, errors.New("the node runs an older version that has no queues; use " + cli.Suggest("spools") + " to see its undelivered files")
	}
	list.Queues = slices.DeleteFunc(list.Queues, func(q httpapi.Queue) bool { return outbox != "" && q.Spool != outbox })
	return list, err
}

// FindQueue finds a queue by its full name, its cluster, or the id or name of its collector. site and outbox
// are as for Queues.
func FindQueue(ctx context.Context, call *cli.Call, site, outbox, name string) (httpapi.Queue, error) {
	c := call.Node
	list, err := Queues(ctx, c, site, outbox)
	if err != nil {
		return httpapi.Queue{}, err
	}
	d := LoadCollectors(ctx, c)
	if _, id, _ := d.Resolve(name, d.Queues); id == "" {
		d.CollectorNames = d.WithNamesOf(list.Queues)
	} else if err := checkNameReuse(d, name, id, list.Queues); err != nil {
		return httpapi.Queue{}, cli.Usage(err)
	}
	if name, err = ExpandQueueName(d, name, NamesOfQueues(list)); err != nil {
		return httpapi.Queue{}, cli.Usage(err)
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
		return httpapi.Queue{}, fmt.Errorf("there is no queue %q with waiting files on %s; %s lists the queues, and --node or --site selects another node",
			name, QueueOwner(ctx, c, site), call.SuggestForNode("queue", "ls"))
	case len(found) > 1:
		return httpapi.Queue{}, cli.Usage(fmt.Errorf("%d outboxes have a queue %s; select one, for example with --outbox %s",
			len(found), console.Printable(httpapi.ShortName(found[0].Label())), console.Printable(found[0].Spool)))
	}
	return found[0], nil
}

// checkNameReuse returns an error if arg selects the registered collector id by a name that a removed collector
// with a queue has too. A remedy from before the reuse would otherwise change the wrong queue.
func checkNameReuse(d Collectors, arg, id string, queues []httpapi.Queue) error {
	_, word := httpapi.CutCollectorArgument(arg)
	for _, q := range queues {
		if word != id && strings.HasPrefix(q.CollectorName, d.Name(id)+" (") {
			return fmt.Errorf("%q matches a removed and a registered collector; give %s for the removed one, or %s for the registered one",
				arg, console.Printable(q.Queue), console.Printable(httpapi.QueueName(q.Cluster, id)))
		}
	}
	return nil
}

// NamesOfQueues returns the full names of queues.
func NamesOfQueues(list httpapi.QueueList) (names []string) {
	for _, q := range list.Queues {
		names = append(names, q.Queue)
	}
	return names
}

// ExpandQueueName returns the full name of the one queue that an argument selects, or else the argument. A
// cluster or an id takes precedence over the name of a node.
func ExpandQueueName(known Collectors, arg string, queues []string) (string, error) {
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
	queue, err := known.FindQueue(arg, queues)
	return cmp.Or(queue, arg), err
}

// MoveTarget resolves the value of --to to a queue name.
func MoveTarget(known Collectors, from httpapi.Queue, to string) (string, error) {
	name := to
	if cluster, _ := httpapi.CutCollectorArgument(to); cluster == "" && !strings.Contains(to, "@") {
		name = httpapi.QueueName(from.Cluster, to)
	}
	if queue, err := known.FindQueue(name, known.Queues); err != nil || queue != "" {
		return queue, err
	}
	if _, _, ok := httpapi.CutQueueName(name); !ok || to == "" {
		return "", cli.Usage(fmt.Errorf("--to %q: want a collector of cluster %s, CLUSTER@COLLECTOR or CLUSTER@", to, console.Printable(from.Cluster)))
	}
	return name, nil
}
