package queuecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/lookup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// NewDead returns the command dead.
func NewDead() *cobra.Command {
	return cli.ParentCommand(&cobra.Command{
		Use:   "dead",
		Short: "List, retry or remove dead letters",
		Long: `A dead letter is a file that cannot be delivered or processed, for example
because an inbox rejected it permanently. Dead letters are kept until you
retry or remove them.

An outbox stores its dead letters and their reasons in .relay/dead/<queue>/,
where <queue> is a name from 'bucket-relay queue ls'. Files that 'bucket-relay
each' could not process are in .relay/each/dead/ in their inbox. Doubtful
downloads of 'bucket-relay fetch' are in .fetch/ in their outbox.

A sender keeps each file for a worker, or for another inbox with 'processed',
until it is processed. With --workers, these commands run on the sender, and act
on its files that have become dead letters at such inboxes.

To see the history of a dead letter, use 'bucket-relay trace'.`,
	}, newDeadList(), newDeadRetry(), newDeadRemove())
}

func newDeadList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List dead letters",
		Long: `List a node's dead letters, each with its id and the reason for the failure. Pass
the ids to 'bucket-relay dead retry' or 'bucket-relay dead rm'.

A file that failed at several inboxes has one row for each inbox. These
rows have the same id.

With --workers, list this node's files that have failed at their consumers, each
with the last lines that its command has printed. --wide shows up to 1000 bytes.
A member gets that text from other members, and from 'work'. In any other case,
'each' or 'work' needs --send-errors.`,
		Example: `  sudo bucket-relay dead ls
  sudo bucket-relay dead ls --workers
  sudo bucket-relay dead ls --site a
  sudo bucket-relay dead ls --cluster files --name '*.txt'`,
	}
	filter := deadFlags(cmd)
	wide := cli.WideFlag(cmd)
	node := nodeFlag(cmd)
	atWorkers := workersFlag(cmd)
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		c.Node = c.Node.At(*node)
		if err := completeFilter(ctx, c, filter); err != nil {
			return err
		}
		ctx = httpapi.WithResolvedIDs(ctx)
		list, err := listDead(ctx, c.Node, listerFor(*atWorkers), *filter)
		return cli.Show(c, list, err, func(w io.Writer, list deadList) {
			asked := console.Printable(askedNode(ctx, c.Node, *node))
			if *atWorkers {
				printFailed(w, list, asked, isFiltered(*filter), *wide)
			} else {
				others := mentionFailed(c, list.atWorkers)
				printDead(w, list, asked, isFiltered(*filter), *wide, others)
				if len(list.Dead) > 0 && others != "" {
					fmt.Fprintf(c.Stderr, "the list has only the node's own dead letters%s\n", others)
				}
			}
			if _, isTerminal := console.Width(c.Stderr); isTerminal { // cron would mail the note
				fmt.Fprintf(c.Stderr, "only node %s was asked; to ask another, use --node or --site\n", asked)
			}
			if countFiles(list.Dead) < len(list.Dead) {
				fmt.Fprintln(c.Stderr, "rows with the same id are one file that failed at several inboxes")
			}
			if list.More {
				fmt.Fprintln(c.Stderr, "the list is incomplete: there are more dead letters than the node can list")
			}
		})
	})
}

// askedNode returns the name of the node that a command has asked, given the value of --node or --site.
func askedNode(ctx context.Context, c *httpapi.Client, chosen string) string {
	if chosen != "" {
		return chosen
	}
	status, _ := c.Status(ctx) // the address names the node too
	return cmp.Or(status.Name, c.Addr())
}

// deadList combines all pages of GET /v1/dead.
type deadList struct {
	Dead  []httpapi.DeadFile `json:"dead"`
	Total int                `json:"total"`
	More  bool               `json:"more"` // there are more than the node can list

	atWorkers int // see httpapi.DeadList
}

func listDead(ctx context.Context, c *httpapi.Client, list deadLister, filter httpapi.DeadFilter) (deadList, error) {
	all := deadList{Dead: []httpapi.DeadFile{}}
	for after := ""; ; {
		page, err := list(c, ctx, filter, after, httpapi.MaxDeadPage)
		if err != nil {
			return all, err
		}
		all.Dead = append(all.Dead, page.Dead...)
		all.atWorkers = page.AtWorkers
		all.Total += page.Total // only the first page has a total
		if after = page.Next; after == "" {
			all.More = page.More
			return all, nil
		}
	}
}

