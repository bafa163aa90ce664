package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/internal/apierror"
	"github.com/bucket-relay/bucket-relay/node/network/consensus"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// networkIDForm is the only form of a network id that gossip accepts.
var networkIDForm = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

func (a Admin) serveAdopt(w http.ResponseWriter, r *admin.Request, req httpapi.SiteAdoption) error {
	adopt := a.adopt
	if a.Waiting != nil {
		adopt = a.adoptWaiting
	} else if req.FormOnly {
		return httpapi.Problemf(httpapi.ErrConflict, "this member already has a network")
	}
	out, err := adopt(r, req)
	if err != nil {
		return err
	}
	return admin.WriteJSON(w, out)
}

// adopt records the tokens of the orphans and the lost rights, and then takes the id of the orphans' network. In
// that order, a site that the request revokes never gets a table that it accepts.
func (a Admin) adopt(r *admin.Request, req httpapi.SiteAdoption) (out httpapi.AdoptedSites, err error) {
	if err := a.Member.Confirm(r.Context()); err != nil {
		return out, err
	}
	own := a.Sites.cfg.NetworkID()
	orphans := a.Orphans.list(req.Network != "" && req.Network != own)
	out, err = planAdoption(req, orphans, own)
	if err != nil {
		return out, err
	}
	if out.Replaces != "" {
		if err := a.Orphans.checkNewID(out, req.Force); err != nil {
			return out, err
		}
	}
	view := a.Sites.cfg.Raft.FSM().View()
	earlier := earlierTokenPlanner{view: view, sites: out.Sites, isInUse: a.Orphans.usedTokens()}
	for i, v := range orphans {
		out.Sites[i].Supersedes, out.Sites[i].Rivals = earlier.plan(v.Grant.Site, v.Token)
	}
	lost := sortedByName(a.Sites.lostRights())
	for _, l := range lost {
		out.Rights = append(out.Rights, l.describe())
	}
	if req.DryRun {
		return out, nil
	}
	for i, v := range orphans {
		if err := a.recordOrphan(r.Context(), v, out.Sites[i]); err != nil {
			return out, fmt.Errorf("record the token of %s: %w", v.name(), err)
		}
		r.ChangeLog().Info("site adopted by request",
			"site", v.name(), "token", v.Token.ID, "scopes", v.Token.Scopes, "revoked", out.Sites[i].Revoked,
			"supersedes", out.Sites[i].Supersedes)
	}
	if err := a.adoptRights(r.Context(), lost); err != nil {
		return out, err
	}
	for _, site := range out.Rights {
		r.ChangeLog().Info("rights of site adopted by request", "site", site.Name, "send", site.After.Send, "collect", site.After.Collect,
			"options", site.After.Options, "send_options", site.After.SendOptions, "renews", site.After.Renews)
	}
	if out.Replaces != "" {
		err := a.Sites.cfg.Raft.Adopt(r.Context(), out.Network, a.Sites.cfg.Identity.SetNetworkGeneration)
		if errors.Is(err, consensus.ErrNotAlone) {
			return out, errNotAlone
		}
		if err != nil {
			return out, apierror.From(err)
		}
		r.ChangeLog().Info("network id changed by request", "network_id", out.Network, "previous", out.Replaces)
	}
	_ = a.Member.Confirm(r.Context()) // the changes are committed, and reach this member in any case
	return out, nil
}

// planAdoption describes the effect of a request on a member of the network own. Its sites are in the order of orphans.
func planAdoption(req httpapi.SiteAdoption, orphans []visitor, own string) (out httpapi.AdoptedSites, err error) {
	out = httpapi.AdoptedSites{Network: req.Network, Sites: []httpapi.AdoptedSite{}, DryRun: req.DryRun}
	if out.Network == "" {
		out.Network, err = statedNetwork(orphans, own)
		if err != nil {
			return out, err
		}
	}
	if out.Network != own {
		out.Replaces = own
		if !networkIDForm.MatchString(out.Network) {
			return out, httpapi.Problemf(httpapi.ErrInvalid, "network %.100q: want the id that %s shows on a site", out.Network, message.Run("status").Mention())
		}
		if err := checkStated(orphans, out.Network, own); err != nil && !req.Force {
			return out, err
		}
	}
	out.Sites, err = planSites(req, orphans)
	return out, err
}

// planSites describes what a request does with each orphan.
func planSites(req httpapi.SiteAdoption, orphans []visitor) ([]httpapi.AdoptedSite, error) {
	sites := []httpapi.AdoptedSite{}
	for _, name := range req.Revoke {
		if !slices.ContainsFunc(orphans, func(v visitor) bool { return v.isCalled(name) }) {
			return nil, httpapi.Problemf(httpapi.ErrNotFound, "no site %.100q waits for an adoption; a site without a record can be revoked only after it has contacted this member", name)
		}
	}
	for _, v := range orphans {
		revoked := slices.ContainsFunc(req.Revoke, v.isCalled)
		sites = append(sites, httpapi.AdoptedSite{
			Name:    v.name(),
			Token:   v.Token.ID,
			Scopes:  v.Token.Scopes,
			Address: v.Address,
			Revoked: revoked,
		})
	}
	return sites, nil
}

