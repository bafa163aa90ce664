package node

import (
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/notify"
)

func (n *Node) newNotifier() *notify.Notifier {
	notifier := notify.New(notify.Config{
		Node: n.cfg.Name, DataDir: n.cfg.DataDir, Proxy: string(n.cfg.Network.Proxy), Snapshot: n.snapshot, Logger: n.log.With("component", "notify"),
	})
	notifier.Configure(n.cfg.Notify)
	return notifier
}

// snapshot returns what the webhooks may have to be told.
func (n *Node) snapshot() notify.Snapshot {
	status, issues := n.reporter.Issues()
	return notify.Snapshot{Issues: issues, Sites: n.network.Sites(), IsLeader: status.Role == httpapi.RoleLeader, HasLeader: status.Leader != ""}
}
