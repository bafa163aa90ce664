package sending

import (
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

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
