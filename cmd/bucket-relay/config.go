package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
	"github.com/bucket-relay/bucket-relay/node"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/routing"
)

// configFlag adds --config to cmd. The environment variable is only mentioned in the help.
// config.Load reads it, like the variables of the other flags.
func configFlag(cmd *cobra.Command) *string {
	path := cmd.Flags().String("config", "", "configuration file ($BUCKET_RELAY_CONFIG)")
	if err := cmd.MarkFlagFilename("config", "yaml", "yml"); err != nil {
		panic(err) // only if the flag does not exist
	}
	return path
}

// loadNamed is config.Load for a command that requires a configuration file.
func loadNamed(path string) (config.Config, error) {
	c, err := config.Load(path, os.Getenv, config.Overrides{})
	if err == nil && c.File == "" {
		return c, usageError{errors.New("--config FILE is required")}
	}
	return c, err
}

func newCheck() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check --config FILE",
		Short: "Validate a configuration",
		Long: `Validate a configuration and run the routing tests that it contains. Every error
is reported with its position and a suggested fix. The exit code is 2 if there
is an error or a test fails.

Problems that are specific to this machine are reported as warnings: files and
directories that the node's user cannot access, and ports that another program
uses. The ports of a running node are not reported.

When root runs the check on Linux, it tests the permissions of the user that
owns data_dir, with the groups of the systemd service. Use --user to test
another user.

Environment variables override the file, as they do for 'start', so run both
commands in the same environment. The check changes nothing, except that it
tests an archive directory on NFS or FUSE with a temporary file.`,
		Example: `  bucket-relay check --config relay.yaml
  sudo bucket-relay check --config relay.yaml --user bucket-relay`,
	}
	path := configFlag(cmd)
	userName := cmd.Flags().String("user", "", "test the permissions of this user; needs root (default: the owner of data_dir)")
	noCompletion(cmd, "user")
	return localCommand(cmd, func(ctx context.Context, c *call) error {
		cfg, err := loadNamed(*path)
		if err == nil {
			if failed := config.RunTests(cfg); len(failed) > 0 {
				err = failed
			}
		}
		if err == nil {
			account, err := cfg.ServiceAccount(ctx, *userName)
			if err != nil {
				return usageError{fmt.Errorf("--user: %w", err)}
			}
			cfg.Warnings = append(cfg.Warnings, node.ObstaclesFor(ctx, cfg, account)...)
		}
		if c.json {
			return printCheck(c, cfg, err)
		}
		if err != nil {
			return err
		}
		for _, p := range cfg.Warnings {
			fmt.Fprintf(c.stderr, "warning: %s\n", p)
		}
		fmt.Fprintf(c.stdout, "%s is valid: %s\n", cfg.File, summary(cfg))
		return nil
	})
}

// summary describes what a configuration would run.
func summary(c config.Config) string {
	text := console.Count(len(c.Uploaders), "outbox", "outboxes") + ", " + console.Count(len(c.Collectors), "inbox", "inboxes")
	switch n := len(c.Tests); n {
	case 0:
		return text
	case 1:
		return text + ", 1 test passed"
	default:
		return fmt.Sprintf("%s, %d tests passed", text, n)
	}
}

// finding is the JSON form of one error or warning.
type finding struct {
	File    string `json:"file"`
	Line    int    `json:"line,omitempty"`
	Column  int    `json:"column,omitempty"`
	Message string `json:"message"`
	Remedy  string `json:"remedy"`
}

func findings(ps config.Problems) []finding {
	out := make([]finding, len(ps))
	for i, p := range ps {
		out[i] = finding{p.File, p.Line, p.Col, p.Message, p.Remedy}
	}
	return out
}

// printCheck prints the result as JSON. The result includes the errors, so they are not printed
// separately. The exit code is the same as without --json.
func printCheck(c *call, cfg config.Config, err error) error {
	problems, ok := errors.AsType[config.Problems](err)
	if err != nil && !ok {
		return err
	}
	shown := c.printJSON(map[string]any{
		"ok": err == nil, "problems": findings(problems), "warnings": findings(cfg.Warnings), "tests": len(cfg.Tests),
	})
	if shown == nil && err != nil {
		return usageError{errShown}
	}
	return shown
}

func newRoute() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "route --config FILE NAME…",
		Short: "Show how file names would be routed",
		Long: `Show how files with the given names would be routed: the rule that matches, the
cluster that it selects, and the collectors that would receive the file. The
files do not have to exist, and no running node is required.

The exit code is 1 if any file would stay in its outbox. To find out what
happened to a real file, use 'bucket-relay trace'.`,
		Example: `  bucket-relay route --config relay.yaml order-17.json access.log
  bucket-relay route --config relay.yaml --size 5000000 --outbox gateway video.mp4`,
		Args:              cobra.MinimumNArgs(1),
		ValidArgsFunction: anyFiles,
	}
	var facts routing.FileFacts
	path := configFlag(cmd)
	cmd.Flags().StringVar(&facts.Outbox, "outbox", "", "name or path of the outbox (default: all outboxes)")
	cmd.Flags().Int64Var(&facts.Size, "size", 0, "file size in bytes, for rules that depend on it")
	noCompletion(cmd, "size")
	completeFlag(cmd, "outbox", func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
		c, _ := loadNamed(*path) // an invalid configuration yields no completions
		return outboxes(c), cobra.ShellCompDirectiveNoFileComp
	})
	return localCommand(cmd, func(_ context.Context, c *call) error {
		cfg, err := loadNamed(*path)
		if err != nil {
			return err
		}
		return showRoutes(c, cfg, facts)
	})
}

func outboxes(c config.Config) (names []string) {
	for _, u := range c.Uploaders {
		names = append(names, u.Name)
	}
	return names
}

func showRoutes(c *call, cfg config.Config, facts routing.FileFacts) error {
	if len(cfg.Uploaders) == 0 {
		return fmt.Errorf("%s has no uploaders, so there is nothing to route", cfg.File)
	}
	var routes []config.Route
	var text strings.Builder
	leaves := true
	for _, name := range c.args {
		facts.Name = name
		found := config.Explain(cfg, facts)
		if len(found) == 0 {
			return usageError{fmt.Errorf("--outbox %q: no such outbox; the configuration has %q", facts.Outbox, outboxes(cfg))}
		}
		for _, r := range found {
			leaves = leaves && r.Reason == ""
			fmt.Fprintln(&text, r)
		}
		routes = append(routes, found...)
	}
	return failUnless(leaves, show(c, routes, nil, func(w io.Writer, _ []config.Route) { fmt.Fprint(w, text.String()) }))
}
