package setupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/launch"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial/proxy"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/preflight"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// directoriesHelp is the part of the help that init and join share.
var directoriesHelp = message.BySystem(directoriesOnLinux, directoriesOnWindows)

const directoriesOnWindows = `Windows is a preview, tested under Wine. 'bucket-relay selftest' tests this machine.

With CLUSTER=DIRECTORY, the outbox or inbox is a directory of your choice on a
local NTFS disk. An outbox MOVES its files, and archives them for a week.

` + copyHelp + `

With --start, the command installs and starts the service, and waits until the
node is ready. Without an elevated prompt, it starts a background process.`

const directoriesOnLinux = `--send CLUSTER=DIRECTORY makes a directory an outbox, and --collect an inbox. An
outbox MOVES its files. If it already has some, the command asks first.

` + copyHelp

// machine holds the flags that describe this machine.
type machine struct {
	choices           setup.Plan
	config            func() string
	user              string
	readAll           func() *bool
	force, yes, start bool
	offline           bool // only for join
	useService        bool // --start uses the unit; set by plan
	dryRun            bool

	clusters map[string]httpapi.Cluster // set by verifyServers
}

func machineFlags(cmd *cobra.Command) *machine {
	m := &machine{}
	flags := cmd.Flags()
	m.config = cli.ConfigPathFlag(cmd, "configuration file to write; the token or network key is stored beside it", true)
	flags.StringVar(&m.choices.Dir, "dir", "", "parent of the outboxes and inboxes for which no directory is given (default: "+setup.ServiceDir+", or ~/relay without "+message.BySystem("root", "elevation")+")")
	flags.StringVar(&m.choices.Archive, "archive", "", "move delivered files from the outboxes to this `directory` instead of deleting them")
	flags.BoolVar(&m.yes, "yes", false, "do not ask about a directory's existing files or an invitation's directories")
	flags.BoolVar(&m.start, "start", false, "start the node and wait until it is ready")
	flags.BoolVar(&m.dryRun, "dry-run", false, "show what would be sent and received, and change nothing")
	cli.VerboseFlag(cmd, verboseUsage)
	cli.CompleteFlag(cmd, "archive", cli.Directories)
	flags.StringVar(&m.choices.DataDir, "data-dir", "", "directory for the node's identity and state")
	flags.StringVar(&m.user, "user", "", "user that runs the node (default: you; with sudo, "+service.User+", or the person who owns all directories of a site that sends)")
	m.readAll = readAllFlag(cmd)
	flags.StringVar(&m.choices.Advertise, "advertise", "", "IP address or DNS name at which other nodes reach this node (default: the host name)")
	flags.StringVar(&m.choices.HTTP, "http", "", "host:port of the admin API (default: :10088 for a member, "+config.DefaultHTTP+" for a site)")
	flags.StringVar(&m.choices.Raft, "raft", "", "a member's host:port for raft (default: :10089)")
	flags.StringVar(&m.choices.Gossip, "gossip", "", "a member's host:port for gossip (default: :10090)")
	flags.BoolVar(&m.force, "force", false, "replace existing files, and keep each as FILE.bak; set aside the state of another node or network")
	cli.GroupFlags(cmd, "Flags for the node's own files", "config", "data-dir", "user", "force")
	cli.GroupFlags(cmd, "Flags for the node's addresses", "advertise", "http", "raft", "gossip")
	cli.CompleteFlag(cmd, "dir", cli.Directories)
	cli.CompleteFlag(cmd, "data-dir", cli.Directories)
	cli.NoCompletion(cmd, "user", "advertise", "http", "raft", "gossip")
	return m
}

