package accesscmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/lookup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

func newKeyCarry() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "carry [SITE...] --before TIME",
		Short: "Carry the sites over to a new network key",
		Long: `Approve sites for the newest network key, after all members have it. Each
approved site fetches a new token by itself. SITE is a name, a node id or a
quoted pattern, and the default is all sites. Run this on your oldest member.

A thief of the old network key can add devices, so the command approves only the
devices that this member recorded before TIME. Give a time at which the old
network key was still secret, or 'now' if it still is. The command lists the
other devices, and the exit code is then 1.`,
		Example: `  sudo bucket-relay key carry --before now
  sudo bucket-relay key carry --before now --dry-run
  sudo bucket-relay key carry 'shop-*' --before '2026-07-01 14:30'`,
		Args:              cobra.ArbitraryArgs,
		ValidArgsFunction: cli.CompleteFromNode(lookup.CompleteSites),
	}
	before := cmd.Flags().String("before", "", "approve the devices recorded before this `time`: now, a date or time in UTC, or an age such as 7d")
	dryRun := cmd.Flags().Bool("dry-run", false, "show what would change, and change nothing")
	cli.NoCompletion(cmd, "before")
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		at, err := parseBefore(*before)
		if err != nil {
			return cli.Usage(fmt.Errorf("--before: %w", err))
		}
		done, err := carrySites(ctx, c.Node, httpapi.KeyCarry{Before: at, Sites: c.Args, DryRun: *dryRun})
		if errors.Is(err, httpapi.ErrNotFound) && len(c.Args) == 0 {
			err = fmt.Errorf("%w; this command needs members that have a network key", err)
		}
		return cli.FailUnless(len(done.Rejected) == 0,
			cli.Show(c, done, err, func(w io.Writer, done httpapi.KeyCarried) { printCarried(c, w, done) }))
	})
}

// gossipDelay covers the time until a member learns that another has added a network key.
const gossipDelay = 2 * time.Second

// carrySites repeats a request for a short time while a member seems to lack the new network key, because a script
// runs key carry directly after the last key add.
func carrySites(ctx context.Context, node *httpapi.Client, req httpapi.KeyCarry) (done httpapi.KeyCarried, err error) {
	waiting, cancel := context.WithTimeout(ctx, gossipDelay)
	defer cancel()
	_ = cli.PollUntil(waiting, func() (bool, error) { // err has the last result
		done, err = node.CarrySites(ctx, req)
		return !errors.Is(err, httpapi.ErrConflict), nil
	})
	return done, err
}

func parseBefore(text string) (time.Time, error) {
	switch text {
	case "":
		return time.Time{}, errors.New("give a time at which the old network key was still secret, or 'now' if it still is")
	case "now":
		return time.Now(), nil
	}
	return cli.ParseTime(text, time.Now())
}

func printCarried(c *cli.Call, w io.Writer, done httpapi.KeyCarried) {
	verb := "approved"
	if done.DryRun {
		verb = "this would approve"
	}
	fmt.Fprintf(w, "%s %s for the network key %s\n", verb, console.Count(len(done.Approved), "site", "sites"), done.Key)
	for _, s := range done.Approved {
		fmt.Fprintf(w, "  site %s\n", console.Printable(s.Name))
	}
	if len(done.Rejected) > 0 {
		fmt.Fprintln(w, "not approved:")
		view.PrintDependents(c, w, httpapi.KeyDependents{Sites: done.Rejected})
	}
	if !done.DryRun {
		fmt.Fprintf(w, "next: keep the old network key until %s tells you to remove it\n", c.Suggest("key", "status"))
	}
}
