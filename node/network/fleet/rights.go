package fleet

import (
	"cmp"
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
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/network/release"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

func (a Admin) serveRights(w http.ResponseWriter, r *admin.Request, change httpapi.SiteChange) error {
	done, err := a.setRights(r.Context(), change)
	if err != nil {
		return err
	}
	for _, site := range done.Sites {
		if site.Changed && !done.DryRun {
			r.ChangeLog().Info("rights of site changed by request", "site", site.Name, "send", site.After.Send, "collect", site.After.Collect,
				"options", site.After.Options, "send_options", site.After.SendOptions, "renews", site.After.Renews)
		}
	}
	return admin.WriteLarge(w, r, done)
}

func (a Admin) setRights(ctx context.Context, req httpapi.SiteChange) (none httpapi.SitesChanged, err error) {
	change, err := parseRightsChange(req)
	if err != nil {
		return none, err
	}
	if err := a.Member.Confirm(ctx); err != nil {
		return none, err
	}
	records, err := a.Records.Tokens(ctx)
	if err != nil {
		return none, err
	}
	table, _ := a.Sites.cfg.Table()
	change.lost = a.Sites.lostRights()
	done, grants, err := change.plan(rightsHolders(a.Sites.List(), table, records.Tokens), table, time.Now())
	if err != nil || req.DryRun || len(grants) == 0 {
		return done, err
	}
	if err := a.putGrantChanges(ctx, grants); err != nil {
		return none, fmt.Errorf("%w; some sites may have been changed, and it is safe to repeat the change", err)
	}
	_ = a.Member.Confirm(ctx) // after an error, this member enforces the change as soon as it arrives
	if len(req.Collect) == 0 {
		return done, nil
	}
	return done, a.reserveForUnused(ctx, grants, table)
}

// reserveForUnused creates the queues for the new inboxes of the invitations that no machine has used.
func (a Admin) reserveForUnused(ctx context.Context, changes []grantChange, table fsm.Table) error {
	devices := a.Sites.LastDevices(table)
	for _, change := range changes {
		if g := change.next; g.Device.Node == "" && devices[g.Token] == "" {
			if _, err := a.Records.Reserve(ctx, g); err != nil {
				return message.Errorf("the rights have changed, but the site may miss files until it joins: %w; %s creates its queues", err, httpapi.ReplaceCommand(g.Site))
			}
		}
	}
	return nil
}

// rightsHolder is a site, or an invitation that no machine has used yet.
type rightsHolder struct {
	name    string
	aliases []string // the node ids and listed names of its machines
	// grants has one grant for each token that is not revoked. The grant of a token in use comes first.
	grants     []fsm.Grant
	inContact  bool
	isWindows  bool
	isOldest   bool                // a device runs release.Oldest
	fixed      config.FixedOptions // of its device, preferably a device that is in contact
	whyNoGrant string              // why there is no grant, with the remedy
}

// rightsHolders returns the holders of rights, sorted by name.
func rightsHolders(sites []httpapi.Site, table fsm.Table, records []httpapi.Token) []*rightsHolder {
	byName := map[string]*rightsHolder{}
	byID := map[string]httpapi.Token{}
	holder := func(name string) *rightsHolder {
		key := strings.ToLower(name)
		byName[key] = cmp.Or(byName[key], &rightsHolder{name: name})
		return byName[key]
	}
	for _, t := range records {
		byID[t.ID] = t
	}
	add := func(g fsm.Grant) *rightsHolder {
		h := holder(g.Site)
		if byID[g.Token].Revoked {
			h.whyNoGrant = fmt.Sprintf("it is revoked; run %s, and then repeat this change", httpapi.ReplaceCommand(h.name).Mention())
		} else if !slices.ContainsFunc(h.grants, g.Equal) {
			h.grants = append(h.grants, g)
		}
		return h
	}
	for _, s := range sites {
		g, found := table.Grant(s.Token)
		if record, recorded := byID[s.Token]; !found && recorded && s.Verified {
			g = impliedGrant(s.Name, record)
			found = true
		}
		var h *rightsHolder
		if found {
			h = add(g)
			if !byID[g.Token].Revoked {
				h.isWindows = h.isWindows || s.Windows
				h.isOldest = h.isOldest || s.Version == release.Oldest
				if !h.inContact {
					h.fixed = s.FixedOptions
				}
				h.inContact = h.inContact || !s.Silent
			}
		} else {
			h = holder(s.Name)
			h.whyNoGrant = fmt.Sprintf("it has no token in its own name; give it one with %s, and %s at the site",
				message.Run("invite").Mention(), message.Run("join").With("--renew").Mention())
		}
		h.aliases = append(h.aliases, s.Name, s.NodeID)
	}
	for _, g := range table.Grants {
		if !byID[g.Token].Revoked {
			add(g)
		}
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b *rightsHolder) int { return httpapi.CompareNames(a.name, b.name) })
}

// impliedGrant returns the rights of a site whose token is older than grants. The record does not say whether an
// operator chose the expiry, but any lifetime other than the default shows it.
func impliedGrant(site string, t httpapi.Token) fsm.Grant {
	return fsm.Grant{
		Token:     t.ID,
		Site:      site,
		Scopes:    t.Scopes,
		ExpiresMS: t.Expires.UnixMilli(),
		HardLimit: t.Expires.Sub(t.Made) != defaultLifetime,
	}
}

