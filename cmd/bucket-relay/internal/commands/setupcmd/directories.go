package setupcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/lookup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// spoolFlags holds the flags with which init, invite, join and add describe outboxes and inboxes.
type spoolFlags struct {
	send, collect                []string // CLUSTER or CLUSTER=DIRECTORY; addTo removes the options
	copy                         []string // CLUSTER=DIRECTORY
	subdirectories, skipExisting bool
	isGiven                      func(flag string) bool

	// addTo sets the following fields.
	options setup.LocalOptions
	on, off config.OptionsByCluster
}

func addSpoolFlags(cmd *cobra.Command) *spoolFlags {
	flags := cmd.Flags()
	f := &spoolFlags{isGiven: flags.Changed}
	flags.StringArrayVar(&f.send, "send", nil, "give the node an outbox, as `cluster[=directory][,option]...`; can be repeated")
	flags.StringArrayVar(&f.collect, "collect", nil, "give the node an inbox, as `cluster[=directory][,option]...`; can be repeated")
	flags.BoolVar(&f.subdirectories, "subdirectories", false,
		"include subdirectories, also for an outbox; a new copied directory or inbox does unless this is false")
	cli.CompleteFlag(cmd, "send", cli.CompleteFromNode(lookup.CompleteClusters))
	cli.CompleteFlag(cmd, "collect", cli.CompleteFromNode(lookup.CompleteClusters))
	return f
}

// addTo adds the flags to an invitation. Their directories replace the invitation's for the same
// cluster. The function "resolve" checks and normalizes a directory.
func (f *spoolFlags) addTo(inv *setup.Invitation, resolve func(string) (string, error)) error {
	inv.Subdirectories = inv.Subdirectories || f.subdirectories
	if f.isGiven("subdirectories") {
		inv.NoSubdirectories = !f.subdirectories
	}
	if err := f.extractOptions(inv, resolve); err != nil {
		return cli.Usage(err)
	}
	if err := addSpools(&inv.Send, &inv.SendDirs, f.send, resolve); err != nil {
		return cli.Usage(fmt.Errorf("--send %w", err))
	}
	if err := addSpools(&inv.Collect, &inv.CollectDirs, f.collect, resolve); err != nil {
		return cli.Usage(fmt.Errorf("--collect %w", err))
	}
	if err := inv.CheckNames(); err != nil {
		return cli.Usage(err)
	}
	return nil
}

