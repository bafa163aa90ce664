package page

import (
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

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
