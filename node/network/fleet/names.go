package fleet

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

// assignNames sorts the entries by their right to a name, and returns a unique name for each. All members
// get the same result from the same records.
//
// A name request says since when a site has asked for a name; httpapi.SiteClaim is its wire format.
// A name from a token beats a name from a configuration. Among tokens, a valid one beats a revoked or expired
// one. Then the newest request wins, because its node has replaced the others. Among configurations the oldest
// request wins, so that no site can take over a name. For the same reason, workers come last, the oldest first.
func assignNames(entries []entry, reserved []string, isLockedOut func(entry) bool) []string {
	slices.SortFunc(entries, func(x, y entry) int {
		switch isWorker := x.WorkerOf != ""; {
		case isWorker != (y.WorkerOf != ""):
			if isWorker {
				return 1
			}
			return -1
		case isWorker:
			return cmp.Or(x.FirstSeen.Compare(y.FirstSeen), cmp.Compare(x.NodeID, y.NodeID))
		case x.TokenName != "" && y.TokenName != "" && isLockedOut(x) != isLockedOut(y):
			if isLockedOut(x) {
				return 1
			}
			return -1
		case x.TokenName != "" && y.TokenName != "":
			return cmp.Or(y.TokenClaim.Since.Compare(x.TokenClaim.Since), cmp.Compare(x.NodeID, y.NodeID))
		case x.TokenName != "" || y.TokenName != "":
			return cmp.Compare(y.TokenName, x.TokenName)
		}
		return cmp.Or(x.Claim.Since.Compare(y.Claim.Since), cmp.Compare(x.NodeID, y.NodeID))
	})
	taken := make(map[string]bool, 2*len(entries))
	for _, name := range reserved {
		taken[strings.ToLower(name)] = true
	}
	for _, e := range entries {
		taken[strings.ToLower(e.NodeID)] = true
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		name, _ := requestedName(e.SiteRecord)
		switch {
		case name == "":
			name = e.NodeID
		case taken[strings.ToLower(name)]:
			name += "~" + e.NodeID[:min(len(e.NodeID), 8)] // no requested name contains a tilde
			if taken[strings.ToLower(name)] {
				name += e.NodeID[min(len(e.NodeID), 8):]
			}
		}
		names[i] = name
		taken[strings.ToLower(name)] = true
	}
	return names
}

// requestedName returns the name in the site's token, or else in its report. known is false if the record
// has neither. A removed site is known to have no name.
func requestedName(r httpapi.SiteRecord) (name string, known bool) {
	switch {
	case fsm.CheckIdent(r.TokenName) == nil:
		return r.TokenName, true
	case r.Report != nil:
		return r.Report.Name, true
	}
	return "", r.Removed
}

// tokenName returns the name in the site's token. known is false if the record has only heartbeats.
func tokenName(r httpapi.SiteRecord) (name string, known bool) {
	return r.TokenName, r.Token != "" || r.TokenName != "" || r.Removed
}

// requestKind describes one of the two requests in a record.
type requestKind struct {
	name  func(httpapi.SiteRecord) (name string, known bool)
	field func(*httpapi.SiteRecord) *httpapi.SiteClaim
}

var requestKinds = []requestKind{
	{requestedName, func(r *httpapi.SiteRecord) *httpapi.SiteClaim { return &r.Claim }},
	{tokenName, func(r *httpapi.SiteRecord) *httpapi.SiteClaim { return &r.TokenClaim }},
}

// updateNameRequestsLocked starts a new request if a contact or a removal has changed the site's name. The new request
// is later than all known requests to that name, even if this member's clock is behind.
func (b *Book) updateNameRequestsLocked(e *entry) {
	for _, kind := range requestKinds {
		request := kind.field(&e.SiteRecord)
		name, known := kind.name(e.SiteRecord)
		isRequested := !request.Since.IsZero() && strings.EqualFold(request.Name, name)
		if !known || isRequested {
			continue
		}
		since := e.Contact
		if name != "" {
			for _, other := range b.entries {
				if rival := kind.field(&other.SiteRecord); strings.EqualFold(rival.Name, name) {
					since = laterThan(since, rival.Since)
				}
			}
		}
		*request = combineRequests(name, since, *request)
		await.Signal(b.urgent)
	}
}

// mergeNameRequestsLocked sets the requests of an entry that was merged from this member's record and another
// member's record.
func (b *Book) mergeNameRequestsLocked(e *entry, own, other httpapi.SiteRecord) {
	for _, kind := range requestKinds {
		before := *kind.field(&own)
		received := *kind.field(&other)
		if name, known := kind.name(other); known && received.Since.IsZero() { // from a member or a file without requests
			switch {
			case other.Removed:
				received = httpapi.SiteClaim{Since: other.Contact}
			case own.NodeID == "" || other.FirstSeen.Before(own.FirstSeen): // this member cannot have seen a change
				received = httpapi.SiteClaim{Name: name, Since: other.FirstSeen}
			}
		}
		merged := before
		if name, known := kind.name(e.SiteRecord); known {
			merged = combineRequests(name, e.Contact, before, received)
		}
		*kind.field(&e.SiteRecord) = merged
		if !merged.Since.Equal(before.Since) || !merged.After.Equal(before.After) {
			b.recordChangeLocked(e)
			await.Signal(b.urgent)
		}
	}
}

// combineRequests returns a site's request to its current name. The request begins with the earliest of the given
// requests that no other name has interrupted. If there is none, it begins at "now".
func combineRequests(name string, now time.Time, requests ...httpapi.SiteClaim) httpapi.SiteClaim {
	out := httpapi.SiteClaim{Name: strings.ToLower(name)}
	for _, c := range requests {
		interrupted := c.After
		if !strings.EqualFold(c.Name, name) {
			interrupted = c.Since
		}
		if interrupted.After(out.After) {
			out.After = interrupted
		}
	}
	for _, c := range requests {
		if c.Since.After(out.After) {
			out.Since = earlier(out.Since, c.Since)
		}
	}
	if out.Since.IsZero() {
		out.Since = laterThan(now, out.After)
	}
	return out
}