// plan combines the flags with an invitation.
func (m *machine) plan(ctx context.Context, inv setup.Invitation, tunnel bool) (p setup.Plan, err error) {
	p = m.choices
	p.ReadAll = m.readAll()
	p.Invitation = inv
	p.ConfigFile = m.config()
	p.Tunnel = tunnel
	p.Starts = m.start
	p.IsDirChosen = p.Dir != ""
	p.Dir = cmp.Or(p.Dir, setup.DefaultDir(p.ConfigFile))
	if m.force || p.NewIdentity {
		p.Existing = setup.Replace
	}
	if p.ConfigFile == "" {
		return p, cli.Usage(errors.New("--config cannot be empty"))
	}
	if m.start && strings.HasSuffix(p.HTTP, ":0") {
		return p, cli.Usage(errors.New("--start needs a fixed port in --http"))
	}
	if p.Archive != "" && len(p.Send) == 0 {
		return p, cli.Usage(errors.New("--archive needs an outbox; add --send"))
	}
	if p.Archive != "" {
		p.Archive, err = setup.LocalDir(p.Archive)
		if err != nil {
			return p, cli.Usage(fmt.Errorf("--archive: %w", err))
		}
	}
	for _, path := range []*string{&p.ConfigFile, &p.Dir, &p.DataDir} {
		*path, err = expandOptionalPath(*path)
		if err != nil {
			return p, cli.Usage(err)
		}
	}
	if config.IsWindowsService(p.ConfigFile) {
		p.ConfigFile = setup.ServiceConfig
		m.useService = m.start
	}
	if err := setup.CheckServiceAccess(p.ConfigFile); err != nil {
		return p, err
	}
	p.Owner, err = setup.LookupOwner(m.user)
	if err != nil {
		return p, cli.Usage(fmt.Errorf("--user: %w", err))
	}
	if p.ConfigFile == setup.ServiceConfig && p.Owner != nil {
		m.useService = launch.PlanService(ctx, &p, m.user != "", m.start)
	}
	acceptsConnections := inv.IsMember() || (!tunnel && len(inv.Collect) > 0)
	if p.Advertise == "" && acceptsConnections {
		p.Advertise, err = os.Hostname()
		if err != nil {
			return p, cli.Usage(fmt.Errorf("give --advertise, because the host name is unknown: %w", err))
		}
	}
	return p, nil
}

// expandOptionalPath expands a path with the process's own environment, and makes it absolute. An empty path stays empty.
func expandOptionalPath(path string) (string, error) {
	path, err := config.ExpandPath(path, os.Getenv)
	if err != nil || path == "" {
		return path, err
	}
	return filepath.Abs(path)
}

// checkMachine rejects a machine that already has another configuration or another node, and an inbox on a share.
func checkMachine(p setup.Plan) error {
	if err := p.Check(); err != nil || p.Existing == setup.Renew {
		return explainSetup(err, p)
	}
	_, inboxes := p.InUse()
	for _, s := range inboxes { // before Apply tries to create them on a share
		if err := config.CheckInboxPlace(p.ConfigFile, s.Cluster, s.Path); err != nil {
			return explainRejected(err)
		}
	}
	return explainSetup(p.CheckDataDir(), p)
}

