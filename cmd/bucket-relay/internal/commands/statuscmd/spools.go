package statuscmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// NewSpools returns the command spools.
func NewSpools() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "spools",
		Short: "Show the status of outboxes and inboxes",
		Long: `Show a node's outboxes and inboxes with their queued files, files in flight, dead
letters and the age of the oldest file. An outbox has a line for each inbox that
it sends to. An inbox with 'each' or a worker has a line for its unfinished files.

A waiting outbox or inbox resumes by itself. A stuck one is shown with a reason
and a remedy. A line that starts with 'unprotected' says which files would not
survive the loss of an inbox's machine.`,
		Example: `  sudo bucket-relay spools
  sudo bucket-relay spools --all
  sudo bucket-relay spools --watch`,
	}
	watch := cmd.Flags().BoolP("watch", "w", false, "refresh the output until interrupted")
	all := cmd.Flags().BoolP("all", "a", false, "show the outboxes and inboxes of all members and sites")
	every := cli.DurationFlag(cmd, "interval", time.Second, "time between refreshes with --watch")
	wide := cli.WideFlag(cmd)
	cli.NoCompletion(cmd, "interval")
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		refresh := func() error {
			if *all {
				spools, err := c.Node.SpoolsOfAll(ctx)
				return cli.Show(c, spools, err, func(w io.Writer, s httpapi.Spools) { printSpoolsOfAll(w, s, *wide) })
			}
			spools, err := c.Node.Spools(ctx)
			return cli.Show(c, spools, err, func(w io.Writer, s httpapi.Spools) { printSpools(w, s, *wide) })
		}
		if !*watch {
			return refresh()
		}
		if *every < 100*time.Millisecond {
			return cli.Usage(fmt.Errorf("--interval %s is too short: want at least 100ms", *every))
		}
		return repeat(ctx, c, *every, refresh)
	})
}

// repeat calls refresh immediately and then at every interval. It returns nil when the context ends. On
// a terminal, each output replaces the previous one.
func repeat(ctx context.Context, c *cli.Call, every time.Duration, refresh func() error) error {
	ticker := time.NewTicker(every)
	defer ticker.Stop()
	_, terminal := console.Width(c.Stdout)
	for {
		if terminal {
			fmt.Fprint(console.Raw(c.Stdout), "\x1b[H\x1b[2J\x1b[3J") // cursor home, clear the screen and the scrollback
		}
		err := refresh()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil && !terminal {
			return err
		}
		if err != nil {
			fmt.Fprintln(c.Stderr, cli.Explain(err)) // the node may come back
		}
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		if !terminal {
			fmt.Fprintln(c.Stdout)
		}
	}
}

func printSpools(w io.Writer, spools httpapi.Spools, wide bool) {
	if len(spools.Spools) == 0 {
		fmt.Fprintln(w, "no outbox and no inbox: add one with 'bucket-relay add'")
		return
	}
	t := console.NewTable("OUTBOX/INBOX", console.Right+"QUEUED",
		console.Right+"IN FLIGHT", console.Right+"DEAD", console.Right+"OLDEST", "STATE")
	for _, s := range view.InDisplayOrder(spools.Spools) {
		addSpool(t, s, wide)
	}
	t.Print(w)
}

// printSpoolsOfAll prints the spools of each node under its name, and names the nodes that did not answer.
func printSpoolsOfAll(w io.Writer, spools httpapi.Spools, wide bool) {
	t := console.NewTable("OUTBOX/INBOX", console.Right+"QUEUED",
		console.Right+"IN FLIGHT", console.Right+"DEAD", console.Right+"OLDEST", "STATE")
	for _, n := range spools.Nodes {
		state := ""
		switch {
		case n.Error != "" && n.Site != nil:
			state = "unknown: " + n.Error + "; " + view.DescribeSite(*n.Site)
		case n.Error != "":
			state = "unknown: " + n.Error
		case n.Site != nil:
			state = view.DescribeSite(*n.Site)
		case len(n.Spools) == 0:
			state = "no outbox and no inbox"
		}
		t.Add("node "+n.Name, "", "", "", "", state)
		if n.Site != nil && !slices.ContainsFunc(n.Spools, func(s httpapi.Spool) bool { return s.Remedy == n.Site.Remedy }) {
			view.AddRemedy(t, n.Site.Remedy)
		}
		for _, s := range view.InDisplayOrder(n.Spools) {
			addSpool(t, s, wide)
		}
	}
	t.Print(w)
}

