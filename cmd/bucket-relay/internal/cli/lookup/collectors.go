package lookup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// Collectors has the collectors of a node's table, with their names.
type Collectors struct {
	httpapi.CollectorNames
	Queues []string // one for each collector
}

// LoadCollectors returns the collectors that a node knows. They have no names in a static network, where
// commands show and accept only ids.
func LoadCollectors(ctx context.Context, node *httpapi.Client) Collectors {
	nodes := NodeNames(ctx, node)
	table, _ := node.Clusters(ctx, 0, 0) // the command's own request reports a failure
	if len(nodes) == 0 && len(table.NodeNames()) == 0 {
		return Collectors{}
	}
	return Collectors{table.CollectorNames(nodes), table.QueueNames()}
}

// FindCollector asks the node for the registered collector that an argument selects. If there is none, the result has
// only the argument as its id, because files may still wait for a removed collector.
func FindCollector(ctx context.Context, node *httpapi.Client, arg string) (httpapi.NamedCollector, error) {
	found, err := node.Collector(ctx, arg)
	switch {
	case err == nil:
		return found, nil
	case errors.Is(err, httpapi.ErrInvalid):
		return found, asUsage(err)
	case errors.Is(err, httpapi.ErrNotFound):
		found.ID = arg
		return found, nil
	}
	// The node is too old to resolve names. After any other error, the command's own request fails too.
	known := LoadCollectors(ctx, node)
	cluster, id, err := known.Resolve(arg, known.Queues)
	if err != nil {
		return found, cli.Usage(err)
	}
	found.ID = cmp.Or(id, arg)
	found.Cluster = cluster
	found.CollectorName = known.Name(id)
	return found, nil
}

// asUsage returns the node's rejection of an ambiguous name as an error in the command line.
func asUsage(err error) error {
	if p, ok := errors.AsType[*httpapi.Problem](err); ok {
		return cli.Usage(errors.New(p.Detail))
	}
	return err
}

// Label returns the name of a collector, or else its id.
func (d Collectors) Label(id string) string { return cmp.Or(httpapi.ShortName(d.Name(id)), id) }

// Join lists collectors, sorted by name.
func (d Collectors) Join(ids []string) string {
	labels, separator := make([]string, len(ids)), " "
	for i, id := range ids {
		if labels[i] = d.Label(id); labels[i] != id { // names contain spaces
			separator = ", "
		}
	}
	slices.SortFunc(labels, httpapi.CompareNames)
	return strings.Join(labels, separator)
}

// FindQueue returns the queue of the collector that an argument selects among some queues, or "".
func (d Collectors) FindQueue(arg string, queues []string) (string, error) {
	cluster, id, err := d.Resolve(arg, queues)
	switch {
	case err != nil:
		return "", cli.Usage(err)
	case id == "":
		return "", nil
	}
	return httpapi.QueueName(cluster, id), nil
}

// WithCollectorHint adds a remedy to the error for an unknown collector.
func WithCollectorHint(c *cli.Call, err error) error {
	if errors.Is(err, httpapi.ErrNotFound) {
		return fmt.Errorf("%w; %s lists the collectors", err, c.Suggest("collectors"))
	}
	return err
}
