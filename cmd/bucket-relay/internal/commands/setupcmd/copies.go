package setupcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/lookup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/node/config/preflight"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
)

// copyHelp is the part of the help that init and join share.
const copyHelp = `With --copy, the files stay in place, and the node sends each new or changed file.
An inbox keeps the files that you delete, and the old names of renamed files.
The command asks whether to send the existing files.`

// addCopyFlags adds the flags that an invitation cannot carry, because only a machine's operator may publish its files.
func (f *spoolFlags) addCopyFlags(cmd *cobra.Command) *spoolFlags {
	cmd.Flags().StringArrayVar(&f.copy, "copy", nil, "send each new file of a directory and leave it there, as `cluster=directory[,option]...`; can be repeated")
	cmd.Flags().BoolVar(&f.skipExisting, "skip-existing", false, "do not send the files that a directory of --copy has now")
	cli.CompleteFlag(cmd, "copy", cli.CompleteFromNode(lookup.CompleteClusters))
	return f
}

// copies returns the directories of --copy.
func (f *spoolFlags) copies() ([]setup.Spool, error) {
	if f.skipExisting && len(f.copy) == 0 {
		return nil, errors.New("--skip-existing needs --copy")
	}
	inv := setup.Invitation{Name: "node"} // only the clusters and directories are used
	if err := addSpools(&inv.Send, &inv.SendDirs, f.copy, setup.CopiedDir); err != nil {
		return nil, fmt.Errorf("--copy %w", err)
	}
	for _, value := range f.copy {
		if !strings.Contains(value, "=") {
			return nil, fmt.Errorf("--copy %q: want CLUSTER=DIRECTORY", value)
		}
	}
	return inv.SendDirs, inv.CheckNames()
}

// planCopies gives the machine its copied directories. They replace the outboxes that only the invitation asks for.
func (f *spoolFlags) planCopies(m *machine, inv *setup.Invitation) (err error) {
	m.choices.CopyDirs, err = f.copies()
	if err != nil {
		return cli.Usage(err)
	}
	isReplaced := func(cluster string) bool {
		return slices.Contains(clustersOf(f.copy), cluster) && !slices.Contains(clustersOf(f.send), cluster)
	}
	inv.Send = slices.DeleteFunc(inv.Send, isReplaced)
	inv.SendDirs = slices.DeleteFunc(inv.SendDirs, func(s setup.Spool) bool { return isReplaced(s.Cluster) })
	return nil
}

// chooseForPlan decides about the existing files of a new node's copied directories.
func (f *spoolFlags) chooseForPlan(ctx context.Context, c *cli.Call, p *setup.Plan, yes bool) error {
	if p.IsConfigured() {
		return nil
	}
	f.noteResolvedLinks(c.Stderr)
	for _, s := range p.CopyDirs {
		if skips, err := f.skips(ctx, c, s, p.ExistingFiles(s), yes); err != nil {
			return err
		} else if skips {
			p.Skipped = append(p.Skipped, s.Path)
		}
	}
	return nil
}

// chooseForChange is chooseForPlan for add. It returns the consequences for directories that have a record.
func (f *addFlags) chooseForChange(ctx context.Context, c *cli.Call, change *setup.Change, yes bool) (consequences []string, _ error) {
	for _, e := range change.Converted {
		consequences = append(consequences, e.Path+" will no longer be an outbox, and its files will stay there. These settings will be removed:\n"+strings.Join(e.Removed, "\n"))
	}
	for _, o := range change.Outboxes {
		if o.IsCopied && o.IsNew {
			consequences = append(consequences, describeStranded(o.Spool)...)
		}
		switch {
		case !o.IsCopied || !o.GainsFiles():
		case change.HasRecord(o.Path) && f.skipExisting:
			return nil, cli.Usage(fmt.Errorf("%s has been copied before, and --skip-existing applies only the first time; nothing was changed", o.Path))
		case change.HasRecord(o.Path):
			consequences = append(consequences, o.Path+" has been copied before. All its files that were neither sent nor skipped will be sent.")
		default:
			if skips, err := f.skips(ctx, c, o.Spool, change.ExistingFiles(o), yes); err != nil {
				return nil, err
			} else if skips {
				change.Skipped = append(change.Skipped, o.Path)
			}
		}
	}
	return consequences, nil
}

