package httpapi

import (
	"context"
	"net/url"

	"github.com/bucket-relay/bucket-relay/fsm"
)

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
	// SendOptions maps clusters to the settings of their outboxes: ordered, rate or send_window. An empty value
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
}

// RevokeSites revokes all tokens of the matching sites. It returns ErrNotFound if a name or pattern matches
// no site, and ErrConflict if a site shares its token with a site that does not match. Both errors mean
// that nothing was changed.
func (c *Client) RevokeSites(ctx context.Context, r SiteRevocation) (RevokedSites, error) {
	return post[RevokedSites](ctx, c, pathSites+"/revoke", r)
}

// ReplaceSite creates the token for a site's new device, and revokes all other tokens of the site. The device
// takes over the site's collectors when it starts. It returns ErrNotFound for an unknown site.
func (c *Client) ReplaceSite(ctx context.Context, site string, r SiteReplacement) (ReplacedSite, error) {
	return post[ReplacedSite](ctx, c, pathSites+"/"+url.PathEscape(site)+"/replace", r)
}

// FirstDevice is the response to GET /v1/sites/{site}/first.
type FirstDevice struct {
	// First reports that the members know of no other machine that has run under the name of the caller's site.
	First bool `json:"first"`
}

// FirstDevice asks whether the calling site has had only the device with this node id. A member of an older version
// returns ErrNotFound.
func (c *Client) FirstDevice(ctx context.Context, node string) (FirstDevice, error) {
	return get[FirstDevice](ctx, c, "/v1/sites/"+url.PathEscape(node)+"/first")
}

// Inheritance is the response to GET /v1/clusters/{name}/inheritance.
type Inheritance struct {
	// Collectors has the ids of the cluster's collectors that belong to locked-out devices of the
	// caller's site. The caller takes over such a collector by registering its id.
	Collectors []fsm.CollectorID `json:"collectors"`
}

// Inheritance returns the collectors of a cluster that the calling site may take over. A member of an older
// version returns ErrNotFound.
func (c *Client) Inheritance(ctx context.Context, cluster string) (Inheritance, error) {
	return get[Inheritance](ctx, c, "/v1/clusters/"+url.PathEscape(cluster)+"/inheritance")
}