func addSpools(clusters *[]string, dirs *[]setup.Spool, values []string, resolve func(string) (string, error)) error {
	var named []setup.Spool
	for _, value := range values {
		cluster, dir, hasDir := strings.Cut(value, "=")
		if !hasDir && (strings.ContainsAny(value, `/\`) || strings.HasPrefix(value, "~") || value == ".") {
			return fmt.Errorf("%q is a path without a cluster; use CLUSTER=DIRECTORY, such as %s", value, console.Printable(config.ShellWord("files="+value)))
		}
		if !hasDir {
			continue
		}
		if dir == "" || cluster == "*" {
			return fmt.Errorf("%q: want CLUSTER or CLUSTER=DIRECTORY, with the name of one cluster", value)
		}
		dir, err := resolve(dir)
		if err != nil {
			return fmt.Errorf("%s: %w", cluster, err)
		}
		*dirs = slices.DeleteFunc(*dirs, func(s setup.Spool) bool { return s.Cluster == cluster })
		if s := (setup.Spool{Cluster: cluster, Path: dir}); !slices.Contains(named, s) {
			named = append(named, s)
		}
	}
	*clusters = setup.NamedClusters(slices.Concat(*clusters, clustersOf(values)))
	*dirs = append(*dirs, named...)
	return nil
}

// clustersOf removes the directories from the values of --send or --collect.
func clustersOf(values []string) (clusters []string) {
	for _, value := range values {
		if cluster, _, _ := strings.Cut(value, "="); !slices.Contains(clusters, cluster) {
			clusters = append(clusters, cluster)
		}
	}
	return clusters
}

// scopes returns the scopes that a site's token needs for the flags.
func (f *spoolFlags) scopes() []string {
	return setup.ClusterScopes(clustersOf(slices.Concat(f.send, f.copy)), clustersOf(f.collect))
}

// checkPermitted rejects a cluster that a site's token does not permit.
func (f *spoolFlags) checkPermitted(inv setup.Invitation) error {
	if inv.IsMember() {
		return nil
	}
	_, token, err := keyring.FromToken(inv.Token)
	if err != nil {
		return err
	}
	for _, scope := range f.scopes() {
		verb, cluster, _ := strings.Cut(scope, ":")
		if !slices.Contains(token.Scopes, scope) && !slices.Contains(token.Scopes, verb+":*") {
			flag := verb
			if verb == "send" && slices.Contains(clustersOf(f.copy), cluster) {
				flag = "copy"
			}
			return cli.Usage(fmt.Errorf("the invitation permits only %s; correct --%s, or create another invitation with `%sbucket-relay invite %s --%s %s --replace` on a member",
				strings.Join(token.Scopes, " "), flag, service.Sudo, inv.Name, verb, config.ShellWord(cluster)))
		}
	}
	return nil
}

// resolveInvited resolves the directories of an invitation.
func resolveInvited(inv *setup.Invitation) (err error) {
	for _, dirs := range [][]setup.Spool{inv.SendDirs, inv.CollectDirs} {
		for i, s := range dirs {
			if !filepath.IsAbs(s.Path) { // the path is for another operating system
				return fmt.Errorf("the invitation's directory %q is not an absolute path on this machine; name another as %s=DIRECTORY in --send or --collect", s.Path, s.Cluster)
			}
			dirs[i].Path, err = setup.LocalDir(s.Path)
			if err != nil {
				return fmt.Errorf("the invitation's directory for the cluster %s: %w", s.Cluster, err)
			}
		}
	}
	return nil
}

// confirmDirectories asks before the node gets outboxes with files, or if an invitation has risks.
func (m *machine) confirmDirectories(ctx context.Context, c *cli.Call, p setup.Plan, risks []string) error {
	exposure, err := exposureOfPlan(p)
	if err != nil {
		return err
	}
	if p.Existing == setup.Renew || p.IsConfigured() {
		return m.confirm(ctx, c, exposure)
	}
	consequences := expiryOfPlan(p)
	for _, s := range p.SendDirs {
		u := p.Local.Send.Uploader(s, p.Subdirectories)
		content, err := setup.SurveyOutbox(s.Path, u.Selection())
		if err != nil {
			return explainSetup(err, p)
		}
		noteOptionsInPath(c.Stderr, s.Path)
		noteSkippedDirs(c.Stderr, s.Path, content)
		if content.Files > 0 {
			consequences = append(consequences, describeMove(s, content.Files, p.Archive))
		}
	}
	for _, s := range p.CopyDirs {
		consequences = append(consequences, describeStranded(s)...)
	}
	return m.confirm(ctx, c, slices.Concat(consequences, risks, exposure))
}

// confirm prints the consequences, if there are any, and asks whether to continue.
func (m *machine) confirm(ctx context.Context, c *cli.Call, consequences []string) error {
	if len(consequences) == 0 {
		return nil
	}
	fmt.Fprintln(c.Stderr, strings.Join(consequences, "\n"))
	if m.yes || m.dryRun {
		return nil
	}
	return confirmSetup(ctx, *c)
}

func describeMove(s setup.Spool, files int, archive string) string {
	start := fmt.Sprintf("%s contains %s, which will be MOVED to the cluster %s", s.Path, console.Count(files, "file", "files"), s.Cluster)
	if archive != "" {
		return start + "; a copy of each stays in the archive " + archive + "."
	}
	return start + message.BySystem(" and deleted here; to keep a copy of each in an archive, add --archive DIRECTORY.", "; to leave them here, use --copy.")
}

func askOnTerminal(ctx context.Context, c cli.Call, question string) (string, error) {
	if tty, err := os.Open(message.BySystem("/dev/tty", "CONIN$")); err == nil { // standard input may have held the invitation
		defer func() { _ = tty.Close() }() // only read
		c.Stdin = tty
	}
	return cli.Ask(ctx, &c, question)
}

// confirmSetup asks on the terminal whether to continue, and returns an error unless the answer is yes.
func confirmSetup(ctx context.Context, c cli.Call) error {
	answer, err := askOnTerminal(ctx, c, "Continue? [y/N] ")
	switch {
	case errors.Is(err, cli.ErrNoAnswer):
		return cli.Usage(errors.New("not confirmed; add --yes to continue without a question; nothing was changed"))
	case err == nil && !strings.EqualFold(answer, "y") && !strings.EqualFold(answer, "yes"):
		return errors.New("not confirmed; nothing was changed")
	}
	return err
}

func noteSkippedDirs(w io.Writer, dir string, content setup.Content) {
	if content.SkippedDirs > 0 {
		fmt.Fprintf(w, "note: %s contains %s, whose files are sent only with --subdirectories\n",
			dir, console.Count(content.SkippedDirs, "subdirectory", "subdirectories"))
	}
}
