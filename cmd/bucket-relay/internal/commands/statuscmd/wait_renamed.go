package statuscmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
)

// renamedTimeout limits the wait for the other nodes' inboxes, which only add a note.
const renamedTimeout = 3 * time.Second

// renamedAt says how many results an inbox has renamed since its node started.
type renamedAt struct {
	Node    string `json:"node,omitempty"`
	Cluster string `json:"cluster"`
	httpapi.RenamedResults
}

// listRenamed returns the inboxes that have renamed results. A site knows only its own inboxes.
func (w *waiting) listRenamed(ctx context.Context) (all []renamedAt) {
	bounded, cancel := context.WithTimeout(ctx, renamedTimeout)
	defer cancel()
	spools, err := w.Node.SpoolsOfAll(bounded)
	if err != nil {
		spools, _ = w.Node.Spools(ctx) // the wait has reported a node that does not respond
	}
	nodes := spools.Nodes
	if len(nodes) == 0 {
		nodes = []httpapi.NodeSpools{{Spools: spools.Spools}}
	}
	for _, node := range nodes {
		for _, s := range node.Spools {
			if s.Inbox != nil && s.Inbox.RenamedResults.Files > 0 && !slices.Contains(s.Options, config.OptionResults) {
				all = append(all, renamedAt{Node: node.Name, Cluster: s.Inbox.Cluster, RenamedResults: s.Inbox.RenamedResults})
			}
		}
	}
	return all
}

func printRenamed(out io.Writer, all []renamedAt) {
	for _, r := range all {
		inbox := r.Cluster
		if r.Node != "" {
			inbox = httpapi.CollectorName(r.Cluster, r.Node)
		}
		fmt.Fprintf(out, "\nthe inbox %s has renamed %s since its start, because the name was in use; the last is %s, a result of %s\n",
			console.Printable(inbox), console.Count(int(r.Files), "result", "results"), console.Printable(r.PublishedAs), console.Printable(r.Input))
		fmt.Fprintf(out, "to keep one current result for each input, run 'bucket-relay add --collect %s,%s' on that node\n",
			console.Printable(r.Cluster), config.OptionResults)
	}
}
