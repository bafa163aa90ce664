package launch

import (
	"context"
	"os"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
)

// PlanService chooses the user of a node with the service's configuration, and whether the unit runs it.
func PlanService(ctx context.Context, p *setup.Plan, isUserChosen, starts bool) (useService bool) {
	hasUnit := service.Local().IsInstalled(ctx)
	p.IsUserChosen = isUserChosen
	if !isUserChosen {
		p.Owner = p.DefaultOwner(hasUnit)
	}
	_, err := os.Stat(service.UnitDir)
	suitsUnit := err == nil && p.Owner.Name == service.User // even if systemd is not running
	usesUnit := hasUnit && (starts || !isUserChosen || hasDropIn())
	if suitsUnit || usesUnit {
		p.DropIn = service.DropInFile
	}
	return starts && hasUnit
}

func hasDropIn() bool {
	_, err := os.Stat(service.DropInFile)
	return err == nil
}
