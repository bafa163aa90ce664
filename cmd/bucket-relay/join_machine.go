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
)

// This file has the steps that init and join share.

// The paths that the systemd unit uses.
const (
	serviceConfig = "/etc/bucket-relay/relay.yaml"
	serviceDir    = "/srv/relay"
)

// configPathFlag adds --config to a command that defaults to the service's configuration.
func configPathFlag(cmd *cobra.Command, usage string) *string {
	path := cmd.Flags().String("config", cmp.Or(os.Getenv("BUCKET_RELAY_CONFIG"), serviceConfig), usage+" ($BUCKET_RELAY_CONFIG)")
	completeFlag(cmd, "config", anyFiles)
	return path
}

// machine holds the flags that describe this machine.
type machine struct {
	choices setup.Plan
	config  *string
	user    string
	force   bool
}

func machineFlags(cmd *cobra.Command) *machine {
	m, flags := &machine{}, cmd.Flags()
	m.config = configPathFlag(cmd, "configuration file to write; the token or network key is stored beside it")
	flags.StringVar(&m.choices.Dir, "dir", serviceDir, "directory in which the outboxes and inboxes are created")
	flags.StringVar(&m.choices.DataDir, "data-dir", "", "directory for the node's identity and state")
	flags.StringVar(&m.user, "user", "", "user that runs the node (default: "+setup.ServiceUser+" if you are root and that user exists, otherwise you)")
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
func (m *machine) plan(inv setup.Invitation, tunnel bool) (p setup.Plan, err error) {
	p = m.choices
	p.Invitation, p.ConfigFile, p.Tunnel = inv, *m.config, tunnel
	if m.force {
		p.Existing = setup.Replace
	}
	if p.ConfigFile == "" || p.Dir == "" {
		return p, usageError{errors.New("--config and --dir cannot be empty")}
	}
	for _, path := range []*string{&p.ConfigFile, &p.Dir, &p.DataDir} {
		if *path, err = config.ExpandPath(*path, os.Getenv); err == nil && *path != "" {
			*path, err = filepath.Abs(*path)
		}
		if err != nil {
			return p, usageError{err}
		}
	}
	if p.Owner, err = setup.LookupOwner(m.user); err != nil {
		return p, usageError{fmt.Errorf("--user: %w", err)}
	}
	if p.Advertise == "" && (inv.IsMember() || !tunnel && len(inv.Collect) > 0) {
		if p.Advertise, err = os.Hostname(); err != nil {
			return p, usageError{fmt.Errorf("give --advertise, because the host name is unknown: %w", err)}
		}
	}
	return p, nil
}

// checkMachine rejects a machine that already has another configuration, or a node of another network.
func checkMachine(p setup.Plan) error {
	if err := p.Check(); err != nil || p.Existing == setup.Renew {
		return explainSetup(err, p)
	}
	dir := cmp.Or(p.DataDir, config.DefaultDataDir(os.Getenv, os.Geteuid()))
	id, _ := datadir.ReadIdentity(filepath.Join(dir, datadir.IdentityFile)) // the node reports an unreadable identity
	if id.NetworkID != "" && p.NetworkID != "" && id.NetworkID != p.NetworkID {
		return fmt.Errorf("%s holds a node of another network; stop that node and move the directory away, or give --data-dir; nothing was changed", dir)
	}
	return nil
}

// explainSetup adds the remedy to an error of package setup.
func explainSetup(err error, p setup.Plan) error {
	switch {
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
}

// nextStep is a command that the operator should run next.
type nextStep struct {
	Purpose string `json:"purpose"`
	Command string `json:"command"`
}

// applyPlan writes the files and reports the result.
func applyPlan(ctx context.Context, c *call, p setup.Plan) error {
	result, err := p.Apply()
	if err != nil {
		return explainSetup(err, p)
	}
	warnings := warningsFor(ctx, p, result.Config)
	out := configured{
		Name: p.Name, Role: "site", Config: p.ConfigFile, Written: append([]string{}, result.Written...), Backups: append([]string{}, result.Backups...),
		Outboxes: p.Outboxes(), Inboxes: p.Inboxes(), Warnings: findings(warnings), Next: nextSteps(p, result),
	}
	if p.IsMember() {
		out.Role = "member"
	}
	if p.Existing == setup.Renew { // the configuration may name other directories
		out.Outboxes, out.Inboxes = []setup.Spool{}, []setup.Spool{}
	}
	for _, w := range warnings {
		fmt.Fprintf(c.stderr, "warning: %s\n", w)
	}
	return show(c, out, nil, printConfigured)
}

// warningsFor returns what 'check' would report, except that a new member may have no spools yet.
func warningsFor(ctx context.Context, p setup.Plan, cfg config.Config) config.Problems {
	warnings := slices.DeleteFunc(slices.Clone(cfg.Warnings), func(w config.Problem) bool { return p.IsMember() && w.Line == 0 })
	var account *config.Account
	if p.Owner != nil {
		account, _ = cfg.ServiceAccount(ctx, p.Owner.Name) // on failure, test the caller's permissions
	}
	return append(warnings, node.ObstaclesFor(ctx, cfg, account)...)
}

func nextSteps(p setup.Plan, r setup.Result) []nextStep {
	isService := p.ConfigFile == serviceConfig && p.Owner != nil && p.Owner.Name == setup.ServiceUser
	sudo, address := "", ""
	if p.Owner != nil {
		sudo = "sudo "
	}
	if p.IsMember() && p.DataDir != "" {
		sudo += "BUCKET_RELAY_DATA_DIR=" + shellWord(p.DataDir) + " "
	}
	if listen := r.Config.HTTP; listen != config.DefaultHTTP && listen != ":10088" {
		if strings.HasPrefix(listen, ":") {
			listen = "127.0.0.1" + listen
		}
		address = " --addr " + shellWord(listen)
	}
	if p.Existing == setup.Renew {
		return []nextStep{{"Make the running node use the new token", sudo + "bucket-relay reload" + address}}
	}
	start := nextStep{"Start the node", "bucket-relay start --config " + shellWord(p.ConfigFile)}
	switch {
	case isService && len(r.Backups) > 0:
		start.Command = "sudo systemctl enable bucket-relay && sudo systemctl restart bucket-relay"
	case isService:
		start.Command = "sudo systemctl enable --now bucket-relay"
	case p.Owner != nil:
		start.Command = "sudo -u " + shellWord(p.Owner.Name) + " " + start.Command
	}
	steps := []nextStep{start, {"Check that it is ready", sudo + "bucket-relay status" + address}}
	if isService && !strings.HasPrefix(p.Dir+"/", "/srv/") {
		steps = slices.Insert(steps, 0, nextStep{"Add ReadWritePaths=" + p.Dir + " to the section [Service]", "sudo systemctl edit bucket-relay"})
	}
	if p.IsMember() && len(p.Seeds) == 0 {
		steps = append(steps, nextStep{"Invite each further member", sudo + "bucket-relay invite NAME --member" + address + configArgument(p)})
	}
	return steps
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
	for _, s := range c.Outboxes {
		fmt.Fprintf(w, "outbox   %s: files that you put here are sent to the cluster %s\n", s.Path, s.Cluster)
	}
	for _, s := range c.Inboxes {
		fmt.Fprintf(w, "inbox    %s: files for the cluster %s arrive here\n", s.Path, s.Cluster)
	}
	already := ""
	if len(c.Written) == 0 {
		already = "already "
	}
	fmt.Fprintf(w, "\nThis machine is %sconfigured as the %s %s.\n", already, c.Role, c.Name)
	for _, step := range c.Next {
		fmt.Fprintf(w, "%s:\n  %s\n", step.Purpose, step.Command)
	}
}
