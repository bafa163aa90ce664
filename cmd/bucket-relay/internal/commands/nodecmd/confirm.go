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

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
)

// NewConfirm returns the command confirm.
func NewConfirm() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "confirm DIRECTORY",
		Short: "Accept a new disk or volume for an outbox, inbox or archive",
		Long: `Let the node use DIRECTORY, although it is no longer on the same disk or volume
and lacks its .relay directory. The node waits in that case, because the right
disk may only be late. It continues within seconds of this command.

Unsent and unread files stay on the previous disk. An inbox may publish a file
again if its sender has no receipt.

For an outbox that is in use, the command ends the report of files that its
mount hides. It neither sends nor removes those files.`,
		Example: `  sudo bucket-relay confirm /srv/relay/in/orders`,
		Args:    cobra.ExactArgs(1),
	}
	configPath := cli.ConfigPathFlag(cmd, "the node's configuration file", false)
	return cli.LocalCommand(cmd, func(_ context.Context, c *cli.Call) error {
		dir := c.Args[0]
		if err := checkConfigured(dir, configPath()); err != nil {
			return err
		}
		switch err := diskguard.Confirm(dir); {
		case errors.Is(err, fs.ErrNotExist):
			return fmt.Errorf("%s does not exist\nMount its disk, or create the directory", dir)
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
func checkConfigured(dir, configPath string) error {
	cfg, err := config.LoadForStart(configPath, os.Getenv, config.Overrides{})
	dir, absErr := filepath.Abs(dir)
	if err != nil || absErr != nil {
		return absErr
	}
	if slices.Contains(cfg.HungDirs(), dir) {
		return fmt.Errorf("the disk or share of %s does not respond", dir)
	}
	var others []string
	for _, known := range cfg.Directories() {
		if known.Role == config.RoleDataDir || known.Role == config.RoleCopy {
			continue
		}
		if known.Resolved == config.Resolve(dir) {
			return nil
		}
		others = append(others, known.Path)
	}
	if len(others) == 0 {
		return nil
	}
	return fmt.Errorf("%s is not an outbox, inbox or archive in %s\nName one of these, or another configuration with --config: %s",
		dir, cfg.File, strings.Join(others, ", "))
}

type confirmed struct {
	Path string `json:"path"`
}
