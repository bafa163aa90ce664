package membercmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// NewHealth returns the command health.
func NewHealth() *cobra.Command {
	return cli.NodeCommand(&cobra.Command{
		Use:   "health",
		Short: "Show the network: its members and problems",
		Long: `Show the members, how many of them can fail, and the problems of all nodes and
sites. LAG is the number of log entries that a member is behind the leader.

The exit code is 1 if the network has no leader, a member is down, or a warning
or critical problem is about the members. To check for all problems, use
'bucket-relay status --check --all'.`,
		Example: `  sudo bucket-relay health
  sudo bucket-relay health --json | jq .failure_tolerance`,
	}, func(ctx context.Context, c *cli.Call) error {
		health, err := c.Node.Health(ctx)
		if err != nil {
			return err
		}
		return cli.FailUnless(health.Healthy, cli.Show(c, completeHealth(ctx, c, health), nil, printHealth))
	})
}

// healthReport is the output of health.
type healthReport struct {
	httpapi.Health
	// Surveyed has the nodes that were asked for their problems. If it is empty, Problems is the list of one member.
	Surveyed   []httpapi.SurveyedNode `json:"surveyed,omitempty"`
	Unfinished []httpapi.InboxWork    `json:"unfinished,omitempty"`

	unlisted []string // the warnings that are no problems of the list
}

// completeHealth replaces the member's list of problems with the list of all nodes. It only warns of a failure, because
// the exit code of health says whether the network is healthy.
func completeHealth(ctx context.Context, c *cli.Call, h httpapi.Health) healthReport {
	r := healthReport{Health: h, unlisted: unlistedWarnings(h)}
	all, err := c.Node.ProblemsOfAll(ctx)
	if err != nil {
		fmt.Fprintln(c.Stderr, "warning: cannot list the problems of the other nodes: "+cli.Explain(err))
		return r
	}
	r.Problems = all.Problems
	r.Surveyed = all.Nodes
	r.Unfinished = all.Unfinished
	return r
}

func printHealth(w io.Writer, r healthReport) {
	h := r.Health
	if len(h.Nodes) > 0 {
		out := console.NewTable("NODE", "ALIVE", "VOTER", console.Right+"LAST CONTACT", console.Right+"LAG", "NOTE")
		for _, n := range h.Nodes {
			alive := "no"
			voter := yesOrDash(n.Voter)
			lag := "-"
			if n.Alive {
				alive = "yes"
			}
			if n.Leader {
				voter = "leader"
			}
			if n.Lag != nil && (n.Leader || n.LastContactMS != nil) { // the leader learns the lag from a response
				lag = strconv.FormatUint(*n.Lag, 10)
			}
			out.Add(cmp.Or(n.Name, n.NodeID), alive, voter, contactText(n), lag, noteText(n, h.Problems))
		}
		out.Print(w)
	}
	leader := "no leader"
	if h.Leader != "" {
		leader = "leader " + console.Printable(h.Leader)
	}
	fmt.Fprintf(w, "%s, %s: %s\n", leader, console.Count(h.Voters, "voter", "voters"), toleranceText(h))
	problems := view.ProblemLines(h.Problems, new(view.Remedies).Sentence)
	for _, line := range slices.Concat(r.unlisted, problems, view.DelayedWorkLines(r.Unfinished), view.UncoveredLines(r.Surveyed)) {
		label, text, _ := strings.Cut(console.Printable(line), " ")
		fmt.Fprintln(w, console.Wrap(w, label+" ", text))
	}
	if !h.Healthy {
		fmt.Fprintln(w, verdictText(h.Nodes))
	}
}

// noteText returns the column NOTE. It does not repeat a problem that is listed below the table.
func noteText(n httpapi.NodeHealth, problems []httpapi.ListedProblem) string {
	isListed := slices.ContainsFunc(problems, func(p httpapi.ListedProblem) bool { return p.Code == spool.CodeAbsent && p.Name == n.Name })
	if isDown(n) && isListed {
		return stateDown
	}
	return n.Reason
}

func isDown(n httpapi.NodeHealth) bool { return !n.Alive && stateText(n.State, n.Reason) == stateDown }

// verdictText returns the last line for a network that is not healthy.
func verdictText(nodes []httpapi.NodeHealth) string {
	down := 0
	for _, n := range nodes {
		if isDown(n) {
			down++
		}
	}
	if down == 0 {
		return "not healthy"
	}
	return "not healthy: " + console.Count(down, "member is", "members are") + " down"
}

// unlistedWarnings returns a line for each warning that a member's list of problems lacks. Those explain a missing leader.
func unlistedWarnings(h httpapi.Health) (lines []string) {
	for _, text := range h.Warnings {
		if !slices.ContainsFunc(h.Problems, func(p httpapi.ListedProblem) bool { return p.Sentence() == text }) {
			lines = append(lines, "warning: "+text)
		}
	}
	return lines
}

// toleranceText describes how many nodes can fail before the network loses its quorum.
func toleranceText(h httpapi.Health) string {
	switch {
	case h.Leader == "":
		return "the table of inboxes cannot be changed"
	case h.FailureTolerance <= 0:
		return "can lose no more nodes"
	}
	text := "can lose " + console.Count(h.FailureTolerance, "more node", "more nodes")
	dependent := 0
	for _, group := range h.DependentSites {
		dependent += len(group.Sites)
	}
	if dependent > 0 {
		return "the quorum " + text + ", but " + console.Count(dependent, "site depends", "sites depend") + " on one member"
	}
	return text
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
