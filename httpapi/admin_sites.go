package httpapi

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

const pathShareSites = "/v1/internal/sites"

// Sites is a member's knowledge of the client nodes. Its methods are safe for concurrent use. Those
// that return an error return ErrClientOnly on a client node.
type Sites interface {
	// ListSites returns the sites without blocking.
	ListSites() (SiteList, error)
	// RemoveSite removes a site and its collectors, by name or node id. It returns ErrConflict if the
	// site is still in contact, unless force is set.
	RemoveSite(ctx context.Context, site string, force bool) error
	// ForgetSite removes the site with the given node id from the list, if it is listed.
	ForgetSite(nodeID string) error
	// RecordContact records a poll of a site. It reports whether the site must send its report.
	RecordContact(c SiteContact) (wantsReport bool)
	// MergeSites adds what another member knows.
	MergeSites(records SiteRecords) error
	// Table returns the table, and a channel that is closed when the result of [Reporter.Clusters]
	// has a new index or other absent collectors.
	Table() (fsm.Table, <-chan struct{})
}

// Caller describes the credentials of a request that has been authorized. Fields that do not apply
// are empty.
type Caller struct {
	Node     string    // id of the client node, from its certificate
	Site     string    // the name that the token was issued for
	Token    string    // id of the token
	Expires  time.Time // of the token
	Clusters []string  // the clusters that the token's scopes name
}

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
}

// SiteRecords is the body of POST /v1/internal/sites, with which members share what they know.
type SiteRecords struct {
	Sites []SiteRecord `json:"sites"`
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

	Token        string    `json:"token,omitempty"`      // id of the token
	TokenName    string    `json:"token_name,omitempty"` // the name that the token was issued for
	TokenExpires time.Time `json:"token_expires,omitzero"`

	// Claim is for the name that the site asks for: the name in its token, or else in its report.
	Claim SiteClaim `json:"claim,omitzero"`
	// TokenClaim is for the name in the site's token. A member may omit both claims.
	TokenClaim SiteClaim `json:"token_claim,omitzero"`

	Beats map[string]SiteBeat `json:"beats,omitempty"` // by collector id
	// Report is omitted if the recipient already has it.
	Report *StoredReport `json:"report,omitempty"`
}

