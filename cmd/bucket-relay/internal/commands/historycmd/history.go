package historycmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/lookup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

const historyHelp = `List the deliveries that the nodes have recorded, oldest first, with time, name,
size, SHA-256, sender and inbox. Use --excel for a spreadsheet, --csv for a
script, and --json for the exact names.

` + cli.TimeHelp + `

The exit code is 1 if the list may be incomplete, and standard error says why.
For example, a node did not respond, or its history does not cover the period.`

// historyFlags is the command line of history.
type historyFlags struct {
	selected                         httpapi.HistoryFilter
	period                           func() (since, until time.Time, err error)
	wide                             *bool
	allSites, asCSV, asExcel, strict bool
}

// NewHistory returns the command history.
func NewHistory() *cobra.Command {
	var o historyFlags
	cmd := &cobra.Command{
		Use:   "history",
		Short: "List the files that were delivered",
		Long:  historyHelp,
		Example: `  sudo bucket-relay history --since 24h --match '*.txt'
  sudo bucket-relay history --since 2026-07-01 --until 2026-08-01 --excel > july.csv
  sudo bucket-relay history --to b --since 7d`,
	}
	o.period = cli.PeriodFlags(cmd, "delivered")
	cmd.Flags().StringVar(&o.selected.Match, "match", "", "select files whose names match this `pattern`, such as '*.csv'")
	cmd.Flags().StringVar(&o.selected.Cluster, "cluster", "", "select deliveries to this cluster")
	cmd.Flags().StringVar(&o.selected.To, "to", "", "select deliveries to this `node`, such as shop-4 or 'shop-*'")
	cmd.Flags().StringVar(&o.selected.Outcome, "outcome", "",
		"select retained files by `outcome`: "+strings.Join(httpapi.OutcomeFilters(), ", "))
	cli.CompleteFlag(cmd, "outcome", cobra.FixedCompletions(httpapi.OutcomeFilters(), cobra.ShellCompDirectiveNoFileComp))
	o.wide = cli.WideFlag(cmd)
	cmd.Flags().StringSliceVar(&o.selected.Sites, "site", nil, "also query the site with this `name` (repeatable)")
	cmd.Flags().BoolVar(&o.allSites, "all-sites", false, "query all sites that collect, however many there are")
	cmd.Flags().BoolVar(&o.asCSV, "csv", false, "print the output as CSV")
	cmd.Flags().BoolVar(&o.asExcel, "excel", false, "print the output as CSV that Excel opens with non-ASCII names intact")
	cmd.Flags().BoolVar(&o.strict, "strict", true, "exit with code 1 if the list may be incomplete; --strict=false turns that off")
	cli.CompleteFlag(cmd, "cluster", cli.CompleteFromNode(lookup.CompleteClusters))
	cli.CompleteFlag(cmd, "to", cli.CompleteFromNode(lookup.CompleteSites))
	cli.NoCompletion(cmd, "match")
	cli.CompleteFlag(cmd, "site", cli.CompleteFromNode(lookup.CompleteSites))
	cli.GroupFlags(cmd, "Flags that select deliveries", "since", "until", "match", "cluster", "to", "outcome")
	return cli.NodeCommand(cmd, o.run)
}

func (o *historyFlags) run(ctx context.Context, c *cli.Call) error {
	f, err := o.filter(c)
	if err != nil {
		return err
	}
	table := &historyTable{w: c.Stdout, wide: *o.wide}
	out, err := o.writer(c, table)
	if err != nil {
		return err
	}
	isEmpty, withoutOutcome := true, 0
	nodes, err := c.Node.History(ctx, f, func(d httpapi.Delivery) error {
		if isEmpty = false; d.Retained && d.Outcome == "" {
			withoutOutcome++
		}
		return out.Add(d)
	})
	if err != nil {
		_ = table.flush() // the first error says why the list is incomplete
		return err
	}
	err = out.End(nodes)
	if isEmpty && f.Cluster != "" {
		warnOfUnknownCluster(ctx, c, f.Cluster)
	}
	if isEmpty && f.To != "" {
		warnOfUnknownReceiver(ctx, c, f.To)
	}
	if withoutOutcome > 0 {
		fmt.Fprintf(c.Stderr, "%s no outcome, which only the sender records, and only for the last worker of a moved file; to query the sites that send, add --outcome any\n",
			console.Count(withoutOutcome, "delivery shows", "deliveries show"))
	}
	printHistoryGaps(c.Stderr, f, nodes)
	printRetiredNodes(c.Stderr, nodes)
	return cli.FailUnless(!o.strict || httpapi.CountGaps(nodes) == 0, err)
}

