package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// stopWait limits how long leave waits for the node to stop.
const stopWait = time.Minute

func newLeave() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "leave",
		Short: "Make a node leave its network permanently",
		Long: `Make the queried node leave its network permanently, and wait until it has
stopped. If it is started again, it is a new node with a new id. To stop a node
temporarily, stop its process instead; it then remains a member.

The node's collectors are removed from the table. In clusters of mode one or
key, the files that other nodes have queued for them go to other collectors. In
mode all, these files stay in stuck queues until the collector's id returns or
you move or drop them; see 'bucket-relay queue --help'. To avoid this, run
'bucket-relay drain' for each collector first, and wait until its queues are
empty.

No file is deleted from the node's outboxes and inboxes. Undelivered files stay
in an outbox until a node is started with that outbox again. The command
therefore fails while an outbox holds files, unless you give --force. That
includes the files that an outbox retains until they are processed.

If a collector of the node has 'acknowledge: processed', let its consumer empty
the inbox first. Senders treat unprocessed files as undelivered when their
collector leaves, so these files may be processed twice.`,
		Example: `  bucket-relay leave --addr http://10.0.0.7:10088
  bucket-relay leave --force`,
	}
	force := cmd.Flags().Bool("force", false, "leave even if outboxes hold undelivered or retained files")
	return nodeCommand(cmd, func(ctx context.Context, c *call) error {
		status, err := c.node.Status(ctx)
		if err != nil {
			return err
		}
		// A node of a static network rejects the request anyway, with a more useful error.
		if !*force && status.Role != httpapi.RoleStatic {
			if err := requireEmptyOutboxes(ctx, c.node); err != nil {
				return err
			}
		}
		if err := c.node.Leave(ctx); err != nil {
			return err
		}
		if err := awaitStop(ctx, c.node, status.NodeID); err != nil {
			fmt.Fprintln(c.stderr, "the node has left its network, but its process is still running")
		}
		return c.done("left", status.Name, "node %s has left its network")
	})
}

// requireEmptyOutboxes returns an error that names the outboxes that hold files.
func requireEmptyOutboxes(ctx context.Context, c *httpapi.Client) error {
	all, err := c.Spools(ctx)
	if err != nil {
		return err
	}
	var full []error
	for _, s := range all.Spools {
		if n := s.Queued + s.InFlight; s.Kind == httpapi.KindOutbox && n > 0 {
			full = append(full, fmt.Errorf("outbox %s (%s) holds %s", console.Printable(s.Name), console.Printable(s.Path),
				console.Count(n, "undelivered file", "undelivered files")))
		}
		if n := s.Retained.Files; n > 0 {
			full = append(full, fmt.Errorf("outbox %s (%s) holds the second copy of %s delivered and not processed", console.Printable(s.Name), console.Printable(s.Path),
				console.Count(n, "file that is", "files that are")))
		}
	}
	if len(full) == 0 {
		return nil
	}
	return errors.Join(append(full, errors.New("the node has not left. Wait until its outboxes are empty ('bucket-relay spools --watch'), or use --force:\n"+
		"the files then stay in place until a node is started with these outboxes again"))...)
}

// awaitStop waits until the node has stopped: either nothing responds, or a supervisor has started a
// new node in its place.
func awaitStop(ctx context.Context, c *httpapi.Client, nodeID string) error {
	ctx, cancel := context.WithTimeout(ctx, stopWait)
	defer cancel()
	return pollUntil(ctx, func() (bool, error) {
		status, err := c.Status(ctx)
		return errors.Is(err, httpapi.ErrNoNode) || err == nil && status.NodeID != nodeID, nil
	})
}
