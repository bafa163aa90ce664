package setupcmd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// treeHelp is a part of the help that init, join and add share.
const treeHelp = `With the option tree on both --copy and --collect, subdirectories, hidden files,
empty directories and the executable bit arrive too, and new versions replace
older ones. Give it to an inbox only if you trust its senders.`

// noteOtherSenders explains a clash with the files of other machines. Without the option tree, nothing is
// overwritten, so the note appears only in verbose output.
func noteOtherSenders(c *cli.Call, s setup.Spool, isTree bool) {
	w := c.Details()
	clash := "get mixed up"
	if isTree {
		w = c.Stderr
		clash = "overwrite each other"
	}
	fmt.Fprintf(w, "note: if several machines copy to the cluster %s, its inbox needs the option by-sender, or files with the same path %s\n", s.Cluster, clash)
}

// queryInboxes returns the inboxes that a node can list quickly. A site knows only its own inboxes.
func queryInboxes(ctx context.Context, node *httpapi.Client) []httpapi.Spool {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	all, _ := node.SpoolsOfAll(ctx) // an error only makes the advice less specific
	var spools []httpapi.Spool
	for _, n := range all.Nodes {
		spools = append(spools, n.Spools...)
	}
	return slices.DeleteFunc(spools, func(s httpapi.Spool) bool { return s.Inbox == nil })
}

// countTrees counts the inboxes of a cluster that are known to have the option tree.
func countTrees(inboxes []httpapi.Spool, cluster string) (n int) {
	for _, s := range inboxes {
		if s.Inbox.Cluster == cluster && slices.Contains(s.Options, "tree") {
			n++
		}
	}
	return n
}

// isTreeAccepted reports whether all inboxes of a cluster are known to have the option tree. That is unknown
// if --site names sites, whose inboxes may not exist yet.
func (e otherEnd) isTreeAccepted(cluster string) bool {
	trees := countTrees(e.inboxes, cluster)
	return trees > 0 && trees == len(e.clusters[cluster].Collectors) && len(e.chosen) == 0
}

// treeStep returns the command that gives the other end of a directory the option tree.
func (e otherEnd) treeStep(o setup.Opened, peers []string) nextStep {
	add := []string{"add", "--copy", o.Cluster + "=DIRECTORY,tree"}
	if o.IsCopied {
		add = []string{"add", "--collect", o.Cluster + ",tree"}
	}
	return e.stepOn(peers, "On "+listNodes(peers)+", unless it has the option tree already", add)
}
