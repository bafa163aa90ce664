// Package release decides which nodes are too old for the network, and words their refusal.
//
// A network upgrades node by node from the previous release only. No other code allows for an older node, so a member
// exchanges no files with one. The files stay queued at both ends, and flow again after the upgrade. A refused node still
// gets the table and may vote, so that all nodes can be upgraded together in any order.
package release

import (
	"regexp"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Oldest is the oldest release that may be in the network. It has the level [fsm.LevelOldest].
const Oldest = "0.12.0"

// beforeOldest matches the versions before Oldest.
var beforeOldest = regexp.MustCompile(`^0\.([0-9]|1[01])\.0$`)

// Node is what a member knows about the program of another member, a site or a worker.
type Node struct {
	Level int // the highest feature level that it supports
	// Version counts only at fsm.LevelOldest, which several releases share. A program that embeds a node states its own.
	Version string
}

// NeedsVersion reports whether the level alone does not decide.
func (n Node) NeedsVersion() bool { return n.Level == fsm.LevelOldest }

// IsTooOld reports whether the node runs a release before Oldest.
func (n Node) IsTooOld() bool {
	if n.NeedsVersion() {
		return beforeOldest.MatchString(n.Version)
	}
	return n.Level < fsm.LevelOldest
}

// Refusal returns the condition of a node that is too old, and of the files for it.
func Refusal(name string) spool.Condition {
	return spool.Stuck(spool.CodeTooOld,
		message.Format("%s runs a version before %s, so its files stay queued", name, Oldest),
		message.Format("upgrade bucket-relay on %s; the files are then delivered", name))
}

// Error returns the Refusal as the response to a request. After this error, every sender keeps its files and retries.
func Error(name string) error {
	c := Refusal(name)
	return httpapi.Problemf(httpapi.ErrUnavailable, "%s; %s", c.Reason, c.Remedy)
}