// plan returns the effect of the change, and the changed grants.
func (c rightsChange) plan(
	holders []*rightsHolder, table fsm.Table, now time.Time,
) (done httpapi.SitesChanged, grants []grantChange, err error) {
	if err := config.CheckWorkerModes(c.Options, table); err != nil {
		return done, nil, message.Errorf("%w: %w", httpapi.ErrConflict, err)
	}
	selected, err := selectHolders(holders, c.Sites)
	if err != nil {
		return done, nil, err
	}
	collectors := map[string][]fsm.Collector{} // by token id
	for _, name := range table.Names() {
		for _, one := range table.Clusters[name].Collectors {
			collectors[one.Token] = append(collectors[one.Token], one)
		}
	}
	done.DryRun = c.DryRun
	for _, h := range holders {
		byName, matches := selected[h]
		if !matches {
			continue
		}
		site, changed := c.planSite(h, byName, now)
		for _, g := range changed {
			for _, one := range collectors[g.next.Token] {
				if !g.next.Allows(keyring.ScopeCollect + string(one.Cluster)) {
					site.RemovedCollectors = append(site.RemovedCollectors, string(one.ID))
				}
			}
		}
		done.Sites = append(done.Sites, site)
		grants = append(grants, changed...)
	}
	return done, grants, nil
}

// selectHolders returns the holders that match a pattern. The value is true for a holder that was given by its
// name or node id.
func selectHolders(holders []*rightsHolder, patterns []string) (map[*rightsHolder]bool, error) {
	selected := map[*rightsHolder]bool{}
	selectors := make([]selector, len(holders))
	for i, h := range holders {
		selectors[i] = selector{name: h.name, aliases: h.aliases}
	}
	for _, pattern := range patterns {
		found, byName, err := matchSites(selectors, pattern)
		if err != nil {
			return nil, err
		}
		for _, i := range found {
			selected[holders[i]] = selected[holders[i]] || byName // another element may have named it
		}
	}
	return selected, nil
}

func keepsFiles(g fsm.Grant) bool {
	return slices.ContainsFunc(g.SendOptions.Clusters(), func(cluster string) bool { return g.SendOptions[cluster][config.OptionKeep] != "" })
}

// planSite applies the change to all tokens of a site, or to none.
func (c rightsChange) planSite(h *rightsHolder, byName bool, now time.Time) (site httpapi.SiteChanged, changed []grantChange) {
	site = httpapi.SiteChanged{Name: h.name, Silent: !h.inContact}
	live := slices.DeleteFunc(slices.Clone(h.grants), func(g fsm.Grant) bool { return !g.Renews() && g.ExpiresMS < now.UnixMilli() })
	if len(live) == 0 {
		site.Skipped = cmp.Or(h.whyNoGrant, fmt.Sprintf("its token has expired; run %s, and then repeat this change", httpapi.ReplaceCommand(h.name).Mention()))
		return site, nil
	}
	skipped := func(cause error) httpapi.SiteChanged {
		return httpapi.SiteChanged{
			Name:    site.Name,
			Silent:  site.Silent,
			Skipped: cause.Error(),
			Before:  httpapi.RightsOf(live[0]),
			After:   httpapi.RightsOf(live[0]),
		}
	}
	for i, g := range live {
		step, err := c.planGrant(g, byName, now)
		if err != nil {
			return skipped(err), nil
		}
		if h.isWindows {
			if err := checkForWindows(httpapi.RightsOf(step.before), httpapi.RightsOf(step.after)); err != nil {
				return skipped(err), nil
			}
		}
		if h.isOldest && keepsFiles(step.after) { // the site would close the outbox
			return skipped(fmt.Errorf("version %s lacks the option keep; upgrade bucket-relay at the site", release.Oldest)), nil
		}
		if step.isChange {
			changed = append(changed, step.grantChange)
		}
		if i == 0 {
			site.Before = httpapi.RightsOf(step.before)
			site.After = httpapi.RightsOf(step.after)
			site.Overridden = h.fixed.Overriding(c.optionChange(), step.after)
		}
	}
	site.Changed = len(changed) > 0
	return site, changed
}

func (c rightsChange) optionChange() config.OptionChange {
	return config.OptionChange{Send: c.SendOptions, On: c.Options, Off: c.StopOptions, Subdirectories: c.Subdirectories}
}

// checkForWindows rejects a new option that Windows lacks, because the site would close the directory.
func checkForWindows(before, after httpapi.SiteRights) error {
	for _, cluster := range after.Send {
		if after.SendOptions[cluster]["ordered"] == "true" && before.SendOptions[cluster]["ordered"] != "true" {
			return config.FeatureOrdered.Refusal()
		}
	}
	for _, cluster := range after.Collect {
		if option := config.RetainOption(after.Options[cluster]); option != "" && !slices.Contains(before.Options[cluster], option) {
			return config.RetainFeature(option).Refusal()
		}
	}
	return nil
}

// rights returns the rights of the entry's site, or nil if the network has no record of them.
func (e entry) rights(around Surroundings) *httpapi.SiteRights {
	g, found := around.Table.Grant(e.Token)
	if !found {
		i, recorded := slices.BinarySearchFunc(around.Tokens, e.Token, func(t fsm.Token, id string) int { return cmp.Compare(t.ID, id) })
		if !recorded || e.TokenName == "" {
			return nil
		}
		g = fsm.Grant{Scopes: around.Tokens[i].Scopes, ExpiresMS: around.Tokens[i].ExpiresMS, Revision: e.TokenRevision}
	}
	r := httpapi.RightsOf(g)
	hasOtherRights := found && e.TokenRights != nil && len(access.DifferingParts(g, e.TokenRights.Grant)) > 0
	switch isCurrent := g.Revision == e.TokenRevision && !hasOtherRights; {
	case len(around.lost[e.Token].parts) > 0:
		r.State = httpapi.RightsDiffers
	case e.Report == nil && e.TokenExpires.IsZero(): // only the table lists the site, so its token is unknown
		r.State = httpapi.RightsPending
	case isCurrent:
		r.State = httpapi.RightsCurrent
	default:
		r.State = httpapi.RightsPending
	}
	return &r
}
