package historycmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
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

// exitSearchFailed is the exit code of a trace that could not search, as in grep.
const exitSearchFailed = 2

// NewTrace returns the command trace.
func NewTrace() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "trace NAME",
		Short: "Show where a file is and how it got there",
		Long: `Show what has happened to a file on all nodes: when it was queued, which inboxes
have received it, what it is waiting for, or why it has failed.

NAME is a file name such as 2026/order-17.json, a pattern such as 'order-*', or a
file id. A path that begins with / or ./ also shows why an entry is left out.
To follow a renamed file or a result further, trace its new name.

With several sites, give --site for a file that has not left a site, or that went
from one site to another. Old files may be missing from the history.

The exit code is 0 if the file was found, even as a failed file, 1 if it was not
found, and 2 if the search has failed.`,
		Example: `  sudo bucket-relay trace hello.txt
  sudo bucket-relay trace 'hello*'
  sudo bucket-relay trace /srv/A/hello.txt`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	site := cmd.Flags().String("site", "", "also query this site through its tunnel")
	before := cmd.Flags().String("before", "", "continue an incomplete search, with the `time` that it has printed")
	wide := cmd.Flags().Bool("wide", false, "show all inboxes and steps, and the ids of inboxes")
	cli.NoCompletion(cmd, "site", "before")
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		if c.Args[0] == "" { // probably an unset variable in a script
			return cli.Usage(errors.New("the file name is empty"))
		}
		q := httpapi.TraceQuery{Name: filepath.ToSlash(c.Args[0]), Site: *site}
		var err error
		if *before != "" {
			q.Before, err = cli.ParseTime(*before, time.Now())
			if err != nil {
				return cli.Usage(fmt.Errorf("--before %q: %w", *before, err))
			}
		}
		found, err := searchPath(ctx, c, q)
		printIncomplete(c, found)
		if err = cli.Show(c, found, err, func(w io.Writer, found httpapi.Trace) { printTrace(w, found, *site, *wide) }); err != nil {
			return cli.WithExitCode(err, exitSearchFailed)
		}
		printTraceGaps(c, found)
		if len(found.Sites) > 0 && !c.JSON { // standard output has only the steps, because scripts parse it
			fmt.Fprintln(c.Stderr)
			view.PrintSomeSites(c.Stderr, found.Sites, found.MoreSites)
		}
		return cli.FailUnless(len(found.Steps) > 0, nil)
	})
}

