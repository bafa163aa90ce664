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
		Short: "List the nodes of the network",
		Long: `List the nodes of the network, as the node that you ask sees them by gossip.

  STATE   alive; suspect (does not answer at the moment); failed; left
  ROLE    leader, voter (these agree on changes), nonvoter (will be a voter soon),
          follower (follows without a vote)

Below the table it says what a node waits for that is not part of a network yet,
or not ready; then which nodes were refused, and why.`,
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
		Short: "Remove a node that will not come back",
		Long: `Remove a node that will not come back from the network, with its collectors, by
its name or id. Do not remove a node that is alive: tell it to leave, with
'bucket-relay leave --addr ITS-ADDRESS'.

Files that wait for its collectors are not lost: others of the cluster take them, or
they stay in their queues, which 'bucket-relay queue ls' shows as stuck. See
'bucket-relay collectors rm --help'.

The network removes a node by itself when nobody has seen it for 72 hours, and
refuses when too few voters would be left to agree on anything.`,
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
		Short: "Make the node leave its network for good",
		Long: `Make the node that you ask leave its network now and for good, and wait until it
has left and stopped. To stop it for a while, stop its process instead: it then
stays a member.

Its collectors are removed with it. Files that wait for them at other nodes go to
others of the cluster (modes one and key), or stay in their queues (mode all) until
the collector returns under its id or somebody moves or drops them: 'bucket-relay
queue ls' shows those as stuck. To leave none behind, 'bucket-relay drain' each
collector first and wait until no outbox has anything queued for it.

Nothing is removed from its outboxes and inboxes. Files that still lie in an outbox
stay there until you start a node with that outbox again. So the command refuses as
long as outboxes hold files, unless --force.

When you start it again, it is a new node with a new id.`,
		Example: `  bucket-relay leave --addr http://10.0.0.7:10088
  bucket-relay leave --force`,
	}
	force := cmd.Flags().Bool("force", false, "leave although outboxes hold files, which stay there")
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
			fmt.Fprintln(c.stderr, "it has left, but its process has not ended yet")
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
	return errors.Join(append(full, errors.New("nothing was done. Wait until they are empty ('bucket-relay spools --watch'), or leave with --force:\n"+
		"the files stay where they are until a node is started with these outboxes again"))...)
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
		Short: "Move the leadership to another node",
		Long: `Move the leadership of the network to another node. The leader puts the changes
of the table in order; nothing else depends on which node it is.`,
	}, newLeaderTransfer())
}

func newLeaderTransfer() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "transfer [--to NODE]",
		Short: "Move the leadership, and say who has it then",
		Long: `Move the leadership to another voter: the one that --to names, by name or id, or
without --to the one that has the newest changes. New changes wait for a moment
meanwhile; files do not.

You need not do this before you stop a leader: it hands over by itself. Do it to keep
the leadership away from a machine that has other work.`,
		Example: `  bucket-relay leader transfer
  bucket-relay leader transfer --to n2`,
	}
	to := cmd.Flags().String("to", "", "the node that shall lead, by name or id (default: any other voter)")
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
		return c.done("leader", cmp.Or(now.Name, now.NodeID), "node %s leads")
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
		who := cmp.Or(seen.Name, seen.NodeID, "nobody")
		return seen, fmt.Errorf("the leadership was handed over, but %s sees %s leading", c.Addr(), who)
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
