package backupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/backup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/launch"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// finish checks that the restored node can start. It then starts the node and its units, or lists the commands that do.
// A dry run does the same checks.
func (f *restoreFlags) finish(ctx context.Context, a backup.Archive, out *restored) error {
	draft, err := a.Draft(out.Result)
	if err != nil {
		return err
	}
	savedHost, _, _ := net.SplitHostPort(a.Raft) // an empty host is ignored
	cfg, needsAdvertise, err := loadWithAdvertise(savedHost,
		config.Overrides{DataDir: &a.DataDir}, func(flags config.Overrides) (config.Config, error) {
			return draft.Load(a.Config, os.Getenv, flags)
		})
	if err != nil { // not wrapped, because the report of an invalid configuration says that nothing was done
		return cli.WithExitCode(errors.New("the restored node cannot start on this machine until you correct its configuration:\n"+err.Error()), 2)
	}
	if cfg.Name != a.Name {
		out.warn("the member was called %s, and takes the name %s on this machine; to keep the name, set `name: %[1]s` in %[3]s", a.Name, cfg.Name, a.Config)
	}
	if cause := backup.CheckAdvertised(ctx, (*dial.Machine)(nil), cfg); cause != nil {
		out.mayBeUnreachable = true
		out.warn("%v. %s", cause, f.addressRemedy(a.Config))
	}
	out.warnOfRepeats(ctx, cfg, draft)
	plan, err := planOf(a, cfg, draft)
	if err != nil {
		return err
	}
	useService := a.Config == setup.ServiceConfig && plan.Owner != nil && launch.PlanService(ctx, &plan, true, true)
	out.Next = startCommands(a, plan.Owner, useService)
	if needsAdvertise && !useService {
		out.Next[0] += " --advertise " + config.ShellWord(cfg.Advertise)
	}
	listenErr := backup.CheckListeners(ctx, cfg)
	if listenErr != nil && !f.start {
		out.warn("%v", listenErr)
	}
	switch {
	case f.Rejoin && cfg.Name != a.Name:
		return fmt.Errorf("the node cannot take its place yet; before you start it, make sure that %s has `name: %s`", a.Config, a.Name)
	case !f.start:
		return nil
	case listenErr != nil:
		return listenErr
	case !useService && needsAdvertise:
		return fmt.Errorf("--start cannot start the node, because %s has no advertise; start the node with --advertise", a.Config)
	case !useService && backup.IsReadOnly(launch.LogFile(a.Config)):
		return fmt.Errorf("--start cannot start the node, because its log %s would be read-only; start the node as before, such as in its container", launch.LogFile(a.Config))
	case f.DryRun:
		return nil
	}
	return start(ctx, a, plan, cfg, useService, out)
}

// addressRemedy says what to do about an advertised address that this machine does not have.
func (f *restoreFlags) addressRemedy(configFile string) string {
	const explanation = "That is correct if NAT, a load balancer or a container's published ports lead the address here. " +
		"Otherwise no other node can reach this one: give the address to this machine, or point its name here. "
	if f.Rejoin {
		return explanation + "To use another address, set advertise and network.join in " + configFile + "."
	}
	return explanation + "To use another address, set advertise in " + configFile + ", and network.servers on each site."
}

// start starts the node and its units.
func start(ctx context.Context, a backup.Archive, plan setup.Plan, cfg config.Config, useService bool, out *restored) (err error) {
	out.Started, err = launch.Start(ctx, plan, setup.Result{Config: cfg, Written: out.Written}, launch.Options{UseService: useService})
	if out.Started != nil {
		out.startCommand = out.Next[0]
		out.Next = out.Next[1:]
	}
	if err != nil || !useService || len(a.Units) == 0 {
		return err
	}
	if err := service.Local().EnableConnectors(ctx, a.Units); err != nil {
		return err
	}
	out.Next = nil
	return nil
}

// planOf describes the restored node to package launch.
func planOf(a backup.Archive, cfg config.Config, draft config.Draft) (setup.Plan, error) {
	p := setup.Plan{ConfigFile: a.Config, DataDir: a.DataDir, HTTP: cfg.HTTP, Advertise: cmp.Or(cfg.Advertised(cfg.HTTP), "localhost")}
	if cfg.Security.KeyFile != "" {
		keys, err := draft.ReadFile(cfg.Security.KeyFile)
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
		p.Owner = &userdb.User{Name: fmt.Sprint("#", uid), UID: uid, GID: gid}
	default:
		p.Owner, err = userdb.Lookup(node.User.Name)
	}
	return p, err
}

// startCommands returns the command that starts the node, followed by the command for any further units.
func startCommands(a backup.Archive, owner *userdb.User, useService bool) []string {
	start := "bucket-relay start --config " + config.ShellWord(a.Config) + " --data-dir " + config.ShellWord(a.DataDir)
	if useService {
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

const (
	// maxNamedRepeats limits the names in the warning about a copied directory.
	maxNamedRepeats = 10
	// listingTime limits how long the listings of large copied directories delay a restore.
	listingTime = 20 * time.Second
)

// warnOfRepeats says which files each copied directory sends again.
func (r *restored) warnOfRepeats(ctx context.Context, cfg config.Config, draft config.Draft) {
	ctx, cancel := context.WithTimeout(ctx, listingTime)
	defer cancel()
	for _, u := range cfg.Uploaders {
		if u.Copy == "" {
			continue
		}
		record, recordErr := draft.ReadFile(filepath.Join(u.Spool, copydir.LogPath))
		_, flagErr := draft.ReadFile(filepath.Join(u.Spool, copydir.NeedsLogPath))
		hasNeedsLogFlag := flagErr == nil
		switch {
		case recordErr == nil:
			r.warn("the copied directory %s will repeat the files that it delivered shortly before %s or later, without a duplicate flag, "+
				"except to inboxes that it can compare (`replace` or `tree`); %s",
				u.Copy, r.Saved.Local().Format(view.ExpiryLayout), listRepeats(ctx, setup.ExistingOf(cfg, u), record, r.Saved))
		case hasNeedsLogFlag || u.NeedsRecord:
			r.warn("the backup has no record of the copied directory %s, so none of its files are sent until you run %s", u.Copy, cli.Suggest("confirm", u.Copy))
		default:
			r.warn("the backup has no record of the copied directory %s, so all its files may repeat; to decide about them first, add `needs_record: true` to its entry", u.Copy)
		}
	}
}

func listRepeats(ctx context.Context, existing copydir.Existing, record []byte, saved time.Time) string {
	names, err := copydir.Repeats(ctx, existing, record, saved)
	switch {
	case ctx.Err() != nil:
		return "listing them has taken too long"
	case err != nil:
		return fmt.Sprintf("they cannot be listed (%v)", err)
	case len(names) == 0:
		return "it has no such file now"
	}
	list := strings.Join(names[:min(len(names), maxNamedRepeats)], ", ")
	if len(names) > maxNamedRepeats {
		list += ", ..."
	}
	return fmt.Sprintf("it has %s that the backup does not show as delivered: %s", console.Count(len(names), "file", "files"), list)
}
