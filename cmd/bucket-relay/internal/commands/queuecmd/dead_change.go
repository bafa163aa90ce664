package queuecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

func newDeadRetry() *cobra.Command {
	d := deadChange{
		past:        "retried",
		key:         "retried",
		onLetters:   (*httpapi.Client).RetryDeadAll,
		onJobs:      (*httpapi.Client).RetryFailed,
		isConfirmed: true,
	}
	return d.command(&cobra.Command{
		Use:   "retry ID… | --all | --stage STAGE",
		Short: "Retry dead letters and failed jobs",
		Long: `Send or process dead letters and failed jobs again. Give ids from
'bucket-relay dead ls', or --all with optional filter flags. Inboxes that already
have a file do not receive it again. A failed job passes its whole chain again.

A download of 'bucket-relay fetch' may be incomplete, so it is retried only by id
or with --code.`,
		Example: `  sudo bucket-relay dead retry 6f1c….1
  sudo bucket-relay dead retry --all --collector b
  sudo bucket-relay dead retry --stage checked`,
	})
}

func newDeadRemove() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "rm ID… --yes | --all --yes",
		Aliases: []string{"remove"},
		Short:   "Delete dead letters or failed jobs permanently",
		Long: `Delete dead letters permanently. The node keeps no other copy of them, unless
another inbox has the file and the outbox has an archive. 'fetch --delete' then
deletes the original on the server too.

Give ids from 'bucket-relay dead ls', or --all with optional filter flags. --all
deletes failed jobs only with --workers or --stage, and then nothing else.
Without --yes, the command only counts the files.`,
		Example: `  sudo bucket-relay dead rm 6f1c….1 --yes
  sudo bucket-relay dead rm --all --code too-large --yes`,
	}
	d := deadChange{
		past:       "removed permanently",
		key:        "removed",
		onLetters:  (*httpapi.Client).RemoveDeadAll,
		onJobs:     (*httpapi.Client).RemoveFailed,
		sparesJobs: true,
	}
	cmd.Flags().BoolVar(&d.isConfirmed, "yes", false, "confirm the deletion")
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

const (
	maxIDs         = 10_000 // per request, because the body size is limited
	maxErrorsShown = 20     // failed files that are printed individually
)

// deadAction changes dead letters or failed jobs.
type deadAction func(*httpapi.Client, context.Context, httpapi.DeadFilter) (httpapi.DeadChanged, error)

// deadChange is a command that applies one action to selected dead letters and failed jobs.
type deadChange struct {
	past              string // the action's past participle, for messages
	key               string // field name of the ids in the JSON output
	onLetters, onJobs deadAction
	sparesJobs        bool // --all alone selects no failed job
	isConfirmed       bool // if false, only report what would be done

	*deadSelection
	done httpapi.DeadChanged
}

func (d *deadChange) command(cmd *cobra.Command) *cobra.Command {
	cmd.Args = cobra.ArbitraryArgs
	cmd.ValidArgsFunction = cli.CompleteFromNode(deadIDs)
	d.deadSelection = newDeadSelection(cmd)
	all := cmd.Flags().Bool("all", false, "select all files that match the filter flags")
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		if err := d.checkArguments(c, *all); err != nil {
			return cli.Usage(err)
		}
		if err := d.complete(ctx, c); err != nil {
			return err
		}
		ctx = httpapi.WithResolvedIDs(ctx)
		if !d.isConfirmed {
			return d.requireYes(ctx, c)
		}
		d.done = httpapi.DeadChanged{IDs: []string{}, Errors: map[string]string{}}
		isComplete, err := d.atEachNode(ctx, c, func(node string) error {
			if len(c.Args) > 0 {
				return d.changeByID(ctx, c.Node.At(node), c.Args)
			}
			return d.changeAll(ctx, c.Node.At(node))
		})
		if err != nil {
			return err
		}
		return cli.FailUnless(isComplete, d.report(c))
	})
}

func (d *deadChange) checkArguments(c *cli.Call, all bool) error {
	hasIDs := len(c.Args) > 0
	switch {
	case all && hasIDs:
		return errors.New("give ids or --all, not both")
	case all, c.Cmd.Flag("stage").Changed && !hasIDs:
		return nil
	case d.isFiltered():
		return errors.New("filter flags require --all")
	case !hasIDs:
		return errors.New("give the ids from " + c.SuggestForNode("dead", "ls") + ", or --all")
	}
	return nil
}

