package page

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// maxSiteGroups limits the number of groups above the list of sites.
const maxSiteGroups = 12

// SiteRow is one site, as of its last report.
type SiteRow struct {
	ID           string              `json:"id"`
	Name         string              `json:"name"`
	Version      string              `json:"version"`
	LastContact  time.Time           `json:"last_contact,omitzero"`
	Reported     time.Time           `json:"reported,omitzero"` // when the figures arrived
	Silent       bool                `json:"silent"`
	Address      string              `json:"address,omitempty"`
	Server       string              `json:"server,omitempty"`
	TokenExpires *time.Time          `json:"token_expires,omitempty"`
	TokenSoon    bool                `json:"token_soon,omitempty"` // the token has expired, or will soon unless it is renewed
	Collectors   []string            `json:"collectors,omitempty"`
	Revoked      bool                `json:"revoked,omitempty"`
	Sends        []string            `json:"sends,omitempty"`    // clusters
	Collects     []string            `json:"collects,omitempty"` // clusters
	Verified     bool                `json:"verified,omitempty"` // the name comes from the site's token
	LastSent     *time.Time          `json:"last_sent,omitempty"`
	LastReceived *time.Time          `json:"last_received,omitempty"`
	Rights       *httpapi.SiteRights `json:"rights,omitempty"`
	// RightsState and RightsNote are set if the site does not follow the centre, or needs a step before it can.
	RightsState string `json:"rights_state,omitempty"`
	RightsNote  string `json:"rights_note,omitempty"`
	// QueuedFor and RetainedFor count the files that the members have queued and retain for the site's inboxes.
	QueuedFor   int `json:"queued_for,omitempty"`
	RetainedFor int `json:"retained_for,omitempty"`
	// Late has the names of the expectations whose file is overdue from the site.
	Late []string `json:"late,omitempty"`
	// WorkerOf and Host are as in [httpapi.Site]. Workers is set if the row is the sum of such workers.
	WorkerOf string       `json:"worker_of,omitempty"`
	Host     string       `json:"host,omitempty"`
	Workers  WorkerCounts `json:"workers,omitempty"`
	httpapi.Totals
	spool.Condition

	token     string   // id
	lockedOut string   // why the network rejects the site's token; empty if it is valid
	lateIn    []string // the clusters of the expectations in Late
	sends     []httpapi.SiteQueue
	spools    []httpapi.Spool
}

func (r SiteRow) matches(f filter) bool {
	if r.Revoked && f.matches("revoked") {
		return true
	}
	if r.WorkerOf != "" && f.matches(r.WorkerOf) {
		return true
	}
	if len(r.Late) > 0 && f.matches(string(statusLate)) {
		return true
	}
	return f.matches(r.Name, r.Version, string(r.listedStatus()), r.Address, r.RightsState) ||
		f.matches(slices.Concat(r.Collectors, r.Sends, r.Collects)...)
}

// listedStatus returns the status in the list of sites and in the totals. The condition omits late files, which are one problem for
// all sites and no fault of the relay.
func (r SiteRow) listedStatus() spool.Status {
	if len(r.Late) > 0 && worseFirst(statusLate, r.Status) < 0 {
		return statusLate
	}
	return r.Status
}

// SiteList is the response to GET /page/sites.json.
type SiteList struct {
	Groups      []SiteGroup      `json:"groups"`      // the largest groups, sorted by name
	Invitations List[Invitation] `json:"invitations"` // the first page of those that match the filter
	Sites       int              `json:"sites"`       // the sites in the list, including the folded workers
	List[SiteRow]
}

// SiteGroup counts the sites that have the same family of names, version or status.
type SiteGroup struct {
	Name     string               `json:"name"`
	Sites    int                  `json:"sites"`
	Files    int                  `json:"files"`
	Statuses map[spool.Status]int `json:"statuses"`
}

