package connectorcmd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/instance"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/work"
	"github.com/bucket-relay/bucket-relay/httpapi/dial/proxy"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// storedInvitation is the name under which a plan stores the service's invitation.
const storedInvitation = "invitation"

// job describes the service of work. A pool has at most one, so a new invitation for the pool replaces the old one.
func (o *workFlags) job(ctx context.Context, c *cli.Call) job {
	j := job{identity: poolOf(o.Invitation), identify: identifyWorker, nameHint: strings.Join(o.Invitation.Collect, "")}
	j.omitted = stageFlagNames
	var old installedWorker
	all, _ := instance.List(service.Worker) // serviceFlags.run explains an error
	if i, ok := j.find(ctx, all); ok {
		old = readWorker(ctx, i)
	}
	began := time.Now()
	j.isWorking = func() bool { return work.HasStartedSince(o.Config, began) }
	j.complete = func(p *instance.Plan) (string, []string, error) {
		if err := old.checkPortIsFree(o.HTTP); err != nil {
			return "", nil, err
		}
		return o.completePlan(c, p)
	}
	j.afterStop = func() []string { return old.keptDirs(nil) }
	j.afterChange = func() []string { return old.keptDirs(work.Dirs(o.Dir, o.Invitation)) }
	return j
}

// poolOf returns the identity of an invitation's pool. Two networks may have clusters with the same name.
func poolOf(inv setup.Invitation) []string {
	return slices.Concat(inv.Collect, []string{inv.NetworkID})
}

// identifyWorker selects an instance by its own copy of the invitation, because the operator's file may be gone.
func identifyWorker(i instance.Installed) (identity, args []string) {
	inv, err := invitationOf(i)
	if err != nil {
		return nil, nil
	}
	if inv.IsForStage() {
		return poolOf(inv), []string{"--from", inv.Collect[0]}
	}
	return poolOf(inv), []string{instance.StoredPath(i.Instance, storedInvitation)}
}

func invitationOf(i instance.Installed) (setup.Invitation, error) {
	text, err := safepath.ReadFile(instance.StoredPath(i.Instance, storedInvitation))
	if err != nil {
		return setup.Invitation{}, err
	}
	return setup.Parse(string(text))
}

// stopService carries out --stop. Without an invitation no service matches, and the error lists them all.
func (o *workFlags) stopService(ctx context.Context, c *cli.Call) (err error) {
	o.Invitation, err = readWorkInvitation(ctx, c, argsBeforeDash(c))
	if err != nil && !errors.Is(err, errNoInvitation) {
		return err
	}
	return o.asService.run(ctx, c, o.job(ctx, c))
}

// completePlan implements job.complete. Only the flags that concern the sandbox or the unit appear here. The others reach
// the service through flagsForService.
func (o *workFlags) completePlan(c *cli.Call, p *instance.Plan) (invitation string, command []string, err error) {
	p.Settings.IsStage = o.Invitation.IsForStage()
	dir := p.Home() // unlike /var/tmp, it is private and no cleaner visits it
	if o.Dir != "" && filepath.Clean(o.Dir) != dir {
		dir, err = p.OpenOrCreate(o.Dir)
		if err != nil {
			return "", nil, fmt.Errorf("--dir: %w", err)
		}
	}
	if err := c.Cmd.Flags().Set("dir", dir); err != nil {
		return "", nil, err
	}
	p.Settings.Grace = o.Each.Grace + o.FlushTimeout
	p.NoteGrace(o.Each.Grace)
	if o.IdleExit > 0 {
		p.Settings.MayEnd = true
		p.Notes = append(p.Notes, "after --idle-exit, the service stays stopped until the next boot, or until: sudo systemctl start "+p.Unit())
	}
	command, err = p.OpenCommand(o.Each.Command)
	if o.Proxy == proxy.FromEnv {
		p.InheritProxy()
	}
	return p.Store(storedInvitation, []byte(o.Invitation.Text()+"\n")), append([]string{"--"}, command...), err
}

// installedWorker is a service of work before its change or removal. The zero value stands for none.
type installedWorker struct {
	invitation setup.Invitation
	dir        string // the value of --dir
	port       string // of --http, if the service runs
}

func readWorker(ctx context.Context, i instance.Installed) installedWorker {
	flags := installedFlags(NewWork(""), i)
	w := installedWorker{dir: flags.Lookup("dir").Value.String()}
	w.invitation, _ = invitationOf(i) // identifyWorker has read it
	if i.IsActive(ctx) {
		_, w.port, _ = net.SplitHostPort(flags.Lookup("http").Value.String()) // most services have none
	}
	return w
}

// checkPortIsFree tests a new address for --http, unless this service has its port. The trial cannot distinguish this service
// from another program.
func (w installedWorker) checkPortIsFree(address string) error {
	if _, port, err := net.SplitHostPort(address); err == nil && port == w.port {
		return nil
	}
	return work.CheckProbes(address)
}

// keptDirs returns a note for each directory that the stopped worker has not removed, unless it is in use again.
func (w installedWorker) keptDirs(inUse []string) (notes []string) {
	needs := "invitation"
	if w.invitation.IsForStage() {
		needs = "--to"
	}
	for _, path := range work.Dirs(w.dir, w.invitation) {
		if !slices.Contains(inUse, path) {
			notes = append(notes, path+" remains, because it may have the only copy of a job or a result; "+
				"to finish its jobs, start the service with the same "+needs+" and --dir as before, or else delete it")
		}
	}
	return notes
}
