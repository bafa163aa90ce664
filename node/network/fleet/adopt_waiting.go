package fleet

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Waiting is a member that has no network, and forms one only for an adoption.
type Waiting struct {
	// HadOtherNodes is set if the member's directories show that its former network had other nodes.
	HadOtherNodes bool
	// HoldOutboxes durably keeps the outboxes from routing files. It returns the names of the outboxes that it has paused.
	// isForSnapshot is set if the caller restores a snapshot next, and then resumes the outboxes.
	HoldOutboxes func(isForSnapshot bool) ([]string, error)
	// Form forms a network with only this member, and returns when that network accepts changes.
	Form func(context.Context) error
}

// checkCall records a poll at a member that has no network. A site that has one gets ErrNoLeader, so that it retries
// soon. If it rejected the empty table itself, it would back off for much longer.
func (o *Orphans) checkCall(visit Visit) error {
	o.visitors.update(visit.Token.ID, func(v *visitor) { *v = visitor{Visit: visit, at: time.Now()} })
	if visit.Network == "" {
		return nil
	}
	return httpapi.Problemf(httpapi.ErrNoLeader, "member %s has no network yet; %s on that member shows the next step", o.cfg.Name, message.Run("status").Mention())
}

// callers returns the sites that contact a member without a network.
func (o *Orphans) callers() []visitor {
	return o.visitors.recent(time.Now(), func(visitor) bool { return true })
}

// CallerNames lists the sites that contact a member without a network, for a message. It returns "" if there are none.
func (o *Orphans) CallerNames() string { return listVisitors(o.callers()) }

// adoptWaiting forms a network on a waiting member, and then adopts the sites.
//
// The new table has only this member's inboxes, and a file for a cluster of mode all would miss the others. The
// outboxes are therefore held first, unless nothing suggests that another node will return.
func (a Admin) adoptWaiting(r *admin.Request, req httpapi.SiteAdoption) (httpapi.AdoptedSites, error) {
	callers := a.Orphans.callers()
	plan, err := planWaiting(req, callers)
	if err = cmp.Or(a.Orphans.checkUnaccompanied(), err); err != nil || req.DryRun {
		return plan, err
	}
	if a.Waiting.HadOtherNodes || len(callers) > 0 || plan.Network != "" {
		plan.Paused, err = a.Waiting.HoldOutboxes(req.FormOnly)
		if err != nil {
			return plan, fmt.Errorf("pause the outboxes: %w", err)
		}
	}
	if err := a.Waiting.Form(r.Context()); err != nil {
		return plan, fmt.Errorf("form a network: %w", err)
	}
	r.ChangeLog().Info("network formed by request", "paused", plan.Paused)
	if req.FormOnly {
		return httpapi.AdoptedSites{Network: a.Sites.cfg.NetworkID(), Sites: []httpapi.AdoptedSite{}, Forms: true, Paused: plan.Paused}, nil
	}
	req.Network = cmp.Or(plan.Network, a.Sites.cfg.NetworkID())
	out, err := a.adopt(r, req)
	out.Forms = true
	out.Paused = plan.Paused
	return out, err
}

// planWaiting is like planAdoption for a member without a network. The plan has no Network if the member would get a new id.
func planWaiting(req httpapi.SiteAdoption, callers []visitor) (plan httpapi.AdoptedSites, err error) {
	if req.Network != "" || slices.ContainsFunc(callers, func(v visitor) bool { return v.Network != "" }) {
		plan, err = planAdoption(req, callers, "")
	} else {
		plan = httpapi.AdoptedSites{DryRun: req.DryRun}
		plan.Sites, err = planSites(req, slices.DeleteFunc(slices.Clone(callers), func(v visitor) bool { return v.Grant.Site == "" }))
	}
	plan.Forms = true
	return plan, err
}

// checkUnaccompanied returns ErrConflict if a waiting member sees another member.
func (o *Orphans) checkUnaccompanied() error {
	var others []string
	for _, one := range o.cfg.Gossip.Members() {
		if one.NodeID == o.cfg.Identity.Get().NodeID || !one.Reachable() {
			continue
		}
		if one.HasState || one.NetworkID != "" {
			return httpapi.Problemf(httpapi.ErrConflict, "member %s still has the network, so this node joins it and needs no adoption", one.Name)
		}
		others = append(others, one.Name)
	}
	if len(others) > 0 {
		return httpapi.Problemf(httpapi.ErrConflict, "only one member may form the network; stop %s, repeat the command, and start them again", strings.Join(others, ", "))
	}
	return nil
}
