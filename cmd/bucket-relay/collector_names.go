package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// collectorHelp ends the help of each command that takes a collector.
const collectorHelp = `A collector is given by its node, such as shop-4, or by its id. If the node has
several collectors, add the cluster: prices@shop-4.`

// wideFlag adds --wide to a command whose table names collectors.
func wideFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("wide", false, "also show the ids of collectors")
}

// withID returns a collector's name, followed by its id in a wide view. Without a name it returns the id.
func withID(name, id string, wide bool) string {
	if wide && name != "" && !strings.HasSuffix(name, ")") {
		return name + " (" + id + ")"
	}
	return cmp.Or(name, id)
}

// directory has the collectors of a node's table, with their names.
type directory struct {
	httpapi.CollectorNames
	queues []string // one for each collector
}

// loadDirectory returns the collectors that a node knows. They have no names in a static network, where
// commands show and accept only ids.
func loadDirectory(ctx context.Context, node *httpapi.Client) directory {
	nodes := nodeNames(ctx, node)
	table, _ := node.Clusters(ctx, 0, 0) // the command's own request reports a failure
	if len(nodes) == 0 && len(table.NodeNames()) == 0 {
		return directory{}
	}
	return directory{table.CollectorNames(nodes), table.QueueNames()}
}

// find returns the cluster and the id of the collector that an argument selects. If the table has no such
// collector, it returns the argument as the id, because files may still wait for a removed collector.
func (d directory) find(arg string) (cluster, id string, err error) {
	if cluster, id, err = d.Resolve(arg, d.queues); err != nil {
		return "", "", badUsage(err)
	}
	return cluster, cmp.Or(id, arg), nil
}

// label returns the name of a collector, or else its id.
func (d directory) label(id string) string { return cmp.Or(d.Name(id), id) }

// join lists collectors, sorted by name.
func (d directory) join(ids []string) string {
	labels, separator := make([]string, len(ids)), " "
	for i, id := range ids {
		if labels[i] = d.label(id); labels[i] != id { // names contain spaces
			separator = ", "
		}
	}
	slices.SortFunc(labels, httpapi.CompareNames)
	return strings.Join(labels, separator)
}

// queueLabel returns the name of a queue's collector, or else the name of the queue.
func (d directory) queueLabel(queue string) string { return cmp.Or(d.OfQueue(queue), queue) }

// queueArgument returns one word that selects a queue.
func (d directory) queueArgument(queue string) string {
	if _, id, _ := httpapi.CutQueueName(queue); d.OfQueue(queue) != "" && d.Argument(id) != id {
		return d.Argument(id)
	}
	return queue
}

// findQueue returns the queue of the collector that an argument selects among some queues, or "".
func (d directory) findQueue(arg string, queues []string) (string, error) {
	cluster, id, err := d.Resolve(arg, queues)
	switch {
	case err != nil:
		return "", badUsage(err)
	case id == "":
		return "", nil
	}
	return httpapi.QueueName(cluster, id), nil
}

// completeCollectors completes collectors by name and by id.
func completeCollectors(ctx context.Context, c *httpapi.Client) ([]string, error) {
	table, err := c.Clusters(ctx, 0, 0)
	names := table.CollectorNames(nodeNames(ctx, c))
	var found []string
	for name, cluster := range table.Clusters {
		for _, m := range cluster.Collectors {
			found = append(found, cobra.CompletionWithDesc(m.ID, "cluster "+name))
			if arg := names.Argument(m.ID); arg != m.ID {
				found = append(found, cobra.CompletionWithDesc(arg, "collector "+m.ID))
			}
		}
	}
	return found, err
}

// doneWith is like done. The sentence has the collector's name, and the JSON output has its id.
func (c *call) doneWith(key, id, label, sentence string) error {
	if c.json {
		label = id
	}
	return c.done(key, label, sentence)
}

// withCollectorHint adds a remedy to the error for an unknown collector.
func withCollectorHint(err error) error {
	if errors.Is(err, httpapi.ErrNotFound) {
		return fmt.Errorf("%w; 'bucket-relay collectors' lists the collectors", err)
	}
	return err
}

// withLabel replaces a collector's id or a queue's name in a node's error with the name that commands show.
func withLabel(err error, id, label string) error {
	if p, ok := errors.AsType[*httpapi.Problem](err); ok {
		for _, kind := range []string{"collector ", "queue "} {
			p.Detail = strings.Replace(p.Detail, kind+id, kind+label, 1)
		}
	}
	return err
}
