package setupcmd

import (
	"cmp"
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
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/launch"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// NewJoin returns the command join.
func NewJoin() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "join [FILE]",
		Short: "Configure this machine from an invitation",
		Long: `Configure this machine from an invitation of 'bucket-relay invite', in FILE or on
standard input. The command verifies the servers, and sets up an outbox or inbox
for each cluster of the invitation. It is safe to repeat.

` + directoriesHelp + `

` + optionsPointer + `

A site that is locked out needs --renew, with an invitation from
'bucket-relay invite NAME --replace'.`,
		Example: `  sudo bucket-relay join a.invite --send files=/srv/A --start
  sudo bucket-relay join lab.invite --copy runs=/data/instrument --start
  sudo bucket-relay join --proxy http://proxy:3128 < truck-17.invite`,
		Args: cobra.MaximumNArgs(1),
	}
	spools := addSpoolFlags(cmd).addCopyFlags(cmd)
	machine := machineFlags(cmd)
	flags := cmd.Flags()
	proxy := flags.String("proxy", "", "reach the servers through this HTTP proxy: a `URL`, or env for $HTTPS_PROXY")
	noTunnel := flags.Bool("no-tunnel", false, "connect to inboxes directly, and receive files on open ports")
	flags.BoolVar(&machine.offline, "offline", false, "do not verify the servers, for a device that is not connected yet")
	renew := flags.Bool("renew", false, "replace only the site's token, and keep its configuration")
	unmanaged := flags.Bool("unmanaged", false, "do not let 'sites set' open outboxes and inboxes on this machine")
	flags.BoolVar(&machine.choices.NewIdentity, "new-identity", false, "like --force, and become a new node even if the name is the same; for a copy of another machine")
	cli.GroupFlags(cmd, "Flags for a site", "proxy", "no-tunnel", "renew", "unmanaged")
	cli.NoCompletion(cmd, "proxy")
	return setupCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		inv, err := launch.ReadInvitation(ctx, c, c.Args)
		if err != nil {
			return err
		}
		if inv.IsForWorkers() {
			return cli.Usage(errors.New("this invitation is for workers, which need no set-up; run 'bucket-relay work FILE -- COMMAND' with it"))
		}
		if inv.IsMember() && message.ThisSystem.IsWindows() {
			return cli.Usage(config.FeatureMember.Refusal())
		}
		if err := checkJoinFlags(cmd, inv, *renew); err != nil {
			return cli.Usage(err)
		}
		if err := chooseDirectories(&inv, spools, *renew); err != nil {
			return err
		}
		if err := spools.planCopies(machine, &inv); err != nil {
			return err
		}
		machine.choices.Local = spools.options
		machine.choices.Off = spools.off
		plan, err := machine.plan(ctx, inv, !inv.IsMember() && !*noTunnel)
		if err != nil {
			return err
		}
		plan.Proxy = *proxy
		if *renew {
			plan.Existing = setup.Renew
			if err := setup.CheckServiceAccess(setup.ServiceConfig); err != nil && !config.Exists(plan.ConfigFile) {
				return err
			}
		} else if !inv.IsMember() {
			plan.Management = machine.management(c, plan, *unmanaged)
			plan.KeepInvitedOptions()
		}
		plan = plan.WithDefaultSubdirectories()
		for _, s := range plan.UnorderedCopies() {
			fmt.Fprintf(c.Stderr, "warning: the invitation asks for ordered delivery to %s, but the files of --copy arrive in any order; use --send to keep the order\n", s.Cluster)
		}
		if err := machine.checkSuccession(c.Stderr, plan); err != nil {
			return err
		}
		if err := machine.verify(ctx, c, &plan); err != nil {
			return err
		}
		if err := machine.confirmDirectories(ctx, c, plan, invitedRisks(plan, spools)); err != nil {
			return err
		}
		if err := spools.chooseForPlan(ctx, c, &plan, machine.yes || machine.dryRun); err != nil {
			return err
		}
		if !machine.dryRun {
			holdUnrecordedCopies(ctx, c, plan)
		}
		return machine.apply(ctx, c, plan)
	})
}

// management chooses whether a site opens directories for the clusters that it gets later.
func (m *machine) management(c *cli.Call, p setup.Plan, optOut bool) setup.Management {
	if optOut {
		return setup.OptedOut
	}
	management, needsDir := p.DefaultManagement(m.choices.Dir != "")
	if needsDir {
		fmt.Fprintln(c.Details(), "note: without --dir, this site will not open directories for the clusters that it gets later")
	}
	return management
}

