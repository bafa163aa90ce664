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
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool"
)

// This file implements status --check, which follows the conventions for Nagios plugins:
// https://www.monitoring-plugins.org/doc/guidelines.html

// checkState is the result of a check, and also its exit code.
type checkState int

const (
	checkOK checkState = iota
	checkWarning
	checkCritical
	checkUnknown
)

// Error returns the state's name. A check returns its state as an error after it has printed it.
func (s checkState) Error() string { return [...]string{"OK", "WARNING", "CRITICAL", "UNKNOWN"}[s] }

// checkTimeout limits a check on a LAN, so that a hung or dead node is critical before Nagios kills the
// check after 10 s. On a slow link it limits the time without progress.
const checkTimeout = 8 * time.Second

// checked is the result of status --check.
type checked struct {
	State   string          `json:"state"`
	Summary string          `json:"summary"`
	Remedy  string          `json:"remedy,omitempty"`
	Backlog *checkedBacklog `json:"backlog,omitempty"` // nil if the node did not respond
	// Problems is the node's list.
	Problems []httpapi.ListedProblem `json:"problems,omitempty"`
	Nodes    []httpapi.SurveyedNode  `json:"nodes,omitempty"` // only with --all
	// Unfinished has the inboxes with unfinished files.
	Unfinished []httpapi.InboxWork `json:"unfinished,omitempty"`

	others []httpapi.ListedProblem // the problems that Summary does not describe
}

// checkedBacklog is a backlog with the limit for the age of its oldest file.
type checkedBacklog struct {
	httpapi.Backlog
	WarnAfterS float64         `json:"warn_after_s"`
	Cause      spool.Condition // the backlog's condition

	node string // the node that has the oldest file
}

func newCheckedBacklog(b httpapi.Backlog, node string, warnAfter time.Duration) checkedBacklog {
	cause := b.Condition()
	b.Standing = httpapi.Standing{}
	return checkedBacklog{Backlog: b, WarnAfterS: warnAfter.Seconds(), Cause: cause, node: node}
}

// ageLimits has the ages above which a file causes a warning.
type ageLimits struct {
	waiting    time.Duration // --warn-after
	unfinished time.Duration // --warn-unfinished; 0 without that flag
}

// lateWork returns the inbox with the oldest unfinished file that exceeds a limit.
func (l ageLimits) lateWork(all []httpapi.InboxWork) (oldest httpapi.InboxWork, found bool) {
	for _, w := range all {
		exceedsWaiting := w.Urgent && w.OldestS > l.waiting.Seconds()
		exceedsUnfinished := l.unfinished > 0 && w.OldestS > l.unfinished.Seconds()
		if (exceedsWaiting || exceedsUnfinished) && w.OldestS > oldest.OldestS {
			oldest = w
			found = true
		}
	}
	return oldest, found
}

// runCheck prints the state of a node or of all nodes, and returns it unless it is checkOK.
func runCheck(ctx context.Context, c *cli.Call, ofAll bool, limits ageLimits) error {
	check := checkNode
	if ofAll {
		check = checkAll
	}
	ctx, cancel := c.Node.WithLANTimeout(ctx, checkTimeout)
	defer cancel()
	began := time.Now()
	state, result, err := check(ctx, c.Node, limits)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		state = checkCritical
		result = checked{
			Summary: fmt.Sprintf("no response from %s within %s", c.Node.Addr(), time.Since(began).Truncate(time.Second)),
			Remedy:  "check the node and the link to it",
		}
		err = nil
	case errors.Is(err, httpapi.ErrNoNode) && isUnreachable(err):
		state = checkCritical
		result = checked{Summary: err.Error(), Remedy: "check that the node is running"}
		err = nil
	}
	result.State = state.Error()
	if err := cli.Show(c, result, err, printChecked); err != nil || state == checkOK {
		return err
	}
	return state
}

func checkNode(ctx context.Context, node *httpapi.Client, limits ageLimits) (checkState, checked, error) {
	status, err := node.Status(ctx)
	if err != nil {
		return checkUnknown, checked{}, err
	}
	spools, err := node.Spools(ctx)
	if err != nil {
		return checkUnknown, checked{}, err
	}
	queues, err := node.Queues(ctx)
	if err != nil {
		return checkUnknown, checked{}, err
	}
	list, err := node.Problems(ctx)
	if err != nil {
		return checkUnknown, checked{}, err
	}
	backlog := newCheckedBacklog(httpapi.BacklogOf(spools.Spools, queues.Queues), status.Name, limits.waiting)
	list.Unfinished = httpapi.UnfinishedOf(status.Name, spools.Spools)
	state, result := classify(status.Name, list, backlog, limits)
	return state, result, nil
}

// checkAll is like checkNode for all nodes. The list has a warning for each member that did not respond.
func checkAll(ctx context.Context, node *httpapi.Client, limits ageLimits) (checkState, checked, error) {
	list, err := node.ProblemsOfAll(ctx)
	if err != nil {
		return checkUnknown, checked{}, err
	}
	var sum httpapi.Backlog
	oldestAt := ""
	for _, n := range list.Nodes {
		if n.Backlog.OldestS > sum.OldestS {
			oldestAt = n.Name
		}
		sum = sum.Plus(n.Backlog)
	}
	state, result := classify("the network", list, newCheckedBacklog(sum, oldestAt, limits.waiting), limits)
	result.Nodes = list.Nodes
	return state, result, nil
}

