package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

func newMembers() *cobra.Command {
	return nodeCommand(&cobra.Command{
		Use:   "members",
		Short: "List the members of the network",
		Long: `List the members of the network, as the queried node sees them through gossip.

STATE is alive, suspect (not responding at the moment), failed or left.

ROLE is one of:
  leader     the voter that coordinates changes to the table of collectors
  voter      votes on changes to the table
  nonvoter   is about to become a voter
  follower   keeps a copy of the table without voting

If the queried node has not joined a network or is not ready, the reason appears
below the list. So do the nodes that were refused membership, with the reasons.`,
		Example: `  bucket-relay members
  bucket-relay members --json | jq -r '.members[] | select(.state != "alive") | .name'`,
	}, func(ctx context.Context, c *call) error {
		seen, err := askMembers(ctx, c.node)
		return show(c, seen, err, printMembers)
	})
}

// membersSeen is the response of GET /v1/members plus the node's readiness.
type membersSeen struct {
	httpapi.Members
	NetworkID string `json:"network_id"`       // empty: the node is not in a network yet
	Reason    string `json:"reason,omitempty"` // why the node is not in a network or not ready
}

// askMembers lists the members of the network. For a node that has not joined one yet, it returns
// the reason instead of an error.
func askMembers(ctx context.Context, c *httpapi.Client) (membersSeen, error) {
	members, err := c.Members(ctx)
	if err != nil && !errors.Is(err, httpapi.ErrNotInNetwork) {
		return membersSeen{}, err
	}
	status, err := c.Status(ctx)
	if members.Members == nil {
		members.Members = []httpapi.Member{}
	}
	return membersSeen{members, status.NetworkID, status.Reason}, err
}

