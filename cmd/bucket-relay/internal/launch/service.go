package launch

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/setup"
)

// PlanService chooses the user of a node with the service's configuration, and whether the unit runs it.
func PlanService(ctx context.Context, p *setup.Plan, isUserChosen, starts bool) (useSystemd bool) {
	hasUnit := hasServiceUnit(ctx)
	if p.IsUserChosen = isUserChosen; !isUserChosen {
		owner := p.TreeOwner()
		if hasUnit {
			owner = cmp.Or(owner, p.OutboxOwner()).ForService()
		}
		p.Owner = cmp.Or(p.PreviousOwner(), owner, p.Owner)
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

// hasServiceUnit reports whether systemd runs this machine and knows the unit.
func hasServiceUnit(ctx context.Context) bool {
	if _, err := os.Stat("/run/systemd/system"); err != nil { // see sd_booted(3)
		return false
	}
	return exec.CommandContext(ctx, "systemctl", "cat", "bucket-relay.service").Run() == nil
}

// startService enables and starts the unit. The function that it returns fails once the node has exited.
func startService(ctx context.Context, changed bool) (stopped func() error, err error) {
	verb := "start"
	if changed {
		verb = "restart" // the service may be running with the previous configuration
	}
	for _, args := range [][]string{{"daemon-reload"}, {"enable", "--no-reload", "bucket-relay"}, {verb, "bucket-relay"}} {
		if out, err := exec.CommandContext(ctx, "systemctl", args...).CombinedOutput(); err != nil {
			return nil, fmt.Errorf("systemctl %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
		}
	}
	return func() error { return serviceStopped(ctx) }, nil
}

// serviceStopped returns an error with the end of the log if the service has exited.
func serviceStopped(ctx context.Context) error {
	if exec.CommandContext(ctx, "systemctl", "is-active", "--quiet", "bucket-relay").Run() == nil || ctx.Err() != nil {
		return nil
	}
	log, _ := exec.CommandContext(ctx, "journalctl", "--unit=bucket-relay", "--lines=10", "--output=cat", "--no-pager").Output() // the remedy names the command
	return fmt.Errorf("the service has stopped; see 'sudo journalctl -u bucket-relay':\n%s", strings.TrimSpace(string(log)))
}
