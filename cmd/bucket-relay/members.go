package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

func newMembers() *cobra.Command {
	return nodeCommand(&cobra.Command{
		Use:   "members",
		Short: "List the members and the sites of the network",
		Long: `List the members of the network, as the queried node sees them through gossip.

STATE is alive, suspect (not responding at the moment), failed or left.

ROLE is one of:
  leader     the voter that coordinates changes to the table of collectors
  voter      votes on changes to the table
  nonvoter   is about to become a voter
  follower   keeps a copy of the table without voting

The sites, which are the client nodes of the network, follow in a second table.
'bucket-relay sites --help' explains its columns.

If the queried node has not joined a network or is not ready, the reason appears
below the list. So do the nodes that were refused membership, with the reasons.`,
		Example: `  bucket-relay members
  bucket-relay members --json | jq -r '.members[] | select(.state != "alive") | .name'`,
	}, func(ctx context.Context, c *call) error {
		seen, err := fetchMembers(ctx, c.node)
		return show(c, seen, err, printMembers)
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
			out.Add(m.Name, m.State, string(m.Role), yesOrDash(m.Leader), m.Address, m.HTTP, m.NodeID)
		}
		out.Print(w)
	}
	for _, m := range seen.Members.Members {
		if m.Reason != "" {
			fmt.Fprintf(w, "%s: %s\n", console.Printable(cmp.Or(m.Name, m.NodeID)), console.Printable(m.Reason))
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
		sitesTable(seen.Sites).Print(w)
	}
}

func yesOrDash(is bool) string {
	if is {
		return "yes"
	}
	return "-"
}

func memberNames(ctx context.Context, c *httpapi.Client) ([]string, error) {
	members, err := c.Members(ctx)
	var found []string
	for _, m := range members.Members {
		found = append(found, cobra.CompletionWithDesc(m.Name, m.State))
	}
	return found, err
}

func newRemove() *cobra.Command {
	return nodeCommand(&cobra.Command{
		Use:   "remove NODE",
		Short: "Remove a failed node from the network",
		Long: `Remove a node that will not return, and its collectors, from the network. NODE
is a name or a node id. To remove a running node, use
'bucket-relay leave --addr ADDRESS' instead. To remove a client node, use
'bucket-relay sites rm'.

The files that are queued for the node's collectors are not lost. They go to
other collectors of the cluster, or stay in queues that 'bucket-relay queue ls'
shows as stuck on each sender. 'bucket-relay sites --problems' lists the sites
with such a queue. See 'bucket-relay collectors rm --help'.

The removal is rejected if the remaining voters would have no quorum. A node
that has been unreachable for 72 hours is removed automatically.`,
		Example:           `  bucket-relay remove n3`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: firstArgOnly(completeFromNode(memberNames)),
	}, func(ctx context.Context, c *call) error {
		lost := collectorsOfNode(ctx, c.node, c.args[0])
		if err := c.node.RemoveMember(ctx, c.args[0]); err != nil {
			return withSiteHint(ctx, c, err, "rm")
		}
		warnOfRemovedCollectors(c.stderr, lost)
		return c.done("removed", c.args[0], "node %s is removed")
	})
}

// warnOfRemovedCollectors says what happens to the files for the result of collectorsOfNode.
func warnOfRemovedCollectors(w io.Writer, lost []string) {
	if len(lost) > 0 {
		fmt.Fprintf(w, "warning: this removes %s; in mode all, in an ordered outbox or without another collector, the files that wait for a removed collector stay stuck at their senders\n"+
			"to find them, run 'bucket-relay queue ls' on each member and 'bucket-relay sites --problems'; both show the next step\n", console.Printable(strings.Join(lost, ", ")))
	}
}

// collectorsOfNode returns the sorted names of the collectors on the node with a name or id. It returns nil if
// they are unknown.
func collectorsOfNode(ctx context.Context, c *httpapi.Client, node string) (found []string) {
	nodes := nodeNames(ctx, c)
	table, _ := c.Clusters(ctx, 0, 0) // the command's own request reports a failure
	for name, cluster := range table.Clusters {
		for _, m := range cluster.Collectors {
			if m.Node != "" && (m.Node == node || strings.EqualFold(nodes[m.Node], node)) {
				found = append(found, "collector "+httpapi.CollectorName(name, cmp.Or(nodes[m.Node], node)))
			}
		}
	}
	slices.SortFunc(found, httpapi.CompareNames)
	return slices.Compact(found)
}
