package httpapi

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// SiteRights says what the network lets a site do. The cluster * stands for all clusters.
type SiteRights struct {
	Send    []string `json:"send,omitempty"`    // clusters, sorted
	Collect []string `json:"collect,omitempty"` // clusters, sorted
	// SendOptions maps clusters to the settings of their outboxes: ordered, rate or send_window.
	SendOptions map[string]map[string]string `json:"send_options,omitempty"`
	// Options maps clusters to the options of their inboxes: by-sender, processed, replace, results or worker.
	Options        map[string][]string `json:"options,omitempty"`
	Subdirectories bool                `json:"subdirectories,omitempty"` // its outboxes and inboxes include subdirectories
	Renews         bool                `json:"renews,omitempty"`         // the site gets a new token before its token expires
	// Lifetime is the lifetime of each token of a site that renews.
	Lifetime string `json:"lifetime,omitempty" example:"8760h0m0s"`
	// Expires is the hard limit of a site that does not renew.
	Expires time.Time `json:"expires,omitzero"`
	// State is current if the site's token has these rights, pending if the site has yet to fetch that token,
	// differs if its token has changes that the network has lost, and upgrade if the site is too old to fetch
	// tokens or to apply its SendOptions. Only the list of sites has it.
	State string `json:"state,omitempty"`
}

// The values of SiteRights.State.
const (
	RightsCurrent = "current"
	RightsPending = "pending"
	RightsDiffers = "differs"
	RightsUpgrade = "upgrade"
)

// The values of SiteReport.Managed and Site.Managed. A site that is too old to fetch tokens reports none.
const (
	ManagedAll   = "all"   // the site fetches tokens, and opens outboxes and inboxes for its rights
	ManagedToken = "token" // the site fetches tokens, but has no base directory
	ManagedOff   = "off"   // the site fetches tokens, but has opted out of outboxes and inboxes
)

// TokenRights is what a site's token states. A member has verified its signature.
type TokenRights struct {
	Grant fsm.Grant `json:"grant"` // the grant for which the token was issued
	Made  time.Time `json:"made"`
}

// RightsOf converts a grant to its wire format.
func RightsOf(g fsm.Grant) SiteRights {
	r := SiteRights{Options: g.ActiveOptions(), SendOptions: g.ActiveSendOptions(), Subdirectories: g.Subdirectories, Renews: g.Renews()}
	for _, scope := range slices.Compact(slices.Sorted(slices.Values(g.Scopes))) {
		switch kind, cluster, _ := strings.Cut(scope, ":"); kind {
		case "send":
			r.Send = append(r.Send, cluster)
		case "collect":
			r.Collect = append(r.Collect, cluster)
		}
	}
	if g.Renews() {
		r.Lifetime = (time.Duration(g.LifetimeMS) * time.Millisecond).String()
	} else {
		r.Expires = time.UnixMilli(g.ExpiresMS).UTC()
	}
	return r
}

// SiteChange is the body of POST /v1/sites/rights. Rights and options that it does not name stay as they are.
type SiteChange struct {
	// Sites has names, node ids, or patterns with *, ? and [...]. Case is ignored. Each must match a site.
	Sites       []string `json:"sites"`
	Send        []string `json:"send,omitempty"`         // clusters that the sites may send to from now on
	Collect     []string `json:"collect,omitempty"`      // clusters that the sites may collect for from now on
	StopSend    []string `json:"stop_send,omitempty"`    // clusters that they may no longer send to
	StopCollect []string `json:"stop_collect,omitempty"` // clusters that they may no longer collect for; the options return with the right
	// SendOptions maps clusters to the settings of their outboxes: ordered, rate or send_window. An empty value
	// restores the default. Semicolons separate several windows.
	SendOptions map[string]map[string]string `json:"send_options,omitempty"`
	// Options maps clusters to the options that their inboxes have from now on: by-sender, processed, replace, results or worker.
	Options        map[string][]string `json:"options,omitempty"`
	StopOptions    map[string][]string `json:"stop_options,omitempty"`   // options that the inboxes no longer have
	Subdirectories *bool               `json:"subdirectories,omitempty"` // whether outboxes and inboxes include subdirectories
	// Renew switches the sites to tokens that renew themselves. A site whose token has a chosen expiry is
	// switched only if Sites has its name instead of a pattern.
	Renew bool `json:"renew,omitempty"`
	// Lifetime is the lifetime of each renewed token. It needs Renew. The default is the current one, or a year.
	Lifetime string `json:"lifetime,omitempty" example:"8760h"`
	DryRun   bool   `json:"dry_run,omitempty"` // report the changes without making them
}

// SitesChanged is the response to POST /v1/sites/rights.
type SitesChanged struct {
	DryRun bool          `json:"dry_run,omitempty"`
	Sites  []SiteChanged `json:"sites"` // all matching sites, sorted by name
}

// SiteChanged is the effect of a [SiteChange] on one site.
type SiteChanged struct {
	Name    string `json:"name"`
	Changed bool   `json:"changed"`
	// Skipped says why the change cannot be made for this site, and what to do.
	Skipped string     `json:"skipped,omitempty"`
	Before  SiteRights `json:"before"`
	After   SiteRights `json:"after"`
	// RemovedCollectors has the ids of the collectors that leave the table with a withdrawn right.
	RemovedCollectors []string `json:"removed_collectors,omitempty"`
	// Overridden maps scopes, such as collect:work, to the options of the change that have no effect, because the site's
	// own configuration gives them another value. After still has the chosen values.
	Overridden map[string][]string `json:"overridden,omitempty"`
	// Silent is set if the site is out of contact or has not joined yet. It catches up at its next contact.
	Silent bool `json:"silent,omitempty"`
}

// SetSites changes the rights of sites. It returns ErrNotFound if an element of Sites matches no site, and
// ErrOutdated while a member is too old.
func (c *Client) SetSites(ctx context.Context, change SiteChange) (SitesChanged, error) {
	var out SitesChanged
	return out, c.call(ctx, http.MethodPost, pathSites+"/rights", change, &out, 0)
}

// GrantList is the body of POST /v1/internal/grants.
type GrantList struct {
	Grants []fsm.Grant `json:"grants"` // sorted by token id
}

// PutGrants stores the rights of sites in the network. Only members may call it.
func (c *Client) PutGrants(ctx context.Context, grants []fsm.Grant) error {
	return c.change(ctx, http.MethodPost, "/v1/internal/grants", GrantList{grants})
}