// statedNetwork returns the id of the network that the orphans belong to.
func statedNetwork(orphans []visitor, own string) (string, error) {
	remedy := message.Format("give --snapshot FILE, or --network with the id that %s shows on any site", message.Run("status").Mention())
	var foreign visitor
	for _, v := range orphans {
		if !v.isForeign(own) {
			continue
		}
		if foreign.Network != "" && v.Network != foreign.Network {
			return "", httpapi.Problemf(httpapi.ErrConflict, "%s and %s belong to different networks (%s and %s); %s", foreign.name(), v.name(), foreign.Network, v.Network, remedy)
		}
		foreign = v
	}
	if i := slices.IndexFunc(orphans, func(v visitor) bool { return v.Network == "" }); i >= 0 && foreign.Network == "" {
		return "", httpapi.Problemf(httpapi.ErrConflict, "%s has not stated its network; %s", orphans[i].name(), remedy)
	}
	return cmp.Or(foreign.Network, own), nil
}

// checkStated returns ErrConflict if the orphans state only other networks than the chosen one, as with a wrong snapshot.
func checkStated(orphans []visitor, chosen, own string) error {
	i := slices.IndexFunc(orphans, func(v visitor) bool { return v.isForeign(own) })
	if i < 0 || slices.ContainsFunc(orphans, func(v visitor) bool { return v.Network == chosen }) {
		return nil
	}
	return httpapi.Problemf(httpapi.ErrConflict, "no waiting site belongs to network %s, and %s belongs to network %s; check --snapshot or --network, or add --force to continue without these sites",
		chosen, orphans[i].name(), orphans[i].Network)
}

var errNotAlone = httpapi.Problemf(httpapi.ErrConflict, "only a network with one member can take another id; remove the other members, and let them join again afterwards")

// checkNewID returns ErrConflict if a new network id would split a network or lock sites out.
func (o *Orphans) checkNewID(plan httpapi.AdoptedSites, force bool) error {
	isOther := func(one membership.Member) bool { return one.NodeID != o.cfg.Identity.Get().NodeID && one.Reachable() }
	if len(o.cfg.Raft.Servers()) > 1 || slices.ContainsFunc(o.cfg.Gossip.Members(), isOther) {
		return errNotAlone
	}
	for _, r := range o.cfg.Gossip.Refusals() {
		if r.Foreign {
			return httpapi.Problemf(httpapi.ErrConflict, "member %s of another network is running, and two networks must never have one id; "+
				"set network.join to %s, stop this node, move its data_dir away and start it again", cmp.Or(r.Name, r.Address), r.Address)
		}
	}
	if current := o.ownSites(plan.Replaces); len(current) > 0 && !force {
		return httpapi.Problemf(httpapi.ErrConflict, "these sites use this member's current network, and would reject the member afterwards: %s; add --force to continue without them",
			listVisitors(current))
	}
	return nil
}

// ownSites returns the sites that use the network own. A site that has not polled lately counts if it is in the list
// of sites and its token has a record.
func (o *Orphans) ownSites(own string) []visitor {
	now := time.Now()
	view := o.cfg.Raft.FSM().View()
	found := o.visitors.recent(now, func(v visitor) bool { return v.Network == own })
	for _, s := range o.sites.List() {
		if !s.Revoked && view.HasToken(s.Token) && now.Sub(o.visitors.get(s.Token).at) >= visitLifetime {
			found = append(found, visitor{Visit: Visit{Grant: fsm.Grant{Site: s.Name}}})
		}
	}
	return found
}

// recordOrphan stores the records that an orphan's token lacks, and revokes the tokens that its plan names.
func (a Admin) recordOrphan(ctx context.Context, v visitor, plan httpapi.AdoptedSite) error {
	for _, id := range plan.Supersedes { // first, because a repeated request skips a recorded token
		if err := a.Records.RevokeListed(ctx, id); err != nil {
			return err
		}
	}
	getsGrant := v.Grant.Site != ""
	if !a.Sites.cfg.Raft.FSM().View().HasToken(v.Token.ID) {
		record := httpapi.Token{
			ID:      v.Token.ID,
			Scopes:  v.Token.Scopes,
			Made:    time.UnixMilli(v.Token.MadeMS),
			Expires: time.UnixMilli(v.Token.ExpiresMS),
			By:      adoptedBy,
		}
		if getsGrant && v.Grant.Revision > 0 && len(record.Scopes) < access.MaxScopes {
			// The site's rights have changed. A new grant withdraws the scopes that only the record has.
			record.Scopes = append(slices.Clone(record.Scopes), httpapi.ScopeUnknown)
		}
		if err := a.Records.PutToken(ctx, record); err != nil {
			return err
		}
	}
	if _, granted := a.Sites.cfg.Raft.FSM().View().Table.Grant(v.Token.ID); !granted && getsGrant {
		v.Grant.Revision = min(v.Grant.Revision, 1) // the highest of a new grant; a site treats 0 as its invitation's rights
		if err := a.Records.PutGrants(ctx, []fsm.Grant{v.Grant}); err != nil {
			return err
		}
	}
	if !plan.Revoked {
		return nil
	}
	return a.Records.RevokeToken(ctx, v.Token.ID)
}