// describeStranded describes the queued files of a former outbox that is about to be copied.
func describeStranded(s setup.Spool) []string {
	queued := setup.QueuedIn(s.Path)
	if queued == 0 {
		return nil
	}
	return []string{fmt.Sprintf("%s was an outbox, and still has %s in its .relay directory, which --copy does not send. "+
		"To send them, use --send first, and change to --copy after %s.", s.Path, console.Count(queued, "queued file", "queued files"), cli.Suggest("wait"))}
}

// skips describes the existing files of a directory, and reports whether the operator wants them skipped.
func (f *spoolFlags) skips(ctx context.Context, c *cli.Call, s setup.Spool, existing copydir.Existing, yes bool) (bool, error) {
	files, size, err := copydir.Survey(ctx, existing)
	unentered, isPartial := errors.AsType[copydir.UnenteredError](err)
	repair := "make it readable"
	if unentered.IsTooDeep() {
		repair = "move it to a higher level"
	}
	switch {
	case isPartial && f.skipExisting:
		return false, fmt.Errorf("cannot skip the files in %s: %w; %s, match it with `exclude`, or send the existing files with --yes; nothing was changed", s.Path, err, repair)
	case isPartial:
		fmt.Fprintf(c.Stderr, "warning: in %s, %v, so its files are not counted; %s, or match it with `exclude`\n", s.Path, err, repair)
	case err != nil:
		return false, fmt.Errorf("count the files in %s: %w; nothing was changed", s.Path, err)
	}
	if !existing.Subdirectories {
		content, _ := setup.SurveyOutbox(s.Path, existing.Selection) // it has just been read
		noteSkippedDirs(c.Stderr, s.Path, content)
	}
	if files == 0 && !isPartial {
		return f.skipExisting, nil
	}
	fate := ""
	if f.skipExisting {
		fate = ", which will be left out"
	} else if yes {
		fate = ", which will be sent"
	}
	fmt.Fprintf(c.Stderr, "%s contains %s (%s)%s.\n", s.Path, console.Count(files, "file", "files"), console.Bytes(size), fate)
	if f.skipExisting || yes {
		return f.skipExisting, nil
	}
	answer, err := askOnTerminal(ctx, *c, "Send them to the cluster "+s.Cluster+" too? [y/n] ")
	if err != nil && !errors.Is(err, cli.ErrNoAnswer) {
		return false, err
	}
	switch strings.ToLower(answer) {
	case "y", "yes":
		return false, nil
	case "n", "no":
		return true, nil
	}
	return false, cli.Usage(errors.New("add --yes to send the existing files, or --skip-existing to send only new and changed files; nothing was changed"))
}

// holdUnrecordedCopies keeps a renewed site that has lost its data directory from sending its copied directories again.
func holdUnrecordedCopies(ctx context.Context, c *cli.Call, p setup.Plan) {
	if p.Existing != setup.Renew {
		return
	}
	node, err := cli.InspectNode(ctx, p.ConfigFile)
	if err != nil {
		return // the renewal reports an unusable configuration
	}
	held, err := node.HoldUnrecordedCopies()
	for _, dir := range held {
		fmt.Fprintf(c.Stderr, "warning: %s has lost the record of its sent and skipped files, so it waits; run %s to send none of its present files, or use --yes to send all of them again\n",
			dir, cli.Suggest("confirm", "--config", p.ConfigFile, dir, "--skip-existing"))
	}
	if err != nil {
		fmt.Fprintf(c.Stderr, "warning: a copied directory has no record, and may send all its files again: %v; add `needs_record: true` to its entry before you start the node\n", err)
	}
}

// warnOfUnreadableCopies prints why the node cannot read a copied directory.
func warnOfUnreadableCopies(ctx context.Context, w io.Writer, change *setup.Change) {
	check := preflight.Check{Config: change.Next}
	if user := change.User(); user != nil {
		check.User, _ = preflight.Account(ctx, change.Next, user.Name) // on failure, test the caller's permissions
	}
	if change.Unit != nil {
		check.Unit = service.Local().Unit(ctx, change.Config.File)
	}
	for _, p := range check.UnreadableCopies() {
		fmt.Fprintf(w, "warning: %s\n", p)
	}
}