// explainSetup adds the remedy to an error of package setup.
func explainSetup(err error, p setup.Plan) error {
	sharing, notShared := errors.AsType[*setup.ShareError](err)
	_, isInvalid := errors.AsType[config.Problems](err)
	switch {
	case isInvalid && p.Existing != setup.Renew: // a renewal reads the existing file
		return explainRejected(err)
	case squashedDir(err) != "": // setupCommand adds the remedy
		return fmt.Errorf("%w; nothing was changed", err)
	case aclRemedy(err) != "":
		return fmt.Errorf("%w; nothing was changed\nBefore you repeat the command, %s.\nWithout ACLs, %s", err, aclRemedy(err), ownerRemedy(sharing, p.Owner))
	case notShared && sharing.Owner.UID != 0 && sharing.Owner.UID != p.Owner.UID:
		return fmt.Errorf("%w; nothing was changed\nRun the node as the directory's owner, which needs no ACL: repeat the command with --user %s", err, config.ShellWord(sharing.Owner.Name))
	case mountRemedy(err) != "":
		return fmt.Errorf("%w; nothing was changed\nBefore you repeat the command, %s", err, mountRemedy(err))
	case notShared:
		return fmt.Errorf("%w; nothing was changed\nRun 'sudo chown %s %s', and repeat the command", err, config.ShellWord(p.Owner.Name), config.ShellWord(sharing.Dir))
	case errors.Is(err, setup.ErrOtherKey):
		return explainOtherKey(err, p)
	case errors.Is(err, setup.ErrOtherNode), errors.Is(err, setup.ErrExists) && p.OtherNode() != "":
		return explainOtherNode(err, p)
	case errors.Is(err, setup.ErrExists) && p.LacksSettings():
		return fmt.Errorf("%w; nothing was changed\nAn earlier installation has left that file. To start again, repeat the command with --force, which deletes nothing", err)
	case errors.Is(err, setup.ErrExists) && p.LeavesNetwork():
		return fmt.Errorf("%w; nothing was changed\nThis machine belongs to another network. To leave that network, repeat the command with --force, which replaces the configuration and keeps a backup", err)
	case errors.Is(err, setup.ErrExists) && p.IsMember():
		return fmt.Errorf("%w; nothing was changed\nUse --force to replace the configuration and the network key, and keep backups", err)
	case errors.Is(err, setup.ErrExists):
		return fmt.Errorf("%w; nothing was changed\nTo add or change a directory, give the same --send, --copy or --collect to %s.\n"+
			"Use --renew to replace only the token, or --force to replace the configuration too and keep backups", err, cli.Suggest("add"))
	case errors.Is(err, fs.ErrPermission) && service.IsAdmin():
		return fmt.Errorf("%w; nothing was changed\nCheck the permissions and the mount of that path, or choose other directories", err)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w; nothing was changed\nRun the command %s, or choose your own directories with --config and --dir", err, service.AsAdmin)
	}
	return err
}

// apply writes the files, starts the node on request, and reports the result.
func (m *machine) apply(ctx context.Context, c *cli.Call, p setup.Plan) error {
	if paths := p.ForeignPaths(); m.start && len(paths) > 0 {
		return m.explainOtherUser(p, paths)
	}
	if m.dryRun {
		return m.preview(c, p)
	}
	result, err := p.Apply(ctx)
	if err != nil {
		return explainSetup(err, p)
	}
	noteSuccession(c.Stderr, p.Name, result.Succession)
	var running *launch.Started
	var startErr error
	if m.start { // before the warnings, because systemd adjusts the data directory's owner
		how := launch.Options{UseService: m.useService, Offline: m.offline}
		running, startErr = launch.Start(ctx, p, result, how)
		if startErr == nil && running.Condition.Status == spool.StatusStuck && !awaitsFirstInvitation(p, running.Condition) {
			fmt.Fprintf(c.Stderr, "warning: %s; %s\n", console.Printable(running.Condition.Reason), console.Printable(running.Condition.Remedy))
		}
		if startErr == nil && running.Ready {
			warnOfPlannedModes(ctx, c.Stderr, p)
		}
		result.Config.DataDir = how.DataDir(p, result)
	}
	out := m.report(c, p, result, warningsFor(ctx, p, result.Config))
	out.Started = running
	out.Next, out.optional = nextSteps(p, result, running)
	if p.Existing != setup.Renew {
		for _, s := range p.SendDirs {
			node := reader{user: p.Owner, isService: p.DropIn != "", readsAll: p.ReadsAll(), grants: result.Grants}
			noteUnreadable(c.Stderr, s.Path, p.Local.Send.Subdirectories(s, p.Subdirectories), node)
		}
	}
	return cmp.Or(cli.Show(c, out, nil, printConfigured), startErr)
}

