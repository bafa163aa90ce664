package main

import (
	"cmp"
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

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/setup"
	"github.com/bucket-relay/bucket-relay/node"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/datadir"
	"github.com/bucket-relay/bucket-relay/spool"
)

// The paths that the systemd unit uses.
const (
	serviceConfig = "/etc/bucket-relay/relay.yaml"
	serviceDir    = "/srv/relay"
)

// directoriesHelp is the part of the help that init and join share.
const directoriesHelp = `With CLUSTER=DIRECTORY, the outbox or inbox is a directory of your choice. The
command gives the node's user and the directory's owner access to each other's
files, opens the directory for the systemd service, and prints each change.
An outbox MOVES its files. If it already has some, the command asks first.

With --start, the command enables and starts the service, and waits until the
node is ready. Without root or systemd, it starts a background process.`

// configPathFlag adds --config. The function that it returns yields the path.
func configPathFlag(cmd *cobra.Command, usage string, creates bool) func() string {
	path := cmd.Flags().String("config", "", usage+" ($BUCKET_RELAY_CONFIG; default: "+serviceConfig+", or ~/.config/bucket-relay/relay.yaml without root)")
	completeFlag(cmd, "config", anyFiles)
	return func() string {
		if given := cmp.Or(*path, os.Getenv("BUCKET_RELAY_CONFIG")); given != "" || cmd.Flags().Changed("config") {
			return given
		}
		return defaultConfig(creates)
	}
}

// defaultConfig returns the service's configuration, unless an ordinary user has their own or is about to create it.
func defaultConfig(creates bool) string {
	own := userConfig()
	if _, err := os.Stat(own); own != "" && (err == nil || creates && !ownsDir(filepath.Dir(serviceConfig))) {
		return own
	}
	return serviceConfig
}

// userConfig returns the default configuration of an ordinary user, or "" for root and for a user without a home.
func userConfig() string {
	dir, err := os.UserConfigDir()
	if err != nil || os.Geteuid() == 0 {
		return ""
	}
	return filepath.Join(dir, "bucket-relay", "relay.yaml")
}

func ownsDir(dir string) bool { return setup.OwnerOf(dir).UID == os.Geteuid() }

// machine holds the flags that describe this machine.
type machine struct {
	choices           setup.Plan
	config            func() string
	user              string
	force, yes, start bool
	offline           bool // only for join
	useSystemd        bool // --start uses the unit; set by plan
}

func machineFlags(cmd *cobra.Command) *machine {
	m, flags := &machine{}, cmd.Flags()
	m.config = configPathFlag(cmd, "configuration file to write; the token or network key is stored beside it", true)
	flags.StringVar(&m.choices.Dir, "dir", "", "parent of the outboxes and inboxes for which no directory is given (default: "+serviceDir+", or ~/relay without root)")
	flags.StringVar(&m.choices.Archive, "archive", "", "move delivered files from the outboxes to this `directory` instead of deleting them")
	flags.BoolVar(&m.yes, "yes", false, "do not ask about the files that a directory already contains")
	flags.BoolVar(&m.start, "start", false, "start the node and wait until it is ready")
	completeFlag(cmd, "archive", directories)
	flags.StringVar(&m.choices.DataDir, "data-dir", "", "directory for the node's identity and state")
	flags.StringVar(&m.user, "user", "", "user that runs the node (default: "+setup.ServiceUser+" if you are root and that user exists, otherwise you; for a site that sends subdirectories, their owner)")
	flags.StringVar(&m.choices.Advertise, "advertise", "", "IP address or DNS name at which other nodes reach this node (default: the host name)")
	flags.StringVar(&m.choices.HTTP, "http", "", "host:port of the admin API (default: :10088 for a member, "+config.DefaultHTTP+" for a site)")
	flags.StringVar(&m.choices.Raft, "raft", "", "a member's host:port for raft (default: :10089)")
	flags.StringVar(&m.choices.Gossip, "gossip", "", "a member's host:port for gossip (default: :10090)")
	flags.BoolVar(&m.force, "force", false, "replace existing files, and keep each as FILE.bak")
	completeFlag(cmd, "dir", directories)
	completeFlag(cmd, "data-dir", directories)
	noCompletion(cmd, "user", "advertise", "http", "raft", "gossip")
	return m
}

