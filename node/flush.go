package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/node/status"
)

// ErrUndelivered is returned by FlushAndClose when files stay, or may stay, in an outbox.
var ErrUndelivered = errors.New("not all files were delivered")

// lastRequestsTime is how long requests in flight may continue after the deadline of FlushAndClose.
const lastRequestsTime = time.Second

// FlushAndClose sends the files in the outboxes until none is left or the deadline has passed, and then closes
// the node. Meanwhile the node reports that it is not ready, but its inboxes stay open, because it may send to
// itself. The error includes ErrUndelivered unless every file has been delivered.
func (n *Node) FlushAndClose(deadline time.Time) error {
	ctx, cancel := context.WithDeadline(n.life, deadline)
	defer cancel()
	n.state.SetPhase(status.Stopping)
	n.outboxes.Flush(ctx)
	err := n.closeWithin(min(drainTimeout, max(0, time.Until(deadline))+lastRequestsTime))
	var left []string
	for _, b := range n.outboxes.Backlogs() {
		switch files := b.Unsent + b.Failed; {
		case b.IsDelivered():
		case b.Partial:
			left = append(left, "an unknown number in "+b.Path)
		default:
			left = append(left, fmt.Sprintf("%d in %s", files, b.Path))
		}
	}
	if len(left) == 0 {
		return err
	}
	return errors.Join(fmt.Errorf("%w (%s); start the node again to send them", ErrUndelivered, strings.Join(left, ", ")), err)
}
