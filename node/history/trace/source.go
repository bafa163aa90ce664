package trace

import (
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// Source is an absolute path in an outbox or a copied directory.
type Source struct {
	Node, Outbox string          // their names
	IDs          []spool.SpoolID // of the outbox and its former directories
	Name         string          // the path below the directory, under which all nodes know the file
}

// Narrow removes the files that have the same name but come from other directories. Their delivery says nothing about
// the wanted file.
func (s Source) Narrow(t *httpapi.Trace) {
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