// plan combines the flags with an invitation.
func (m *machine) plan(ctx context.Context, inv setup.Invitation, tunnel bool) (p setup.Plan, err error) {
	p = m.choices
	p.Invitation, p.ConfigFile, p.Tunnel = inv, m.config(), tunnel
	if p.Dir == "" && p.ConfigFile == userConfig() {
		p.Dir = "~/relay"
	}
	p.Dir = cmp.Or(p.Dir, serviceDir)
	if m.force {
		p.Existing = setup.Replace
	}
	if p.ConfigFile == "" {
		return p, badUsage(errors.New("--config cannot be empty"))
	}
	if m.start && strings.HasSuffix(p.HTTP, ":0") {
		return p, badUsage(errors.New("--start needs a fixed port in --http"))
	}
	if p.Archive != "" && len(p.Send) == 0 {
		return p, badUsage(errors.New("--archive needs an outbox; add --send"))
	} else if p.Archive != "" {
		if p.Archive, err = localDir(p.Archive); err != nil {
			return p, badUsage(fmt.Errorf("--archive: %w", err))
		}
	}
	for _, path := range []*string{&p.ConfigFile, &p.Dir, &p.DataDir} {
		if *path, err = config.ExpandPath(*path, os.Getenv); err == nil && *path != "" {
			*path, err = filepath.Abs(*path)
		}
		if err != nil {
			return p, badUsage(err)
		}
	}
	if p.Owner, err = setup.LookupOwner(m.user); err != nil {
		return p, badUsage(fmt.Errorf("--user: %w", err))
	}
	if p.ConfigFile == serviceConfig && p.Owner != nil {
		m.useSystemd = planService(ctx, &p, m.user != "", m.start)
	}
	if p.Advertise == "" && (inv.IsMember() || !tunnel && len(inv.Collect) > 0) {
		if p.Advertise, err = os.Hostname(); err != nil {
			return p, badUsage(fmt.Errorf("give --advertise, because the host name is unknown: %w", err))
		}
	}
	return p, nil
}

// planService chooses the user of a node with the service's configuration, and whether the unit runs it.
func planService(ctx context.Context, p *setup.Plan, isUserChosen, starts bool) (useSystemd bool) {
	hasUnit := hasServiceUnit(ctx)
	if !isUserChosen {
		p.Owner = cmp.Or(p.PreviousOwner(), p.TreeOwner(), p.Owner)
	}
	if _, err := os.Stat("/etc/systemd/system"); err == nil && p.Owner.Name == setup.ServiceUser || hasUnit && (starts || !isUserChosen || hasDropIn()) {
		p.DropIn = setup.DropInFile
	}
	return starts && hasUnit
}

func hasDropIn() bool {
	_, err := os.Stat(setup.DropInFile)
	return err == nil
}

// checkMachine rejects a machine that already has another configuration, or a node of another network.
func checkMachine(p setup.Plan) error {
	if err := p.Check(); err != nil || p.Existing == setup.Renew {
		return explainSetup(err, p)
	}
	return checkDataDir(p)
}

// checkDataDir returns an error if the data directory holds a node of another network.
func checkDataDir(p setup.Plan) error {
	dir := cmp.Or(p.DataDir, config.DefaultDataDir(os.Getenv, os.Geteuid()))
	id, _ := datadir.ReadIdentity(filepath.Join(dir, datadir.IdentityFile)) // the node reports an unreadable identity
	if id.NetworkID != "" && p.NetworkID != "" && id.NetworkID != p.NetworkID {
		return fmt.Errorf("%s holds a node of another network; stop that node and move the directory away, or give --data-dir; nothing was changed", dir)
	}
	return nil
}

// explainSetup adds the remedy to an error of package setup.
func explainSetup(err error, p setup.Plan) error {
	sharing, notShared := errors.AsType[*setup.ShareError](err)
	switch {
	case notShared && sharing.Owner.UID != 0 && sharing.Owner.UID != p.Owner.UID:
		return fmt.Errorf("%w; nothing was changed\nRun the node as the directory's owner, which needs no ACL: repeat the command with --user %s", err, shellWord(sharing.Owner.Name))
	case notShared:
		return fmt.Errorf("%w; nothing was changed\nRun 'sudo chown %s %s', and repeat the command", err, shellWord(p.Owner.Name), shellWord(sharing.Dir))
	case errors.Is(err, setup.ErrExists) && p.IsMember():
		return fmt.Errorf("%w; nothing was changed\nUse --force to replace the configuration and the network key, and keep backups", err)
	case errors.Is(err, setup.ErrExists):
		return fmt.Errorf("%w; nothing was changed\nUse --renew to replace only the token, or --force to replace the configuration too and keep backups", err)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w; nothing was changed\nRun the command with sudo, or choose your own directories with --config and --dir", err)
	}
	return err
}

