package view

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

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