// searchPath is like search, and also accepts a path that is relative or leads through a symbolic link. The set-up
// commands store directories without links.
func searchPath(ctx context.Context, c *cli.Call, q httpapi.TraceQuery) (httpapi.Trace, error) {
	isPath := filepath.IsAbs(q.Name) || strings.HasPrefix(q.Name, "./") || strings.HasPrefix(q.Name, "../")
	path, err := filepath.Abs(q.Name)
	if err != nil {
		return search(ctx, c, q)
	}
	if !isPath { // a name takes precedence over a relative path
		found, err := search(ctx, c, q)
		if err != nil || len(found.Steps) > 0 || !strings.Contains(q.Name, "/") || !exists(path) {
			return found, err
		}
	}
	q.Name = filepath.ToSlash(path)
	found, err := search(ctx, c, q)
	mayHang := slices.ContainsFunc(found.Nodes, func(n httpapi.TracedNode) bool { return n.Error != "" && n.Error != httpapi.NeedsReadScope })
	if err != nil || len(found.Steps) > 0 || mayHang {
		return found, err
	}
	if dir, err := filepath.EvalSymlinks(filepath.Dir(path)); err == nil && dir != filepath.Dir(path) {
		q.Name = filepath.ToSlash(filepath.Join(dir, filepath.Base(path)))
		return search(ctx, c, q)
	}
	return found, nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// search continues a trace until it has a step or all histories are searched.
func search(ctx context.Context, c *cli.Call, q httpapi.TraceQuery) (httpapi.Trace, error) {
	gaps := map[string]httpapi.TracedNode{} // by name; a continued search does not repeat them
	for {
		found, err := c.Node.Search(ctx, q)
		for i := range found.Nodes {
			n := &found.Nodes[i]
			n.Gap = cmp.Or(gaps[n.Name].Gap, n.Gap)
			n.Missed = max(gaps[n.Name].Missed, n.Missed)
			gaps[n.Name] = *n
		}
		next := found.ContinueBefore()
		canContinue := !next.IsZero() && (q.Before.IsZero() || next.Before(q.Before))
		if err != nil || len(found.Steps) > 0 || !canContinue {
			return found, err
		}
		fmt.Fprintf(c.Stderr, "no record since %s UTC; searching older history\n", next.UTC().Format(time.DateTime))
		q.Before = next
	}
}

// printIncomplete says on standard error that older history is still to be searched.
func printIncomplete(c *cli.Call, found httpapi.Trace) {
	if next := found.ContinueBefore(); !next.IsZero() {
		fmt.Fprintf(c.Stderr, "the search is incomplete: it reached back to %s UTC; to continue, repeat the command with --before %s\n",
			next.UTC().Format(time.DateTime), next.UTC().Format(time.RFC3339Nano))
	}
}

// stepTime is the time layout for steps.
const stepTime = "2006-01-02 15:04:05.000"

func printTrace(w io.Writer, found httpapi.Trace, site string, wide bool) {
	steps := found.Steps
	if len(steps) == 0 {
		return
	}
	if found.Summary != nil {
		printSummary(w, *found.Summary, wide)
	}
	if !wide {
		steps = mainSteps(found, site)
	}
	t := console.NewTable("TIME (UTC)", "NODE", "FILE", "WHAT HAPPENED")
	for _, s := range steps {
		at := "now"
		if !s.Now && s.At != nil {
			at = s.At.UTC().Format(stepTime)
		}
		t.Add(at, s.Node, s.Name, describeStep(s, wide))
		view.AddRemedy(t, s.Remedy)
	}
	t.Print(w)
	if len(steps) < len(found.Steps) {
		fmt.Fprintf(w, "%s not shown; add --wide, or --site NAME for one site\n", console.Count(len(found.Steps)-len(steps), "step is", "steps are"))
	}
}

// maxFailedNodes limits the nodes whose errors a trace prints, because a file may go to thousands of sites.
const maxFailedNodes = 10

// printTraceGaps prints to standard error why the trace may be incomplete.
func printTraceGaps(c *cli.Call, found httpapi.Trace) {
	printFailedNodes(c, found)
	if len(found.Steps) == 0 {
		fmt.Fprintln(c.Stderr, "no responding node has a record of "+console.Printable(c.Args[0]))
		if filepath.IsAbs(c.Args[0]) {
			fmt.Fprintln(c.Stderr, "a path must name a file in an outbox, a copied directory or an inbox; for any other file, give its name below the outbox or inbox")
		}
		if _, err := spool.ParsePattern(c.Args[0]); err != nil && spool.HasWildcards(c.Args[0]) {
			fmt.Fprintf(c.Stderr, "only this exact name was searched for, because %v\n", err)
		}
		if len(found.Sites) == 0 { // otherwise the site was named, or is the only one
			defer fmt.Fprintln(c.Stderr, "if the file came from a site with a tunnel, name that site with --site; if it came from another site or a static node, run this command there")
		}
	}
	for _, n := range found.Nodes {
		printf := func(format string, args ...any) {
			fmt.Fprintf(c.Stderr, "%s %s\n", console.Printable(n.Name), console.Printable(fmt.Sprintf(format, args...)))
		}
		switch {
		case n.Error != "" || len(found.Steps) > 0:
		case n.Since == nil:
			printf("has no history")
		default:
			printf("has history since %s UTC", n.Since.UTC().Format("2006-01-02 15:04"))
		}
		if n.Gap != "" {
			printf("%s", n.Gap)
		}
		if n.Missed > 0 {
			printf("failed to record %s", console.Count(int(n.Missed), "event", "events"))
		}
		if n.More {
			printf("has older events that are not shown")
		}
	}
}

// onlyOwnEvents is the note on a node that may not query the other nodes.
const onlyOwnEvents = "note: these are only this node's events; to include the other nodes, run the command on a member"

// printFailedNodes prints the nodes whose results are missing or incomplete.
func printFailedNodes(c *cli.Call, found httpapi.Trace) {
	if slices.ContainsFunc(found.Nodes, func(n httpapi.TracedNode) bool { return n.Error == httpapi.NeedsReadScope }) {
		fmt.Fprintln(c.Stderr, onlyOwnEvents)
	}
	failed := 0
	for _, n := range found.Nodes {
		if n.Error == "" || n.Error == httpapi.NeedsReadScope {
			continue
		}
		results := "no results"
		if n.Since != nil || slices.ContainsFunc(found.Steps, func(s httpapi.Step) bool { return s.Node == n.Name }) {
			results = "incomplete results"
		}
		failed++
		if failed <= maxFailedNodes {
			fmt.Fprintf(c.Stderr, "%s from %s: %s\n", results, console.Printable(n.Name), console.Printable(n.Error))
		}
	}
	if failed > maxFailedNodes {
		fmt.Fprintf(c.Stderr, "results from %s are missing or incomplete; --json lists all nodes\n", console.Count(failed-maxFailedNodes, "more node", "more nodes"))
	}
}

// describeStep describes a step, as a phrase that follows the file's name.
func describeStep(s httpapi.Step, wide bool) string {
	_, collector, _ := httpapi.CutQueueName(s.Queue)
	recipient := "inbox " + view.WithID(s.CollectorName, collector, wide)
	peer := ""
	if s.CollectorName == "" {
		peer = onNode(s.Peer)
	}
	queue := view.WithID(s.CollectorName, s.Queue, wide)
	if collector == "" {
		recipient = "any inbox of cluster " + strings.TrimSuffix(s.Queue, "@")
	}
	switch s.Step {
	case httpapi.StepFetched:
		return "was fetched into outbox " + s.Spool + " from " + s.From
	case httpapi.StepTaken:
		if s.Copied {
			return "was copied from " + s.Spool
		}
		return "was taken from outbox " + s.Spool
	case httpapi.StepDelivered:
		if s.TakenOver {
			return "was taken over by " + recipient + peer + ", which already had it"
		}
		if s.Winner != "" {
			return "was left out by " + recipient + peer + ", which kept " + spool.VersionOf(s.Winner) + attemptsText(s)
		}
		if s.Superseded {
			return "was delivered to " + recipient + peer + ", which kept a newer version" + attemptsText(s)
		}
		if s.Repeated {
			return "was confirmed by " + recipient + peer + ", which had already published it" +
				publishedAs(s) + earlierAttemptsText(s) + duplicateNote(s)
		}
		return "was delivered to " + recipient + peer + publishedAs(s) + savedText(s) + earlierAttemptsText(s) + duplicateNote(s)
	case httpapi.StepReceived:
		if s.TakenOver {
			return "was already in " + recipient + publishedAs(s) + ", and counts as a delivery" + fromSender(s)
		}
		if s.Winner != "" {
			return "reached " + recipient + fromSender(s) + ", but the inbox kept " + spool.VersionOf(s.Winner)
		}
		if s.Superseded {
			return "reached " + recipient + fromSender(s) + ", but the inbox kept a newer version" + resultOf(s)
		}
		return "was published in " + recipient + publishedAs(s) + fromSender(s) + resultOf(s) + duplicateNote(s)
	case httpapi.StepRetained, httpapi.StepProcessed, httpapi.StepFailed, httpapi.StepDiscarded:
		return describeOutcomeStep(s, queue)
	case httpapi.StepWithdrawn:
		return "was withdrawn from " + recipient + because(s.Reason)
	case httpapi.StepMoved:
		if s.Worker {
			return fmt.Sprintf("was moved from inbox %s to %s%s", queue, view.WithID(s.ToName, s.To, wide), because(s.Reason))
		}
		return fmt.Sprintf("was moved from queue %s to %s%s", queue, view.WithID(s.ToName, s.To, wide), because(s.Reason))
	case httpapi.StepSetAside:
		verb := "became"
		where := "for " + recipient
		if s.Now && s.At != nil {
			verb = "has been"
		} else if s.Now {
			verb = "is"
		}
		if s.From != "" { // a download of `fetch`
			where = "in outbox " + s.Spool
		} else if s.Queue == "" {
			where = "in inbox " + view.WithID(s.CollectorName, s.Spool, wide)
		}
		return verb + " a dead letter " + where + sinceText(s) + because(s.Reason) + attemptsText(s)
	case httpapi.StepRetried:
		return "was requeued for a retry"
	case httpapi.StepRemoved:
		if s.Queue != "" {
			return "was removed from the queue for " + recipient + because(s.Reason)
		}
		return "was removed" + because(s.Reason)
	case httpapi.StepVanished:
		return fmt.Sprintf("disappeared from queue %s for an unknown reason", queue)
	case httpapi.StepWaiting:
		if s.Retained {
			return fmt.Sprintf("is retained in outbox %s, and will be sent again to check that %s still has it%s%s%s", s.Spool, queue, because(s.Reason), attemptsText(s), nextRetryText(s))
		}
		return fmt.Sprintf("is waiting in %s for %s%s%s%s%s",
			sourceText(s), recipient, sinceText(s), because(cmp.Or(s.Reason, "queued for sending")), attemptsText(s), nextRetryText(s))
	case httpapi.StepNotTaken:
		return fmt.Sprintf("is in %s%s but is not queued%s", sourceText(s), sinceText(s), because(s.Reason))
	case httpapi.StepUnread:
		return "is in " + recipient + sinceText(s) + ": " + cmp.Or(s.Reason, "no consumer has taken it yet")
	case httpapi.StepResults:
		return describeResults(s.Results, wide)
	case httpapi.StepDropped:
		return "was dropped from " + recipient + ": its command succeeded without output"
	case httpapi.StepTried:
		return fmt.Sprintf("was taken from %s by 'bucket-relay each'%s%s%s", recipient, because(s.Reason), attemptsText(s), nextRetryText(s))
	}
	return s.Step + because(s.Reason) // a step from a newer version
}

func sourceText(s httpapi.Step) string {
	if s.Copied {
		return "copied directory " + s.Spool
	}
	return "outbox " + s.Spool
}

// describeOutcomeStep describes what a sender knows about the processing of a file at a collector.
func describeOutcomeStep(s httpapi.Step, collector string) string {
	switch {
	case s.Step == httpapi.StepProcessed:
		return "was processed at " + collector
	case s.Step == httpapi.StepFailed:
		return "failed at " + collector + because(s.Reason)
	case s.Step == httpapi.StepDiscarded: // also when a sender has taken over the failure
		return "was discarded at " + collector + because(s.Reason)
	case s.Outcome == httpapi.OutcomeFailed:
		return "is a dead letter at " + collector + because(s.Reason) + "; outbox " + s.Spool + " retains it"
	case s.Outcome == httpapi.OutcomeProcessed || s.Outcome == httpapi.OutcomeDiscarded:
		return "was " + s.Outcome + " at " + collector + "; outbox " + s.Spool + " retains it until the earlier files are processed"
	}
	return "is delivered, not yet processed at " + collector + "; outbox " + s.Spool + " retains it" + because(s.Reason)
}

func duplicateNote(s httpapi.Step) string {
	if !s.PossibleDuplicate {
		return ""
	}
	return "; possible duplicate: it may have been published before"
}

func because(reason string) string {
	if reason == "" {
		return ""
	}
	return ": " + reason
}

func onNode(node string) string {
	if node == "" {
		return ""
	}
	return " on " + node
}

// fromSender names the sender of a received file, and marks what the sender has only stated.
func fromSender(s httpapi.Step) (text string) {
	if s.Peer != "" {
		text = ", from " + s.Peer
	}
	if s.Peer != "" && !s.PeerVerified && !isOwnFile(s.Peer, s.Node, s.ID) {
		text += " (not verified)"
	}
	if len(s.ClaimedHops) > 0 {
		text += " (" + describeClaimedHops(s.ClaimedHops) + ")"
	}
	return text
}

// describeClaimedHops lists the nodes that a file has passed, and attributes the list to the sender, which may have forged it.
func describeClaimedHops(hops []string) string {
	return "earlier hops according to the sender: " + strings.Join(hops, ", ")
}

// isOwnFile reports whether a record describes a file that went from a node's outbox to its own inbox.
func isOwnFile(sender, receiver, id string) bool {
	_, err := spool.ParseID(id) // other programs use other ids
	return sender == receiver && err == nil
}

// resultOf names the input of a result.
func resultOf(s httpapi.Step) string {
	in := s.ResultOf
	if in == nil {
		return ""
	}
	text := "; it is a result of " + in.Name
	if in.Sender != "" {
		text += " from " + in.Sender
	}
	if in.Via != "" {
		text += ", by way of " + in.Via
	}
	return text
}

func publishedAs(s httpapi.Step) string {
	if s.PublishedAs == "" {
		return ""
	}
	return " as " + s.PublishedAs
}

// sinceText returns " since <time>" for a current state, and otherwise "".
func sinceText(s httpapi.Step) string {
	if !s.Now || s.At == nil {
		return ""
	}
	return " since " + s.At.UTC().Format(stepTime[:len(stepTime)-4])
}

func attemptsText(s httpapi.Step) string {
	if s.Attempts < 2 {
		return ""
	}
	return fmt.Sprintf(" (%d attempts)", s.Attempts)
}

// earlierAttemptsText describes the failures that preceded a delivery.
func earlierAttemptsText(s httpapi.Step) string {
	if s.Attempts < 2 {
		return ""
	}
	text := fmt.Sprintf(" after %d attempts", s.Attempts)
	if s.Reason != "" {
		text += "; last error: " + s.Reason
	}
	return text
}

func nextRetryText(s httpapi.Step) string {
	if s.Next == nil {
		return ""
	}
	if wait := time.Until(*s.Next); wait > 0 {
		return "; retrying in " + console.Took(wait)
	}
	return "; retrying now"
}

func savedText(s httpapi.Step) string {
	if s.SavedBytes == 0 {
		return ""
	}
	return " (a patch saved " + console.Bytes(s.SavedBytes) + ")"
}
