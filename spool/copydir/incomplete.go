package copydir

import (
	"log/slog"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// A marker is incomplete for a target if some of its data has vanished before the target got it. That includes a marker
// that has itself vanished before its data was recorded. An incomplete marker is never queued:
//
//	the marker is in the directory  its copy stays withheld and is reported, until the data returns or is excluded
//	it has been written again       its copy ends, and the new version is judged by the data that it has
//	it has vanished too             its copy ends, and it is a missed file

const codeMarkerIncomplete intake.Code = "marker-incomplete"

func reasonIncomplete(lacks string) intake.Reason {
	return intake.Reason{
		Code: codeMarkerIncomplete,
		Text: "is a marker that is not sent, because " + lacks + " was deleted or renamed before an inbox had it",
		Remedy: "restore the missing files, whose names are in the node's log; if they were temporary files, match them with `exclude`; " +
			"to send the marker without them, write it again, for example with `touch`",
	}
}

// incompleteMarkers keeps the incomplete markers from their targets.
type incompleteMarkers struct {
	ledger   *ledger.Ledger
	dir      *sourceDir
	withheld *withheldSet
	passes   *markerPasses
	outcomes *readOutcomes
	logger   *slog.Logger
	onLost   func(name string, isFinal bool) // is called at each check for a marker that stays withheld
}

// review updates a withheld marker. The caller commits the ledger.
func (m *incompleteMarkers) review(w ledger.WithheldCopy, found blockers) error {
	lost := found.vanished.lossOf(w)
	switch {
	case lost.name != "":
		return m.hold(w, lost)
	case w.Lacks != "":
		w.Lacks = ""
		w.IsUnscanned = true // further files may have returned without an event
		m.withheld.setTargets(w, w.To.List())
		m.withheld.awaitPass(w.File, m.dir.finder)
	case !w.IsUnscanned:
	case m.dir.lacks(w.Name):
		m.miss(w)
	case found.hasRecordedData(w.Name) && m.passes.hasPassed(w.File):
		w.IsUnscanned = false
		m.withheld.setTargets(w, w.To.List())
	}
	return nil
}

// hold separates the targets that have lost data from the other targets of a copy.
func (m *incompleteMarkers) hold(w ledger.WithheldCopy, lost loss) error {
	part, _ := m.withheld.split(w, lost.targets.List())
	if part.File != w.File {
		m.dir.finder.Signal() // the next check reviews the copy of the other targets
		if err := m.withheld.commit(); err != nil {
			return err
		}
	}
	current := m.ledger.Record(ledger.SumOf(w.Name))
	switch {
	case m.dir.lacks(w.Name):
		m.miss(part)
	case current.Version > w.Version:
		m.drop(part)
	default:
		if part.Lacks != lost.name {
			part.Lacks = lost.name
			m.withheld.setTargets(part, part.To.List())
		}
		m.onLost(w.Name, false)
	}
	return nil
}

// miss ends the copy of a marker that has vanished. The marker is owed, so it is sent if it returns with its data.
func (m *incompleteMarkers) miss(w ledger.WithheldCopy) {
	m.logger.Warn("a marker is not sent, because it was deleted or renamed before all files of its directory were copied", "name", w.Name,
		"remedy", "move or delete a directory only after `wait` has succeeded")
	r := m.ledger.Recall(w)
	m.onLost(w.Name, true)
	m.outcomes.owe(w.Name, r.Key, w.To.List(), true, remote.ErrGone)
	m.drop(w)
}

// drop ends a copy that no target will get. The next recovery removes its file, which must outlast the commit.
func (m *incompleteMarkers) drop(w ledger.WithheldCopy) {
	m.withheld.setTargets(w, nil)
	m.passes.forget(w.File)
	m.dir.finder.Signal() // other markers may have waited for the copy
}