// countFiles counts the files among dead letters. A file has one dead letter for each collector at
// which it failed, and they share its id.
func countFiles(dead []httpapi.DeadFile) int {
	ids := map[string]bool{}
	for _, d := range dead {
		ids[d.ID] = true
	}
	return len(ids)
}

// isFiltered reports whether any filter flag is set.
func isFiltered(f httpapi.DeadFilter) bool {
	return cmp.Or(f.Spool, f.Cluster, f.Collector, f.Code, f.Name) != ""
}

// printDead appends others to the sentence for an empty list.
func printDead(w io.Writer, list deadList, node string, filtered, wide bool, others string) {
	if len(list.Dead) == 0 && list.More {
		return // there may be dead letters that the node could not list
	}
	t := console.NewTable("ID", "NAME", console.Right+"SIZE", console.Right+"AGE", "OUTBOX/INBOX", "WHY")
	for _, d := range list.Dead {
		where := view.WithID(d.CollectorName, d.Spool, wide)
		reason := d.Reason
		if d.Collector != "" {
			where = d.Spool
			reason = view.WithID(d.CollectorName, d.Collector, wide) + ": " + reason
		}
		t.Add(d.ID, d.Name, console.Bytes(d.Size), console.Age(time.Since(d.At)), where, reason)
	}
	if filtered {
		cli.PrintOr(w, t, "no dead letters match the filter flags"+others)
		return
	}
	cli.PrintOr(w, t, "there are no dead letters on node "+node+others)
}

func newDeadRetry() *cobra.Command {
	d := deadChange{
		past:         "retried",
		key:          "retried",
		act:          (*httpapi.Client).RetryDeadAll,
		actAtWorkers: (*httpapi.Client).RetryFailed,
		confirmed:    true,
	}
	return d.command(&cobra.Command{
		Use:   "retry ID… | --all",
		Short: "Retry dead letters",
		Long: `Return dead letters to the queues that they came from. Inboxes that already
have a file do not receive it again. Dead letters of 'bucket-relay each' return
to their inbox. Downloads of 'bucket-relay fetch' may be incomplete and are sent as
they are, so they are retried only by id or with --code.

With --workers, the node gives its copy of each failed file to any worker, and
the dead letter is deleted. That also works if the worker is gone. An inbox that
is no worker, and the inbox of an ordered outbox, retry their own dead letters.

Give ids from 'bucket-relay dead ls', or --all with optional filter flags.`,
		Example: `  sudo bucket-relay dead retry 6f1c….1
  sudo bucket-relay dead retry --all --collector b
  sudo bucket-relay dead retry --workers --all`,
	})
}

func newDeadRemove() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "rm ID… --yes | --all --yes",
		Aliases: []string{"remove"},
		Short:   "Delete dead letters permanently",
		Long: `Delete dead letters permanently. The node keeps no other copy of them, unless
another inbox has received the file and the outbox has an archive. The file
is then archived. If 'bucket-relay fetch --delete' has fetched a file, it then
deletes the original on the server too.

With --workers, delete this node's copy of each failed file, and its dead letter.

Give ids from 'bucket-relay dead ls', or --all with optional filter flags.
Without --yes, the command only reports how many files it would delete.`,
		Example: `  sudo bucket-relay dead rm 6f1c….1 --yes
  sudo bucket-relay dead rm --all --code too-large --yes`,
	}
	d := deadChange{
		past:         "removed permanently",
		key:          "removed",
		act:          (*httpapi.Client).RemoveDeadAll,
		actAtWorkers: (*httpapi.Client).RemoveFailed,
	}
	cmd.Flags().BoolVar(&d.confirmed, "yes", false, "confirm the deletion")
	return d.command(cmd)
}

// deadIDs completes the ids of dead letters.
func deadIDs(ctx context.Context, c *httpapi.Client) ([]string, error) {
	list, err := c.ListDead(ctx, httpapi.DeadFilter{}, "", 100)
	var found []string
	for _, d := range list.Dead {
		found = append(found, cobra.CompletionWithDesc(d.ID, console.Printable(d.Name)+": "+d.Code))
	}
	return found, err
}