// verify checks the machine and the servers, and sets the servers that the node will use.
func (m *machine) verify(ctx context.Context, c *cli.Call, p *setup.Plan) (err error) {
	// An existing configuration may name a fallback, so a conflict is certain only after the servers are known.
	conflict := checkMachine(*p)
	if conflict != nil && (m.offline || len(p.Fallbacks) == 0 || !errors.Is(conflict, setup.ErrExists)) {
		return conflict
	}
	hint := verifyHint
	if p.Existing == setup.Renew {
		hint = renewHint(*p)
	}
	p.Servers, p.Proxy, err = p.Route()
	if err != nil || m.offline {
		return err
	}
	p.Servers, err = m.verifyServers(ctx, c, *p, hint)
	if err != nil {
		return cmp.Or(conflict, err)
	}
	if err := checkMachine(*p); err != nil || p.Existing == setup.Renew {
		return err
	}
	return checkWorkers(p.InboxOptions(), m.clusters)
}

// chooseDirectories combines an invitation's directories with the flags.
func chooseDirectories(inv *setup.Invitation, spools *spoolFlags, renew bool) error {
	if renew {
		return nil
	}
	if err := spools.addTo(inv, setup.LocalDir); err != nil {
		return err
	}
	if err := spools.checkPermitted(*inv); err != nil {
		return err
	}
	return resolveInvited(inv)
}

// checkJoinFlags rejects flags that would have no effect.
func checkJoinFlags(cmd *cobra.Command, inv setup.Invitation, renew bool) error {
	unused := []string{"raft", "gossip"}
	reason := "applies only to a member, but the invitation is for a site"
	switch {
	case inv.IsMember():
		unused = []string{"proxy", "no-tunnel", "renew", "unmanaged"}
		reason = "applies only to a site, but the invitation is for a member"
	case renew:
		unused = append(unused, "force", "new-identity", "dir", "data-dir", "http", "advertise", "proxy", "no-tunnel",
			"send", "copy", "skip-existing", "collect", "subdirectories", "archive", "start", "unmanaged")
		reason = "cannot be combined with --renew, which keeps the configuration"
	case !cmd.Flags().Changed("no-tunnel") && cmd.Flags().Changed("advertise"):
		return errors.New("--advertise needs --no-tunnel, because a site with a tunnel has no address")
	}
	for _, name := range unused {
		if cmd.Flags().Changed(name) {
			return fmt.Errorf("--%s %s", name, reason)
		}
	}
	return nil
}

// invitedRisks describes the directories that the invitation chose and the operator must confirm: those outside
// the base directory, and inboxes that are in use. Even a new directory can be one that the system reads, such as
// a systemd drop-in directory.
func invitedRisks(p setup.Plan, f *spoolFlags) (risks []string) {
	base, _ := setup.ResolveDir(p.Dir) // after an error, every directory counts as outside
	isOutside := func(s setup.Spool) bool {
		relative, err := filepath.Rel(base, s.Path)
		return err != nil || !filepath.IsLocal(relative)
	}
	for _, s := range withoutNamed(p.SendDirs, f.send) {
		if isOutside(s) {
			risks = append(risks, fmt.Sprintf("The invitation moves every file in %s, which is outside %s, to other machines; to choose another directory, add --send %s=DIRECTORY.", s.Path, p.Dir, s.Cluster))
		}
	}
	for _, s := range withoutNamed(p.CollectDirs, f.collect) {
		var reasons []string
		if entries, _ := os.ReadDir(s.Path); len(entries) > 0 { // Apply reports an unreadable directory
			reasons = append(reasons, "not empty")
		}
		if isOutside(s) {
			reasons = append(reasons, "outside "+p.Dir)
		}
		if len(reasons) > 0 {
			risks = append(risks, fmt.Sprintf("The invitation lets other machines add files to %s, which is %s; to choose another directory, add --collect %s=DIRECTORY.", s.Path, strings.Join(reasons, " and "), s.Cluster))
		}
	}
	return risks
}

