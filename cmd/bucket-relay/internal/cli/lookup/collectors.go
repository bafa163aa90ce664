package lookup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// LoadCatalog returns the names of the collectors in a node's table. They have no names in a static network, where
// commands show and accept only ids.
func LoadCatalog(ctx context.Context, node *httpapi.Client) httpapi.Catalog {
	nodes := NodeNames(ctx, node)        // a site's table lacks some names
	table, _ := node.Clusters(ctx, 0, 0) // the command's own request reports a failure
	if len(nodes) == 0 && len(table.NodeNames()) == 0 {
		return httpapi.Catalog{}
	}
	return httpapi.Catalog{CollectorNames: table.CollectorNames(nodes), Registered: table.QueueNames()}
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
	p, isResponse := errors.AsType[*httpapi.Problem](err)
	if !isResponse {
		return found, err
	}
	// The node has no table.
	known := LoadCatalog(ctx, node)
	if p.Status == http.StatusServiceUnavailable && len(known.Registered) > 0 { // the catalog cannot detect a contested name
		return found, err
	}
	cluster, id, err := known.Resolve(arg, known.Registered)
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

// JoinCollectors lists collectors, sorted by name.
func JoinCollectors(known httpapi.Catalog, ids []string) string {
	labels := make([]string, len(ids))
	separator := " "
	for i, id := range ids {
		labels[i] = known.Label(id)
		if labels[i] != id { // names contain spaces
			separator = ", "
		}
	}
	slices.SortFunc(labels, httpapi.CompareNames)
	return strings.Join(labels, separator)
}

// WithCollectorHint adds a remedy to the error for an unknown collector.
func WithCollectorHint(c *cli.Call, err error) error {
	if errors.Is(err, httpapi.ErrNotFound) {
		return fmt.Errorf("%w; %s lists the inboxes", err, c.Suggest("collectors"))
	}
	return err
}