// A site's device may have been replaced after the snapshot from which the network continues. The network
// then has no record of the new device's token. It still accepts the former device's token, and lists that device as
// the owner of the site's collectors.
//
// An adoption therefore revokes the site's earlier tokens. It keeps a token that is still in use, because a second
// machine may have been invited under the same name. The list of sites then leaves the decision to the operator.

// adoptedBy is the creator in the record of an adopted token.
const adoptedBy = "sites adopt"

// findToken looks up a token in records that are sorted by id.
func findToken(tokens []fsm.Token, id string) (fsm.Token, bool) {
	i, found := slices.BinarySearchFunc(tokens, id, func(t fsm.Token, id string) int { return cmp.Compare(t.ID, id) })
	if !found {
		return fsm.Token{}, false
	}
	return tokens[i], true
}

// earlierTokens returns the ids of a site's other unrevoked tokens that are not newer than current.
// A revoked token is not renewed, so a former device never has the newer token.
func earlierTokens(table fsm.Table, tokens []fsm.Token, site string, current fsm.Token) (ids []string) {
	for _, g := range table.Grants {
		if g.Token == current.ID || !strings.EqualFold(g.Site, site) {
			continue
		}
		if t, found := findToken(tokens, g.Token); found && !t.Revoked && t.MadeMS <= current.MadeMS {
			ids = append(ids, t.ID)
		}
	}
	return ids
}

// earlierTokenPlanner decides what an adoption does with the earlier tokens of its sites.
type earlierTokenPlanner struct {
	view    fsm.View
	sites   []httpapi.AdoptedSite   // all sites of the adoption
	isInUse func(token string) bool // a device with the token has recently contacted a member
}

// plan returns the ids of the earlier tokens to revoke and to keep when a site is adopted with the token current.
func (p earlierTokenPlanner) plan(site string, current fsm.Token) (revoke, keep []string) {
	if p.view.HasToken(current.ID) {
		return nil, nil // the snapshot already knows this device
	}
	if p.isRevokedByOperator(current.ID) {
		return nil, nil // a rejected device replaces no other
	}
	for _, id := range earlierTokens(p.view.Table, p.view.Tokens, site, current) {
		if p.isRevokedByOperator(id) {
			continue
		}
		if p.isInUse(id) {
			keep = append(keep, id)
		} else {
			revoke = append(revoke, id)
		}
	}
	return revoke, keep
}

// isRevokedByOperator reports whether the request for the adoption asks to revoke a token.
func (p earlierTokenPlanner) isRevokedByOperator(token string) bool {
	return slices.ContainsFunc(p.sites, func(s httpapi.AdoptedSite) bool { return s.Token == token && s.Revoked })
}

// formerDevice explains a device's problem if the cause is that the token of the site's former device is valid again.
// Otherwise it returns a healthy condition. The result takes precedence over the problem, whose remedy is a new
// invitation, which would lock the device out.
func (e entry) formerDevice(around Surroundings, problem spool.Condition) spool.Condition {
	if problem.Status != spool.StatusStuck || e.TokenName == "" {
		return spool.Condition{}
	}
	current, isRecorded := findToken(around.Tokens, e.Token)
	if isRecorded && current.By != adoptedBy {
		return spool.Condition{} // the network has not lost this device's invitation
	}
	if !isRecorded {
		current.MadeMS = math.MaxInt64 // its age is unknown, so every recorded token counts as earlier
	}
	earlier := earlierTokens(around.Table, around.Tokens, e.TokenName, current)
	if len(earlier) == 0 {
		return spool.Condition{}
	}
	if !isRecorded {
		return spool.Stuck(spool.CodeToken,
			"the network has no record of its token, and knows another device under its name",
			message.Format("run %s", message.RunOnMember("sites adopt")))
	}
	return spool.Stuck(spool.CodeToken, "an earlier device of the site still has a valid token",
		message.Format("if that device was replaced, run %s", message.RunOnMember("token revoke").With(earlier[0])))
}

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