// filter checks the flags that select deliveries.
func (o *historyFlags) filter(c *cli.Call) (f httpapi.HistoryFilter, err error) {
	f = o.selected
	f.Since, f.Until, err = o.period()
	if err != nil {
		return f, err
	}
	if c.Cmd.Flags().Changed("to") && f.To == "" { // an unset variable in a script would select too much
		return f, cli.Usage(errors.New("--to is empty"))
	}
	if c.Cmd.Flags().Changed("outcome") && f.Outcome == "" {
		return f, cli.Usage(errors.New("--outcome is empty"))
	}
	if o.allSites {
		f.Sites = append(f.Sites, httpapi.AllSites)
	}
	if err := errors.Join(f.Check(), spool.CheckNoList(f.Match)); err != nil {
		return f, cli.Usage(err)
	}
	return f, nil
}

// writer returns the writer for the chosen format, which is the table by default.
func (o *historyFlags) writer(c *cli.Call, table *historyTable) (httpapi.HistoryWriter, error) {
	switch {
	case c.JSON && o.asCSV:
		return nil, cli.Usage(errors.New("--json and --csv cannot be combined"))
	case c.JSON && o.asExcel:
		return nil, cli.Usage(errors.New("--json and --excel cannot be combined"))
	case o.asExcel:
		return httpapi.NewHistoryExcel(console.EscapingCRLF(c.Stdout)), nil
	case c.JSON:
		return httpapi.NewHistoryJSON(c.Stdout), nil
	case o.asCSV:
		return httpapi.NewHistoryCSV(c.Stdout), nil
	}
	return table, nil
}

// warnOfUnknownCluster points out a likely typo. An unknown cluster is no error, because the history
// outlives a removed cluster.
func warnOfUnknownCluster(ctx context.Context, c *cli.Call, name string) {
	table, err := c.Node.Clusters(ctx, 0, 0)
	if _, known := table.Clusters[name]; err == nil && !known {
		fmt.Fprintf(c.Stderr, "the node knows no cluster named %s; %s lists the names\n", console.Printable(name), c.Suggest("clusters"))
	}
}

// warnOfUnknownReceiver is like warnOfUnknownCluster for the value of --to.
func warnOfUnknownReceiver(ctx context.Context, c *cli.Call, to string) {
	known := lookup.LoadCatalog(ctx, c.Node)
	if queue, err := known.FindRegistered(to); queue == "" && err == nil && len(known.Registered) > 0 && !spool.HasWildcards(to) {
		fmt.Fprintf(c.Stderr, "no registered inbox has the name or node %s; %s lists the names\n", console.Printable(to), c.Suggest("collectors"))
	}
}

// printHistoryGaps prints why the list may be incomplete. Without --since, no period was requested, so
// it prints from when the list is complete.
func printHistoryGaps(w io.Writer, f httpapi.HistoryFilter, nodes []httpapi.HistoryNode) {
	var youngest httpapi.HistoryNode
	var skipped []string
	if slices.ContainsFunc(nodes, func(n httpapi.HistoryNode) bool { return n.Gap == httpapi.NeedsReadScope }) {
		fmt.Fprintln(w, onlyOwnEvents)
	}
	for _, n := range nodes {
		if n.Skipped {
			skipped = append(skipped, console.Printable(n.Name))
		} else if n.Gap != "" && n.Gap != httpapi.NeedsReadScope {
			fmt.Fprintf(w, "the list may be incomplete: %s: %s\n", console.Printable(n.Name), console.Printable(n.Gap))
		}
		if n.Since != nil && !n.FromStart && (youngest.Since == nil || n.Since.After(*youngest.Since)) {
			youngest = n
		}
	}
	printSkippedSites(w, skipped)
	if f.Since.IsZero() && youngest.Since != nil {
		fmt.Fprintf(w, "the history of %s begins at %s UTC, so earlier deliveries may be missing\n",
			console.Printable(youngest.Name), youngest.Since.UTC().Format(time.DateTime))
	}
}

// printSkippedSites prints one line for the sites that were not queried, because there may be thousands.
func printSkippedSites(w io.Writer, names []string) {
	const shown = 5
	if len(names) == 0 {
		return
	}
	list := strings.Join(names[:min(len(names), shown)], ", ")
	if len(names) > shown {
		list += fmt.Sprintf(" and %d more (--json lists all)", len(names)-shown)
	}
	fmt.Fprintf(w, "the list may be incomplete: these sites were not queried: %s; add --site NAME or --all-sites\n", list)
}

// historyBlock is the number of rows that a historyTable aligns before it prints them.
const historyBlock = 1000