func printMembers(w io.Writer, seen membersSeen) {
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
'bucket-relay leave --addr ADDRESS' instead.

The files that are queued for the node's collectors are not lost. They go to
other collectors of the cluster, or stay in queues that 'bucket-relay queue ls'
shows as stuck. See 'bucket-relay collectors rm --help'.

The removal is rejected if the remaining voters would have no quorum. A node
that has been unreachable for 72 hours is removed automatically.`,
		Example:           `  bucket-relay remove n3`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: firstOf(knownBy(memberNames)),
	}, func(ctx context.Context, c *call) error {
		if err := c.node.RemoveMember(ctx, c.args[0]); err != nil {
			return err
		}
		return c.done("removed", c.args[0], "node %s is removed")
	})
}

// stopWait limits how long leave waits for the node to stop.
const stopWait = time.Minute

func newLeave() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "leave",
		Short: "Make a node leave its network permanently",
		Long: `Make the queried node leave its network permanently, and wait until it has
stopped. If it is started again, it is a new node with a new id. To stop a node
temporarily, stop its process instead; it then remains a member.

The node's collectors are removed from the table. In clusters of mode one or
key, the files that other nodes have queued for them go to other collectors. In
mode all, these files stay in stuck queues until the collector's id returns or
you move or drop them; see 'bucket-relay queue --help'. To avoid this, run
'bucket-relay drain' for each collector first, and wait until its queues are
empty.

No file is deleted from the node's outboxes and inboxes. Undelivered files stay
in an outbox until a node is started with that outbox again. The command
therefore fails while an outbox holds files, unless you give --force.`,
		Example: `  bucket-relay leave --addr http://10.0.0.7:10088
  bucket-relay leave --force`,
	}
	force := cmd.Flags().Bool("force", false, "leave even if outboxes hold undelivered files")
	return nodeCommand(cmd, func(ctx context.Context, c *call) error {
		status, err := c.node.Status(ctx)
		if err != nil {
			return err
		}
		// A node of a static network rejects the request anyway, with a more useful error.
		if !*force && status.Role != httpapi.RoleStatic {
			if err := refuseFull(ctx, c.node); err != nil {
				return err
			}
		}
		if err := c.node.Leave(ctx); err != nil {
			return err
		}
		if err := awaitEnd(ctx, c.node, status.NodeID); err != nil {
			fmt.Fprintln(c.stderr, "the node has left its network, but its process is still running")
		}
		return c.done("left", status.Name, "node %s has left its network")
	})
}

// refuseFull returns an error that names the outboxes that hold files.
func refuseFull(ctx context.Context, c *httpapi.Client) error {
	all, err := c.Spools(ctx)
	if err != nil {
		return err
	}
	var full []error
	for _, s := range all.Spools {
		if n := s.Queued + s.InFlight; s.Kind == httpapi.KindOutbox && n > 0 {
			full = append(full, fmt.Errorf("outbox %s (%s) holds %s", console.Printable(s.Name), console.Printable(s.Path),
				console.Count(n, "undelivered file", "undelivered files")))
		}
	}
	if len(full) == 0 {
		return nil
	}
	return errors.Join(append(full, errors.New("the node has not left. Wait until its outboxes are empty ('bucket-relay spools --watch'), or use --force:\n"+
		"the files then stay in place until a node is started with these outboxes again"))...)
}

// awaitEnd waits until the node has stopped: either nothing responds, or a supervisor has started a
// new node in its place.
func awaitEnd(ctx context.Context, c *httpapi.Client, nodeID string) error {
	ctx, cancel := context.WithTimeout(ctx, stopWait)
	defer cancel()
	return until(ctx, func() (bool, error) {
		status, err := c.Status(ctx)
		return errors.Is(err, httpapi.ErrNoNode) || err == nil && status.NodeID != nodeID, nil
	})
}

// transferWait limits how long a command waits to see the new leader.
const transferWait = 10 * time.Second

func newLeader() *cobra.Command {
	return parentCommand(&cobra.Command{
		Use:   "leader",
		Short: "Manage the network's leader",
		Long: `Manage the network's leader. The leader is the voter that coordinates changes to
the table of collectors. File delivery does not depend on which node leads.`,
	}, newLeaderTransfer())
}

func newLeaderTransfer() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "transfer [--to NODE]",
		Short: "Transfer the leadership to another voter",
		Long: `Transfer the leadership to another voter, and print the new leader. Without
--to, the most up-to-date voter is chosen. Changes to the table of collectors
are delayed briefly during the transfer. File delivery is not affected.

Use this command to move the leadership away from a busy machine. You do not
need it before you stop the leader, which transfers the leadership by itself.`,
		Example: `  bucket-relay leader transfer
  bucket-relay leader transfer --to n2`,
	}
	to := cmd.Flags().String("to", "", "name or id of the new leader (default: any other voter)")
	completeFlag(cmd, "to", knownBy(memberNames))
	return nodeCommand(cmd, func(ctx context.Context, c *call) error {
		before, err := leaderOf(ctx, c.node)
		if err != nil {
			return err
		}
		if err := c.node.TransferLeadership(ctx, *to); err != nil {
			return err
		}
		now, err := awaitLeader(ctx, c.node, func(m httpapi.Member) bool {
			if *to != "" {
				return strings.EqualFold(m.Name, *to) || m.NodeID == *to
			}
			return m.NodeID != before.NodeID
		})
		if err != nil {
			return err
		}
		return c.done("leader", cmp.Or(now.Name, now.NodeID), "node %s is now the leader")
	})
}

// leaderOf returns the leader as known to the node, or the zero Member if it knows none.
func leaderOf(ctx context.Context, c *httpapi.Client) (httpapi.Member, error) {
	members, err := c.Members(ctx)
	for _, m := range members.Members {
		if m.Leader {
			return m, err
		}
	}
	return httpapi.Member{}, err
}

// awaitLeader polls the node until it reports a leader that satisfies wanted. The node may learn of
// the new leader shortly after the transfer has completed.
func awaitLeader(ctx context.Context, c *httpapi.Client, wanted func(httpapi.Member) bool) (seen httpapi.Member, err error) {
	ctx, cancel := context.WithTimeout(ctx, transferWait)
	defer cancel()
	err = until(ctx, func() (bool, error) {
		now, err := leaderOf(ctx, c)
		if err == nil {
			seen = now
		}
		return err == nil && now.NodeID != "" && wanted(now), err
	})
	if errors.Is(err, context.DeadlineExceeded) {
		who := cmp.Or(seen.Name, seen.NodeID, "no node")
		return seen, fmt.Errorf("the leadership was transferred, but %s still reports %s as the leader", c.Addr(), who)
	}
	return seen, err
}

// until calls look immediately and then ten times a second until it reports done or fails. If the
// context ends first, until returns the context's error.
func until(ctx context.Context, look func() (done bool, err error)) error {
	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()
	for {
		done, err := look()
		if done {
			return nil
		}
		if ctx.Err() != nil || err != nil {
			return cmp.Or(ctx.Err(), err)
		}
		select {
		case <-ctx.Done():
		case <-ticker.C:
		}
	}
}