func addSpool(t *console.Table, s httpapi.Spool, wide bool) {
	state := view.ConditionText(s.Condition())
	if s.Inbox != nil {
		state += "; "
		if s.CollectorName == "" {
			state += s.Inbox.Collector + " of " + s.Inbox.Cluster + " "
		}
		if wide || s.CollectorName == "" { // sites do not need the port, but a static network lists it
			state += "at " + s.Inbox.Address + ", "
		}
		state += fmt.Sprintf("%d published", s.Inbox.Published)
		if u := s.Inbox.Unread; u != nil && u.Files > 0 {
			state += fmt.Sprintf(", %d unread", u.Files)
		}
		if s.Inbox.Worker {
			state += "; is a worker"
		} else if s.Inbox.Acknowledge != "" {
			state += "; acknowledges " + s.Inbox.Acknowledge + " files"
		}
	}
	dead := strconv.Itoa(s.Dead)
	if s.Kind == httpapi.KindInbox {
		dead = ""
		if s.Each != nil && s.Each.Dead > 0 {
			dead = strconv.Itoa(s.Each.Dead)
		}
	}
	t.Add(fmt.Sprintf("%s %s", s.Kind, view.WithID(s.CollectorName, s.Name, wide)), strconv.Itoa(s.Queued),
		strconv.Itoa(s.InFlight), dead, view.Oldest(s.Queued+s.InFlight, s.OldestS), state)
	view.AddRemedy(t, s.Remedy)
	if s.Work != nil {
		t.Add("  worker", "", "", "", "", view.Work(*s.Work))
	}
	if s.Each != nil {
		addFailedCommand(t, s.Each.Failed)
	}
	if len(s.Targets) == 0 { // a site's report has only the total
		view.AddRetained(t, s.Retained)
	}
	if s.Inbox != nil {
		view.AddUnprotected(t, s.Inbox.Unprotected)
	}
	if s.Copy != nil {
		t.Add("  copy of "+s.Copy.Path, strconv.Itoa(s.Copy.Backlog), "", "", "", copyProgress(*s.Copy, s.Account))
	} else if s.Account != nil && s.Account.Files() > 0 {
		t.Add("  progress", "", "", "", "", view.Progress(*s.Account, false))
	}
	for _, f := range s.Fetchers {
		addFetcher(t, f, s)
	}
	for _, target := range s.Targets {
		addTarget(t, target, s.Remedy, wide)
	}
	for _, q := range s.Pools {
		t.Add("  to any inbox of "+q.Cluster, strconv.Itoa(q.Files), "0", "", view.Oldest(q.Files, q.OldestS), view.ConditionText(q.Condition()))
		if q.Remedy != s.Remedy {
			view.AddRemedy(t, q.Remedy)
		}
	}
	for _, w := range s.Waiting {
		if !w.LeftOut {
			t.Add("  not queued", strconv.Itoa(w.Files), "", "", "", withSample(w))
		}
	}
	for _, w := range s.Rejected {
		t.Add("  cannot be sent", strconv.Itoa(w.Files), "", "", "", withSample(w))
	}
	for _, l := range s.LeftOut {
		t.Add("  left out", "", "", "", "", leftOutText(l))
	}
	if o := s.Outbox; o != nil && o.PreviousVersions > 0 {
		t.Add("  previous versions",
			"", "", "", "", fmt.Sprintf("%d kept for patches, %s", o.PreviousVersions, console.Bytes(o.PreviousVersionBytes)))
	}
	for _, note := range s.Notes {
		t.Add("  note", "", "", "", "", note)
	}
}

