package nodecmd

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
)

// NewRoute returns the command route.
func NewRoute() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "route [--config FILE] NAME…",
		Short: "Show how file names would be routed",
		Long: `Show the rule, the cluster and the inboxes that files with these names would get.
The files need not exist, and no running node is required. The exit code is 1 if
a file would stay in its outbox. For a real file, use 'bucket-relay trace'.`,
		Example: `  sudo bucket-relay route hello.txt access.log
  sudo bucket-relay route --size 5000000 --outbox /srv/A video.mp4`,
		Args:              cobra.MinimumNArgs(1),
		ValidArgsFunction: cli.AnyFiles,
	}
	var facts routing.FileFacts
	path := cli.ConfigFlag(cmd)
	cmd.Flags().StringVar(&facts.Outbox, "outbox", "", "name or path of the outbox (default: all outboxes)")
	cmd.Flags().Int64Var(&facts.Size, "size", 0, "file size in bytes, for rules that depend on it")
	cli.NoCompletion(cmd, "size")
	cli.CompleteFlag(cmd, "outbox", func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
		c, _ := cli.LoadConfigFile(*path) // an invalid configuration yields no completions
		return outboxes(c), cobra.ShellCompDirectiveNoFileComp
	})
	return cli.LocalCommand(cmd, func(_ context.Context, c *cli.Call) error {
		cfg, err := cli.LoadConfigFile(*path)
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

func showRoutes(c *cli.Call, cfg config.Config, facts routing.FileFacts) error {
	if len(cfg.Uploaders) == 0 {
		return fmt.Errorf("%s has no outbox, so there is nothing to route", cfg.File)
	}
	var routes []config.Route
	var text strings.Builder
	allRouted := true
	for _, name := range c.Args {
		facts.Name = name
		found := config.Explain(cfg, facts)
		if len(found) == 0 {
			return cli.Usage(fmt.Errorf("--outbox %q: no such outbox; the configuration has %q", facts.Outbox, outboxes(cfg)))
		}
		for _, r := range found {
			allRouted = allRouted && r.Reason == ""
			fmt.Fprintln(&text, r)
		}
		routes = append(routes, found...)
	}
	return cli.FailUnless(allRouted, cli.Show(c, routes, nil, func(w io.Writer, _ []config.Route) { fmt.Fprint(w, text.String()) }))
}