func deadFlags(cmd *cobra.Command) *httpapi.DeadFilter {
	f := &httpapi.DeadFilter{}
	cmd.Flags().StringVar(&f.Spool, "outbox", "", "select files of this outbox or inbox")
	cmd.Flags().StringVar(&f.Cluster, "cluster", "", "select files for this cluster")
	cmd.Flags().StringVar(&f.Collector, "collector", "", "select files that this inbox rejected, by node or id")
	cmd.Flags().StringVar(&f.Code, "code", "", "select files with this error code, such as too-large")
	cmd.Flags().StringVar(&f.Name, "name", "", "select files whose names match this pattern, such as '*.json', or '*/*.json' in subdirectories")
	cli.CompleteFlag(cmd, "cluster", cli.CompleteFromNode(lookup.CompleteClusters))
	cli.CompleteFlag(cmd, "collector", cli.CompleteFromNode(lookup.CompleteCollectors))
	cli.NoCompletion(cmd, "outbox", "code", "name")
	return f
}

// completeFilter checks the name pattern, and replaces the names of collectors with ids.
func completeFilter(ctx context.Context, c *cli.Call, f *httpapi.DeadFilter) error {
	if _, err := path.Match(f.Name, ""); err != nil {
		return cli.Usage(fmt.Errorf("--name %q: %w", f.Name, err))
	}
	if cluster, _ := httpapi.CutCollectorArgument(f.Spool); cluster != "" { // a single word is the name of an outbox
		inbox, _ := lookup.FindCollector(ctx, c.Node, f.Spool) // an ambiguous name may name an outbox
		f.Spool = cmp.Or(inbox.ID, f.Spool)
	}
	if f.Collector == "" {
		return nil
	}
	found, err := lookup.FindCollector(ctx, c.Node, httpapi.InCluster(f.Cluster, f.Collector))
	if found.Cluster != "" {
		f.Collector = found.ID
	}
	return err
}

const (
	maxIDs         = 10_000 // per request, because the body size is limited
	maxErrorsShown = 20     // failed files that are printed individually
)

// deadChange is a command that applies one action to selected dead letters.
type deadChange struct {
	past         string // the action's past participle, for messages
	key          string // field name of the ids in the JSON output
	act          deadAction
	actAtWorkers deadAction // replaces act with --workers
	confirmed    bool       // if false, only report what would be done
}

func (d *deadChange) command(cmd *cobra.Command) *cobra.Command {
	cmd.Args = cobra.ArbitraryArgs
	cmd.ValidArgsFunction = cli.CompleteFromNode(deadIDs)
	filter := deadFlags(cmd)
	node := nodeFlag(cmd)
	all := cmd.Flags().Bool("all", false, "select all dead letters that match the filter flags")
	atWorkers := workersFlag(cmd)
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		c.Node = c.Node.At(*node)
		listCommand := []string{"dead", "ls"}
		if *atWorkers {
			listCommand = append(listCommand, "--workers")
		}
		switch {
		case *all && len(c.Args) > 0:
			return cli.Usage(errors.New("give ids or --all, not both"))
		case !*all && isFiltered(*filter):
			return cli.Usage(errors.New("filter flags require --all"))
		case !*all && len(c.Args) == 0:
			return cli.Usage(errors.New("give the ids from " + c.SuggestForNode(listCommand...) + ", or --all"))
		}
		if err := completeFilter(ctx, c, filter); err != nil {
			return err
		}
		ctx = httpapi.WithResolvedIDs(ctx)
		if !d.confirmed {
			return requireYes(ctx, c, listerFor(*atWorkers), *all, *filter)
		}
		filters := []httpapi.DeadFilter{*filter}
		if !*all {
			filters = nil
			for ids := range slices.Chunk(c.Args, maxIDs) {
				filters = append(filters, httpapi.DeadFilter{IDs: ids})
			}
		}
		done, err := d.run(ctx, c.Node, filters, *atWorkers)
		if err != nil {
			return err
		}
		return d.report(c, done)
	})
}

// requireYes returns an error that says how many files would be removed and asks for --yes.
func requireYes(ctx context.Context, c *cli.Call, lister deadLister, all bool, filter httpapi.DeadFilter) error {
	files := len(slices.Compact(slices.Sorted(slices.Values(c.Args))))
	bound := ""
	if all {
		counted, err := lister(c.Node, ctx, filter, "", 0)
		if err != nil {
			return err
		}
		switch files = counted.Total; {
		case counted.More:
			bound = "at least "
		case files > httpapi.MaxDeadPage: // too many to list, and several may belong to one file
			bound = "up to "
		case files > 1:
			list, err := listDead(ctx, c.Node, lister, filter)
			if err != nil {
				return err
			}
			files = countFiles(list.Dead)
		}
	}
	return cli.Usage(fmt.Errorf("this would remove %s%s permanently; add --yes to confirm", bound, console.Count(files, "file", "files")))
}

