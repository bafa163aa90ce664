package assess

import (
	"context"
	"errors"
	"fmt"
	"slices"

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

// PauseWarning returns a warning if a node of version 0.8.0 or older has accepted a pause that stops no files, or that
// leaves its own inbox open. It returns "" if the pause works, or if the node does not say.
func PauseWarning(ctx context.Context, node *httpapi.Client, p httpapi.Pause, label string) string {
	all, err := node.Spools(ctx)
	if err != nil || p.Inbox {
		return ""
	}
	const remedy = "; run the command on each sending node"
	hasInbox := slices.ContainsFunc(all.Spools, func(s httpapi.Spool) bool { return s.Kind == httpapi.KindInbox && s.Name == p.Name })
	outboxes := slices.DeleteFunc(all.Spools, func(s httpapi.Spool) bool { return s.Kind != httpapi.KindOutbox || s.Closed })
	sendsTo := func(s httpapi.Spool) bool { // a stopped outbox may list no targets
		return s.State != "" || slices.ContainsFunc(s.Targets, func(t httpapi.Target) bool { return t.Collector == p.Name })
	}
	switch {
	case len(outboxes) == 0:
		return "the pause stops no files, because this node has no outbox" + remedy
	case p.Kind != httpapi.PauseCollector:
		return ""
	case !slices.ContainsFunc(outboxes, sendsTo):
		return "the pause stops no files, because no outbox of this node sends to inbox " + label + remedy
	case hasInbox:
		return "the inbox still accepts the files of other nodes, because this node runs an older version" + remedy
	}
	return ""
}