// newSiteRows returns the rows of the sites, worst first.
func newSiteRows(sites []httpapi.Site, table httpapi.Clusters, now time.Time) []SiteRow {
	collects := map[string][]string{} // by node id
	for _, name := range slices.Sorted(maps.Keys(table.Clusters)) {
		for _, c := range table.Clusters[name].Collectors {
			collects[c.Node] = append(collects[c.Node], name)
		}
	}
	rows := make([]SiteRow, 0, len(sites))
	for _, site := range sites {
		row := SiteRow{
			ID:           site.NodeID,
			Name:         site.Name,
			Version:      site.Version,
			LastContact:  site.LastContact,
			Silent:       site.Silent,
			Reported:     site.Reported,
			Address:      site.Address,
			Server:       site.Server,
			Totals:       httpapi.TotalsOfSite(site, now),
			Collectors:   site.Collectors,
			TokenExpires: site.TokenExpires,
			TokenSoon:    expiresSoon(site, now),
			Verified:     site.Verified,
			LastSent:     site.LastSent,
			LastReceived: site.LastReceived,
			Rights:       site.Rights,
			Condition:    site.Condition(),
			token:        site.Token,
			sends:        site.Sends,
			spools:       site.Spools,
		}
		row.setClusters(site, slices.Compact(collects[site.NodeID]))
		row.Revoked = site.Revoked
		row.WorkerOf = site.WorkerOf
		row.Host = site.Host
		if site.Revoked {
			row.lockedOut = "the site's token was revoked"
		} else if site.TokenExpires != nil && now.After(*site.TokenExpires) {
			row.lockedOut = "the site's token has expired"
		}
		if hasVanished(site) {
			row.markVanished()
		} else if site.Silent && row.Status != spool.StatusStuck {
			row.Status = statusSilent
		}
		rows = append(rows, row)
	}
	slices.SortFunc(rows, func(a, b SiteRow) int {
		return cmp.Or(worseFirst(a.Status, b.Status), httpapi.CompareNames(a.Name, b.Name))
	})
	return rows
}

// expiresSoon reports whether a site's token needs an operator. A site in contact renews its own token in time.
func expiresSoon(site httpapi.Site, now time.Time) bool {
	if site.TokenExpires == nil {
		return false
	}
	missesRenewal := site.Silent && site.TokenExpires.Sub(now) < httpapi.TokenWarning
	return now.After(*site.TokenExpires) || missesRenewal || site.NeedsNewToken(now)
}

// setClusters sets what the site may send and collect. Without a record of its rights, it sets what the site does.
func (r *SiteRow) setClusters(site httpapi.Site, collects []string) {
	if state, note := site.RightsState(); note != "" {
		r.RightsState = state
		r.RightsNote = note
	}
	if site.Rights != nil {
		r.Sends = site.Rights.Send
		r.Collects = site.Rights.Collect
		return
	}
	r.Collects = collects
	for _, q := range site.Sends {
		r.Sends = append(r.Sends, q.Cluster)
	}
}

// countFilesForSites sets QueuedFor and RetainedFor from the rows of the queues.
func (s *survey) countFilesForSites() {
	byID := s.sitesByID()
	for _, queues := range s.queues {
		for _, q := range queues {
			if site := byID[q.nodeID]; site != nil {
				site.QueuedFor += q.Files
				site.RetainedFor += q.Retained.Files
			}
		}
	}
}

// sitesByID returns the rows of the sites by their ids.
func (s *survey) sitesByID() map[string]*SiteRow {
	byID := make(map[string]*SiteRow, len(s.sites))
	for i := range s.sites {
		byID[s.sites[i].ID] = &s.sites[i]
	}
	return byID
}

// siteOrders has the orders of the list of sites. Each but the name starts with the sites that are most
// likely to need attention.
var siteOrders = map[string]func(a, b SiteRow) int{
	"status":  func(a, b SiteRow) int { return worseFirst(a.listedStatus(), b.listedStatus()) },
	"name":    func(a, b SiteRow) int { return httpapi.CompareNames(a.Name, b.Name) },
	"contact": func(a, b SiteRow) int { return a.LastContact.Compare(b.LastContact) },
	"version": func(a, b SiteRow) int { return httpapi.CompareNames(a.Version, b.Version) },
	"backlog": func(a, b SiteRow) int { return cmp.Compare(b.Files+b.Work.Files, a.Files+a.Work.Files) },
	"token":   func(a, b SiteRow) int { return cmp.Compare(a.expiry(), b.expiry()) },
}

// expiry returns the Unix time at which the site's token expires. A site without a token is last.
func (r SiteRow) expiry() int64 {
	if r.TokenExpires == nil {
		return math.MaxInt64
	}
	return r.TokenExpires.Unix()
}

// sortedSites returns the rows in one of siteOrders. Equal rows keep their order, and so do all rows if
// the order is unknown.
func sortedSites(rows []SiteRow, order string, reverse bool) []SiteRow {
	compare := siteOrders[order]
	if compare == nil {
		return rows
	}
	return slices.SortedStableFunc(slices.Values(rows), func(a, b SiteRow) int {
		if reverse {
			return compare(b, a)
		}
		return compare(a, b)
	})
}

