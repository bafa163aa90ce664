package httpapi

import (
	"crypto/rand"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/message"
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
	Serial  string        // identifies the site's current report; empty if the poll names none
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

// headerRun has the id of a [Run], followed by cloneSuffix once a member has rejected the run.
const headerRun, cloneSuffix = "Relay-Run", ";clone"

// Run identifies the process of a client node in its requests, so that members recognize a clone. The methods of a nil
// Run do nothing. Safe for concurrent use.
type Run struct {
	id      string
	isClone atomic.Bool
}

// NewRun returns a Run with a random id. The id is short, because every poll carries it.
func NewRun() *Run { return &Run{id: rand.Text()[:6]} }

// AddTo adds the run to the header of a request.
func (r *Run) AddTo(h http.Header) {
	switch {
	case r == nil:
	case r.isClone.Load():
		h.Set(headerRun, r.id+cloneSuffix)
	default:
		h.Set(headerRun, r.id)
	}
}

// recordError remembers a rejection as a clone, because the members record only a few runs of each site.
func (r *Run) recordError(err error) {
	if r != nil && errors.Is(err, ErrClone) {
		r.isClone.Store(true)
	}
}

// ParseRun returns what [Run.AddTo] has added to a header. The id is not validated, and is empty without a run.
func ParseRun(h http.Header) (id string, isClone bool) {
	return strings.CutSuffix(h.Get(headerRun), cloneSuffix)
}

// SiteRun is one process of a site, from its start to its stop. Two runs that overlap are two machines with one identity.
type SiteRun struct {
	ID      string    `json:"id"`                // chosen by the site
	Address string    `json:"address,omitempty"` // IP address
	Since   time.Time `json:"since"`             // the first contact; the earlier time wins
	// Changed is the time of the last change of Address or Connected. The later time wins.
	Changed time.Time `json:"changed,omitzero"`
	AgeMS   int64     `json:"age_ms,omitempty"` // time since Changed, by the sender's monotonic clock
	// Connected is set from a poll until a member notices that the polls have stopped.
	Connected bool `json:"connected,omitempty"`
	// Clone is set for good once an earlier run has been alive after this run's first contact.
	Clone bool `json:"clone,omitempty"`
}

// CloneRemedy returns the remedy for [ErrClone].
func CloneRemedy() message.Text {
	return message.Format("invite the clone under its own name, and pass the invitation to %s there, with the flags of the first join; "+
		"if it should be the site instead, stop the first machine and restart the clone",
		message.Run("join").With("--new-identity").With("--start").AsRoot().Mention())
}
