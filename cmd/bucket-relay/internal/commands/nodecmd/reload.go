package nodecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// NewReload returns the command reload.
func NewReload() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "reload",
		Short: "Reload a node's configuration",
		Long: `Make a running node read its configuration file again. The command lists the
changed settings, and the settings that need a restart. It asks before it
removes a network key that is in use.

The exit code is 2 if the configuration is invalid, and nothing changes. It is 1
if an outbox or inbox cannot be opened, and the other changes still apply.`,
		Example: `  sudo bucket-relay reload
  sudo bucket-relay reload --json | jq .restart`,
	}
	yes := cmd.Flags().Bool("yes", false, "do not ask before removing a network key that is still in use")
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		done, err := reloadWithConsent(ctx, c, *yes)
		if p, ok := errors.AsType[*httpapi.Problem](err); ok && len(p.Mistakes) > 0 {
			for _, m := range p.Mistakes {
				fmt.Fprintln(c.Stderr, console.Printable(m))
			}
			fmt.Fprintf(c.Stderr, "%s: %s; nothing was changed\n", c.Cmd.CommandPath(), console.Count(len(p.Mistakes), "error", "errors"))
			return cli.Usage(cli.ErrShown)
		}
		return cli.FailUnless(len(done.Failed) == 0, cli.Show(c, done, err, func(w io.Writer, done httpapi.Reloaded) {
			if len(done.Structures) > 0 {
				spools, _ := c.Node.Spools(ctx) // without the names, the paths stay
				nameSpools(done.Changed, done.Structures, spools.Spools)
				nameSpools(done.Failed, done.Structures, spools.Spools)
			}
			for _, warning := range done.Warnings {
				fmt.Fprintf(c.Stderr, "warning: %s\n", console.Printable(warning))
			}
			printReloaded(w, done)
		}))
	})
}

// reloadWithConsent reloads the node. If that locks out members, sites or tokens, it first lists them, and asks unless yes is set.
func reloadWithConsent(ctx context.Context, c *cli.Call, yes bool) (httpapi.Reloaded, error) {
	done, err := c.Node.ReloadWith(ctx, httpapi.ReloadRequest{AvoidLockout: true})
	if err != nil || !done.Cancelled || done.Lockout == nil {
		return done, err
	}
	fmt.Fprintln(c.Stderr, "warning: this reload removes a network key, which locks out:")
	view.PrintDependents(c, c.Stderr, *done.Lockout)
	if !yes {
		isInvitation := func(t httpapi.DependentToken) bool { return t.Site != "" } // a restored member may not list its site yet
		// An empty answer on a terminal is also ErrNoAnswer, so the default of the question equals that of a script.
		proceeds := len(done.Lockout.Members)+len(done.Lockout.Sites) == 0 && !slices.ContainsFunc(done.Lockout.Tokens, isInvitation)
		question := "Continue? [y/N] "
		if proceeds {
			question = "Continue? [Y/n] "
		}
		answer, err := cli.Ask(ctx, c, question)
		if err == nil {
			proceeds = strings.EqualFold(answer, "y") || strings.EqualFold(answer, "yes")
		} else if !errors.Is(err, cli.ErrNoAnswer) {
			return done, err
		}
		if !proceeds {
			return done, cli.Usage(fmt.Errorf("nothing was changed, but a restart would lock them out; put the network key back with %s and follow %s, or run %s",
				cli.Suggest("key", "add", "FILE"), c.Suggest("key", "status"), c.Suggest("reload", "--yes")))
		}
	}
	return c.Node.ReloadWith(ctx, httpapi.ReloadRequest{AllowLockout: true})
}

// nameSpools renders the lines about outboxes and inboxes again, with names instead of paths.
func nameSpools(lines []string, structures httpapi.Structures, spools []httpapi.Spool) {
	names := map[message.Subject]string{}
	for _, s := range spools {
		dir := message.OutboxDir(s.Path)
		name := s.Name
		if s.Kind == httpapi.KindInbox {
			dir = message.InboxDir(s.Path)
			name = inboxName(s)
		}
		names[dir] = name
	}
	for i, line := range lines {
		d, isNamed := structures[line], false
		d.Reason = d.Reason.MapSubjects(func(s message.Subject) message.Subject {
			if name := names[s]; name != "" {
				s.Name = name
				isNamed = true
			}
			return s
		})
		if isNamed {
			lines[i], _, _ = d.Origin().Render(d)
		}
	}
}

// inboxName returns the name of an inbox's collector, or else an id that the operator has chosen, or "".
func inboxName(s httpapi.Spool) string {
	cluster := s.Name[:max(0, strings.LastIndex(s.Name, "-"))] // if the id is derived
	if s.CollectorName == "" && httpapi.IsDerivedID(cluster, s.Name) {
		return ""
	}
	return cmp.Or(s.CollectorName, s.Name)
}

func printReloaded(w io.Writer, done httpapi.Reloaded) {
	for _, what := range done.Changed {
		fmt.Fprintf(w, "changed: %s\n", console.Printable(what))
	}
	for _, what := range done.Restart {
		fmt.Fprintf(w, "needs a restart: %s\n", console.Printable(what))
	}
	for _, what := range done.Failed {
		fmt.Fprintf(w, "does not run: %s\n", console.Printable(what))
	}
	if len(done.Failed) > 0 {
		fmt.Fprintln(w, "correct the cause and reload again; no restart is needed")
	}
	if len(done.Changed)+len(done.Restart)+len(done.Failed) == 0 {
		fmt.Fprintln(w, "nothing has changed")
	}
}
