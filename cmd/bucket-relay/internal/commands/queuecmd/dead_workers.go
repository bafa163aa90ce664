package queuecmd

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// This file holds the flag --workers, which selects the node's files that have failed at their consumers.

// deadLister returns one page of dead letters or of failed files.
type deadLister func(c *httpapi.Client, ctx context.Context, f httpapi.DeadFilter, after string, limit int) (httpapi.DeadList, error)

// deadAction changes dead letters or failed files.
type deadAction func(*httpapi.Client, context.Context, httpapi.DeadFilter) (httpapi.DeadChanged, error)

func workersFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("workers", false, "select this node's files that have failed at a worker, or at another inbox with 'processed'")
}

func listerFor(atWorkers bool) deadLister {
	if atWorkers {
		return listFailed
	}
	return (*httpapi.Client).ListDead
}

func listFailed(c *httpapi.Client, ctx context.Context, f httpapi.DeadFilter, after string, limit int) (httpapi.DeadList, error) {
	list, err := c.ListFailed(ctx, f, after, limit)
	return list, explainMissingRoute(err, "--workers")
}

// request changes the dead letters or the failed files that match a filter.
func (d *deadChange) request(ctx context.Context, c *httpapi.Client, f httpapi.DeadFilter, atWorkers bool) (httpapi.DeadChanged, error) {
	if !atWorkers {
		return d.act(c, ctx, f)
	}
	done, err := d.actAtWorkers(c, ctx, f)
	return done, explainMissingRoute(err, "--workers")
}

// explainMissingRoute explains the error of a node that may lack the route for a flag.
func explainMissingRoute(err error, flag string) error {
	if errors.Is(err, httpapi.ErrNotFound) {
		return fmt.Errorf("%w; %s needs a node of version 0.11.0 or later", err, flag)
	}
	return err
}

func printFailed(w io.Writer, list deadList, node string, filtered, wide bool) {
	switch {
	case len(list.Dead) > 0:
		view.PrintFailed(w, list.Dead, wide)
	case filtered:
		fmt.Fprintln(w, "no failed files match the filter flags")
	default:
		fmt.Fprintf(w, "no files of node %s are known to have failed at workers\n", node)
	}
}

// mentionFailed returns a clause about the files that a command without --workers ignores, or "" if there are none.
func mentionFailed(c *cli.Call, files int) string {
	if files == 0 {
		return ""
	}
	return fmt.Sprintf("; %s failed at workers, see %s",
		console.Count(files, "file has", "files have"), c.SuggestForNode("dead", "ls", "--workers"))
}