// withoutNamed omits the directories that the values of --send or --collect have chosen.
func withoutNamed(dirs []setup.Spool, values []string) []setup.Spool {
	return slices.DeleteFunc(slices.Clone(dirs), func(s setup.Spool) bool {
		return slices.ContainsFunc(values, func(value string) bool { return strings.HasPrefix(value, s.Cluster+"=") })
	})
}

// explainOtherNode adds the choices to an error about a machine whose node has another name than the invitation.
func explainOtherNode(err error, p setup.Plan) error {
	previous := console.Printable(p.OtherNode())
	advice := fmt.Sprintf("If this machine is a copy of %s, or you no longer need that node, add --force: %s gets an identity of its own, and no file is deleted", previous, p.Name)
	if p.HasKeyOf(p.State()) && p.NetworkID == "" {
		advice += fmt.Sprintf(".\nTo keep %s instead, give init that name, or no name", previous)
	}
	if !p.IsMember() {
		advice += fmt.Sprintf(".\nTo rename %s instead, change the setting name in its configuration, and use --renew", previous)
	}
	return fmt.Errorf("%w; nothing was changed\n%s", err, advice)
}

// checkSuccession keeps the join of a copied machine from losing its directories, or from creating a second site.
func (m *machine) checkSuccession(w io.Writer, p setup.Plan) error {
	if p.Existing != setup.Replace {
		return nil
	}
	if p.NewIdentity && p.HasUsedInvitation() {
		return fmt.Errorf("%s has already become a new node with this invitation; nothing was changed\n"+
			"To change its configuration, use --force instead of --new-identity. Another identity needs a new invitation", p.Name)
	}
	dropped := console.Printable(strings.Join(p.DroppedDirs(), ", "))
	if dropped == "" {
		return nil
	}
	if !m.force {
		return fmt.Errorf("the new configuration would no longer use %s; nothing was changed\n"+
			"Repeat the flags of the first join, such as --send CLUSTER=DIRECTORY, or add --force to stop using these directories", dropped)
	}
	fmt.Fprintf(w, "warning: the new configuration no longer uses %s\n", dropped)
	return nil
}

// noteSuccession says what becomes of the state that an earlier node has left on the machine.
func noteSuccession(w io.Writer, name string, s setup.Succession) {
	previous := "the previous node"
	if s.Previous != name {
		previous = cmp.Or(console.Printable(s.Previous), previous)
	}
	list := func(paths []string) string { return console.Printable(strings.Join(paths, ", ")) }
	if s.SetAside != "" {
		fmt.Fprintf(w, "note: %s is a new node; its first start moves the identity and state of %s to %s\n", name, previous, console.Printable(s.SetAside))
	}
	if len(s.Renewed) > 0 {
		fmt.Fprintf(w, "note: these directories of %s keep their files, and get new identities: %s\n", previous, list(s.Renewed))
		fmt.Fprintf(w, "note: %s sends any file that is still in an outbox, even if %s has sent it too\n", name, previous)
	}
	queued := console.Count(s.Queued, "queued file", "queued files")
	if s.Queued > 0 && len(s.Renewed) > 0 {
		fmt.Fprintf(w, "warning: %s has left %s, which %s will send in its own name, flagged as possible duplicates\n", previous, queued, name)
	} else if s.Queued > 0 {
		fmt.Fprintf(w, "warning: %s has left %s for inboxes of the previous network; see 'bucket-relay queue ls' after the start\n", previous, queued)
	}
	if len(s.Recorded) > 0 {
		fmt.Fprintf(w, "note: the record of %s stays, so the files that %s has sent or skipped do not count as new\n", list(s.Recorded), previous)
	}
	if len(s.Unknown) > 0 {
		fmt.Fprintf(w, "warning: %s keeps the identity that a node with an unknown name has left in %s; unless that node was %[1]s, repeat the command with --new-identity\n", name, list(s.Unknown))
	}
	if s.IsRenamed {
		fmt.Fprintf(w, "warning: %s is renamed to %s, and keeps its identity; if this machine is a copy of %[1]s, run 'bucket-relay join FILE --new-identity' instead\n", previous, name)
		fmt.Fprintf(w, "note: the invitation for %s stays valid until you revoke it with 'bucket-relay sites revoke' on a member\n", previous)
	}
	if s.KeepsNetwork {
		fmt.Fprintln(w, "warning: the data directory still has the state of the previous network; to set it aside, configure this machine with --force")
	}
}
