package view

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/assess"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// SitesTable returns a table with one row for each site, except that a large pool of workers has one row.
func SitesTable(sites []httpapi.Site) *console.Table {
	rest, pools := FoldWorkers(sites)
	t := AllSitesTable(rest)
	for _, p := range pools {
		p.addRow(t)
	}
	return t
}

// AllSitesTable returns a table with one row for each site.
func AllSitesTable(sites []httpapi.Site) *console.Table {
	t := console.NewTable("SITE", "VERSION", console.Right+"CONTACT", console.Right+"SENT", console.Right+"RECEIVED",
		console.Right+"BACKLOG", console.Right+"OLDEST", console.Right+"DEAD", console.Right+"TOKEN", "RIGHTS", "STATUS")
	for _, s := range sites {
		backlog := strconv.Itoa(s.Backlog)
		dead := strconv.Itoa(s.Dead)
		if s.Version == "" {
			backlog = "-"
			dead = "-"
		}
		rights, _ := s.RightsState()
		t.Add(s.Name, cmp.Or(s.Version, "-"), sinceContact(s), ageOf(s.LastSent), ageOf(s.LastReceived),
			backlog, oldestAge(s), dead, TokenCell(s), rights, siteStatusText(s))
		AddRemedy(t, s.Remedy)
		if len(s.Late) > 0 && s.Condition().OK() {
			AddRemedy(t, "check the program that writes the file at the site; "+cli.Suggest("status")+" shows the deadline")
		}
		AddRetained(t, s.Retained)
		for _, inbox := range s.Spools {
			if w := inbox.Work; w != nil && w.Files > 0 {
				t.AddNote("the consumer of inbox " + inbox.Name + " is " + Work(*w))
			}
		}
	}
	return t
}

// siteStatusText returns the column STATUS.
func siteStatusText(s httpapi.Site) string {
	if s.WorkerOf != "" && s.Silent && s.Condition().OK() {
		return "ok: silent; its jobs move, and it is removed unless it returns"
	}
	if len(s.Late) == 0 {
		return ConditionText(s.Condition())
	}
	late := "late: expected file missing (" + strings.Join(s.Late, ", ") + ")"
	if s.Condition().OK() {
		return late
	}
	return ConditionText(s.Condition()) + "; " + late
}

// sinceContact returns the column CONTACT. It omits a contact that is known only from a backup.
func sinceContact(s httpapi.Site) string {
	if !s.Restored.IsZero() {
		return "-"
	}
	return ageOf(&s.LastContact)
}

// oldestAge returns the age of the oldest file in a site's backlog.
func oldestAge(s httpapi.Site) string { return ageOf(s.Oldest) }

// ageOf returns the time since t, or "-" if t is nil.
func ageOf(t *time.Time) string {
	if t == nil {
		return "-"
	}
	return console.Age(max(0, time.Since(*t)))
}

// TokenCell returns the column TOKEN.
func TokenCell(s httpapi.Site) string {
	switch {
	case s.Revoked:
		return "revoked"
	case assess.RenewsInTime(s):
		return "renews"
	}
	return tokenLeft(s)
}

// tokenLeft returns the time until a site's token expires.
func tokenLeft(s httpapi.Site) string {
	switch {
	case s.TokenExpires == nil:
		return "-"
	case s.TokenExpires.Equal(httpapi.StageExpiry()):
		return "never"
	case time.Until(*s.TokenExpires) <= 0:
		return "expired"
	}
	return console.Age(time.Until(*s.TokenExpires))
}

// DescribeSite summarizes a site in one line, for the commands that list more than sites.
func DescribeSite(s httpapi.Site) string {
	text := "site, version " + cmp.Or(s.Version, "unknown")
	if s.Restored.IsZero() {
		text += ", last contact " + sinceContact(s) + " ago"
	}
	if s.Version != "" {
		text += fmt.Sprintf(", backlog %d", s.Backlog)
	}
	if s.Oldest != nil {
		text += ", oldest " + oldestAge(s)
	}
	switch {
	case s.TokenExpires == nil:
	case s.Revoked:
		text += ", token revoked"
	case s.TokenExpires.Equal(httpapi.StageExpiry()):
	case assess.RenewsInTime(s):
		text += ", token renews itself"
	case time.Until(*s.TokenExpires) > 0:
		text += ", token expires in " + tokenLeft(s)
	default:
		text += ", token expired"
	}
	return text + "; " + ConditionText(s.Condition())
}

// PrintSomeSites prints a table of sites, and the number of further sites that the table omits.
func PrintSomeSites(w io.Writer, sites []httpapi.Site, omitted int) {
	SitesTable(sites).Print(w)
	if omitted > 0 {
		fmt.Fprintf(w, "and %s; %s lists all sites\n", console.Count(omitted, "more site", "more sites"), cli.Suggest("sites"))
	}
}

// maxListedWorkers is how many workers of one invitation are listed one by one.
const maxListedWorkers = 5

// WorkerPool has the workers of one invitation that need no attention.
type WorkerPool struct {
	Invitation string
	Workers    []httpapi.Site
}

// Name returns the pattern that the workers' names match.
func (p WorkerPool) Name() string { return p.Invitation + "-*" }

// FoldWorkers separates the large pools of workers from the other sites. A worker with a problem stays in rest.
func FoldWorkers(sites []httpapi.Site) (rest []httpapi.Site, pools []WorkerPool) {
	isFoldable := func(s httpapi.Site) bool { return s.WorkerOf != "" && s.Condition().OK() }
	byInvitation := map[string][]httpapi.Site{}
	for _, s := range sites {
		if isFoldable(s) {
			byInvitation[s.WorkerOf] = append(byInvitation[s.WorkerOf], s)
		}
	}
	maps.DeleteFunc(byInvitation, func(_ string, workers []httpapi.Site) bool { return len(workers) <= maxListedWorkers })
	for _, name := range slices.SortedFunc(maps.Keys(byInvitation), httpapi.CompareNames) {
		pools = append(pools, WorkerPool{Invitation: name, Workers: byInvitation[name]})
	}
	rest = slices.DeleteFunc(slices.Clone(sites), func(s httpapi.Site) bool { return isFoldable(s) && byInvitation[s.WorkerOf] != nil })
	return rest, pools
}

// addRow adds the pool's sums to a table of sites.
func (p WorkerPool) addRow(t *console.Table) {
	newest := slices.MaxFunc(p.Workers, func(a, b httpapi.Site) int { return a.LastContact.Compare(b.LastContact) })
	version := cmp.Or(newest.Version, "-")
	var backlog, dead, silent int
	for _, s := range p.Workers {
		backlog += s.Backlog
		dead += s.Dead
		if s.Silent {
			silent++
		}
		if s.Version != newest.Version && s.Version != "" {
			version = "mixed"
		}
	}
	rights, _ := newest.RightsState()
	t.Add(p.Name(), version, sinceContact(newest), "-", "-", strconv.Itoa(backlog), "-", strconv.Itoa(dead), TokenCell(newest), rights, "ok")
	count := fmt.Sprintf("%d workers", len(p.Workers))
	if silent > 0 {
		count += fmt.Sprintf(", of which %d are silent", silent)
	}
	t.AddNote(count + "; " + cli.Suggest("sites", "--all") + " lists them")
}