// groupSites groups the rows by name, version or status. It also returns the rows of the given group, or all rows if
// group is empty.
func groupSites(rows []SiteRow, by, group string) ([]SiteGroup, []SiteRow) {
	key := func(r SiteRow) string {
		switch by {
		case "version":
			return cmp.Or(r.Version, "unknown")
		case "status":
			return string(r.listedStatus())
		}
		if r.WorkerOf != "" {
			return workersName(r.WorkerOf)
		}
		return familyOf(r.Name)
	}
	groups := []SiteGroup{}
	for _, members := range groupBy(rows, key) {
		g := SiteGroup{Name: key(members[0]), Sites: len(members), Statuses: map[spool.Status]int{}}
		for _, r := range members {
			g.Files += r.Files
			g.Statuses[r.listedStatus()]++
		}
		groups = append(groups, g)
	}
	slices.SortStableFunc(groups, func(a, b SiteGroup) int { return cmp.Compare(b.Sites, a.Sites) })
	groups = groups[:min(len(groups), maxSiteGroups)]
	slices.SortFunc(groups, func(a, b SiteGroup) int { return httpapi.CompareNames(a.Name, b.Name) })
	if group != "" {
		rows = slices.DeleteFunc(slices.Clone(rows), func(r SiteRow) bool { return key(r) != group })
	}
	return groups, rows
}

// addSite adds the site to each cluster that it sends to.
func (p laneParts) addSite(site SiteRow, rates arrivals) {
	for _, q := range site.sends {
		end := End{Kind: kindSite, Name: site.Name, Count: 1, Status: spool.StatusOK, Files: site.queuedFor(q)}
		end.WorkerOf = site.WorkerOf
		end.Host = site.Host
		if site.Status == statusVanished {
			end.Status = statusVanished
			end.Vanished = 1
		} else if q.Queued > 0 {
			end.OldestS = site.OldestS
			end.Sending = slices.ContainsFunc(site.spools, func(sp httpapi.Spool) bool { return sp.Account != nil && sp.Account.BytesPerS > 0 })
		}
		end.stages = p.sources[output{site.ID, "", q.Cluster}]
		rates.measure(&end, site, q.Cluster)
		end.worsen(site.Condition)
		if slices.Contains(site.lateIn, q.Cluster) {
			end.worsen(spool.Condition{Status: statusLate, Reason: "an expected file is missing"})
		}
		p.senders[q.Cluster] = append(p.senders[q.Cluster], end)
	}
}

// Invitation is a valid invitation that no listed site uses.
type Invitation struct {
	Name         string `json:"name"`
	TokenID      string `json:"token_id"`
	IsForWorkers bool   `json:"for_workers,omitempty"`
}

func (i Invitation) matches(f filter) bool { return f.matches(i.Name) }

// unusedInvitations returns the unused invitations in a table, sorted by name.
func unusedInvitations(table fsm.Table, sites []SiteRow, now time.Time) (unused []Invitation) {
	used := make(map[string]bool, len(sites))
	for _, site := range sites {
		used[site.token] = true
	}
	for _, g := range table.Grants {
		isUnused := g.Site != "" && !used[g.Token]
		isExpired := !g.Renews() && g.ExpiresMS <= now.UnixMilli()
		if isUnused && !isExpired && !table.IsRevoked(g.Token) {
			unused = append(unused, Invitation{Name: g.Site, TokenID: g.Token, IsForWorkers: g.IsForWorkers()})
		}
	}
	slices.SortStableFunc(unused, func(a, b Invitation) int { return httpapi.CompareNames(a.Name, b.Name) })
	return unused
}

// expectations returns one result for each expectation. All members evaluate it, and webhooks receive
// the leader's result. A result is pending only if no member has evaluated it.
func (s *survey) expectations() (all []httpapi.Expectation) {
	var results []httpapi.Expectation
	for _, n := range s.nodes {
		if n.Status.Role == httpapi.RoleLeader {
			results = slices.Concat(n.Status.Expectations, results)
		} else {
			results = append(results, n.Status.Expectations...)
		}
	}
	for _, same := range groupBy(results, func(e httpapi.Expectation) string { return e.Name }) {
		all = append(all, same[max(0, slices.IndexFunc(same, func(e httpapi.Expectation) bool { return e.State != httpapi.ExpectPending }))])
	}
	return all
}

// markLateSites marks the sites whose expected files are overdue, and sorts them before the sites that are ok.
func (s *survey) markLateSites() {
	overdue := httpapi.OverdueBySender(s.expectations())
	for i := range s.sites {
		site := &s.sites[i]
		for _, e := range overdue.Of(site.Name) {
			site.Late = append(site.Late, e.Name)
			site.lateIn = append(site.lateIn, e.Cluster)
		}
	}
	slices.SortStableFunc(s.sites, siteOrders["status"])
}
