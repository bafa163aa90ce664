package backupcmd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/backup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/launch"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/setup"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/safepath"
)

// finish checks the restored configuration. It then starts the node and its units, or lists the commands that do.
func (f *restoreFlags) finish(ctx context.Context, c *cli.Call, a backup.Archive, out *restored) error {
	cfg, err := config.Load(a.Config, os.Getenv, config.Overrides{DataDir: &a.DataDir})
	if err != nil {
		return err
	}
	if cfg.Name != a.Name {
		fmt.Fprintf(c.Stderr, "warning: the member was called %s, and takes the name %s on this machine; to keep the name, set `name: %[1]s` in %[3]s\n", a.Name, cfg.Name, a.Config)
	}
	plan, err := planOf(a, cfg)
	if err != nil {
		return err
	}
	useSystemd := a.Config == setup.ServiceConfig && plan.Owner != nil && launch.PlanService(ctx, &plan, true, true)
	out.Next = startCommands(a, plan.Owner, useSystemd)
	switch {
	case f.Rejoin && cfg.Name != a.Name:
		return fmt.Errorf("the node cannot take its place yet; before you start it, make sure that %s has `name: %s`", a.Config, a.Name)
	case !f.start:
		return nil
	}
	out.Started, err = launch.Start(ctx, plan, setup.Result{Config: cfg, Written: out.Written}, launch.Options{UseSystemd: useSystemd})
	if out.Started != nil {
		out.startCommand, out.Next = out.Next[0], out.Next[1:]
	}
	if err != nil || !useSystemd || len(a.Units) == 0 {
		return err
	}
	if text, err := exec.CommandContext(ctx, "systemctl", append([]string{"enable", "--now", "--"}, a.Units...)...).CombinedOutput(); err != nil {
		return fmt.Errorf("systemctl enable: %w: %s", err, strings.TrimSpace(string(text)))
	}
	out.Next = nil
	return nil
}

// planOf describes the restored node to package launch.
func planOf(a backup.Archive, cfg config.Config) (setup.Plan, error) {
	p := setup.Plan{ConfigFile: a.Config, DataDir: a.DataDir, HTTP: cfg.HTTP, Advertise: cmp.Or(cfg.Advertised(cfg.HTTP), "localhost")}
	if cfg.Security.KeyFile != "" {
		keys, err := safepath.ReadFile(cfg.Security.KeyFile)
		if err != nil {
			return p, err
		}
		p.Keys = string(keys)
	}
	node := a.NodePermissions()
	uid, gid, err := node.LocalOwner()
	switch {
	case err != nil || uid == 0 || os.Geteuid() != 0:
	case node.User.Name == "":
		p.Owner = &setup.Owner{Name: fmt.Sprint("#", uid), UID: uid, GID: gid}
	default:
		p.Owner, err = setup.LookupUser(node.User.Name)
	}
	return p, err
}

// startCommands returns the command that starts the node, followed by the command for any further units.
func startCommands(a backup.Archive, owner *setup.Owner, useSystemd bool) []string {
	start := "bucket-relay start --config " + config.ShellWord(a.Config) + " --data-dir " + config.ShellWord(a.DataDir)
	if useSystemd {
		start = "sudo systemctl daemon-reload && sudo systemctl enable --now bucket-relay"
	} else if owner != nil {
		start = "sudo -u " + config.ShellWord(owner.Name) + " " + start
	}
	if len(a.Units) == 0 {
		return []string{start}
	}
	enable := "sudo systemctl enable --now"
	for _, unit := range a.Units {
		enable += " " + config.ShellWord(unit)
	}
	return []string{start, enable}
}
