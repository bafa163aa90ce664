package nodecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
)

// NewConfirm returns the command confirm.
func NewConfirm() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "confirm DIRECTORY",
		Short: "Accept a new disk, or the lost record of a copied directory",
		Long: `Let the node use DIRECTORY, although it is on another disk and lacks its .relay
directory. The node waits in that case, because the right disk may only be late.
Unsent and unread files stay on the previous disk, and an inbox may publish a
file again.

A copied directory waits if it has lost the record of its sent files. Choose what
it sends with --yes, --since or --skip-existing.`,
		Example: `  sudo bucket-relay confirm /srv/B
  sudo bucket-relay confirm /srv/exports --since 2d`,
		Args: cobra.ExactArgs(1),
	}
	configPath := cli.ConfigPathFlag(cmd, "the node's configuration file", false)
	answer := addCopyAnswer(cmd)
	return cli.LocalCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		dir := c.Args[0]
		isCopied, err := checkConfigured(dir, configPath())
		if err != nil {
			return err
		}
		if isCopied || answer.count() > 0 {
			return answer.confirm(ctx, c, configPath())
		}
		switch err := diskguard.Confirm(dir); {
		case errors.Is(err, fs.ErrNotExist):
			return fmt.Errorf("%s does not exist\nMount its disk, or create the directory", dir)
		case mount.SquashedDir(err) != "":
			return fmt.Errorf("%w\nThe NFS server treats root as a guest (root_squash). Run the command as the node's user", err)
		case errors.Is(err, fs.ErrPermission):
			return fmt.Errorf("%w\nRun the command %s", err, service.AsAdmin)
		case err != nil:
			return err
		}
		return cli.Show(c, confirmed{dir}, nil, func(w io.Writer, _ confirmed) { fmt.Fprintf(w, "confirmed %s\n", dir) })
	})
}

// checkConfigured returns an error if the node does not use a directory, such as the mount point above an inbox.
// It accepts any directory if the configuration is not available, as on the host of a container.
func checkConfigured(dir, configPath string) (isCopied bool, _ error) {
	cfg, err := config.LoadForStart(configPath, os.Getenv, config.Overrides{})
	dir, absErr := filepath.Abs(dir)
	if err != nil || absErr != nil {
		return false, absErr
	}
	if slices.Contains(cfg.HungDirs(), dir) {
		return false, fmt.Errorf("the disk or share of %s does not respond", dir)
	}
	var others []string
	for _, known := range cfg.Directories() {
		if known.Role == config.RoleDataDir {
			continue
		}
		isNamed := known.Resolved == config.Resolve(dir)
		if isNamed && known.Role != config.RoleCopy { // an inbox may also be copied
			return false, nil
		}
		isCopied = isCopied || isNamed
		others = append(others, known.Path)
	}
	if isCopied || len(others) == 0 {
		return isCopied, nil
	}
	return false, fmt.Errorf("%s is not an outbox, inbox, archive or copied directory in %s\nName one of these, or another configuration with --config: %s",
		dir, cfg.File, strings.Join(others, ", "))
}

type confirmed struct {
	Path string `json:"path"`
}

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
