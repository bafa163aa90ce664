package httpapi

import "context"

// SiteAdoption is the body of POST /v1/sites/adopt.
type SiteAdoption struct {
	// Network is the id of the network to continue. Without it, the member uses the id that the sites state.
	Network string `json:"network,omitempty"`
	// Revoke has the site names or the ids of the tokens that are recorded as revoked.
	Revoke []string `json:"revoke,omitempty"`
	// Force changes the network id although other sites use the current id. Those sites then reject the member.
	Force  bool `json:"force,omitempty"`
	DryRun bool `json:"dry_run,omitempty"` // describe the effect without changing anything
	// FormOnly makes a member that waits for its network form one and adopt nothing, so that a snapshot can be restored first.
	FormOnly bool `json:"form_only,omitempty"`
}

// AdoptedSites is the response to POST /v1/sites/adopt.
type AdoptedSites struct {
	Network  string        `json:"network"`            // the network id after the request; empty in a dry run if it would be new
	Replaces string        `json:"replaces,omitempty"` // the network id before the request, if it differs
	Sites    []AdoptedSite `json:"sites"`              // sorted by name
	DryRun   bool          `json:"dry_run,omitempty"`
	// Forms is set if the member has waited for its network, so that the request forms one.
	Forms bool `json:"forms,omitempty"`
	// Paused has the names of the outboxes that the request has paused. Resume them when the table lists every collector.
	Paused []string `json:"paused,omitempty"`
	// Rights has the sites whose tokens prove changes that the network has lost, sorted by name.
	Rights []AdoptedRights `json:"rights,omitempty"`
}

// AdoptedRights is a site whose rights were taken from its token, or would be in a dry run.
type AdoptedRights struct {
	Name    string     `json:"name"`
	Token   string     `json:"token"`   // id of its token
	Address string     `json:"address"` // IP address of its last poll
	Before  SiteRights `json:"before"`
	After   SiteRights `json:"after"`
}

// AdoptedSite is a site that was adopted, or would be in a dry run.
type AdoptedSite struct {
	Name    string   `json:"name"`  // from its token; "token ID" if the token names no site
	Token   string   `json:"token"` // id of its token
	Scopes  []string `json:"scopes"`
	Address string   `json:"address"`           // IP address of its last poll
	Revoked bool     `json:"revoked,omitempty"` // the request revokes its token
	// Supersedes has the ids of the site's earlier tokens that no device uses. The request revokes them.
	Supersedes []string `json:"supersedes,omitempty"`
	// Rivals has the ids of the site's earlier tokens that a device still uses. They stay valid.
	Rivals []string `json:"rivals,omitempty"`
}

// ScopeUnknown stands for the scopes of an adopted site's earlier tokens. It permits nothing. Among the withdrawn
// scopes of a grant, it makes nodes limit all tokens of the site to the grant.
const ScopeUnknown = "unknown"

// AdoptSites makes a member continue the network of a lost member, and records the tokens of the sites that have
// contacted it, and the lost changes of their rights. ErrConflict, ErrInvalid and ErrNotFound mean that nothing was
// changed. It is safe to repeat.
func (c *Client) AdoptSites(ctx context.Context, a SiteAdoption) (AdoptedSites, error) {
	return post[AdoptedSites](ctx, c, pathSites+"/adopt", a)
}
