package sending

import (
	"sync"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

func (in watchedInbox) queue() string { return outbox.QueueName(string(in.Cluster), string(in.ID)) }

// recheck asks the inboxes that have not accepted a tree once more, because the operator may just have changed them. The
// result is closed when each has responded or failed. c may be nil.
func (c *copying) recheck() <-chan struct{} {
	if c == nil || c.inboxes.setAcceptance == nil {
		done := make(chan struct{})
		close(done)
		return done
	}
	w := c.inboxes
	var queries sync.WaitGroup
	w.mu.Lock()
	defer w.mu.Unlock()
	for in := range w.watched {
		to := link.EndpointOf(in.network, in.Collector)
		if w.links.LastAcceptance(to) == spool.AcceptsTree {
			continue
		}
		queries.Add(1)
		w.wg.Go(func() {
			defer queries.Done()
			_, _ = w.query(w.ctx, to, in.queue()) // after a failure, the last response stands
		})
	}
	return diskguard.Background(queries.Wait)
}

// acceptRemedy names the command that makes the first of the targets accept a tree.
func acceptRemedy(targets []string) message.Text {
	if len(targets) == 0 {
		return nil
	}
	cluster, id, _ := outbox.CutQueueName(targets[0])
	add := message.AddAtCollector(id, cluster+",tree")
	if id == "" || len(targets) > 1 {
		return message.Format("for the whole tree, run %s on the node of each inbox that lacks the option; that needs version 0.8.0 or later", add.Mention())
	}
	return message.Format("for the whole tree, run %s; that needs version 0.8.0 or later", add)
}