// preview is apply for a dry run.
func (m *machine) preview(c *cli.Call, p setup.Plan) error {
	result, err := p.Preview()
	if err != nil {
		return explainSetup(err, p)
	}
	noteSuccession(c.Stderr, p.Name, result.Succession)
	return cli.Show(c, m.report(c, p, result, loaderWarnings(p, result.Config)), nil, printConfigured)
}

// report prints the warnings and notes of a result, and returns the output without the next steps.
func (m *machine) report(c *cli.Call, p setup.Plan, result setup.Result, warnings config.Problems) configured {
	out := configured{
		Name:      p.Name,
		Role:      "site",
		Config:    p.ConfigFile,
		Written:   append([]string{}, result.Written...),
		Backups:   append([]string{}, result.Backups...),
		Copies:    p.CopyDirs,
		Warnings:  cli.Findings(warnings),
		Previous:  result.Succession,
		Grants:    append([]setup.Grant{}, result.Grants...),
		Opened:    []string{},
		Next:      []nextStep{},
		DryRun:    m.dryRun,
		flows:     flows{result.Config, m.clusters},
		isVerbose: c.IsVerbose(),
	}
	out.Outboxes, out.Inboxes = p.InUse()
	if p.IsMember() {
		out.Role = "member"
	}
	if p.Existing == setup.Renew { // the configuration may name other directories
		out.Outboxes = []setup.Spool{}
		out.Inboxes = []setup.Spool{}
	}
	if slices.Contains(result.Written, p.DropIn) {
		out.Opened = p.SandboxPaths()
	}
	for _, w := range warnings {
		fmt.Fprintf(c.Stderr, "warning: %s\n", w)
	}
	noteSwitchesLeftOn(c.Stderr, p.Local, result.Config)
	noteTimes(c.Stderr, config.Config{}, result.Config, time.Now())
	noteDefaultArchives(c.Stderr, config.Config{}, result.Config)
	if message.ThisSystem.IsWindows() {
		fmt.Fprintf(c.Stderr, "note: Windows support is a preview, tested under Wine; test this machine with %s\n", cli.Suggest("selftest"))
	}
	if !p.Alarms.IsZero() {
		fmt.Fprintf(c.Stderr, "note: the node has the alarms of the inviting member: %s\n", describeAlarms(p.Alarms))
	}
	if m.user == "" && p.Owner != nil && p.Owner.Name != service.User {
		fmt.Fprintf(c.Stderr, "note: the service runs as %s, who owns its directories and can read its secrets; --user names another user\n", p.Owner.Name)
	}
	return out
}

// explainOtherUser returns the error for a node that has run as another user.
func (m *machine) explainOtherUser(p setup.Plan, paths []string) error {
	command := "sudo chown -R " + config.ShellWord(p.Owner.Name+":")
	first := "Stop the node, run"
	for _, path := range paths {
		command += " " + config.ShellWord(path)
	}
	if m.useService {
		command = "sudo bucket-relay add --user " + config.ShellWord(p.Owner.Name)
		first = "Run"
	}
	return fmt.Errorf("the node's files belong to the user %s; nothing was changed\n%s this command to give them to %s, and try again:\n  %s",
		perm.OwnerOf(paths[0]).Name, first, p.Owner.Name, command)
}

// loaderWarnings returns the warnings of a configuration, except that a new member may have no spools yet.
func loaderWarnings(p setup.Plan, cfg config.Config) config.Problems {
	return slices.DeleteFunc(slices.Concat(cfg.Warnings, cfg.SelectionWarnings()), func(w config.Problem) bool {
		return p.IsMember() && w.Line == 0
	})
}

// warningsFor returns what 'check' would report.
func warningsFor(ctx context.Context, p setup.Plan, cfg config.Config) config.Problems {
	check := preflight.Check{Config: cfg}
	if p.Owner != nil {
		check.User, _ = preflight.Account(ctx, cfg, p.Owner.Name) // on failure, test the caller's permissions
	}
	if p.DropIn != "" {
		check.Unit = service.Local().Unit(ctx, p.ConfigFile)
	}
	machineProblems := check.Problems(ctx)
	if p.DropIn != "" && p.DataDir == "" { // systemd gives the default data directory to the unit's user
		machineProblems = slices.DeleteFunc(machineProblems, func(o config.Problem) bool { return o.Inaccessible == cfg.DataDir })
	}
	return slices.Concat(loaderWarnings(p, cfg), check.Risks(), machineProblems)
}

