package httpapi

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

const pathShareSites = "/v1/internal/sites"

// SiteContact is one poll of a site.
type SiteContact struct {
	NodeID string
	// Proven is set if the caller has the right to act as that node. Otherwise it is a client without
	// credentials from a trusted address.
	Proven  bool
	Caller  Caller
	Address string        // IP address
	Every   time.Duration // the interval between polls
	Serial  string        // identifies the site's current report; empty for a site of an older version
	Report  *SiteReport   // nil if the poll has no report
	Clock   time.Time     // the site's time; zero unless the site doubts its clock
}

// SiteRecords is the body of POST /v1/internal/sites, with which members share what they know.
type SiteRecords struct {
	Sites     []SiteRecord    `json:"sites"`
	Addresses []AddressRecord `json:"addresses,omitempty"`
}

// SiteRecord is a member's record of one site. Members also store it in their data directories.
type SiteRecord struct {
	NodeID string `json:"node_id"`
	// Contact is the time of the last contact or of the removal. It grows with each of them, even if the
	// clocks of the members differ. The record with the later time wins.
	Contact   time.Time `json:"contact"`
	AgeMS     int64     `json:"age_ms,omitempty"` // time since Contact, by the sender's monotonic clock
	FirstSeen time.Time `json:"first_seen,omitzero"`
	EveryMS   int64     `json:"every_ms,omitempty"` // interval between contacts
	Silent    bool      `json:"silent,omitempty"`
	Removed   bool      `json:"removed,omitempty"`
	Address   string    `json:"address,omitempty"`
	Server    string    `json:"server,omitempty"`
	// RemovedName is the TokenName that a removed site had.
	RemovedName string `json:"removed_name,omitempty"`
	// Restored is as in [Site]. Of two records with the same contact, the one without it wins.
	Restored time.Time `json:"restored,omitzero"`

	Token         string    `json:"token,omitempty"`      // id of the token
	TokenName     string    `json:"token_name,omitempty"` // the name that the token was issued for
	WorkerOf      string    `json:"worker_of,omitempty"`  // as in [Site]; a removed worker keeps it
	TokenExpires  time.Time `json:"token_expires,omitzero"`
	TokenRevision uint64    `json:"token_revision,omitempty"` // of the rights in the token
	TokenKey      string    `json:"token_key,omitempty"`      // id of the network key that signed the token
	// TokenRights is omitted unless the token differed from the site's grant at the last contact.
	TokenRights *TokenRights `json:"token_rights,omitempty"`

	// Claim is for the name that the site asks for: the name in its token, or else in its report.
	Claim SiteClaim `json:"claim,omitzero"`
	// TokenClaim is for the name in the site's token. A member may omit both fields.
	TokenClaim SiteClaim `json:"token_claim,omitzero"`

	// LastSent and LastReceived are as in [Site]. The later time wins, whichever record has the later contact.
	LastSent     time.Time `json:"last_sent,omitzero"`
	LastReceived time.Time `json:"last_received,omitzero"`

	ClockOffsetS int64 `json:"clock_offset_s,omitempty"` // as in [Site]
	// Observed is since when Absences has been recorded.
	Observed time.Time `json:"observed,omitzero"`
	// Absences has the starts of the site's recent long silences, in seconds since 1970.
	Absences []int64 `json:"absences,omitempty"`

	// Runs has the site's recent processes. They are merged one by one, whichever record has the later contact.
	Runs []SiteRun `json:"runs,omitempty"`

	Beats map[string]SiteBeat `json:"beats,omitempty"` // by collector id
	// Report is omitted if the recipient already has it.
	Report *StoredReport `json:"report,omitempty"`
}

// SiteClaim says since when a site has asked for a name without interruption.
type SiteClaim struct {
	Name  string    `json:"name,omitempty"` // in lower case; omitted while the site has no name
	Since time.Time `json:"since"`
	// After is the start of the site's previous request for a name. Requests that began no later than that have ended.
	After time.Time `json:"after,omitzero"`
}

// SiteBeat is the last heartbeat of a site's collector.
type SiteBeat struct {
	At      time.Time `json:"at"`
	EveryMS int64     `json:"every_ms"`
}

// StoredReport is a site's last report.
type StoredReport struct {
	SiteReport
	Serial string    `json:"serial"` // chosen by the site
	At     time.Time `json:"at"`     // when a member received the report
}

// LeaveSites removes the calling client node from the list of sites.
func (c *Client) LeaveSites(ctx context.Context, nodeID string) error {
	return c.change(ctx, http.MethodPost, pathSites+"/"+url.PathEscape(nodeID)+"/leave", nil)
}

// ShareSites sends records of sites to another member. Only members may call it.
func (c *Client) ShareSites(ctx context.Context, records []SiteRecord) error {
	return c.change(ctx, http.MethodPost, pathShareSites, SiteRecords{Sites: records})
}
