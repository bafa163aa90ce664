package assess

import (
	"context"
	"errors"
	"fmt"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// RequireEmptyOutboxes returns an error that names the outboxes that hold files. watch is the command that
// shows them.
func RequireEmptyOutboxes(ctx context.Context, c *httpapi.Client, watch string) error {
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
	return errors.Join(append(full, errors.New("the node has not left. Wait until its outboxes are empty ("+watch+"), or use --force:\n"+
		"the files then stay in place until a node is started with these outboxes again"))...)
}