// historyTable prints deliveries in blocks, because there may be millions. A later block may widen the columns.
// The name comes last, because its length varies most.
type historyTable struct {
	w                 io.Writer
	wide              bool
	sender, collector int // widths; 0 before the first row
	pending           []historyRow
}

type historyRow struct{ at, sender, collector, size, sum, name string }

// Add implements httpapi.HistoryWriter.
func (t *historyTable) Add(d httpapi.Delivery) error {
	if t.sender == 0 {
		t.add(historyRow{at: "TIME (UTC)", sender: "SENDER", collector: "INBOX", size: "BYTES", sum: "SHA-256", name: "NAME"})
	}
	t.add(historyRow{
		at:        d.Time.UTC().Format(stepTime),
		sender:    console.Printable(cmp.Or(d.Sender, "-")),
		collector: console.Printable(view.WithID(d.CollectorName, httpapi.QueueName(d.Cluster, d.Collector), t.wide)),
		size:      strconv.FormatInt(d.Size, 10),
		sum:       console.Printable(cmp.Or(d.SHA256, "-")),
		name:      annotatedName(d),
	})
	if len(t.pending) < historyBlock {
		return nil
	}
	return t.flush()
}

// End implements httpapi.HistoryWriter.
func (t *historyTable) End([]httpapi.HistoryNode) error {
	if t.sender > 0 {
		return t.flush()
	}
	_, err := fmt.Fprintln(t.w, "no deliveries match")
	return err
}

func (t *historyTable) add(r historyRow) {
	t.sender = max(t.sender, len(r.sender))
	t.collector = max(t.collector, len(r.collector))
	t.pending = append(t.pending, r)
}

// flush prints the pending rows.
func (t *historyTable) flush() error {
	rows := t.pending
	t.pending = nil
	for _, r := range rows {
		if _, err := fmt.Fprintf(t.w, "%-23s  %-*s  %-*s  %10s  %-64s  %s\n",
			r.at, t.sender, r.sender, t.collector, r.collector, r.size, r.sum, r.name); err != nil {
			return err
		}
	}
	return nil
}

// annotatedName returns the column NAME.
func annotatedName(d httpapi.Delivery) string {
	name := console.Printable(d.Name)
	if d.PublishedAs != "" {
		name += " (as " + console.Printable(d.PublishedAs) + ")"
	}
	if d.Outcome != "" {
		name += " (" + console.Printable(describeOutcome(d)) + ")"
	}
	if d.TakenOver {
		name += " (taken over)"
	}
	if d.Superseded {
		name += " (superseded)"
	}
	if d.PossibleDuplicate {
		name += " (possible duplicate)"
	}
	if d.Sender != "" && !d.SenderVerified && !isOwnFile(d.Sender, d.Receiver, d.ID) {
		name += " (sender not verified)"
	}
	if len(d.ClaimedHops) > 0 {
		name += " (" + console.Printable(describeClaimedHops(d.ClaimedHops)) + ")"
	}
	return name
}

// describeOutcome describes the outcome of a retained file. A time has a date only if that differs from the delivery's.
func describeOutcome(d httpapi.Delivery) string {
	at := ""
	where := httpapi.ShortName(cmp.Or(d.CollectorName, d.Cluster))
	if d.OutcomeTime != nil {
		at = " " + strings.TrimPrefix(d.OutcomeTime.UTC().Format(time.DateTime), d.Time.UTC().Format(time.DateOnly)+" ")
	}
	switch d.Outcome {
	case httpapi.OutcomePending:
		return "delivered, not yet processed"
	case httpapi.OutcomeFailed:
		return "failed at " + where + because(d.OutcomeReason)
	case httpapi.OutcomeDiscarded:
		return "discarded at " + where + "," + at + because(d.OutcomeReason)
	case httpapi.OutcomeRedelivered:
		return "lost at the inbox, delivered again" + at
	case httpapi.OutcomeUnknown:
		return "outcome unknown"
	}
	return d.Outcome + at
}

// printRetiredNodes prints one line for the nodes that have left with their records, because there may be thousands.
func printRetiredNodes(w io.Writer, nodes []httpapi.HistoryNode) {
	const shown = 5
	var names []string
	for _, n := range nodes {
		if n.Left != nil {
			names = append(names, console.Printable(n.Name))
		}
	}
	if len(names) == 0 {
		return
	}
	list := strings.Join(names[:min(len(names), shown)], ", ")
	if len(names) > shown {
		list += fmt.Sprintf(" and %d more (--json lists all)", len(names)-shown)
	}
	has, its := "has", "its"
	if len(names) > 1 {
		has = "have"
		its = "their"
	}
	fmt.Fprintf(w, "note: %s %s left the network; deliveries to %s inboxes are listed only from the records of their senders\n", list, has, its)
}
