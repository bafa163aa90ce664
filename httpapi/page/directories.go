package page

import (
	"cmp"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// directoryRows is the size of a page of directories, which share the overview with the diagram.
const directoryRows = 5

// DirectoryRow is the progress of an outbox or a copied directory.
type DirectoryRow struct {
	ID     string       `json:"id"`
	Name   string       `json:"name"`
	Node   string       `json:"node"` // name
	Status spool.Status `json:"status"`
	Files  int          `json:"files"` // queued files, for a node that reports no account
	// Reported is when the figures arrived. It is omitted if they are current.
	Reported    time.Time `json:"reported,omitzero"`
	LastContact time.Time `json:"last_contact,omitzero"` // only for a site
	Workers     int       `json:"workers,omitempty"`     // set if the row is the sum of the outboxes of that many workers
	// JobsAt is the node that the page asks for the running jobs. It is set for a surveyed node with unfinished jobs.
	JobsAt string `json:"jobs_at,omitempty"`
	httpapi.SiteAccount

	workerOf string // as in [httpapi.Site]
}

func (d DirectoryRow) matches(f filter) bool { return f.matches(d.Name, d.Node, d.Path) }

// rank puts the directories with failed files first, and the finished directories last.
func (d DirectoryRow) rank() int {
	a := cmp.Or(d.Account, &httpapi.Account{ToGo: d.Files})
	switch {
	case a.Failed+a.Jobs.Failed > 0:
		return 0
	case a.ToGo+a.Jobs.ToGo > 0 || a.Counting:
		return 1
	}
	return 2
}

// newDirectoryRows lists the outboxes of all nodes and sites. A node that is down has the figures of its last response.
func (s *survey) newDirectoryRows() (rows []DirectoryRow) {
	for _, n := range s.nodes {
		seen := s.lastSeen[n.id()]
		node := DirectoryRow{ID: n.id(), Node: n.Name}
		if n.Error != "" {
			node.Status = statusDown
			node.Reported = seen.at
		} else {
			node.JobsAt = n.Name
		}
		rows = appendDirectories(rows, node, seen.Spools)
	}
	for _, site := range s.sites {
		if site.Status == statusVanished {
			continue
		}
		node := DirectoryRow{ID: site.ID, Node: site.Name, Reported: site.Reported, LastContact: site.LastContact, workerOf: site.WorkerOf}
		if site.Silent {
			node.Status = statusSilent
		}
		rows = appendDirectories(rows, node, site.spools)
	}
	slices.SortStableFunc(rows, func(a, b DirectoryRow) int {
		return cmp.Or(cmp.Compare(a.rank(), b.rank()), worseFirst(a.Status, b.Status), httpapi.CompareNames(a.Node, b.Node))
	})
	return rows
}

// appendDirectories adds a row for each outbox. node has the fields that these rows share.
func appendDirectories(rows []DirectoryRow, node DirectoryRow, spools []httpapi.Spool) []DirectoryRow {
	for _, sp := range spools {
		if sp.Kind != httpapi.KindOutbox {
			continue
		}
		row := node
		row.ID += " " + sp.Name + " " + sp.Path
		row.Name = sp.Name
		row.Status = cmp.Or(node.Status, spool.Status(sp.Status), spool.StatusOK)
		row.Files = httpapi.TotalsOf(sp).Files
		row.SiteAccount = httpapi.SiteAccountOf(sp)
		if sp.Account == nil || sp.Account.Jobs.ToGo == 0 {
			row.JobsAt = ""
		}
		if row.workerOf != "" {
			row.omitEmptyDirectories()
		}
		rows = append(rows, row)
	}
	return rows
}

// omitEmptyDirectories stops counting the directories that a worker's sent results have left behind.
func (d *DirectoryRow) omitEmptyDirectories() {
	i := slices.IndexFunc(d.LeftOut, func(l httpapi.LeftOut) bool { return l.Kind == "empty-directory" })
	if i < 0 || d.Account == nil {
		return
	}
	d.Account = new(*d.Account) // the site's report shares the account and the list
	d.Account.LeftOut -= d.LeftOut[i].Entries
	d.LeftOut = slices.Concat(d.LeftOut[:i], d.LeftOut[i+1:])
}
