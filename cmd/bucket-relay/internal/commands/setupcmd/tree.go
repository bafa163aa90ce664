package setupcmd

import (
	"fmt"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
)

// treeHelp is a part of the help that init, join and add share.
const treeHelp = `With the option tree on both --copy and --collect, subdirectories, hidden files,
empty directories and the executable bit arrive too, and new versions replace
older ones. Give it to an inbox only if you trust its senders.`

// noteOtherSenders explains a clash with the files of other machines. This machine cannot see the inboxes' options.
func noteOtherSenders(c *cli.Call, s setup.Spool, isTree bool) {
	w, clash := c.Details(), "get mixed up"
	if isTree {
		w, clash = c.Stderr, "overwrite each other"
	}
	fmt.Fprintf(w, "note: if several machines copy to the cluster %s, its inbox needs the option by-sender, or files with the same path %s\n", s.Cluster, clash)
}

// treeStep returns the command that gives the other end of a directory the option tree.
func (e otherEnd) treeStep(o setup.Opened, peers []string) nextStep {
	add := []string{"add", "--copy", o.Cluster + "=DIRECTORY,tree"}
	if o.IsCopied {
		add = []string{"add", "--collect", o.Cluster + ",tree"}
	}
	return e.stepOn(peers, "On "+listNodes(peers)+", unless it has the option tree already", add)
}
