package nodecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/preflight"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
)

// NewCheck returns the command check.
func NewCheck() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check [--config FILE]",
		Short: "Validate a configuration",
		Long: `Validate a configuration and run its routing tests. Every error is reported with
its position and a suggested fix. The exit code is then 2.

Problems of this machine, such as a directory that the node's user cannot access
or a port in use, are warnings. The exit code is still 0, because the file may be
meant for another machine; --json counts them as "obstacles".`,
		Example: `  sudo bucket-relay check
  bucket-relay check --config relay.yaml`,
	}
	path := cli.ConfigFlag(cmd)
	userName := cmd.Flags().String("user", "", "test the permissions of this user; needs root (default: the owner of data_dir)")
	cli.NoCompletion(cmd, "user")
	return cli.LocalCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		cfg, err := cli.LoadConfigFile(*path)
		if err == nil {
			if failed := config.RunTests(cfg); len(failed) > 0 {
				err = failed
			}
		}
		var machineProblems config.Problems
		var readsAll bool
		if err == nil {
			account, err := preflight.Account(ctx, cfg, *userName)
			if err != nil {
				return cli.Usage(fmt.Errorf("--user: %w", err))
			}
			check := preflight.Check{Config: cfg, User: account, Unit: service.Local().Unit(ctx, cfg.File)}
			machineProblems = check.Problems(ctx)
			readsAll = check.Unit.ReadsAll()
			cfg.Warnings = slices.Concat(cfg.Warnings, cfg.SelectionWarnings(), check.Risks(), machineProblems)
		}
		if c.JSON {
			return printCheck(c, cfg, len(machineProblems), readsAll, err)
		}
		if err != nil {
			return err
		}
		for _, p := range cfg.Warnings {
			fmt.Fprintf(c.Stderr, "warning: %s\n", p)
		}
		for _, d := range managedDirectories(cfg) {
			fmt.Fprintf(c.Stdout, "managed %s %s, for the cluster %s\n", d.Kind, d.Path, d.Cluster)
		}
		for _, note := range notesOn(cfg) {
			fmt.Fprintf(c.Stdout, "note: %s\n", note)
		}
		if readsAll {
			fmt.Fprintln(c.Stdout, "the service may read files whatever their owner and mode; to withdraw that, run: sudo bucket-relay add --read-all=false")
		}
		if len(machineProblems) > 0 {
			fmt.Fprintf(c.Stdout, "%s is not ready to run on this machine: correct %s above\n", cfg.File, console.Count(len(machineProblems), "problem", "problems"))
			return nil
		}
		fmt.Fprintf(c.Stdout, "%s is valid: %s\n", cfg.File, summary(cfg))
		return nil
	})
}

// notesOn returns the limits of correct settings. They are no warnings, because a configuration does not show which
// inboxes are workers.
func notesOn(c config.Config) []string {
	hasPriority := func(u config.Uploader) bool { return u.Nexthop.Urgent() != nil }
	if slices.ContainsFunc(c.Uploaders, hasPriority) {
		return []string{"`priority: high` overtakes only the files that are still on this node, and not the files that are already at workers"}
	}
	return []string{}
}

// summary describes what a configuration would run.
func summary(c config.Config) string {
	copied := 0
	for _, u := range c.Uploaders {
		if u.Copy != "" {
			copied++
		}
	}
	text := console.Count(len(c.Uploaders)-copied, "outbox", "outboxes")
	if copied > 0 {
		text += ", " + console.Count(copied, "copied directory", "copied directories")
	}
	text += ", " + console.Count(len(c.Collectors), "inbox", "inboxes")
	switch n := len(c.Tests); n {
	case 0:
		return text
	case 1:
		return text + ", 1 test passed"
	default:
		return fmt.Sprintf("%s, %d tests passed", text, n)
	}
}

// managedDirectory is an outbox or inbox that a site derives from its token.
type managedDirectory struct {
	Kind    string `json:"kind"`
	Path    string `json:"path"`
	Cluster string `json:"cluster"`
}

func managedDirectories(c config.Config) []managedDirectory {
	all := []managedDirectory{}
	for _, u := range c.Uploaders {
		if u.Managed {
			all = append(all, managedDirectory{"outbox", u.Spool, string(u.Nexthop.Clusters()[0])})
		}
	}
	for _, col := range c.Collectors {
		if col.Managed {
			all = append(all, managedDirectory{"inbox", col.Spool, string(col.Cluster)})
		}
	}
	return all
}

// printCheck prints the result as JSON. The result includes the errors, so they are not printed
// separately. The exit code is the same as without --json.
func printCheck(c *cli.Call, cfg config.Config, machineProblems int, readsAll bool, err error) error {
	problems, ok := errors.AsType[config.Problems](err)
	if err != nil && !ok {
		return err
	}
	shown := c.PrintJSON(map[string]any{
		"ok":        err == nil,
		"problems":  cli.Findings(problems),
		"warnings":  cli.Findings(cfg.Warnings),
		"obstacles": machineProblems,
		"tests":     len(cfg.Tests),
		"managed":   managedDirectories(cfg),
		"read_all":  readsAll,
		"notes":     notesOn(cfg),
	})
	if shown == nil && err != nil {
		return cli.Usage(cli.ErrShown)
	}
	return shown
}
