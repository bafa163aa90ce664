package httpapi

import (
	"context"
	"net/http"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// KeyDependents lists the sites and tokens that depend on a network key. As the response to GET /v1/keys/dependents, it
// covers all network keys but the member's newest. It omits revoked and expired tokens, and their sites.
type KeyDependents struct {
	// Members has the names of the members that may have no other network key. Only the response to a reload has them.
	Members []string `json:"members,omitempty"`

	Sites  []DependentSite  `json:"sites,omitempty"`  // sorted by name
	Tokens []DependentToken `json:"tokens,omitempty"` // sorted by id; omits the tokens of listed sites
	// TokensError says why the list of tokens may be incomplete.
	TokensError string `json:"tokens_error,omitempty"`
}

// IsEmpty reports whether it is certain that nothing depends on the network key.
func (d KeyDependents) IsEmpty() bool {
	return len(d.Members)+len(d.Sites)+len(d.Tokens) == 0 && d.TokensError == ""
}

// DependentSite is a device whose token needs a certain network key.
type DependentSite struct {
	Name    string `json:"name"`
	NodeID  string `json:"node_id"`
	Address string `json:"address,omitempty"` // the IP address that the last contact came from
	Silent  bool   `json:"silent,omitempty"`
	Key     string `json:"key,omitempty"` // id of the network key; omitted if it is unknown
	// Recorded is when the responding member first saw this device with its name and token.
	Recorded time.Time `json:"recorded,omitzero"`
	// State is current, unapproved, approved, upgrade, unsaved, unnamed, unrecorded or locked-out. The response to
	// POST /v1/keys/carry can also have recent and ambiguous.
	State string `json:"state"`
}

// The values of DependentSite.State.
const (
	CarryCurrent    = "current"    // the device has stored a token of the newest network key
	CarryUnapproved = "unapproved" // no operator has approved the device
	CarryApproved   = "approved"   // the device fetches its new token at its next contact
	CarryUpgrade    = "upgrade"    // the device is too old to fetch its new token
	CarryUnsaved    = "unsaved"    // the device uses its new token, but has not stored it
	CarryUnnamed    = "unnamed"    // the token names no site
	CarryUnrecorded = "unrecorded" // the network has no record of the token under this name
	CarryLockedOut  = "locked-out" // the token's network key was removed
	CarryRecent     = "recent"     // the device was not recorded before the given time
	CarryAmbiguous  = "ambiguous"  // several devices with this name were recorded before the given time
)

// DependentToken is a token that needs a certain network key.
type DependentToken struct {
	ID     string   `json:"id"`
	Scopes []string `json:"scopes"`
	Site   string   `json:"site,omitempty"` // the name in an invitation that no listed device uses, or that is for workers
	Key    string   `json:"key,omitempty"`  // id of the network key; omitted if it is unknown
}

// KeyDependents lists the sites and tokens that do not use the member's newest network key. A member of version 0.5.0
// or earlier returns ErrNotFound.
func (c *Client) KeyDependents(ctx context.Context) (KeyDependents, error) {
	return get[KeyDependents](ctx, c, "/v1/keys/dependents")
}

// KeyCarry is the body of POST /v1/keys/carry.
type KeyCarry struct {
	// Before is a time at which the old network key was still secret. Only devices that were recorded earlier are approved.
	Before time.Time `json:"before"`
	Sites  []string  `json:"sites,omitempty"` // names, node ids or patterns; the default is all sites
	DryRun bool      `json:"dry_run,omitempty"`
}

// KeyCarried is the response to POST /v1/keys/carry. It omits the devices that already use the new network key.
type KeyCarried struct {
	Key      string          `json:"key"` // id of the new network key
	Approved []DependentSite `json:"approved,omitempty"`
	Rejected []DependentSite `json:"rejected,omitempty"`
	DryRun   bool            `json:"dry_run,omitempty"`
}

// CarrySites approves devices for the newest network key. It returns ErrConflict unless all members have that
// network key, ErrForbidden unless it has signed the caller's token, and ErrOutdated while a member is too old.
func (c *Client) CarrySites(ctx context.Context, req KeyCarry) (KeyCarried, error) {
	var out KeyCarried
	return out, c.call(ctx, http.MethodPost, "/v1/keys/carry", req, &out, 0)
}

// ApprovalList is the body of POST /v1/internal/approvals.
type ApprovalList struct {
	Grants []fsm.GrantApprovals `json:"grants"`
}

// PutApprovals stores the approvals of devices in the network. Only members may call it.
func (c *Client) PutApprovals(ctx context.Context, grants []fsm.GrantApprovals) error {
	return c.change(ctx, http.MethodPost, "/v1/internal/approvals", ApprovalList{grants})
}

// ReloadRequest is the optional body of POST /v1/reload. By default, a member keeps a removed network key that a member,
// site or token depends on, and applies the other changes.
type ReloadRequest struct {
	// AvoidLockout cancels the reload if it would remove such a network key.
	AvoidLockout bool `json:"avoid_lockout,omitempty"`
	// AllowLockout removes such a network key, unless AvoidLockout is set. It is the default of version 0.6.0 and older.
	AllowLockout bool `json:"allow_lockout,omitempty"`
}

// ReloadWith is like [Client.Reload], with options. A node of version 0.5.0 or earlier ignores them.
func (c *Client) ReloadWith(ctx context.Context, req ReloadRequest) (Reloaded, error) {
	var out Reloaded
	return out, c.call(ctx, http.MethodPost, "/v1/reload", req, &out, 0)
}

// NeedsNetworkKey reports whether a member must have a new network key before the old one is removed. A voter or
// nonvoter in the state "left" is only stopped, and will return.
func (m Member) NeedsNetworkKey() bool {
	return m.State != "left" || m.Role == RoleVoter || m.Role == RoleNonvoter
}