// requireYes returns an error that says how many files would be removed and asks for --yes.
func (d *deadChange) requireYes(ctx context.Context, c *cli.Call) error {
	files := len(slices.Compact(slices.Sorted(slices.Values(c.Args))))
	bound := ""
	count := func(node string) error {
		counted, err := listerOf(d.onlyJobs)(c.Node.At(node), ctx, d.filter, "", 0)
		switch {
		case counted.More:
			bound = "at least "
		case counted.Total > httpapi.MaxDeadPage: // too many to list, and several may belong to one file
			bound = "up to "
		case counted.Total > 1:
			var list deadList
			_, err = list.add(ctx, c.Node.At(node), d.filter, deadRow{IsJob: d.onlyJobs})
			counted.Total = list.countFiles()
		}
		files += counted.Total
		return err
	}
	if files == 0 {
		if _, err := d.atEachNode(ctx, c, count); err != nil {
			return err
		}
	}
	return cli.Usage(fmt.Errorf("this would remove %s%s permanently; add --yes to confirm", bound, console.Count(files, "file", "files")))
}

// changeAll changes the files of one node that match the filter. The failed jobs come first, because the node may also
// have their dead letters, which end with them.
func (d *deadChange) changeAll(ctx context.Context, c *httpapi.Client) error {
	hasJobs := d.onlyJobs
	if !hasJobs && !d.sparesJobs {
		counted, err := c.ListDead(ctx, d.filter, "", 0)
		if err != nil {
			return err
		}
		hasJobs = counted.AtWorkers > 0
	}
	if hasJobs {
		got, err := d.onJobs(c, ctx, d.filter)
		if isInbox := !d.onlyJobs && d.filter.Spool != "" && errors.Is(err, httpapi.ErrInvalid); err != nil && !isInbox {
			return err
		}
		d.add(got, true)
	}
	if d.onlyJobs {
		return nil
	}
	got, err := d.onLetters(c, ctx, d.filter)
	if d.sparesJobs {
		d.done.AtWorkers = got.AtWorkers
	}
	d.add(got, true)
	return err
}

// changeByID tries each id as a dead letter, and then as a failed job.
func (d *deadChange) changeByID(ctx context.Context, c *httpapi.Client, all []string) error {
	for ids := range slices.Chunk(all, maxIDs) {
		if !d.onlyJobs {
			got, err := d.onLetters(c, ctx, httpapi.DeadFilter{IDs: ids})
			if err != nil {
				return err
			}
			ids = slices.DeleteFunc(slices.Collect(maps.Keys(got.Errors)), func(id string) bool { return got.AtWorkers == 0 || !got.IsUnknown(id) })
			for _, id := range ids {
				delete(got.Errors, id)
				got.Failed--
			}
			d.add(got, false)
		}
		if len(ids) == 0 {
			continue
		}
		got, err := d.onJobs(c, ctx, httpapi.DeadFilter{IDs: ids})
		if err != nil {
			return err
		}
		d.add(got, false)
	}
	return nil
}

// add adds a response to the result. A caller that has given the ids already knows them, so only a filter can be cut short.
func (d *deadChange) add(got httpapi.DeadChanged, isByFilter bool) {
	done := &d.done
	done.Files += got.Files
	done.IDs = append(done.IDs, got.IDs...)
	done.Failed += got.Failed
	done.Notes = append(done.Notes, got.Notes...)
	maps.Copy(done.Errors, got.Errors)
	if isByFilter {
		done.Cut = done.Cut || got.Cut
		done.More = done.More || got.More
	}
}

// report prints the result. The JSON output always has the ids, "failed" and "more", because
// programs read them. The counts are correct even if the list of ids is truncated.
func (d *deadChange) report(c *cli.Call) error {
	done := d.done
	document := map[string]any{
		d.key:      done.IDs,
		"failed":   done.Errors,
		"more":     done.More,
		"files":    done.Files,
		"failures": done.Failed,
		"cut":      done.Cut,
	}
	err := cli.Show(c, document, nil, func(w io.Writer, _ map[string]any) {
		spared := ""
		if done.AtWorkers > 0 {
			spared = "; to include failed jobs, add --workers"
		}
		if done.Files > 0 || done.Failed == 0 || spared != "" {
			fmt.Fprintf(w, "%s %s%s\n", console.Count(done.Files, "file", "files"), d.past, spared)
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
