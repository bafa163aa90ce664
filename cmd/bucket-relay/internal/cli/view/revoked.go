package view

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// PrintFateOfFiles says what happens to the files for and from a revoked device.
func PrintFateOfFiles(c *cli.Call, w io.Writer, s httpapi.RevokedSite, waiting WaitingFiles) {
	if s.IsForWorkers {
		fmt.Fprintln(w, "  its workers end at once, and their waiting and running jobs return to the pool")
		return
	}
	for _, inbox := range s.Inboxes {
		fate := "new files wait at their senders until a new device takes over"
		if inbox.FailsOver {
			fate = "the cluster's other inboxes take over its files, but files from ordered outboxes wait"
		}
		fmt.Fprintf(w, "  %s: %s%s\n", httpapi.ShortName(httpapi.CollectorName(inbox.Cluster, s.Name)), waiting.describe(inbox.Collector), fate)
	}
	for _, cluster := range s.Reserved {
		fmt.Fprintf(w, "  %s: never opened; its queue passes to a new invitation, and is otherwise released\n", httpapi.ShortName(httpapi.CollectorName(cluster, s.Name)))
	}
	if len(s.Inboxes)+len(s.Reserved) == 0 {
		fmt.Fprintf(w, "  %s has no inbox, so no new files wait for it; %s lists any files for a former inbox\n",
			s.Name, c.Suggest("queue", "ls"))
	}
	if s.Backlog > 0 {
		fmt.Fprintf(w, "  the device last reported %s in its outboxes, and cannot send any that remain\n", console.Count(s.Backlog, "file", "files"))
	}
	if s.Retained > 0 {
		fmt.Fprintf(w, "  the device had the second copy of %s delivered and not processed\n", console.Count(s.Retained, "file that is", "files that are"))
	}
}

// WaitingFiles has the files that members have queued or retain, by collector id. It is nil if they are unknown.
type WaitingFiles map[string]struct{ queued, retained int }

// countTimeout limits the count, which only illustrates a change that is already made.
const countTimeout = 5 * time.Second

// CountWaiting asks all members for their files, unless the sites have no inboxes.
func CountWaiting(ctx context.Context, node *httpapi.Client, sites []httpapi.RevokedSite) WaitingFiles {
	if !slices.ContainsFunc(sites, func(s httpapi.RevokedSite) bool { return len(s.Inboxes) > 0 }) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	all, err := node.SpoolsOfAll(ctx)
	if err != nil {
		return nil
	}
	waiting := WaitingFiles{}
	for _, n := range all.Nodes {
		for _, s := range n.Spools {
			for _, target := range s.Targets {
				sum := waiting[target.Collector]
				sum.queued += target.Queued
				sum.retained += target.Retained.Files
				waiting[target.Collector] = sum
			}
		}
	}
	return waiting
}

// describe returns the start of a sentence about a collector's files. It omits a count of zero, because sites
// and unreachable members may have files that are not counted.
func (w WaitingFiles) describe(collector string) (text string) {
	if n := w[collector].queued; n > 0 {
		text = console.Count(n, "file is", "files are") + " queued on members and kept; "
	}
	if n := w[collector].retained; n > 0 {
		text += "members retain " + console.Count(n, "file that is", "files that are") + " delivered and not processed; "
	}
	return text
}

// WarnOfAbsentMembers names the members that a revocation has not reached, with the network's advice about each. It
// prints nothing if the node does not list its problems.
func WarnOfAbsentMembers(ctx context.Context, c *cli.Call) {
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	list, _ := c.Node.Problems(ctx) // the revocation is made in any case
	absent := slices.DeleteFunc(list.Problems, func(p httpapi.ListedProblem) bool { return p.Code != spool.CodeAbsent })
	if len(absent) > 0 {
		fmt.Fprintln(c.Stderr, "warning: these members get the revocation only when they are back in the network; a member that serves sites meanwhile still grants access:")
	}
	for _, p := range absent {
		fmt.Fprintf(c.Stderr, "  %s\n", console.Printable(p.Sentence()))
	}
}
