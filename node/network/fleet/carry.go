package fleet

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/access"
)

func parseCarry(r *admin.Request) (httpapi.KeyCarry, error) {
	const clockSkew = time.Minute
	req, err := admin.Body[httpapi.KeyCarry](r)
	if err != nil {
		return req, err
	}
	if req.Before.IsZero() || time.Until(req.Before) > clockSkew {
		return req, httpapi.Problemf(httpapi.ErrInvalid, "before: want a past time at which the old network key was still secret; this member's clock shows %s",
			time.Now().UTC().Format(time.RFC3339))
	}
	return req, nil
}

func (a Admin) serveCarry(w http.ResponseWriter, r *admin.Request, req httpapi.KeyCarry) error {
	done, err := a.carry(r.Context(), req)
	if err != nil {
		return err
	}
	if !done.DryRun {
		for _, d := range done.Approved {
			r.ChangeLog().Info("device approved for the new network key by request", "site", d.Name, "node", d.NodeID, "network_key", done.Key, "before", req.Before)
		}
	}
	return admin.WriteLarge(w, r, done)
}

func (a Admin) carry(ctx context.Context, req httpapi.KeyCarry) (none httpapi.KeyCarried, err error) {
	ring, err := a.Tokens.Ring()
	if err != nil {
		return none, err
	}
	if err := a.Records.CheckCarry(ctx, ring); err != nil {
		return none, err
	}
	if err := a.Member.Confirm(ctx); err != nil {
		return none, err
	}
	records, err := a.Records.Tokens(ctx)
	if err != nil {
		return none, err
	}
	plan, err := a.Sites.keyUsage(ring, records.Tokens).planCarry(req)
	if err != nil || req.DryRun {
		return plan.result, err
	}
	if err := a.storeCarry(ctx, plan); err != nil {
		return none, fmt.Errorf("%w; some sites may have been approved, and it is safe to repeat the command", err)
	}
	_ = a.Member.Confirm(ctx) // the approvals are committed, and reach this member in any case
	return plan.result, nil
}

// storeCarry commits a plan. The grants come first, because the state ignores an approval for a token without a grant.
func (a Admin) storeCarry(ctx context.Context, plan carryPlan) error {
	if err := a.Records.PutGrants(ctx, plan.newGrants); err != nil {
		return err
	}
	return a.Records.PutApprovals(ctx, plan.approvals)
}

// carryPlan is the effect of a request to carry sites over. Its lists are sorted by token id.
type carryPlan struct {
	result    httpapi.KeyCarried
	newGrants []fsm.Grant          // for approved devices whose tokens are older than grants
	approvals []fsm.GrantApprovals // only the changed ones
}

// planCarry approves the selected devices that were recorded in time, and withdraws the unused approvals of the other
// selected devices.
func (u keyUsage) planCarry(req httpapi.KeyCarry) (plan carryPlan, err error) {
	selected, err := u.selectDevices(req.Sites)
	if err != nil {
		return plan, err
	}
	isInTime := func(d keyedDevice) bool { return !d.Recorded.IsZero() && d.Recorded.Before(req.Before) }
	claimants := map[string]int{} // by the site's name in lower case
	for _, d := range u.devices {
		if isInTime(d) {
			claimants[strings.ToLower(d.grant.Site)]++
		}
	}
	plan.result = httpapi.KeyCarried{Key: u.ring.Newest().String(), DryRun: req.DryRun}
	approved := map[string]bool{} // by node id
	for i, d := range u.devices {
		approved[d.NodeID] = access.IsApproved(u.ring, d.grant, d.NodeID)
		switch {
		case !selected[i] || d.State == httpapi.CarryCurrent || d.State == httpapi.CarryUnsaved:
			continue
		case d.grant.Token == "" || d.State == httpapi.CarryLockedOut:
		case !isInTime(d):
			d.State = httpapi.CarryRecent
		case claimants[strings.ToLower(d.grant.Site)] > 1 && !approved[d.NodeID] && !slices.Contains(req.Sites, d.NodeID):
			d.State = httpapi.CarryAmbiguous
		case d.State == httpapi.CarryUnapproved:
			d.State = httpapi.CarryApproved
		}
		approved[d.NodeID] = d.State == httpapi.CarryApproved
		if approved[d.NodeID] {
			plan.result.Approved = append(plan.result.Approved, d.DependentSite)
		} else {
			plan.result.Rejected = append(plan.result.Rejected, d.DependentSite)
		}
	}
	plan.newGrants, plan.approvals = u.changesFor(approved)
	return plan, nil
}

// changesFor returns the changes after which the grants of the listed devices approve exactly the given node ids.
func (u keyUsage) changesFor(approved map[string]bool) (newGrants []fsm.Grant, changes []fsm.GrantApprovals) {
	grants := map[string]fsm.Grant{}
	wanted := map[string][]fsm.Approval{}
	for _, d := range u.devices {
		g := d.grant
		if approved[d.NodeID] || len(wanted[g.Token]) == 0 { // an implied grant gets the name of an approved device
			grants[g.Token] = g
		}
		if approved[d.NodeID] {
			wanted[g.Token] = append(wanted[g.Token], fsm.Approval{
				Node:      d.NodeID,
				Key:       u.ring.Newest().String(),
				Signature: u.ring.Approve(d.NodeID, g.Site, g.Token),
			})
		}
	}
	for _, token := range slices.Sorted(maps.Keys(grants)) {
		if slices.Equal(grants[token].Approvals, wanted[token]) {
			continue
		}
		if _, granted := u.table.Grant(token); !granted {
			newGrants = append(newGrants, grants[token])
		}
		changes = append(changes, fsm.GrantApprovals{Token: token, Approvals: wanted[token]})
	}
	return newGrants, changes
}

// selectDevices reports for each device whether a pattern matches it. No pattern selects all devices.
func (u keyUsage) selectDevices(patterns []string) ([]bool, error) {
	selected := make([]bool, len(u.devices))
	selectors := make([]selector, len(u.devices))
	for i, d := range u.devices {
		selected[i] = len(patterns) == 0
		selectors[i] = selector{name: d.Name, aliases: []string{d.NodeID}}
	}
	for _, pattern := range patterns {
		found, _, err := matchSites(selectors, pattern)
		if err != nil {
			return nil, fmt.Errorf("%w; a site whose token is revoked or has expired is never carried over", err)
		}
		for _, i := range found {
			selected[i] = true
		}
	}
	return selected, nil
}
