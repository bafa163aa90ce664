package statuscmd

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

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// NewStatus returns the command status.
func NewStatus() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show this machine: its directories, progress and problems",
		Long: `Show a node, its directories and its problems. The status is ok, waiting (it
recovers by itself) or stuck (follow the remedy). The exit code is 1 if the node
is not ready. For the whole network, use 'bucket-relay health'.

At the last scan, each entry of an outbox or a copied directory was in one state:

  delivered  Every inbox has confirmed the file.
  to go      The file is being written, waits or is being sent.
  failed     The entry needs an operator.
  left out   The entry is not sent, such as a hidden file.

With --check, the command is a Nagios plugin. On a member, it also covers the
network and its sites. The exit codes are:

  0  OK        No problem is a warning or critical, and no file is late.
  1  WARNING   A problem is a warning, or a file has waited for --warn-after.
  2  CRITICAL  Something is stuck, or the node does not respond.
  3  UNKNOWN   The check itself failed, for example for lack of a token.`,
		Example: `  sudo bucket-relay status
  sudo bucket-relay status --check --warn-after 1h
  sudo bucket-relay status --check --all`,
	}
	check := cmd.Flags().Bool("check", false, "print and exit like a Nagios plugin")
	all := cmd.Flags().Bool("all", false, "with --check, check all nodes of the network")
	warnAfter := cmd.Flags().String("warn-after", "15m", "with --check, the age at which a waiting file causes a warning")
	var warnUnfinished time.Duration
	cli.DurationVar(cmd, &warnUnfinished, "warn-unfinished", 0, "with --check, the age at which any unfinished file causes a warning")
	cli.NoCompletion(cmd, "warn-after", "warn-unfinished")
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		age, err := httpapi.ParseDuration(*warnAfter)
		switch {
		case err != nil || age < time.Second:
			return cli.Usage(fmt.Errorf("--warn-after %q: want a duration of at least 1s, such as 15m or 2d", *warnAfter))
		case cmd.Flags().Changed("warn-unfinished") && warnUnfinished < time.Second:
			return cli.Usage(errors.New("--warn-unfinished: want a duration of at least 1s, such as 15m or 2d"))
		case *check:
			return runCheck(ctx, c, *all, ageLimits{waiting: age, unfinished: warnUnfinished})
		case *all:
			return cli.Usage(fmt.Errorf("--all needs --check; %s lists the problems of all nodes", c.Suggest("health")))
		case cmd.Flags().Changed("warn-after"):
			return cli.Usage(errors.New("--warn-after needs --check"))
		case warnUnfinished > 0:
			return cli.Usage(errors.New("--warn-unfinished needs --check"))
		}
		status, err := c.Node.Status(ctx)
		if err != nil {
			return err
		}
		return cli.FailUnless(status.Ready, cli.Show(c, completeStatus(ctx, c, status), nil, printStatus))
	})
}

// statusReport is the output of status. A list is nil if it is unknown.
type statusReport struct {
	httpapi.Status
	Directories []directoryStatus       `json:"directories,omitzero"`
	Problems    []httpapi.ListedProblem `json:"problems,omitzero"`
}

// completeStatus adds the directories and the problems. It only warns of a failure, because the exit code of status
// says whether the node is ready.
func completeStatus(ctx context.Context, c *cli.Call, status httpapi.Status) statusReport {
	r := statusReport{Status: status}
	list, err := c.Node.Problems(ctx)
	if err != nil {
		fmt.Fprintln(c.Stderr, "warning: cannot list the problems: "+cli.Explain(err))
	}
	r.Problems = list.Problems
	spools, err := c.Node.Spools(ctx)
	if err != nil {
		fmt.Fprintln(c.Stderr, "warning: cannot list the directories: "+cli.Explain(err))
		return r
	}
	r.Directories = []directoryStatus{}
	for _, s := range view.InDisplayOrder(spools.Spools) {
		r.Directories = append(r.Directories, newDirectoryStatus(s))
	}
	addJobs(ctx, c, r.Directories)
	return r
}

// lines prints the labelled lines of status.
type lines struct {
	w        io.Writer
	remedies *view.Remedies
}

// add prints a line, unless its text is empty.
func (l lines) add(label, text string) {
	if text != "" {
		fmt.Fprintln(l.w, console.Wrap(l.w, fmt.Sprintf("%-8s ", console.Printable(label)), console.Printable(text)))
	}
}

func printStatus(w io.Writer, r statusReport) {
	out := lines{w, new(view.Remedies)}
	r.printNode(out)
	r.printConnections(out)
	for _, d := range r.Directories {
		d.print(out)
	}
	for _, p := range r.Pauses {
		name := cmp.Or(httpapi.ShortName(p.CollectorName), p.Name)
		out.add("paused", httpapi.PauseNoun(p.Kind)+" "+name+strings.TrimPrefix(p.String(), "paused"))
	}
	for _, e := range r.Expectations {
		if r.isListed(e) {
			e.Reason = e.State
		}
		out.add("expect", e.Name+": "+expectationText(e))
	}
	for _, what := range r.NeedsRestart {
		out.add("restart", "needed for "+what)
	}
	r.printProblems(out)
}