// SiteClaim says since when a site has asked for a name without interruption.
type SiteClaim struct {
	Name  string    `json:"name,omitempty"` // in lower case; omitted while the site has no name
	Since time.Time `json:"since"`
	// After is the start of the site's previous claim. Claims that began no later than that have ended.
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

// withSites wraps an endpoint that needs AdminConfig.Sites.
func (a *admin) withSites(f func(s Sites, w http.ResponseWriter, r *http.Request) error) apiFunc {
	if a.cfg.Sites == nil {
		return staticNetwork
	}
	return func(w http.ResponseWriter, r *http.Request) error { return f(a.cfg.Sites, w, r) }
}

func listSites(s Sites, w http.ResponseWriter, r *http.Request) error {
	all, err := s.ListSites()
	if err != nil {
		return err
	}
	if all.Sites == nil {
		all.Sites = []Site{}
	}
	return writeTable(w, r, all)
}

func (a *admin) removeSite(s Sites, w http.ResponseWriter, r *http.Request) error {
	q, err := query(r)
	if err != nil {
		return err
	}
	force, err := flagQuery(q, "force")
	if err != nil {
		return err
	}
	if err := s.RemoveSite(r.Context(), r.PathValue("site"), force); err != nil {
		return err
	}
	return a.changed(w, r, "site removed", r.PathValue("site"))
}

// leaveSite lets a site that leaves the network remove itself from the list.
func (a *admin) leaveSite(s Sites, w http.ResponseWriter, r *http.Request) error {
	id := r.PathValue("site")
	if a.cfg.Authorize.Check(r, RightNode, id) != nil {
		return Problemf(ErrForbidden, "only node %.100q may announce that it leaves; if the site is gone, run `bucket-relay sites rm`", id)
	}
	if err := s.ForgetSite(id); err != nil {
		return err
	}
	return a.changed(w, r, "site left", id)
}

func mergeSites(s Sites, w http.ResponseWriter, r *http.Request) error {
	var records SiteRecords
	if _, err := readLenient(r, &records); err != nil {
		return err
	}
	if err := s.MergeSites(records); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// readLenient decodes an optional JSON body that a newer version may have extended.
func readLenient[T any](r *http.Request, into *T) (present bool, err error) {
	raw, err := io.ReadAll(r.Body)
	if err != nil {
		return false, bodyProblem(err)
	}
	if len(raw) == 0 {
		return false, nil
	}
	if err := json.Unmarshal(raw, into); err != nil {
		return false, badBody("%s", describeJSONError(err))
	}
	return true, nil
}

// caller returns the credentials of a request.
func (a *admin) caller(r *http.Request) Caller {
	if a.cfg.Identify == nil {
		return Caller{}
	}
	return a.cfg.Identify(r)
}

// recordReport records the contact and the report in a site's poll. It reports whether the site must
// send its report.
func (a *admin) recordReport(r *http.Request, q url.Values) (wantsReport bool, err error) {
	c := SiteContact{NodeID: q.Get("site"), Serial: q.Get("report"), Address: RemoteIP(r)}
	if c.Serial == "" {
		return false, nil
	}
	if err := fsm.CheckIdent(c.Serial); err != nil {
		return false, badQuery("report %v", err)
	}
	if c.Every, err = time.ParseDuration(q.Get("every")); err != nil || c.Every < MinHeartbeat || c.Every > MaxHeartbeat {
		return false, badQuery("every=%.40q: want a duration from %v to %v", q.Get("every"), MinHeartbeat, MaxHeartbeat)
	}
	c.Proven = a.cfg.Authorize.Check(r, RightNode, c.NodeID) == nil
	if !c.Proven && (r.TLS != nil || a.cfg.Authorize.Check(r, RightLegacy, "") != nil) {
		return false, Problemf(ErrForbidden, "only node %s may report as that node, and it must present its certificate", c.NodeID)
	}
	var report SiteReport
	present, err := readLenient(r, &report)
	if err != nil {
		return false, err
	}
	if present {
		c.Report = &report
	}
	c.Caller = a.caller(r)
	return a.cfg.Sites.RecordContact(c), nil
}

// recordOlderSite records the long poll of a client node that is too old to send reports. Only its
// certificate identifies it.
func (a *admin) recordOlderSite(r *http.Request, wait time.Duration) {
	const shortestPoll = 20 * time.Second // an older node's next poll may be that long
	if caller := a.caller(r); caller.Node != "" && caller.Token != "" && wait > 0 && a.cfg.Sites != nil {
		a.cfg.Sites.RecordContact(SiteContact{NodeID: caller.Node, Proven: true, Caller: caller, Address: RemoteIP(r), Every: max(wait, shortestPoll)})
	}
}

func RemoteIP(r *http.Request) string {
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil {
		return ""
	}
	return from.Addr().Unmap().String()
}

type heartbeatKey struct{}

// IsHeartbeat reports whether the registration with this context only repeats an entry of the local
// table, on behalf of a poll.
func IsHeartbeat(ctx context.Context) bool { return ctx.Value(heartbeatKey{}) != nil }

// AsHeartbeat returns a context for which IsHeartbeat is true.
func AsHeartbeat(ctx context.Context) context.Context {
	return context.WithValue(ctx, heartbeatKey{}, struct{}{})
}

// LeaveSites removes the calling client node from the list of sites.
func (c *Client) LeaveSites(ctx context.Context, nodeID string) error {
	return c.change(ctx, http.MethodPost, pathSites+"/"+url.PathEscape(nodeID)+"/leave", nil)
}

// ShareSites sends records of sites to another member. Only members may call it.
func (c *Client) ShareSites(ctx context.Context, records []SiteRecord) error {
	return c.change(ctx, http.MethodPost, pathShareSites, SiteRecords{Sites: records})
}
