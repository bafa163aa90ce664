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

func newTrace() *cobra.Command {
	return nodeCommand(&cobra.Command{
		Use:   "trace NAME",
		Short: "Show where a file is and how it got there",
		Long: `Query all nodes for the history of a file: when it was queued, which collectors
received it and under which names, what it is waiting for, or why it became a
dead letter.

NAME is the full file name, or a file id from a log or 'bucket-relay dead ls'.
If a collector renamed the file because its name was in use, trace the new name
to follow the file further.

Current states are read from the outboxes and inboxes. Past events come from
each node's history, whose size is limited by the setting history_size, so old
files may be missing. If the file is not found, the command shows how far back
each node's history reaches. It also lists the nodes that did not respond.

As with grep, the exit code is 0 if the file was found, 1 if it was not found,
and 2 if the search failed. To see where a file would be sent, use
'bucket-relay route'.`,
		Example: `  bucket-relay trace order-17.json
  bucket-relay trace order-17.json --json | jq -r '.steps[-1].node'`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cobra.NoFileCompletions,
	}, func(ctx context.Context, c *call) error {
		if c.args[0] == "" { // probably an unset variable in a script
			return usageError{errors.New("the file name is empty")}
		}
		found, err := c.node.Trace(ctx, c.args[0], false)
		if errors.Is(err, httpapi.ErrNotFound) {
			err = errors.New("the node runs an older version that keeps no history; use --addr to query a newer node")
		}
		if err = show(c, found, err, printTrace); err != nil {
			return troubleError{err}
		}
		c.printTraced(found)
		return failUnless(len(found.Steps) > 0, nil)
	})
}

// troubleError is an error that prevents a search. It causes exit code 2, as in grep.
type troubleError struct{ error }

// Unwrap returns the cause.
func (e troubleError) Unwrap() error { return e.error }

// stepTime is the time layout for steps.
const stepTime = "2006-01-02 15:04:05.000"

func printTrace(w io.Writer, found httpapi.Trace) {
	if len(found.Steps) == 0 {
		return
	}
	t := console.NewTable("TIME (UTC)", "NODE", "FILE", "WHAT HAPPENED")
	for _, s := range found.Steps {
		at := "now"
		if !s.Now && s.At != nil {
			at = s.At.UTC().Format(stepTime)
		}
		t.Add(at, s.Node, s.Name, stepWords(s))
		if s.Remedy != "" {
			t.Add("", "", "", "remedy: "+s.Remedy)
		}
	}
	t.Print(w)
}

// printTraced prints to standard error why the trace may be incomplete.
func (c *call) printTraced(found httpapi.Trace) {
	if len(found.Steps) == 0 {
		fmt.Fprintln(c.stderr, "no responding node has a record of "+console.Printable(c.args[0]))
		defer fmt.Fprintln(c.stderr, "a node with network.servers or network.static cannot be queried from other machines; if the file came from such a node, run this command there")
	}
	for _, n := range found.Nodes {
		say := func(format string, args ...any) {
			fmt.Fprintf(c.stderr, "%s %s\n", console.Printable(n.Name), console.Printable(fmt.Sprintf(format, args...)))
		}
		switch {
		case n.Error != "":
			say("returned incomplete results: %s", n.Error)
		case len(found.Steps) > 0:
		case n.Since == nil:
			say("has no history")
		default:
			say("has history since %s UTC", n.Since.UTC().Format("2006-01-02 15:04"))
		}
		if n.Missed > 0 {
			say("failed to record %s", console.Count(int(n.Missed), "event", "events"))
		}
		if n.More {
			say("has older events that are not shown")
		}
	}
}

// stepWords describes a step, as a phrase that follows the file's name.
func stepWords(s httpapi.Step) string {
	_, collector, _ := httpapi.CutQueueName(s.Queue)
	whom := "collector " + collector
	if collector == "" {
		whom = "any collector of cluster " + strings.TrimSuffix(s.Queue, "@")
	}
	switch s.Step {
	case httpapi.StepTaken:
		return "was taken from outbox " + s.Spool
	case httpapi.StepDelivered:
		return "was delivered to " + whom + on(s.Peer) + as(s) + tries(s, "; last error: ") + duplicateNote(s)
	case httpapi.StepReceived:
		return "was published in the inbox of " + whom + as(s) + from(s.Peer) + duplicateNote(s)
	case httpapi.StepMoved:
		return fmt.Sprintf("was moved from queue %s to %s%s", s.Queue, s.To, because(s.Reason))
	case httpapi.StepSetAside:
		if s.Now && s.At != nil {
			return "has been set aside" + at(s) + because(s.Reason) + tries(s, "")
		}
		return "was set aside" + because(s.Reason) + tries(s, "")
	case httpapi.StepRetried:
		return "was requeued for a retry"
	case httpapi.StepRemoved:
		return "was removed" + because(s.Reason)
	case httpapi.StepVanished:
		return fmt.Sprintf("disappeared from queue %s for an unknown reason", s.Queue)
	case httpapi.StepWaiting:
		return fmt.Sprintf("is waiting in outbox %s for %s%s%s%s%s", s.Spool, whom, at(s), because(cmp.Or(s.Reason, "queued for sending")), tries(s, ""), next(s))
	case httpapi.StepNotTaken:
		return fmt.Sprintf("is in outbox %s%s but is not queued%s", s.Spool, at(s), because(s.Reason))
	case httpapi.StepUnread:
		return "is in the inbox of " + whom + at(s) + ": no consumer has taken it yet"
	case httpapi.StepTried:
		return fmt.Sprintf("was taken from the inbox of %s by 'bucket-relay each'%s%s%s", whom, because(s.Reason), tries(s, ""), next(s))
	}
	return s.Step + because(s.Reason) // a step from a newer version
}

func duplicateNote(s httpapi.Step) string {
	if !s.PossibleDuplicate {
		return ""
	}
	return "; possible duplicate: another collector may have published it too"
}

func because(reason string) string {
	if reason == "" {
		return ""
	}
	return ": " + reason
}

func on(node string) string {
	if node == "" {
		return ""
	}
	return " on " + node
}

func from(node string) string {
	if node == "" {
		return ""
	}
	return ", from " + node
}

func as(s httpapi.Step) string {
	if s.PublishedAs == "" {
		return ""
	}
	return " as " + s.PublishedAs
}

// at returns " since <time>" for a current state, and otherwise "".
func at(s httpapi.Step) string {
	if !s.Now || s.At == nil {
		return ""
	}
	return " since " + s.At.UTC().Format(stepTime[:len(stepTime)-4])
}

func tries(s httpapi.Step, before string) string {
	if s.Attempts < 2 {
		return ""
	}
	text := fmt.Sprintf(" (%d attempts", s.Attempts)
	if before != "" && s.Reason != "" {
		text += before + s.Reason
	}
	return text + ")"
}

func next(s httpapi.Step) string {
	if s.Next == nil {
		return ""
	}
	if wait := time.Until(*s.Next); wait > 0 {
		return "; retrying in " + console.Took(wait)
	}
	return "; retrying now"
}