// classify returns the state for the highest severity in a list. The only other inputs are the ages of files, because
// the caller chooses their limits. scope names what the list covers.
func classify(scope string, list httpapi.ProblemList, b checkedBacklog, limits ageLimits) (checkState, checked) {
	problems := list.Problems
	result := checked{Backlog: &b, Problems: problems, Unfinished: list.Unfinished, others: problems}
	work, hasLateWork := limits.lateWork(list.Unfinished)
	var worst httpapi.ListedProblem
	if len(problems) > 0 {
		worst = problems[0]
	}
	node := cmp.Or(worst.Node, scope)
	if worst.Severity.IsAlarm() {
		worst.Node = "" // the summary begins with it
	}
	condition := worst.Condition()
	condition.Reason = worst.Summary()
	switch {
	case worst.Severity == spool.SeverityCritical:
		result.Summary = node + " is " + view.ConditionTextWithAge(condition)
		result.Remedy = worst.Remedy
		result.others = problems[1:]
		if worst.Kind == httpapi.SourceSite { // the member itself works
			result.Summary = node + ": a site is " + view.ConditionTextWithAge(condition)
		}
		return checkCritical, result
	case b.OldestS > b.WarnAfterS:
		result.Summary = fmt.Sprintf("%s: a file has waited for %s in %s", b.node, console.Age(console.Seconds(b.OldestS)), b.Where)
		result.Remedy = b.Cause.Remedy
		if b.Cause.Reason != "" {
			result.Summary += ": " + b.Cause.Reason
		}
		result.others = slices.DeleteFunc(slices.Clone(problems), func(p httpapi.ListedProblem) bool {
			return strings.Contains(result.Summary, p.Reason)
		})
		return checkWarning, result
	case worst.Severity == spool.SeverityWarning:
		result.Summary = node + ": " + worst.Summary()
		result.Remedy = worst.Remedy
		result.others = problems[1:]
		return checkWarning, result
	case hasLateWork:
		result.Summary = view.InboxWork(work)
		result.Remedy = "check that 'each' or the inbox's other consumer runs; if it is only behind, process more files at a time"
		return checkWarning, result
	}
	result.Summary = fmt.Sprintf("%s: %s queued", scope, console.Count(b.Files, "file", "files")) +
		andUnfinished(list.Unfinished) + view.AndRetained(b.Retained)
	if worst.Severity == spool.SeverityNotice {
		result.Summary = result.Summary + "; " + view.ConditionText(condition)
		result.others = problems[1:]
	}
	return checkOK, result
}

// andUnfinished returns the part of a summary that counts the unfinished files, or "" if there are none.
func andUnfinished(all []httpapi.InboxWork) string {
	files := 0
	for _, w := range all {
		files += w.Files
	}
	if files == 0 {
		return ""
	}
	return "; workers have " + console.Count(files, "job", "jobs") + " waiting or running"
}

// printChecked prints the status line with its performance data, the remedy on a second line, and then the other problems.
func printChecked(w io.Writer, c checked) {
	fmt.Fprintf(w, "BUCKET-RELAY %s - %s", c.State, pluginText(c.Summary))
	if b := c.Backlog; b != nil {
		fmt.Fprintf(w, " | queued=%d;;;0 oldest=%.0fs;%.0f;;0 dead=%d;;;0", b.Files, b.OldestS, b.WarnAfterS, b.Dead)
	}
	fmt.Fprintln(w)
	if c.Remedy != "" {
		fmt.Fprintln(w, console.Wrap(w, "remedy: ", pluginText(c.Remedy)))
	}
	for _, line := range slices.Concat(view.ProblemLines(c.others, httpapi.ListedProblem.Summary), view.UncoveredLines(c.Nodes)) {
		fmt.Fprintln(w, pluginText(line))
	}
}

// pluginText keeps a text on one line and replaces |, which would start the performance data.
func pluginText(text string) string { return strings.ReplaceAll(console.Printable(text), "|", "¦") }

// IsCheck reports whether a command line asks for a check, even if its flags could not be parsed.
func IsCheck(cmd *cobra.Command, args []string) bool {
	hasFlag := slices.Contains(args, "--check") || slices.Contains(args, "--check=true")
	return cmd.Name() == "status" && cmd.Flags().Lookup("check") != nil && hasFlag
}

// ReportCheck returns the exit code of a check. Any error other than a state makes the state unknown,
// because the usual exit codes 1 and 2 would describe the node.
func ReportCheck(w io.Writer, err error) int {
	state, printed := errors.AsType[checkState](err)
	if !printed {
		state = checkUnknown
		summary, hint, _ := strings.Cut(cli.Explain(err), "\n")
		printChecked(w, checked{State: state.Error(), Summary: summary, Remedy: strings.ReplaceAll(hint, "\n", " ")})
	}
	return int(state)
}

// isUnreachable distinguishes a node that is down from a node that the command's token does not match.
func isUnreachable(err error) bool {
	if errors.Is(err, keyring.ErrHungUp) { // as a proxy does while the node is down
		return true
	}
	return !errors.Is(err, keyring.ErrOtherKey) && !errors.Is(err, keyring.ErrPlain)
}
