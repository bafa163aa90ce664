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
		Short: "Tell where a file is, and how it got there",
		Long: `Ask all nodes of the network what became of a file: who took it and when, who got it
and under which name, what it waits for, or why it was set aside. NAME is the whole
name of the file, or the id that a log or 'dead ls' gives it. Where a name was taken in an
inbox the file got another one, and goes on under that: then trace that, too.

What waits is looked up where it waits. What is over comes from the history that each
node keeps on its disk, of as many bytes as history_size in its configuration allows.
So an old file may be forgotten; then the answer says how far back each node remembers,
and which nodes did not answer.

The exit code is that of grep: 0 if a node knows the file, 1 if none does, 2 if that
could not be found out. To see where a file would go, without one, use 'route'.`,
		Example: `  bucket-relay trace order-17.json
  bucket-relay trace order-17.json --json | jq -r '.steps[-1].node'`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cobra.NoFileCompletions,
	}, func(ctx context.Context, c *call) error {
		if c.args[0] == "" { // probably an unset variable in a script
			return usageError{errors.New("name the file")}
		}
		found, err := c.node.Trace(ctx, c.args[0], false)
		if errors.Is(err, httpapi.ErrNotFound) {
			err = errors.New("this node is of an older version, which keeps no history; name a newer one with --addr")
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
		fmt.Fprintln(c.stderr, "no node that answered knows a file called "+console.Printable(c.args[0]))
		defer fmt.Fprintln(c.stderr, "if it is from a node with network.servers or network.static, run this on the machine of that: nobody can ask it from elsewhere")
	}
	for _, n := range found.Nodes {
		say := func(format string, args ...any) {
			fmt.Fprintf(c.stderr, "%s %s\n", console.Printable(n.Name), console.Printable(fmt.Sprintf(format, args...)))
		}
		switch {
		case n.Error != "":
			say("does not tell all: %s", n.Error)
		case len(found.Steps) > 0:
		case n.Since == nil:
			say("remembers nothing")
		default:
			say("remembers what happened since %s UTC", n.Since.UTC().Format("2006-01-02 15:04"))
		}
		if n.Missed > 0 {
			say("could not write down %s", console.Count(int(n.Missed), "event", "events"))
		}
		if n.More {
			say("knows older steps, too")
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
		return "was delivered to " + whom + on(s.Peer) + as(s) + tries(s, "; before that: ") + duplicateNote(s)
	case httpapi.StepReceived:
		return "was published in the inbox of " + whom + as(s) + from(s.Peer) + duplicateNote(s)
	case httpapi.StepMoved:
		return fmt.Sprintf("went from queue %s to %s%s", s.Queue, s.To, because(s.Reason))
	case httpapi.StepSetAside:
		if s.Now && s.At != nil {
			return "has been set aside" + at(s) + because(s.Reason) + tries(s, "")
		}
		return "was set aside" + because(s.Reason) + tries(s, "")
	case httpapi.StepRetried:
		return "was put back on its way"
	case httpapi.StepRemoved:
		return "was removed" + because(s.Reason)
	case httpapi.StepVanished:
		return fmt.Sprintf("was gone from queue %s, and nobody knows why", s.Queue)
	case httpapi.StepWaiting:
		return fmt.Sprintf("waits in outbox %s for %s%s%s%s%s", s.Spool, whom, at(s), because(cmp.Or(s.Reason, "its turn comes")), tries(s, ""), next(s))
	case httpapi.StepNotTaken:
		return fmt.Sprintf("lies in outbox %s%s and is not taken%s", s.Spool, at(s), because(s.Reason))
	case httpapi.StepUnread:
		return "is in the inbox of " + whom + at(s) + ": nobody has taken it yet"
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
	text := fmt.Sprintf(" (%d tries", s.Attempts)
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
		return "; next try in " + console.Took(wait)
	}
	return "; it is tried again now"
}
