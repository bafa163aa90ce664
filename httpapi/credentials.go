package httpapi

import (
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// TokenRequest is the body of POST /v1/tokens.
type TokenRequest struct {
	Scopes []string `json:"scopes"`               // read, admin, send:CLUSTER or collect:CLUSTER; * is every cluster
	Valid  string   `json:"valid" example:"720h"` // the token's lifetime
	// Site is the name under which a client node with this token appears. It is optional, and excludes
	// the scope admin.
	Site string `json:"site,omitempty"`
	// SendOptions maps clusters to the settings of their outboxes: ordered, rate, send_window or keep. It needs Site.
	SendOptions map[string]map[string]string `json:"send_options,omitempty"`

	// The following fields need Site.

	// Renew lets the site fetch a new token before its token expires. Valid is then the lifetime of each token.
	Renew bool `json:"renew,omitempty"`
	// Options maps clusters to the options of their inboxes: by-sender, processed, replace, results or worker.
	Options        map[string][]string `json:"options,omitempty"`
	Subdirectories bool                `json:"subdirectories,omitempty"` // the site's outboxes and inboxes include subdirectories

	// Reserve makes senders queue files for the site from now on, in each cluster of mode all that it may collect for.
	// Members of version 0.12.0 reject the field.
	Reserve bool `json:"reserve,omitempty"`

	// Servers has the https URLs in an invitation for workers. The members warn when too few of them are left.
	Servers []string `json:"servers,omitempty"`
}

// Token is the record of a token.
type Token struct {
	ID      string    `json:"id"`
	Scopes  []string  `json:"scopes"`
	Made    time.Time `json:"made"`
	Expires time.Time `json:"expires"`
	By      string    `json:"by,omitempty"` // the creator: a node, or the id of another token
	Revoked bool      `json:"revoked,omitempty"`
	// Reserved has the clusters in which the request for a new token has created queues.
	Reserved []string `json:"reserved,omitempty"`
	// Site is the name in the token. It is omitted if the network has no record of that site's rights.
	Site string `json:"site,omitempty"`
	// Renews is set if the site fetches new tokens with this id. Expires is then the latest expiry that any of them can have.
	Renews bool `json:"renews,omitempty"`
	// Collectors are the sorted ids of the collectors registered with this token. After the token
	// expires or is revoked, they get no files but stay in the table, so that their queued files
	// are not lost.
	Collectors []string `json:"collectors,omitempty"`
	// Text is the secret that the holder presents. Only the response that creates the token has it.
	Text string `json:"token,omitempty"`
}

// TokenList is the response to GET /v1/tokens.
type TokenList struct {
	Tokens []Token `json:"tokens"` // sorted by id; omits tokens that expired long ago
}

const (
	pathTokens   = "/v1/tokens"
	pathPutToken = "/v1/internal/tokens"
	pathCA       = "/v1/ca"
	maxCA        = 1 << 20 // bytes; about 600 per network key
)

// CertificateRequest is the body of POST /v1/certificate.
type CertificateRequest struct {
	Key []byte `json:"key"` // the public half of a client node's key pair
	// NewKey asks for a token of the newest network key. A site sets it only while its table has an approval.
	NewKey bool `json:"new_key,omitempty"`

	// Members of version 0.12.0 reject the following fields.

	// Fingerprint identifies the machine of a site, which may then return with another key pair.
	Fingerprint string `json:"fingerprint,omitempty"`
	// DryRun only tests whether the token would admit Node, and needs no key. The response has no credentials.
	DryRun bool `json:"dry_run,omitempty"`
	// Node is the node id for a dry run. It is empty for a machine that has none yet.
	Node string `json:"node,omitempty"`
}

const (
	// PathLogin is the path of a login link. The link's fragment is [LoginLink.Code].
	PathLogin = "/login"
	// SessionScheme precedes the secret of a page's session in the Authorization header.
	SessionScheme = "Session "
	// LocalScheme precedes [Access.LocalToken] in the Authorization header. Nodes with a network key ignore it.
	LocalScheme = "Local "
)

// LoginLink is the response to POST /v1/login-links.
type LoginLink struct {
	// Code starts one session of the web page at https://NODE/login#CODE. It is absent if the request had
	// no token, because such a caller can open the page without logging in.
	Code   string  `json:"code,omitempty"`
	ValidS float64 `json:"valid_s,omitempty"` // how long the code can be used
	// Address is the host:port at which other machines reach the node. It is absent if the node listens
	// only on loopback or advertises no address.
	Address string `json:"address,omitempty"`
}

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
	// State is current, unapproved, approved, unsaved, unnamed, unrecorded or locked-out. The response to
	// POST /v1/keys/carry can also have recent and ambiguous.
	State string `json:"state"`
}

// The values of DependentSite.State.
const (
	CarryCurrent    = "current"    // the device has stored a token of the newest network key
	CarryUnapproved = "unapproved" // no operator has approved the device
	CarryApproved   = "approved"   // the device fetches its new token at its next contact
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

// ApprovalList is the body of POST /v1/internal/approvals.
type ApprovalList struct {
	Grants []fsm.GrantApprovals `json:"grants"`
}

// ReloadRequest is the optional body of POST /v1/reload. By default, a member keeps a removed network key that a member,
// site or token depends on, and applies the other changes.
type ReloadRequest struct {
	// AvoidLockout cancels the reload if it would remove such a network key.
	AvoidLockout bool `json:"avoid_lockout,omitempty"`
	// AllowLockout removes such a network key, unless AvoidLockout is set.
	AllowLockout bool `json:"allow_lockout,omitempty"`
}

// NeedsNetworkKey reports whether a member must have a new network key before the old one is removed. A voter or
// nonvoter in the state "left" is only stopped, and will return.
func (m Member) NeedsNetworkKey() bool {
	return m.State != "left" || m.Role == RoleVoter || m.Role == RoleNonvoter
}