// verifyServers sends an authenticated request to each server of an invitation. The credential also
// authenticates the server, so a server of another network never sees it. One working server is enough,
// because the node tolerates the failure of the others. It returns the servers to configure, with a
// fallback address in place of each host name that does not work. hint is the remedy if no server works.
func (m *machine) verifyServers(ctx context.Context, c *cli.Call, p setup.Plan, hint string) ([]string, error) {
	access, err := launch.InvitedAccess(p)
	if err != nil {
		return nil, err
	}
	access.Route, err = proxy.Route(p.Proxy)
	if err != nil {
		return nil, cli.Usage(fmt.Errorf("--proxy: %w", err))
	}
	fmt.Fprintf(c.Details(), "verifying %s\n", strings.Join(p.Servers, ", "))
	servers, errs := launch.FindServers(ctx, access, p, 0)
	var failures []string
	rejected := false
	for i, err := range errs {
		if servers[i] != p.Servers[i] {
			fmt.Fprintf(c.Details(), "note: %s does not work from here, so the node will use %s; if that address changes, edit network.servers in %s\n", p.Servers[i], servers[i], p.ConfigFile)
		}
		if err != nil {
			failures = append(failures, p.Servers[i]+": "+verifyFailure(err))
			rejected = rejected || launch.IsRejection(err)
		}
	}
	switch list := strings.Join(failures, "\n  "); {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case rejected:
		invite := "--replace"
		if p.IsMember() {
			invite = "--member"
		}
		return nil, fmt.Errorf("the network rejects the invitation; nothing was changed\n  %s\nCreate a new invitation with '%sbucket-relay invite %s %s' on a member", list, service.Sudo, p.Name, invite)
	case len(failures) == len(p.Servers):
		return nil, fmt.Errorf("no server could be verified; nothing was changed\n  %s\n%s", list, hint)
	}
	for _, failure := range failures {
		fmt.Fprintf(c.Stderr, "warning: %s; the node will use the other servers and keep trying this one\n", failure)
	}
	working := servers[slices.Index(errs, nil)]
	if err := launch.CheckUnused(ctx, access, working, p); err != nil {
		return nil, fmt.Errorf("the network rejects the invitation; nothing was changed\n  %s", verifyFailure(err))
	}
	table, _ := launch.ReadTable(ctx, access, working) // an error only makes the output less specific
	m.clusters = table.Clusters
	return servers, nil
}

const verifyHint = "Check that this machine can reach these addresses. A site that must use an HTTP proxy needs --proxy, and 'bucket-relay invite --server' " +
	"names other addresses. To configure the machine without a connection, use --offline."

// renewHint replaces verifyHint for a renewal, which does not use the servers of the invitation.
func renewHint(p setup.Plan) string {
	return fmt.Sprintf("Check that this machine can reach these addresses. If the members have moved, set network.servers in %s to [%s], "+
		"repeat this command, and restart the node. To replace the token without a connection, use --offline.", p.ConfigFile, strings.Join(p.Servers, ", "))
}

// verifyFailure describes an error without the remedies that apply only to other commands.
func verifyFailure(err error) string {
	if p, ok := errors.AsType[*httpapi.Problem](err); ok && p.Detail != "" {
		return p.Detail
	}
	switch {
	case errors.Is(err, keyring.ErrOtherKey):
		return "the server belongs to another network, or the network key has been replaced"
	case errors.Is(err, keyring.ErrPlain) && !errors.Is(err, keyring.ErrHungUp):
		return "the server does not use encryption, so it is not a member of this network"
	}
	return err.Error()
}
