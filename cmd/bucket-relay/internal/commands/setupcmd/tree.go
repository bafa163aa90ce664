package setupcmd

import (
	"fmt"
	"io"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
)

// treeHelp is a part of the help that init, join and add share.
const treeHelp = `With the option tree on both --copy and --collect, subdirectories, hidden files,
empty directories and the executable bit arrive too, and new versions replace
older ones. Give it to an inbox only if you trust its senders.`

// noteCopyLimits says how the files of a new copied directory will arrive. This machine cannot see the inboxes' options.
func noteCopyLimits(w io.Writer, s setup.Spool, isTree, hasSubdirectories bool) {
	clash := "overwrite each other"
	if !isTree {
		omitted := "hidden files, empty directories and the executable bit"
		if !hasSubdirectories {
			omitted = "subdirectories, " + omitted
		}
		clash = "get mixed up"
		fmt.Fprintf(w, "note: %s are not copied; for a complete copy, append ,tree to --copy here and to --collect at the inbox\n", omitted)
		fmt.Fprintln(w, "note: a changed file arrives beside its earlier version as NAME~2, unless the inbox has the option tree or replace")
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
