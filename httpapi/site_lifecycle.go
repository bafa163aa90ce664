package httpapi

import "github.com/bucket-relay/bucket-relay/fsm"

// SiteRevocation is the body of POST /v1/sites/revoke.
type SiteRevocation struct {
	// Sites has names, node ids or patterns such as shop-*. Each must match at least one site.
	Sites  []string `json:"sites"`
	DryRun bool     `json:"dry_run,omitempty"` // describe the effect without revoking anything
}

// RevokedSites is the response to POST /v1/sites/revoke.
type RevokedSites struct {
	Sites  []RevokedSite `json:"sites"` // sorted by name
	DryRun bool          `json:"dry_run,omitempty"`
}

// RevokedSite describes a site whose tokens were revoked, or would be in a dry run.
type RevokedSite struct {
	Name string `json:"name"`
	// Tokens has the sorted ids of the tokens that this request revokes. It is empty if the site had no
	// valid token left.
	Tokens []string `json:"tokens"`
	// Backlog counts the files in the site's outboxes at its last report. They stay on its device.
	Backlog int `json:"backlog"`
	// Retained counts the files that the site had delivered, and that were not processed at its last report.
	Retained int `json:"retained,omitempty"`
	// Inboxes has the site's collectors. They stay in the table, so that files wait for a new device.
	Inboxes []SiteInbox `json:"inboxes"`
	// Reserved has the clusters in which files wait for an inbox that the site has never opened. A revocation releases
	// these queues, and a replacement passes them to the new invitation.
	Reserved []string `json:"reserved,omitempty"`
	// IsForWorkers is set if the name is that of an invitation for workers. Inboxes is then empty, because they vanish.
	IsForWorkers bool `json:"for_workers,omitempty"`
}

// SiteInbox is a collector of a revoked site.
type SiteInbox struct {
	Cluster   string `json:"cluster"`
	Collector string `json:"collector"` // its id
	// FailsOver is set if other collectors of the cluster take the files of unordered outboxes, because
	// the cluster has the mode one or key.
	FailsOver bool `json:"fails_over,omitempty"`
}

// SiteReplacement is the body of POST /v1/sites/{site}/replace.
// The new token has the site's current rights, and those that the request adds.
type SiteReplacement struct {
	Send    []string `json:"send,omitempty"`    // further clusters that the site may send to
	Collect []string `json:"collect,omitempty"` // further clusters that the site may collect for
	// SendOptions maps clusters to the settings of their outboxes: ordered, rate, send_window or keep. An empty value
	// restores the default.
	SendOptions map[string]map[string]string `json:"send_options,omitempty"`
	// Options maps clusters to further options of their inboxes: by-sender, processed, replace, results or worker.
	Options map[string][]string `json:"options,omitempty"`
	// Subdirectories turns the option on. It stays on if the site has it.
	Subdirectories bool `json:"subdirectories,omitempty"`
	// Valid gives the new token a fixed lifetime. Without it, the token keeps a fixed end that the site has
	// not reached yet, and otherwise renews itself.
	Valid  string `json:"valid,omitempty" example:"720h"`
	DryRun bool   `json:"dry_run,omitempty"` // describe the effect without revoking or creating a token
}

// ReplacedSite is the response to POST /v1/sites/{site}/replace.
type ReplacedSite struct {
	Old     RevokedSite  `json:"old"`
	Request TokenRequest `json:"request"`         // describes the new token
	Token   *Token       `json:"token,omitempty"` // for the new device; omitted in a dry run
	DryRun  bool         `json:"dry_run,omitempty"`
	// OwnEntries has the flags of join that the old device has reported. The new token does not carry them.
	OwnEntries []string `json:"own_entries,omitempty"`
}

// FirstDevice is the response to GET /v1/sites/{site}/first.
type FirstDevice struct {
	// First reports that the members know of no other machine that has run under the name of the caller's site.
	First bool `json:"first"`
}

// Inheritance is the response to GET /v1/clusters/{name}/inheritance.
type Inheritance struct {
	// Collectors has the ids of the cluster's collectors that belong to locked-out devices of the
	// caller's site, or to its invitation. The caller takes over such a collector by registering its id.
	Collectors []fsm.CollectorID `json:"collectors"`
	// IsReserved is set if the first collector is the reservation of an invitation, and so has had no device.
	IsReserved bool `json:"reserved,omitempty"`
}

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