func addFailedCommand(t *console.Table, f httpapi.FailedCommand) {
	if f.LastLine != "" {
		t.Add("  command's last line", "", "", "", "", f.LastLine)
	}
	if f.LogCommand != "" {
		t.Add("  command's log", "", "", "", "", f.LogCommand)
	}
}

// addTarget adds the row of a collector, and its remedy unless the outbox's row already shows it.
func addTarget(t *console.Table, target httpapi.Target, shownRemedy string, wide bool) {
	c := target.Condition()
	if c.Status != spool.StatusStuck && (c.Status != spool.StatusWaiting || target.State != httpapi.TargetOK) {
		c.Status = spool.Status(target.State) // more specific, such as "backoff" or "paused"
	}
	state := view.ConditionText(c)
	if target.AtLeastOnce {
		state += " (sends no receipts, so delivery is at least once)"
	}
	if target.DeliveredBytes > 0 && target.WireBytes > 0 {
		state += fmt.Sprintf("; %s delivered, %s on the wire",
			console.Bytes(int64(target.DeliveredBytes)), console.Bytes(int64(target.WireBytes)))
	}
	if target.Superseded > 0 {
		state += fmt.Sprintf("; %d superseded by newer versions", target.Superseded)
	}
	if target.SavedBytes > 0 {
		state += "; patches saved " + console.Bytes(int64(target.SavedBytes))
	}
	name := "  to " + view.WithID(target.CollectorName, target.Collector, wide)
	if target.CollectorName == "" && target.Cluster != "" {
		name += " of " + target.Cluster
	}
	t.Add(name, strconv.Itoa(target.Queued), strconv.Itoa(target.InFlight),
		"", view.Oldest(target.Queued+target.InFlight, target.OldestS), state)
	if c.Remedy != shownRemedy {
		view.AddRemedy(t, c.Remedy)
	}
	view.AddRetained(t, target.Retained)
	if target.Unprotected != "" {
		t.AddNote("unprotected: " + target.Unprotected)
	}
}

// leftOutText describes the entries that are left out for one reason.
func leftOutText(l httpapi.LeftOut) string {
	text := console.Count(l.Entries, "entry", "entries") + ": " + l.Reason
	if l.Sample != "" {
		text += " (example: " + l.Sample + ")"
	}
	if l.Remedy != "" {
		text += "; " + l.Remedy
	}
	return text
}

// copyProgress describes the state of a copied directory. Without an account, it calls no file delivered.
func copyProgress(c httpapi.Copy, a *httpapi.Account) string {
	state := console.Count(c.Backlog, "file", "files") + " not queued yet"
	if c.Scanning {
		state += "; not scanned completely"
	}
	if a != nil {
		state = view.Progress(*a, true)
	} else if c.Unsent > 0 {
		state += fmt.Sprintf("; %d not copied", c.Unsent)
	}
	if c.Dropped > 0 {
		state += fmt.Sprintf("; %d dropped for inboxes that have left", c.Dropped)
	}
	if c.BufferFull {
		state += "; copy_buffer is full"
	}
	if c.Unanswered > 0 {
		state += "; no response yet from " + console.Count(c.Unanswered, "inbox", "inboxes")
	}
	return state
}

// addFetcher adds the row of a fetcher. It does not repeat a problem that the outbox's row shows.
func addFetcher(t *console.Table, f httpapi.Fetcher, outbox httpapi.Spool) {
	c := f.Condition()
	if c.Reason == outbox.Reason {
		c.Reason = ""
		c.Remedy = ""
	}
	state := view.ConditionText(c)
	if c.Reason == "" {
		state += "; " + f.Source
	}
	if f.LastRound != nil {
		state += ", last round " + console.Age(max(0, time.Since(*f.LastRound))) + " ago"
	}
	t.Add("  fetch", "", "", "", "", state)
	view.AddRemedy(t, c.Remedy)
}

func withSample(w httpapi.Waiting) string {
	if w.Sample == "" {
		return w.Reason
	}
	return fmt.Sprintf("%s (example file: %s)", w.Reason, w.Sample)
}