// run sends one request per filter and sums the responses.
func (d *deadChange) run(
	ctx context.Context, c *httpapi.Client, filters []httpapi.DeadFilter, atWorkers bool,
) (httpapi.DeadChanged, error) {
	done := httpapi.DeadChanged{IDs: []string{}, Errors: map[string]string{}}
	for _, f := range filters {
		got, err := d.request(ctx, c, f, atWorkers)
		if err != nil {
			return done, err
		}
		done.Files += got.Files
		done.IDs = append(done.IDs, got.IDs...)
		done.Failed += got.Failed
		done.AtWorkers = got.AtWorkers
		done.Notes = append(done.Notes, got.Notes...)
		maps.Copy(done.Errors, got.Errors)
		if f.IDs == nil { // a caller that gave the ids already knows them
			done.Cut = got.Cut
			done.More = got.More
		}
	}
	return done, nil
}

// report prints the result. The JSON output always has the ids, "failed" and "more", because
// programs read them. The counts are correct even if the list of ids is truncated.
func (d *deadChange) report(c *cli.Call, done httpapi.DeadChanged) error {
	document := map[string]any{
		d.key:      done.IDs,
		"failed":   done.Errors,
		"more":     done.More,
		"files":    done.Files,
		"failures": done.Failed,
		"cut":      done.Cut,
	}
	err := cli.Show(c, document, nil, func(w io.Writer, _ map[string]any) {
		others := mentionFailed(c, done.AtWorkers)
		if done.Files > 0 || done.Failed == 0 || others != "" {
			fmt.Fprintf(w, "%s %s%s\n", console.Count(done.Files, "file", "files"), d.past, others)
		}
	})
	for _, note := range done.Notes {
		fmt.Fprintf(c.Stderr, "warning: %s\n", console.Printable(note))
	}
	if done.Cut && c.JSON {
		fmt.Fprintln(c.Stderr, "the list of ids is truncated because it is too long for one response")
	}
	if done.More {
		fmt.Fprintln(c.Stderr, "there are more dead letters than the node can list at once; run the command again")
	}
	ids := slices.Sorted(maps.Keys(done.Errors))
	ids = ids[:min(len(ids), maxErrorsShown)]
	for _, id := range ids {
		fmt.Fprintf(c.Stderr, "%s: %s\n", console.Printable(id), console.Printable(done.Errors[id]))
	}
	if others := done.Failed - len(ids); others > 0 {
		fmt.Fprintf(c.Stderr, "%s also failed\n", console.Count(others, "other file", "other files"))
	}
	return cli.FailUnless(done.Failed == 0, err)
}

// deadLister returns one page of dead letters or of failed files.
type deadLister func(c *httpapi.Client, ctx context.Context, f httpapi.DeadFilter, after string, limit int) (httpapi.DeadList, error)

// deadAction changes dead letters or failed files.
type deadAction func(*httpapi.Client, context.Context, httpapi.DeadFilter) (httpapi.DeadChanged, error)

func workersFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("workers", false, "select this node's files that have failed at a worker, or at another inbox with 'processed'")
}

func listerFor(atWorkers bool) deadLister {
	if atWorkers {
		return (*httpapi.Client).ListFailed
	}
	return (*httpapi.Client).ListDead
}

// request changes the dead letters or the failed files that match a filter.
func (d *deadChange) request(ctx context.Context, c *httpapi.Client, f httpapi.DeadFilter, atWorkers bool) (httpapi.DeadChanged, error) {
	if atWorkers {
		return d.actAtWorkers(c, ctx, f)
	}
	return d.act(c, ctx, f)
}

func printFailed(w io.Writer, list deadList, node string, filtered, wide bool) {
	switch {
	case len(list.Dead) > 0:
		view.PrintFailed(w, list.Dead, wide)
	case filtered:
		fmt.Fprintln(w, "no failed files match the filter flags")
	default:
		fmt.Fprintf(w, "no files of node %s are known to have failed at workers\n", node)
	}
}

// mentionFailed returns a clause about the files that a command without --workers ignores, or "" if there are none.
func mentionFailed(c *cli.Call, files int) string {
	if files == 0 {
		return ""
	}
	return fmt.Sprintf("; %s failed at workers, see %s",
		console.Count(files, "file has", "files have"), c.SuggestForNode("dead", "ls", "--workers"))
}
