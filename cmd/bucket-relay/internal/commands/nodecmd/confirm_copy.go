package nodecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
)

// copyAnswer holds the flags of confirm for a copied directory that has lost its record.
type copyAnswer struct {
	yes, skipExisting bool
	since             string
}

func addCopyAnswer(cmd *cobra.Command) *copyAnswer {
	a := new(copyAnswer)
	cmd.Flags().BoolVar(&a.yes, "yes", false, "send all files of a copied directory again")
	cmd.Flags().BoolVar(&a.skipExisting, "skip-existing", false, "send none of the files that a copied directory has now")
	cmd.Flags().StringVar(&a.since, "since", "", "send only the files that were modified since this `time`, such as 2026-07-01 or 36h")
	cli.NoCompletion(cmd, "since")
	return a
}

// count returns the number of flags that were given.
func (a *copyAnswer) count() (n int) {
	for _, isGiven := range []bool{a.yes, a.skipExisting, a.since != ""} {
		if isGiven {
			n++
		}
	}
	return n
}

// confirm gives a copied directory a new record, unless it has one.
func (a *copyAnswer) confirm(ctx context.Context, c *cli.Call, configPath string) error {
	node, err := cli.InspectNode(ctx, configPath)
	if err != nil {
		return err
	}
	u, err := node.LostRecord(c.Args[0])
	if errors.Is(err, setup.ErrHasRecord) && a.count() <= 1 {
		return cli.Show(c, confirmed{u.Copy}, nil, func(w io.Writer, _ confirmed) {
			fmt.Fprintf(w, "nothing to confirm, so no files are skipped or sent again: %v\n", err)
		})
	}
	if err != nil {
		return explainUnconfirmed(err)
	}
	if a.count() != 1 {
		return cli.Usage(fmt.Errorf("%s has lost the record of its sent and skipped files; nothing was changed\n"+
			"Give one answer: --skip-existing sends none of its present files, --since TIME the newer files, and --yes all of them", u.Copy))
	}
	write, effect := copydir.SendExisting, "all its files are sent again, except the files that an inbox with `tree` or `replace` already has"
	if !a.yes {
		skipped := setup.ExistingOf(node.Config, u)
		files, err := a.selectSkipped(ctx, &skipped)
		if err != nil {
			return err
		}
		write = func(w io.Writer) error { return copydir.SkipExisting(ctx, skipped, w) }
		effect = fmt.Sprintf("%s skipped; %s can still send skipped files", console.Count(files, "file is", "files are"), cli.Suggest("resend"))
	}
	if err := setup.ReplaceRecord(u, write); err != nil {
		return explainUnconfirmed(err)
	}
	return cli.Show(c, confirmed{u.Copy}, nil, func(w io.Writer, _ confirmed) { fmt.Fprintf(w, "confirmed %s: %s\n", u.Copy, effect) })
}

// selectSkipped applies --since to the existing files, and counts the result.
func (a *copyAnswer) selectSkipped(ctx context.Context, existing *copydir.Existing) (int, error) {
	files, _, err := copydir.Survey(ctx, *existing)
	switch {
	case err != nil:
		return 0, fmt.Errorf("cannot skip the files in %s: %w; nothing was changed", existing.Dir, err)
	case files == 0: // the mount point was lost with the record, so a late mount would send everything
		return 0, fmt.Errorf("%s has no files to skip; nothing was changed\nMount its disk or share, or use --yes if it is really empty", existing.Dir)
	case a.since == "":
		return files, nil
	}
	existing.Before, err = cli.ParseTime(a.since, time.Now())
	if err != nil {
		return 0, cli.Usage(fmt.Errorf("--since %q: %w", a.since, err))
	}
	files, _, err = copydir.Survey(ctx, *existing)
	return files, err
}

func explainUnconfirmed(err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w; nothing was changed\nRun the command %s", err, service.AsAdmin)
	}
	return fmt.Errorf("%w; nothing was changed", err)
}