// configured is the JSON output of init and join.
type configured struct {
	Name     string        `json:"name"`
	Role     string        `json:"role"` // member or site
	Config   string        `json:"config"`
	Written  []string      `json:"written"`
	Backups  []string      `json:"backups"`
	Outboxes []setup.Spool `json:"outboxes"`
	Inboxes  []setup.Spool `json:"inboxes"`
	Warnings []finding     `json:"warnings"`
	Next     []nextStep    `json:"next"`
	Grants   []setup.Grant `json:"grants"`
	Opened   []string      `json:"opened"` // directories that the drop-in lets the service write to
	Started  *started      `json:"started,omitempty"`
}

// nextStep is a command that the operator should run next.
type nextStep struct {
	Purpose string `json:"purpose"`
	Command string `json:"command"`
}

// apply writes the files, starts the node on request, and reports the result.
func (m *machine) apply(ctx context.Context, c *call, p setup.Plan) error {
	if paths := p.ForeignPaths(); m.start && len(paths) > 0 {
		return m.explainOtherUser(p, paths)
	}
	result, err := p.Apply()
	if err != nil {
		return explainSetup(err, p)
	}
	var running *started
	var startErr error
	if m.start { // before the warnings, because systemd adjusts the data directory's owner
		how := launchOptions{useSystemd: m.useSystemd, offline: m.offline}
		if running, startErr = startNode(ctx, p, result, how); startErr == nil && running.Condition.Status == spool.StatusStuck {
			fmt.Fprintf(c.stderr, "warning: %s; %s\n", running.Condition.Reason, running.Condition.Remedy)
		}
		result.Config.DataDir = how.dataDir(p, result)
	}
	warnings := warningsFor(ctx, p, result.Config)
	out := configured{
		Name: p.Name, Role: "site", Config: p.ConfigFile, Written: append([]string{}, result.Written...), Backups: append([]string{}, result.Backups...),
		Outboxes: p.Outboxes(), Inboxes: p.Inboxes(), Warnings: findings(warnings),
		Grants: append([]setup.Grant{}, result.Grants...), Opened: []string{}, Started: running, Next: nextSteps(p, result, running),
	}
	if p.IsMember() {
		out.Role = "member"
	}
	if p.Existing == setup.Renew { // the configuration may name other directories
		out.Outboxes, out.Inboxes = []setup.Spool{}, []setup.Spool{}
	}
	if slices.Contains(result.Written, p.DropIn) {
		out.Opened = p.SandboxPaths()
	}
	for _, w := range warnings {
		fmt.Fprintf(c.stderr, "warning: %s\n", w)
	}
	if m.user == "" && p.Owner != nil && p.Owner.Name != setup.ServiceUser {
		fmt.Fprintf(c.stderr, "note: the node runs as %s, who owns its directories; --user names another user\n", p.Owner.Name)
	}
	if p.Existing != setup.Renew {
		noteUnreadableFiles(c.stderr, p)
	}
	return cmp.Or(show(c, out, nil, printConfigured), startErr)
}

// explainOtherUser returns the error for a node that has run as another user.
func (m *machine) explainOtherUser(p setup.Plan, paths []string) error {
	command, first := "sudo chown -R "+shellWord(p.Owner.Name+":"), "Stop the node, run"
	for _, path := range paths {
		command += " " + shellWord(path)
	}
	if m.useSystemd {
		command, first = "sudo systemctl stop bucket-relay && "+command, "Run"
	}
	return fmt.Errorf("the node's files belong to the user %s; nothing was changed\n%s this command to give them to %s, and try again:\n  %s",
		setup.OwnerOf(paths[0]).Name, first, p.Owner.Name, command)
}

// warningsFor returns what 'check' would report, except that a new member may have no spools yet.
func warningsFor(ctx context.Context, p setup.Plan, cfg config.Config) config.Problems {
	warnings := slices.DeleteFunc(slices.Clone(cfg.Warnings), func(w config.Problem) bool { return p.IsMember() && w.Line == 0 })
	var account *config.Account
	if p.Owner != nil {
		account, _ = cfg.ServiceAccount(ctx, p.Owner.Name) // on failure, test the caller's permissions
	}
	obstacles := node.ObstaclesFor(ctx, cfg, account)
	if p.DropIn != "" && p.DataDir == "" { // systemd gives the default data directory to the unit's user
		obstacles = slices.DeleteFunc(obstacles, func(o config.Problem) bool { return o.Inaccessible == cfg.DataDir })
	}
	return append(warnings, obstacles...)
}

