package copydir

import (
	"cmp"
	"errors"
	"io/fs"
	"log/slog"
	"path"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// A marker is withheld from a target until that target has confirmed every other file in the marker's directory and below.

// codeMarkerBlocked is the code of a marker whose wait no queue explains.
const codeMarkerBlocked intake.Code = "marker-blocked"

var reasonMarkerScan = intake.Reason{Code: "marker-scan", Text: "is sent last, and waits for a scan of its directory"}

// markerPasses makes each marker wait for a whole pass. Its data may have caused no events, as on a share.
type markerPasses struct {
	ended  int            // the number of passes
	needed map[string]int // by withheld file: the first pass that has begun after the marker was copied
}

// await requests a pass for a withheld file.
func (m *markerPasses) await(file string, finder *intake.Finder) {
	m.needed[file] = m.ended + 1
	if finder.IsListing() {
		m.needed[file]++
	}
	finder.Rescan()
}

func (m *markerPasses) endPass() { m.ended++ }

func (m *markerPasses) hasPassed(file string) bool { return m.ended >= m.needed[file] }

func (m *markerPasses) forget(file string) { delete(m.needed, file) }

// targetPath is a path as one target sees it. The target "" stands for all.
type targetPath struct{ target, path string }

// blockers says what keeps the withheld copies from their targets at one moment.
type blockers struct {
	isMarker   func(name string) bool
	markerDirs map[string]bool
	pending    map[string]bool       // the files and directories that are unfinished, have failed or are not mounted
	isComplete bool                  // all files that are not recorded yet are known
	lacking    map[targetPath]string // a file that the target lacks, by the directory of a marker
	queued     map[targetPath]bool   // the withheld names of which the target's queue has a version
	vanished   *vanishedData         // nil without markers
}

// addLacking lets a file block the markers above it. The markers of one directory do not block each other.
func (b blockers) addLacking(target, name string) {
	for dir := name; dir != "." && len(b.markerDirs) > 0; {
		dir = path.Dir(dir)
		if !b.markerDirs[dir] || (dir == path.Dir(name) && b.isMarker(name)) {
			continue
		}
		key := targetPath{target, dir}
		b.lacking[key] = firstName(b.lacking[key], name)
	}
}

// pendingFor returns a file or directory that is unfinished or has failed, and that a marker waits for. It may be "".
func (b blockers) pendingFor(marker string) string {
	dir := path.Dir(marker)
	blocker := b.lacking[targetPath{"", dir}]
	for parent := dir; parent != "."; parent = path.Dir(parent) {
		if b.pending[parent] {
			blocker = parent
		}
	}
	return blocker
}

// hasRecordedData reports whether the finder has handed over all files that it knows of a marker's data.
func (b blockers) hasRecordedData(marker string) bool {
	return b.isComplete && b.pendingFor(marker) == ""
}

// markerReason returns why a target cannot get a marker yet. The reason is zero if it can.
func (b blockers) markerReason(w ledger.WithheldCopy, target string, hasPassed bool) intake.Reason {
	if w.Lacks != "" {
		return reasonIncomplete(w.Lacks)
	}
	if blocker := b.pendingFor(w.Name); blocker != "" {
		return intake.Reason{Code: codeMarkerBlocked, Text: "is sent last, and waits for " + blocker + ", which is unfinished or has failed; `exclude` can leave that out"}
	}
	if name := b.lacking[targetPath{target, path.Dir(w.Name)}]; name != "" {
		return intake.Reason{Code: "marker", Text: "is sent last, and waits until an inbox has " + name}
	}
	if !b.isComplete || !hasPassed || w.IsUnscanned {
		return reasonMarkerScan
	}
	return intake.Reason{}
}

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
	r := m.ledger.EnsureRecord(w)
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

// A recorded file that vanishes before a target has its copy was data of the markers above it, unless it had vanished
// when they were written. Such a file was temporary. In doubt, a file counts as data.

// creationSkew is how much later than a new file its directory may be stamped: two ticks of the kernel's clock.
const creationSkew = 20 * time.Millisecond

// loss says which targets lack data of a marker, because that data has vanished.
type loss struct {
	targets ledger.TargetSet
	name    string // of one such file
}

// vanishedData collects the losses of the withheld markers at one moment.
type vanishedData struct {
	ledger  *ledger.Ledger
	dir     *sourceDir
	markers map[string][]ledger.WithheldCopy // by directory
	oldest  time.Time                        // when the first of them was written

	changedAt map[string]time.Time // the results of lastChange
	losses    map[string]loss      // by withheld file
}

func newVanishedData(l *ledger.Ledger, dir *sourceDir, markers []ledger.WithheldCopy) *vanishedData {
	v := &vanishedData{
		ledger:    l,
		dir:       dir,
		markers:   map[string][]ledger.WithheldCopy{},
		oldest:    time.Now(),
		changedAt: map[string]time.Time{},
		losses:    map[string]loss{},
	}
	for _, w := range markers {
		v.markers[path.Dir(w.Name)] = append(v.markers[path.Dir(w.Name)], w)
		if markerTime(w).Before(v.oldest) {
			v.oldest = markerTime(w)
		}
	}
	return v
}

// firstSeq returns the seq from which add must see the entries.
func (v *vanishedData) firstSeq() uint64 {
	first := v.ledger.Head()
	for r := range v.ledger.Records().All {
		if v.mayBeLost(r) {
			first = min(first, r.Version)
		}
	}
	return first
}

func (v *vanishedData) mayBeLost(r ledger.Record) bool {
	lacksCopy := r.IsMissed || r.IsOwed()
	return lacksCopy && !r.WasAbsentBefore(v.oldest)
}

// add examines a recorded file. due has the targets whose feeds have yet to take it. The caller commits the ledger.
func (v *vanishedData) add(e ledger.Entry, r ledger.Record, due []string) {
	if !v.mayBeLost(r) || e.Lane == ledger.LaneRepeat || spool.IsDirectory(e.Name) || v.dir.isLeftOut(e.Name) {
		return
	}
	lacking := r.Owed().With(due).List()
	for _, w := range v.markersAbove(e.Name) {
		targets := without(w.To.List(), without(w.To.List(), lacking))
		if len(targets) == 0 || !v.wasData(e, r.Key, w) {
			continue
		}
		lost := v.losses[w.File]
		v.losses[w.File] = loss{targets: lost.targets.With(targets), name: firstName(lost.name, e.Name)}
	}
}

// markersAbove returns the markers that wait for a file.
func (v *vanishedData) markersAbove(name string) (markers []ledger.WithheldCopy) {
	dir := name
	if v.dir.cfg.isMarker(name) { // the markers of one directory do not wait for each other
		dir = path.Dir(name)
	}
	for dir != "." {
		dir = path.Dir(dir)
		markers = append(markers, v.markers[dir]...)
	}
	return markers
}

// wasData reports whether a file has vanished, and may still have existed when a marker was written.
//
// The node notices a deletion only later, so the file's directory is the evidence: if it has not changed since the marker
// was written, the file had vanished by then. The record keeps that result, because the directory may change again.
func (v *vanishedData) wasData(e ledger.Entry, key ledger.Sum, marker ledger.WithheldCopy) bool {
	r := v.ledger.Record(key) // the call for another marker may have backdated it
	written := markerTime(marker)
	precedesRefill := !r.IsMissed && r.WasAbsentBefore(marker.At) // a refill sends the directory as it is
	if r.WasAbsentBefore(written) || precedesRefill || !v.dir.lacks(e.Name) {
		return false
	}
	changed := v.lastChange(path.Dir(e.Name))
	showsDeletion := !changed.Before(time.UnixMilli(e.At))
	if !showsDeletion || changed.After(written.Add(creationSkew)) {
		return true
	}
	v.ledger.Backdate(key, written)
	return false
}

// lastChange returns when an entry of a directory, or of its nearest existing parent, was last added or removed. The time
// is zero if it is unknown.
func (v *vanishedData) lastChange(dir string) time.Time {
	if at, isKnown := v.changedAt[dir]; isKnown {
		return at
	}
	at, err := v.readChangeTime(dir)
	if errors.Is(err, fs.ErrNotExist) && dir != "." {
		at = v.lastChange(path.Dir(dir))
	}
	v.changedAt[dir] = at
	return at
}

func (v *vanishedData) readChangeTime(dir string) (time.Time, error) {
	opened, err := v.dir.Tree.OpenDir(dir)
	if err != nil {
		return time.Time{}, err
	}
	defer func() { _ = opened.Close() }() // it was only read
	on, err := opened.FileSystem()
	if err != nil || !on.HasChangeTimes() {
		return time.Time{}, err
	}
	st, err := opened.Self()
	return st.Changed(), err
}

// lossOf returns the loss of a marker. An earlier result lasts while its file is missing, even without the file's record.
func (v *vanishedData) lossOf(w ledger.WithheldCopy) loss {
	if w.Lacks != "" && !v.dir.excludes(w.Lacks) && v.dir.lacks(w.Lacks) {
		return loss{targets: w.To, name: w.Lacks}
	}
	return v.losses[w.File]
}

// markerTime returns when a marker was written. Version 0.8.0 has stored only the time of the copy.
func markerTime(w ledger.WithheldCopy) time.Time { return cmp.Or(w.WrittenAt, w.At) }
