package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

func newStatus() *cobra.Command {
	return nodeCommand(&cobra.Command{
		Use:   "status",
		Short: "Show a node's identity, readiness and status",
		Long: `Show a node's identity, its role in the network, and whether it is ready. If the
node is not ready, the output gives the reason, and the exit code is 1.

The status is the worst status of the node's outboxes, its inboxes and its
connection to the network:

  ok        There is no problem.
  waiting   There is a problem that should clear up without an operator.
  stuck     An operator must act. The line "remedy" says how.`,
		Example: `  bucket-relay status
  bucket-relay status --addr http://10.0.0.5:10088 --json`,
	}, func(ctx context.Context, c *call) error {
		status, err := c.node.Status(ctx)
		return failUnless(status.Ready, show(c, status, err, printStatus))
	})
}

func printStatus(w io.Writer, s httpapi.Status) {
	ready := "yes"
	if !s.Ready {
		ready = "no: " + s.Reason
	}
	lines := [][2]string{
		{"name", s.Name},
		{"ready", ready},
		{"status", withReason(s.Status, s.Why)},
		{"remedy", s.Remedy},
		{"role", string(s.Role)},
		{"leader", s.Leader},
		{"node id", s.NodeID},
		{"network", s.NetworkID},
		{"index", fmt.Sprint(s.Index)},
		{"version", s.Version},
		{"up for", console.Age(console.Seconds(s.UptimeS))},
	}
	for _, l := range lines {
		if l[1] != "" {
			fmt.Fprintf(w, "%-8s %s\n", l[0], console.Printable(l[1]))
		}
	}
	if s.HTTPS != nil {
		fmt.Fprintf(w, "https    %s, until %s\n", console.Printable(strings.Join(s.HTTPS.Names, ", ")), s.HTTPS.Expires.Local().Format("2006-01-02 15:04"))
	}
	for _, p := range s.PlainClients {
		fmt.Fprintf(w, "in plain %s: %s, the last %s ago\n", console.Printable(p.Address),
			console.Count(int(p.Requests), "request", "requests"), console.Age(time.Since(p.Last)))
	}
	for _, p := range s.Pauses {
		fmt.Fprintf(w, "paused   %s\n", console.Printable(fmt.Sprintf("%s %s, %s", p.Kind, p.Name, p)))
	}
	for _, what := range s.NeedsRestart {
		fmt.Fprintf(w, "restart  needed for %s\n", console.Printable(what))
	}
	for _, text := range s.Warnings {
		fmt.Fprintf(w, "warning  %s\n", console.Printable(text))
	}
}

func newHealth() *cobra.Command {
	return nodeCommand(&cobra.Command{
		Use:   "health",
		Short: "Show the network's health and failure tolerance",
		Long: `Show the health of the network as the leader sees it. For each node, the table
shows whether it is alive, whether it is a voter, when it last responded to the
leader, and how many log entries it is behind (LAG). Below the table are the
number of nodes that can fail before the quorum is lost, and any warnings.

Without a quorum, the table of collectors cannot change, but nodes continue to
deliver files with their last copy of it.

The exit code is 1 if the network is not healthy.`,
		Example: `  bucket-relay health
  bucket-relay health --json | jq .failure_tolerance`,
	}, func(ctx context.Context, c *call) error {
		health, err := c.node.Health(ctx)
		return failUnless(health.Healthy, show(c, health, err, printHealth))
	})
}

func printHealth(w io.Writer, h httpapi.Health) {
	if len(h.Nodes) > 0 {
		out := console.NewTable("NODE", "ALIVE", "VOTER", console.Right+"LAST CONTACT", console.Right+"LAG", "NOTE")
		for _, n := range h.Nodes {
			alive, voter, lag := "no", yesOrDash(n.Voter), "-"
			if n.Alive {
				alive = "yes"
			}
			if n.Leader {
				voter = "leader"
			}
			if n.Lag != nil {
				lag = strconv.FormatUint(*n.Lag, 10)
			}
			out.Add(cmp.Or(n.Name, n.NodeID), alive, voter, contactText(n), lag, n.Reason)
		}
		out.Print(w)
	}
	leader := "no leader"
	if h.Leader != "" {
		leader = "leader " + console.Printable(h.Leader)
	}
	fmt.Fprintf(w, "%s, %s: %s\n", leader, console.Count(h.Voters, "voter", "voters"), toleranceText(h))
	for _, text := range h.Warnings {
		fmt.Fprintf(w, "warning: %s\n", console.Printable(text))
	}
	if !h.Healthy {
		fmt.Fprintln(w, "not healthy")
	}
}

// toleranceText describes how many nodes can fail before the network loses its quorum.
func toleranceText(h httpapi.Health) string {
	switch {
	case h.Leader == "":
		return "the table of collectors cannot be changed"
	case h.FailureTolerance <= 0:
		return "can lose no more nodes"
	}
	return "can lose " + console.Count(h.FailureTolerance, "more node", "more nodes")
}

// contactText formats the time since a node last responded to the leader. It returns "-" if that is
// unknown or the node is the leader.
func contactText(n httpapi.NodeHealth) string {
	switch {
	case n.LastContactMS == nil || n.Leader:
		return "-"
	case *n.LastContactMS < 1000:
		return fmt.Sprintf("%.0fms", *n.LastContactMS)
	}
	return console.Age(time.Duration(*n.LastContactMS * float64(time.Millisecond)))
}
