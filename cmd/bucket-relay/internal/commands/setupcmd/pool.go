package setupcmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
)

// poolNodes has the names of the nodes whose inboxes for one cluster are known to be workers, or known not to be.
type poolNodes struct{ workers, others []string }

func (p *poolNodes) add(node string, isWorker bool) {
	if isWorker {
		p.workers = append(p.workers, node)
	} else {
		p.others = append(p.others, node)
	}
}

// warnOfMixedPools reports each cluster of the change's inboxes in which only some inboxes will be workers. node is nil
// if it is stopped. The senders report the cases that the node cannot see.
func warnOfMixedPools(ctx context.Context, w io.Writer, node *httpapi.Client, change *setup.Change, clusters map[string]httpapi.Cluster) {
	var names []string
	for _, inbox := range change.Inboxes {
		if clusters[inbox.Cluster].Mode == "one" && !slices.Contains(names, inbox.Cluster) {
			names = append(names, inbox.Cluster)
		}
	}
	if len(names) == 0 || node == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	all, _ := node.SpoolsOfAll(ctx) // an error costs only the warning
	for _, name := range names {
		pool := poolNodesOf(name, clusters[name], all.Nodes, change.Next)
		if len(pool.workers) == 0 || len(pool.others) == 0 {
			continue
		}
		fmt.Fprintf(w, "warning: the inbox for %s lacks the option worker on %s, but has it on %s, so new files are not shared by load; run `%s` on %s\n",
			name, console.Printable(joinNodes(pool.others)), console.Printable(joinNodes(pool.workers)),
			remoteCommand(change, "add", "--collect", name+","+config.OptionWorker), console.Printable(listNodes(pool.others)))
	}
}

// poolNodesOf classifies the active inboxes of a cluster. own is the future configuration of this node.
func poolNodesOf(name string, cluster httpapi.Cluster, nodes []httpapi.NodeSpools, own config.Config) (pool poolNodes) {
	for _, c := range own.Collectors {
		if string(c.Cluster) == name {
			pool.add(own.Name, c.Worker)
		}
	}
	for _, n := range nodes {
		if n.Name == own.Name {
			continue
		}
		for _, s := range n.Spools {
			isActive := slices.ContainsFunc(cluster.Collectors, func(c httpapi.ClusterCollector) bool {
				return c.ID == s.Name && c.State == "active"
			})
			if isWorker, isKnown := hasOptionWorker(s); isActive && isKnown {
				pool.add(n.Name, isWorker)
			}
		}
	}
	return pool
}

// hasOptionWorker reports whether a spool is a worker's inbox. A site reports only whether its files are urgent, which
// they are also without the option while 'each' has a fault.
func hasOptionWorker(s httpapi.Spool) (isWorker, isKnown bool) {
	switch {
	case s.Kind != httpapi.KindInbox:
		return false, false
	case s.Inbox != nil:
		return s.Inbox.Worker, true
	case s.Work == nil || !s.Work.Urgent:
		return false, true
	}
	return true, s.Work.State == httpapi.WorkOK || s.Work.State == httpapi.WorkBehind
}