func (r statusReport) printNode(out lines) {
	ready := "yes"
	if !r.Ready {
		ready = "no: " + r.Reason
	}
	condition := r.Condition()
	if condition.Reason == r.Reason {
		condition.Reason = ""
	}
	out.add("name", r.Name)
	out.add("ready", ready)
	out.add("status", view.ConditionText(condition))
	out.add("remedy", r.Remedy)
	out.remedies.Refer(r.worstProblem())
	out.add("sites", r.othersWithProblems("site", func(p httpapi.ListedProblem) bool { return p.Host == "" }))
	out.add("workers", r.othersWithProblems("worker", func(p httpapi.ListedProblem) bool { return p.Host != "" }))
	out.add("role", roleText(r.Role))
	out.add("leader", r.Leader)
	out.add("node id", r.NodeID)
	out.add("network", r.NetworkID)
	out.add("version", r.Version)
	out.add("up for", console.Age(console.Seconds(r.UptimeS)))
}

func (r statusReport) printConnections(out lines) {
	if r.HTTPS != nil {
		out.add("https", strings.Join(r.HTTPS.Names, ", ")+", until "+r.HTTPS.Expires.Local().Format("2006-01-02 15:04"))
	}
	for _, t := range r.Tunnels {
		state := "open"
		if !t.Connected {
			state = "closed: " + t.Error
		}
		out.add("tunnel", t.Server+" "+state)
	}
	for _, p := range r.PlainClients {
		out.add("no TLS", fmt.Sprintf("%s: %s, the last %s ago",
			p.Address, console.Count(int(p.Requests), "request", "requests"), console.Age(time.Since(p.Last))))
	}
}

// roleText names the kind of node, and a member's part in raft.
func roleText(role httpapi.Role) string {
	switch role {
	case httpapi.RoleClient:
		return "site"
	case httpapi.RoleLeader, httpapi.RoleVoter, httpapi.RoleNonvoter, httpapi.RoleFollower:
		return "member (" + string(role) + ")"
	}
	return string(role)
}

// expectationText describes an expectation even if another problem is the node's condition.
func expectationText(e httpapi.Expectation) string {
	switch e.State {
	case httpapi.ExpectOK:
		if e.Senders == 0 {
			return "ok, no file is due yet"
		}
		return "ok, " + console.Count(e.Senders, "sender", "senders")
	}
	return e.Reason
}

// printProblems prints the problems that the other lines of status do not describe.
func (r statusReport) printProblems(out lines) {
	few, rest := view.FewProblems(r.otherProblems())
	for _, p := range few {
		label := p.Severity
		if label == spool.SeverityAdvice || slices.Contains(r.Warnings, p.Sentence()) {
			label = spool.SeverityWarning
		}
		if p.Summary() == r.Reason { // the line "ready" has the reason
			p.Reason = "the node is not ready"
		}
		out.add(string(label), out.remedies.Sentence(p))
	}
	out.add("", rest)
}

// worstProblem returns the problem of the lines "status" and "remedy".
func (r statusReport) worstProblem() httpapi.ListedProblem {
	if i := slices.IndexFunc(r.Problems, r.mayBeStatus); i >= 0 && r.Problems[i].Remedy == r.Remedy {
		return r.Problems[i]
	}
	return httpapi.ListedProblem{Remedy: r.Remedy}
}

// othersWithProblems returns the line "sites" or "workers", or "". Scripts compare the whole line "status", so that line
// cannot have the note.
func (r statusReport) othersWithProblems(noun string, counts func(httpapi.ListedProblem) bool) string {
	names := map[string]bool{}
	for _, p := range r.Problems {
		if p.Kind == httpapi.SourceSite && counts(p) {
			names[p.Name] = true
		}
	}
	if len(names) == 0 {
		return ""
	}
	return console.Count(len(names), noun+" has a problem", noun+"s have problems") + " (see below); the status above does not cover " + noun + "s"
}

func (r statusReport) otherProblems() []httpapi.ListedProblem {
	if r.Problems == nil {
		return r.otherWarnings()
	}
	others := slices.Clone(r.Problems)
	if i := slices.IndexFunc(others, r.mayBeStatus); i >= 0 {
		others = slices.Delete(others, i, i+1)
	}
	return slices.DeleteFunc(others, r.hasOwnLine)
}

// otherWarnings stands in for a list that could not be read.
func (r statusReport) otherWarnings() (others []httpapi.ListedProblem) {
	for _, text := range r.Warnings {
		if text != r.Why && text != r.Why+"; "+r.Remedy {
			others = append(others, httpapi.ListedProblem{Severity: spool.SeverityWarning, Kind: httpapi.SourceNode, Reason: text})
		}
	}
	return others
}

// mayBeStatus reports whether a problem has the kind and code of the line "status". The first such problem is the
// node's worst. The reasons may differ, because they come from two requests and can contain a time.
func (r statusReport) mayBeStatus(p httpapi.ListedProblem) bool {
	source := p.Kind
	if source == httpapi.SourceMember || source == httpapi.SourceNetwork {
		source = httpapi.SourceNode
	}
	return source == r.Source && p.Code == r.Code && p.Status == r.Standing.Status
}

// hasOwnLine reports whether a line "paused" or "restart" describes a problem.
func (r statusReport) hasOwnLine(p httpapi.ListedProblem) bool {
	switch {
	case p.Kind == httpapi.SourceSite, p.Severity.IsAlarm():
		return false
	case p.Code == spool.CodePaused:
		return len(r.Pauses) > 0
	}
	return p.Detail != nil && p.Detail.Cause == httpapi.CauseRestart
}

// isListed reports whether the node's list describes an expectation.
func (r statusReport) isListed(e httpapi.Expectation) bool {
	return slices.ContainsFunc(r.Problems, func(p httpapi.ListedProblem) bool {
		return p.Kind == httpapi.SourceExpect && p.Name == e.Name && p.Reason == e.Reason
	})
}