// nextSteps returns the commands that remain. s is nil unless the node has been started.
func nextSteps(p setup.Plan, r setup.Result, s *started) []nextStep {
	sudo, kill, address := "", "kill ", ""
	if p.Owner != nil {
		sudo, kill = "sudo ", "sudo kill "
	}
	if p.IsMember() && p.DataDir != "" {
		sudo += "BUCKET_RELAY_DATA_DIR=" + shellWord(p.DataDir) + " "
	}
	if p.HTTP = r.Config.HTTP; p.LocalAddress() != addrDefault { // a renewal has no flag for it
		address = " --addr " + shellWord(p.LocalAddress())
	}
	if p.Existing == setup.Renew {
		return []nextStep{{"Make the running node use the new token", sudo + "bucket-relay reload" + address}}
	}
	steps := accessSteps(p)
	switch {
	case s == nil:
		steps = append(steps, nextStep{"Start the node", startCommand(p, r)}, nextStep{"Check that it is ready", sudo + "bucket-relay status" + address})
	case s.PID != 0:
		steps = append(steps, nextStep{"Stop the node", fmt.Sprint(kill, s.PID)},
			nextStep{"It does not start at boot. Start it again with", processCommand(p, r)})
	}
	if s != nil && p.IsMember() {
		steps = append(steps, nextStep{"Get a link that opens the page logged in", sudo + "bucket-relay page" + address})
	}
	if !p.IsMember() || len(p.Seeds) > 0 {
		return steps
	}
	if len(p.Collect) > 0 {
		invite := sudo + "bucket-relay invite NAME --send " + shellWord(p.Collect[0])
		if p.Subdirectories {
			invite += " --subdirectories"
		}
		steps = append(steps, nextStep{"Invite a machine that sends files here", invite + address + " > NAME.invite"})
	}
	return append(steps, nextStep{"Invite each further member", sudo + "bucket-relay invite NAME --member" + address + configArgument(p)})
}

// startCommand returns the command that starts the node, as the service if it can.
func startCommand(p setup.Plan, r setup.Result) string {
	switch {
	case p.DropIn == "":
		return processCommand(p, r)
	case len(r.Backups) > 0 || slices.Contains(r.Written, p.DropIn):
		return "sudo systemctl enable bucket-relay && sudo systemctl restart bucket-relay" // enable reloads the unit
	}
	return "sudo systemctl enable --now bucket-relay"
}

// processCommand returns the command that runs the node without systemd.
func processCommand(p setup.Plan, r setup.Result) string {
	command := "bucket-relay start --config " + shellWord(p.ConfigFile)
	if p.Owner == nil {
		return command
	}
	if p.DataDir == "" { // the default depends on the user
		command += " --data-dir " + shellWord(processDataDir(p, r))
	}
	return "sudo -u " + shellWord(p.Owner.Name) + " " + command
}

func configArgument(p setup.Plan) string {
	if p.ConfigFile == serviceConfig {
		return ""
	}
	return " --config " + shellWord(p.ConfigFile)
}

// shellWord quotes a word for a POSIX shell if that is necessary.
func shellWord(word string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_./:-"
	if word != "" && strings.Trim(word, plain) == "" {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

func printConfigured(w io.Writer, c configured) {
	for _, path := range c.Backups {
		fmt.Fprintf(w, "backup   %s\n", path)
	}
	for _, path := range c.Written {
		fmt.Fprintf(w, "wrote    %s\n", path)
	}
	printGrants(w, c.Grants)
	for _, path := range c.Opened {
		fmt.Fprintf(w, "opened   %s: the service may write here\n", path)
	}
	for _, s := range c.Outboxes {
		fmt.Fprintf(w, "outbox   %s: files that you put here are moved to the cluster %s\n", s.Path, s.Cluster)
	}
	for _, s := range c.Inboxes {
		fmt.Fprintf(w, "inbox    %s: files for the cluster %s arrive here\n", s.Path, s.Cluster)
	}
	already := ""
	if len(c.Written) == 0 {
		already = "already "
	}
	fmt.Fprintf(w, "\nThis machine is %sconfigured as the %s %s.\n", already, c.Role, c.Name)
	if s := c.Started; s != nil {
		state := "ready"
		if !s.Ready {
			state = "running, but not connected yet"
		}
		fmt.Fprintf(w, "The node is %s. Its page is at %s\n", state, s.Page)
		if s.Log != "" {
			fmt.Fprintf(w, "It runs in the background and logs to %s\n", s.Log)
		}
	}
	for _, step := range c.Next {
		fmt.Fprintf(w, "%s:\n  %s\n", step.Purpose, step.Command)
	}
}
