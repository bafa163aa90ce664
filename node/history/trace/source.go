package trace

import (
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/spool"
)

// Source is an absolute path in an outbox, a copied directory or an inbox.
type Source struct {
	Node, Outbox   string          // their names; both are empty for an inbox
	Inbox, Cluster string          // the collector's id and cluster; both are empty for an outbox
	IDs            []spool.SpoolID // of the outbox and its former directories
	Name           string          // the path below the directory, under which all nodes know the file
}

// Narrow removes the files that have the same name but come from other directories, or go to other clusters. Their
// delivery says nothing about the wanted file.
func (s Source) Narrow(t *httpapi.Trace) {
	if s.Inbox != "" {
		s.narrowToCluster(t)
		return
	}
	isAtSource := func(step httpapi.Step) bool { return step.Node == s.Node && step.Spool == s.Outbox }
	ids := slices.Clone(s.IDs)
	for _, step := range t.Steps { // the outbox may have had other ids
		if id, err := spool.ParseID(step.ID); err == nil && isAtSource(step) && step.Step == httpapi.StepTaken {
			ids = append(ids, id.Spool)
		}
	}
	isFromSource := func(fileID string) bool {
		id, err := spool.ParseID(fileID)
		return err == nil && slices.Contains(ids, id.Spool)
	}
	t.Steps = slices.DeleteFunc(t.Steps, func(step httpapi.Step) bool { return !isAtSource(step) && !isFromSource(step.ID) })
	if t.Summary != nil && !isFromSource(t.Summary.ID) {
		t.Summary = nil
	}
}

// narrowToCluster keeps the files for the inbox's cluster, because the wanted file may still wait or have gone to another
// inbox of that cluster. It also keeps the files that are not routed yet.
func (s Source) narrowToCluster(t *httpapi.Trace) {
	isForCluster := func(step httpapi.Step) bool {
		cluster, _, _ := httpapi.CutQueueName(step.Queue)
		return cluster == s.Cluster || step.Spool == s.Inbox
	}
	wanted := map[history.Claim]bool{}
	for _, step := range t.Steps {
		if step.ID != "" && isForCluster(step) {
			wanted[history.ClaimOf(step.ID)] = true
		}
	}
	t.Steps = slices.DeleteFunc(t.Steps, func(step httpapi.Step) bool {
		return !isForCluster(step) && !wanted[history.ClaimOf(step.ID)] && step.Step != httpapi.StepNotTaken
	})
	if t.Summary != nil && !wanted[history.ClaimOf(t.Summary.ID)] {
		t.Summary = nil
	}
}
