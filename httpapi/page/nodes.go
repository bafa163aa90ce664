package page

import (
	"cmp"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// NodeRow is one node.
type NodeRow struct {
	ID       string        `json:"id"`
	Name     string        `json:"name"`
	Version  string        `json:"version"`
	Role     httpapi.Role  `json:"role"`
	Disk     *httpapi.Disk `json:"disk,omitempty"`
	Warnings []string      `json:"warnings,omitempty"`
	httpapi.Totals
	spool.Condition

	spools []string        // names, for the filter
	disks  []*httpapi.Disk // of the data directory and of each spool; nil if unknown
}

func (n NodeRow) matches(f filter) bool { return f.matches(n.Name) || f.matches(n.spools...) }

// DeadRow counts the dead letters of an outbox or inbox.
type DeadRow struct {
	Node  string `json:"node"` // id
	Name  string `json:"name"` // name of the node
	Spool string `json:"spool"`
	Label string `json:"label"` // the outbox or inbox with its node
	Files int    `json:"files"`
	// AtWorkers says that the row counts the files of an outbox that have failed at their consumers.
	AtWorkers bool `json:"at_workers,omitempty"`
}

func (d DeadRow) matches(f filter) bool { return f.matches(d.Name, d.Spool, d.Label) }

// SpoolRow is an outbox or inbox of a node.
type SpoolRow struct {
	ID             string            `json:"id"`
	Name           string            `json:"name"`
	Label          string            `json:"label"` // the name for display
	Kind           httpapi.Kind      `json:"kind"`
	Path           string            `json:"path"`
	httpapi.Totals                   // for an inbox, Files and OldestS describe the unread files
	Copy           *httpapi.Copy     `json:"copy,omitempty"`
	Account        *httpapi.Account  `json:"account,omitempty"`
	LeftOut        []httpapi.LeftOut `json:"left_out,omitempty"`
	// SavedBytes and PreviousVersionBytes are as in [httpapi.OutboxCounts].
	SavedBytes           uint64 `json:"saved_bytes,omitempty"`
	PreviousVersionBytes int64  `json:"previous_version_bytes,omitempty"`
	// Acknowledge and Unprotected are as in [httpapi.InboxCounts].
	Acknowledge string              `json:"acknowledge,omitempty"`
	Unprotected httpapi.Unprotected `json:"unprotected,omitzero"`
	LastFile    *time.Time          `json:"last_file,omitempty"`
	// IdleSince replaces LastFile if the inbox has published no file since its node started. The node then reports
	// the time of an earlier file or of the inbox's creation, and does not say which.
	IdleSince *time.Time `json:"idle_since,omitempty"`
	Paused    bool       `json:"paused,omitempty"` // the whole outbox is paused
	Queues    []QueueRow `json:"queues"`           // the worst queues and pools that have queued or retained files
	spool.Condition
}

func (s *survey) newNodeRows() []NodeRow {
	var rows []NodeRow
	for _, n := range s.nodes {
		row := NodeRow{
			ID:        n.id(),
			Name:      n.Name,
			Version:   n.Status.Version,
			Role:      n.Status.Role,
			Totals:    httpapi.TotalsOf(n.Spools...),
			Disk:      n.Status.Disk,
			Warnings:  n.Status.Warnings,
			Condition: n.Status.Condition(),
		}
		if n.Status.Source == httpapi.SourceExpect { // a missing file has its own entry, and is no fault of a member
			row.Condition = spool.Condition{Status: spool.StatusOK}
		}
		switch {
		case n.NotQueryable:
			row.Condition = spool.Condition{Status: statusUnknown, Reason: n.Error}
		case n.isDown():
			row.Condition = spool.Condition{Status: statusDown, Reason: n.Error}
		}
		row.disks = append(row.disks, n.Status.Disk)
		for _, sp := range n.Spools {
			row.spools = append(row.spools, sp.Name)
			row.disks = append(row.disks, sp.Disk)
		}
		rows = append(rows, row)
	}
	slices.SortFunc(rows, func(a, b NodeRow) int {
		return cmp.Or(worseFirst(a.Status, b.Status), httpapi.CompareNames(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
	return rows
}

func (s *survey) newDeadRows() []DeadRow {
	var rows []DeadRow
	for _, n := range s.nodes {
		for _, sp := range n.Spools {
			if files := httpapi.TotalsOf(sp).Dead; files > 0 {
				rows = append(rows, DeadRow{Node: n.id(), Name: n.Name, Spool: sp.Name, Label: s.names.ofSpool(sp, n.Name), Files: files})
			}
			if files := sp.Retained.Failed; files > 0 {
				rows = append(rows, DeadRow{
					Node:      n.id(),
					Name:      n.Name,
					Spool:     sp.Name,
					Label:     s.names.ofSpool(sp, n.Name),
					Files:     files,
					AtWorkers: true,
				})
			}
		}
	}
	slices.SortFunc(rows, func(a, b DeadRow) int {
		return cmp.Or(cmp.Compare(b.Files, a.Files), httpapi.CompareNames(a.Name, b.Name), httpapi.CompareNames(a.Label, b.Label))
	})
	return rows
}

func (n NodeReport) spoolRows(names collectorNames) []SpoolRow {
	var rows []SpoolRow
	for _, sp := range n.Spools {
		row := SpoolRow{
			ID:        string(sp.Kind) + " " + sp.Name,
			Name:      sp.Name,
			Label:     names.ofCollector(sp.Name),
			Kind:      sp.Kind,
			Path:      sp.Path,
			Totals:    httpapi.TotalsOf(sp),
			Account:   sp.Account,
			LeftOut:   sp.LeftOut,
			Copy:      sp.Copy,
			Queues:    []QueueRow{},
			Condition: sp.Condition(),
		}
		if sp.Kind == httpapi.KindOutbox {
			row.Label = sp.Name
			row.Queues = n.queuesOf(sp.Name, names)
			row.Paused = slices.ContainsFunc(n.Status.Pauses, func(p httpapi.Pause) bool {
				return p.Kind == httpapi.PauseOutbox && p.Name == sp.Name
			})
		}
		if sp.Outbox != nil {
			row.SavedBytes = sp.Outbox.SavedBytes
			row.PreviousVersionBytes = sp.Outbox.PreviousVersionBytes
		}
		if sp.Inbox != nil {
			row.LastFile = sp.Inbox.LastFile
			if sp.Inbox.Published == 0 {
				row.IdleSince = row.LastFile
				row.LastFile = nil
			}
			row.Acknowledge = sp.Inbox.Acknowledge
			row.Unprotected = sp.Inbox.Unprotected
			if u := sp.Inbox.Unread; u != nil {
				row.Files = u.Files
				if u.Oldest != nil {
					row.OldestS = max(0, time.Since(*u.Oldest).Seconds())
				}
			}
		}
		rows = append(rows, row)
	}
	slices.SortStableFunc(rows, func(a, b SpoolRow) int { return worseFirst(a.Status, b.Status) })
	return rows
}

// queuesOf returns one page of an outbox's queues and pools that have queued or retained files.
func (n NodeReport) queuesOf(outbox string, names collectorNames) []QueueRow {
	var rows []QueueRow
	for _, q := range n.Queues {
		if q.Spool == outbox && q.Files+q.Retained.Files > 0 {
			row := newQueueRow(q.Cluster, q.Collector, names)
			row.add(n, q)
			rows = append(rows, *row)
		}
	}
	slices.SortFunc(rows, compareQueues)
	return paginate(rows, 0).Rows
}
