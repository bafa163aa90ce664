package accesscmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/rotation"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// maxKeyFileBytes limits the input of key add, which may be a device or the wrong file.
const maxKeyFileBytes = 1 << 20

func newKeyAdd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "add FILE|-",
		Short: "Add a network key to the member on this machine",
		Long: `Add the network keys in FILE, or on standard input, to the member on this
machine. Run the command with the same file on every member. It is safe to
repeat, and its last line shows the next step.`,
		Example: `  (umask 077; bucket-relay key new > new.key)
  sudo bucket-relay key add new.key
  ssh hub-2 sudo bucket-relay key add - < new.key`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cli.AnyFiles,
	}
	flags := addRotationFlags(cmd, "add the network key even if it seems to be the wrong one")
	return cli.LocalCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		keys, err := readKeys(ctx, c, c.Args[0])
		if err != nil {
			return cli.Usage(err)
		}
		return flags.change(ctx, c, func(s rotation.State) (rotation.Plan, error) { return s.PlanAdd(keys, flags.yes) }, rotation.State.Next)
	})
}

func newKeyRemove() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "remove",
		Short: "Remove the old network key from the member on this machine",
		Long: `Remove all network keys but the newest from the member on this machine. Run the
command on every member, and then save a new backup.

If members, sites or tokens still depend on an old network key, the command
lists them, changes nothing and exits with 1. --yes locks them out.`,
		Example: `  sudo bucket-relay key remove
  sudo bucket-relay key remove --yes   # after a theft`,
	}
	flags := addRotationFlags(cmd, "remove the old network key even if it is still in use")
	return cli.LocalCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		return flags.change(ctx, c, func(s rotation.State) (rotation.Plan, error) { return s.PlanRemove(flags.yes) },
			rotation.State.NextAfterRemoval)
	})
}

// readKeys reads the network keys in a file, or on standard input for "-".
func readKeys(ctx context.Context, c *cli.Call, name string) ([]keyring.Key, error) {
	if keyring.MayHaveSecret(name) {
		return nil, errors.New("the argument is a network key, which other users and the shell's history may have seen; create another one, and pass a file or -")
	}
	input := c.Stdin
	if name == "-" {
		name = "standard input"
	} else {
		f, err := safepath.Open(name)
		if err != nil {
			return nil, err
		}
		defer func() { _ = f.Close() }() // it was only read
		input = f
	}
	var content []byte
	ended := make(chan error, 1)
	go func() { // a read from a terminal cannot be interrupted; it ends with the process
		var err error
		content, err = io.ReadAll(io.LimitReader(input, maxKeyFileBytes))
		ended <- err
	}()
	select {
	case <-ctx.Done():
		return nil, errors.New("interrupted; nothing was changed")
	case err := <-ended:
		if err != nil {
			return nil, err
		}
	}
	file, err := rotation.Parse(name, content)
	return file.Keys(), err
}

// rotationFlags holds the flags that key add and key remove share.
type rotationFlags struct {
	config      func() string
	dryRun, yes bool
}

func addRotationFlags(cmd *cobra.Command, yesUsage string) *rotationFlags {
	f := &rotationFlags{config: cli.ConfigPathFlag(cmd, "configuration file of the member", false)}
	cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "check and show the change without making it")
	cmd.Flags().BoolVar(&f.yes, "yes", false, yesUsage)
	return f
}

// keysChanged is the JSON output of key add and key remove.
type keysChanged struct {
	KeyFile string                 `json:"key_file"`
	DryRun  bool                   `json:"dry_run"`
	Refused bool                   `json:"refused"` // nothing was changed, because of Lockout
	Added   []string               `json:"added"`   // ids of network keys
	Removed []string               `json:"removed"`
	Running bool                   `json:"running"` // the node responds
	Lockout *httpapi.KeyDependents `json:"lockout,omitempty"`
	Next    string                 `json:"next"`
}

// change plans a change, makes it, and prints the result with the step that the function "next" chooses.
func (f *rotationFlags) change(
	ctx context.Context,
	c *cli.Call,
	plan func(rotation.State) (rotation.Plan, error),
	next func(rotation.State) string,
) error {
	node, err := f.open(ctx)
	if err != nil {
		return withSudoHint(err)
	}
	defer node.Close()
	p, err := plan(node.State)
	if err != nil {
		return err
	}
	out := keysChanged{
		KeyFile: node.Path,
		DryRun:  f.dryRun,
		Added:   []string{},
		Removed: []string{},
		Running: node.Running != nil,
		Lockout: p.Lockout,
	}
	show := func(w io.Writer, out keysChanged) { printKeysChanged(c, w, out) }
	if p.Lockout != nil && !f.yes {
		out.Refused = true
		out.Next = node.Next()
		return cli.FailUnless(false, cli.Show(c, out, nil, show))
	}
	if err := node.CheckWritable(p); err != nil {
		return err
	}
	out.Added = append(out.Added, p.Added...)
	out.Removed = append(out.Removed, p.Removed...)
	if f.dryRun {
		out.Next = "run the command without --dry-run"
		if p.IsEmpty() {
			out.Next = next(node.State)
		}
		return cli.Show(c, out, nil, show)
	}
	done, err := node.Apply(ctx, p)
	if err != nil {
		return withSudoHint(err)
	}
	for _, warning := range slices.Concat(done.Warnings, done.Failed) {
		fmt.Fprintf(c.Stderr, "warning: %s\n", console.Printable(warning))
	}
	out.Next = next(node.State)
	return cli.Show(c, out, nil, show)
}

func (f *rotationFlags) open(ctx context.Context) (*rotation.Node, error) {
	installed, err := cli.InspectNode(ctx, f.config())
	if errors.Is(err, setup.ErrNotConfigured) {
		return nil, fmt.Errorf("%w\nRun the command on a member, or name its configuration with --config\n%s", err, rotation.EnvironmentHint())
	} else if err != nil {
		return nil, err
	}
	return rotation.Open(ctx, installed)
}

func withSudoHint(err error) error {
	if errors.Is(err, fs.ErrPermission) && os.Geteuid() != 0 {
		return fmt.Errorf("%w\nRun the command with sudo", err)
	}
	return err
}

func printKeysChanged(c *cli.Call, w io.Writer, out keysChanged) {
	added := "added"
	removed := "removed"
	locks := "these are locked out now:"
	if out.DryRun {
		added = "this would add"
		removed = "this would remove"
		locks = "this would lock out:"
	}
	path := console.Printable(out.KeyFile)
	switch {
	case out.Refused:
		locks = "nothing was changed, because these still depend on the old network key (--yes locks them out):"
	case len(out.Added) > 0:
		fmt.Fprintf(w, "%s the network key %s to %s\n", added, strings.Join(out.Added, ", "), path)
	case len(out.Removed) > 0:
		fmt.Fprintf(w, "%s the network key %s from %s\n", removed, strings.Join(out.Removed, ", "), path)
	default:
		fmt.Fprintf(w, "%s needs no change\n", path)
	}
	if out.Lockout != nil {
		fmt.Fprintln(w, locks)
		view.PrintDependents(c, w, *out.Lockout)
	}
	fmt.Fprintln(w, "next:", console.Printable(out.Next))
}
