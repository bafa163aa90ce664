package membercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/lookup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// NewMembers returns the command members.
func NewMembers() *cobra.Command {
	return cli.NodeCommand(&cobra.Command{
		Use:   "members",
		Short: "List the members and the sites of the network",
		Long: `List the members with their state and role, and then the sites. A member is alive,
suspect (not responding at the moment), down or left. The output also names the
nodes that were refused membership, with the reasons. The roles are:

  leader     the voter that coordinates changes to the table of inboxes
  voter      votes on changes to the table
  nonvoter   stands by to become a voter
  follower   keeps a copy of the table without voting`,
		Example: `  sudo bucket-relay members
  sudo bucket-relay members --json | jq -r '.members[] | select(.state != "alive") | .name'`,
	}, func(ctx context.Context, c *cli.Call) error {
		seen, err := fetchMembers(ctx, c.Node)
		return cli.Show(c, seen, err, printMembers)
	})
}

// membersReport is the response of GET /v1/members plus the node's readiness.
type membersReport struct {
	httpapi.Members
	NetworkID string `json:"network_id"`       // empty: the node is not in a network yet
	Reason    string `json:"reason,omitempty"` // why the node is not in a network or not ready
}

// fetchMembers lists the members of the network. For a node that has not joined one yet, it returns
// the reason instead of an error.
func fetchMembers(ctx context.Context, c *httpapi.Client) (membersReport, error) {
	members, err := c.Members(ctx)
	if err != nil && !errors.Is(err, httpapi.ErrNotInNetwork) {
		return membersReport{}, err
	}
	status, err := c.Status(ctx)
	if members.Members == nil {
		members.Members = []httpapi.Member{}
	}
	return membersReport{members, status.NetworkID, status.Reason}, err
}

func printMembers(w io.Writer, seen membersReport) {
	if len(seen.Members.Members) > 0 {
		out := console.NewTable("NAME", "STATE", "ROLE", "LEADER", "ADDRESS", "HTTP", "NODE ID")
		for _, m := range seen.Members.Members {
			out.Add(m.Name, stateText(m.State, m.Reason), string(m.Role), yesOrDash(m.Leader), m.Address, m.HTTP, m.NodeID)
		}
		out.Print(w)
	}
	for _, m := range seen.Members.Members {
		if m.Reason != "" {
			fmt.Fprintln(w, console.Wrap(w, console.Printable(cmp.Or(m.Name, m.NodeID))+": ", console.Printable(m.Reason)))
		}
	}
	switch {
	case seen.NetworkID == "":
		fmt.Fprintf(w, "not in a network yet: %s\n", console.Printable(cmp.Or(seen.Reason, "no reason given")))
	case seen.Reason != "":
		fmt.Fprintf(w, "not ready: %s\n", console.Printable(seen.Reason))
	}
	for _, r := range seen.Refused {
		who := cmp.Or(r.Name, r.NodeID, "a node")
		if r.Address != "" {
			who += " at " + r.Address
		}
		fmt.Fprintf(w, "refused: %s, %s ago: %s\n", console.Printable(who), console.Age(time.Since(r.At)), console.Printable(r.Reason))
	}
	if len(seen.Sites) > 0 {
		fmt.Fprintln(w)
		view.SitesTable(seen.Sites).Print(w)
	}
}

// stateDown is the word for a member that has failed, is stopped or cannot be reached.
const stateDown = "down"

// stateText translates a state of gossip. A stopped member has left gossip too, but has a reason, because the network
// still expects it.
func stateText(state, reason string) string {
	isStopped := state == "left" && reason != ""
	if state == "failed" || isStopped {
		return stateDown
	}
	return state
}

func yesOrDash(is bool) string {
	if is {
		return "yes"
	}
	return "-"
}

// NewRemove returns the command remove.
func NewRemove() *cobra.Command {
	return cli.NodeCommand(&cobra.Command{
		Use:   "remove NODE",
		Short: "Remove a member that is down permanently",
		Long: `Remove a member that will not return, and its inboxes. NODE is a name or a node
id. For a running member, use 'bucket-relay leave', and for a site
'bucket-relay sites rm'. To keep the inboxes, start a new node with its name
instead, because no later file is queued for them.

Files that are already queued are kept; see 'bucket-relay collectors rm --help'.
Unfinished files and dead letters in these inboxes may be lost, unless their
senders retain them.`,
		Example:           `  sudo bucket-relay remove n3`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cli.FirstArgOnly(cli.CompleteFromNode(lookup.CompleteMembers)),
	}, func(ctx context.Context, c *cli.Call) error {
		lost := lookup.CollectorsOfNode(ctx, c.Node, c.Args[0])
		before, _ := c.Node.Members(ctx) // the removal reports a failure
		if err := c.Node.RemoveMember(ctx, c.Args[0]); err != nil {
			return lookup.WithSiteHint(ctx, c, err, "rm")
		}
		view.WarnOfRemovedCollectors(c, c.Stderr, lost)
		if len(lost) > 0 {
			fmt.Fprintln(c.Stderr, "warning: no later file is queued for these inboxes, even if the node returns")
			fmt.Fprintln(c.Stderr, "warning: "+httpapi.RemovalWarning)
		}
		if voters, remaining := votersAround(before.Members, c.Args[0]); remaining < voters {
			fmt.Fprintf(c.Stderr, "warning: the network goes from %d voters to %d, and then tolerates the loss of %s; add a member\n",
				voters, remaining, console.Count((remaining-1)/2, "voter", "voters"))
		}
		return c.Done("removed", c.Args[0], "node %s is removed")
	})
}

// votersAround returns the number of voters before and after the removal of a node, which is a name or a node id.
// Another member that runs takes the node's vote. Otherwise the number falls to the next odd one.
func votersAround(members []httpapi.Member, node string) (before, after int) {
	for _, m := range members {
		isVoter := m.Role == httpapi.RoleVoter || m.Role == httpapi.RoleLeader
		isRemoved := m.NodeID == node || strings.EqualFold(m.Name, node)
		if isVoter {
			before++
		}
		if !isRemoved && (isVoter || m.State == "alive") {
			after++
		}
	}
	if after >= before {
		return before, before
	}
	return before, after - (after+1)%2
}
