package copydir

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// movedFromName is the file that names the outbox whose move has begun.
const movedFromName = "moved-from"

// NewPath is a copied directory whose outbox has never been open. It may be the directory of a dropped entry.
type NewPath struct {
	Dir, Outbox string
	Selection   intake.Selection
	// Replaced has the outboxes of the entries that were dropped when this one was added.
	Replaced []string
	// Earlier has the outboxes of other dropped entries. They matter only if their records describe the present files.
	Earlier []string
	// NeedsRecord makes the copier ask if a replaced entry has lost its record.
	NeedsRecord bool
	// OpenSource opens Dir, and OpenOutbox opens any outbox.
	OpenSource, OpenOutbox func(path string) (disk.Dir, error)
	Logger                 *slog.Logger
}

// pathDecision says how a NewPath starts. The zero value sends all files.
type pathDecision struct {
	movedFrom string // the outbox that it takes over
	asks      bool
}

// Resolve prepares the outbox. A directory that has moved, or resembles the directory that it replaces, gets the previous
// outbox, whose path is the result. Its copier then sends the files whose content differs from the record. An unrelated or
// empty directory starts at once. If it is unclear which record applies, the copier reports ErrLogLost.
//
// After an error or a crash, the call must be repeated before the outbox is opened. A SourceError means that the
// directory cannot be judged yet. An answer of the operator ends that wait.
func (p NewPath) Resolve(ctx context.Context) (movedFrom string, _ error) {
	to, err := p.OpenOutbox(p.Outbox)
	if err != nil {
		return "", err
	}
	defer func() { _ = to.Close() }() // all changes are synced
	if err := p.decideOnce(ctx, to); err != nil {
		return "", err
	}
	former, err := readPaths(to, movedFromName)
	if err != nil || len(former) == 0 {
		return "", err
	}
	if err := moveFirst(ctx, p.OpenOutbox, to, former); err != nil {
		return "", err
	}
	p.Logger.Info("the copied directory has a new path, and keeps its record and its queued files", "dir", p.Dir)
	return former[0], inSub(to, stateName, func(state disk.Dir) error {
		return disk.RemoveIfExists(state, movedFromName) // it remains if the former outbox has vanished
	})
}

// decideOnce stores a decision, unless the outbox has one or needs none.
func (p NewPath) decideOnce(ctx context.Context, to disk.Dir) error {
	if isDecided, err := hasAny(to, LogPath, queuesName, movedName, stateName+"/"+movedFromName); isDecided || err != nil {
		return err
	}
	stored, err := readPaths(to, firstStartName)
	if err != nil {
		return err
	}
	isHeld, err := has(to, NeedsLogPath)
	if isAsking := isHeld && len(stored) == 0; isAsking || err != nil {
		return err
	}
	p.Replaced = p.expand(slices.Concat(stored, p.Replaced))
	p.Earlier = without(p.Earlier, p.Replaced)
	if len(p.Replaced)+len(p.Earlier) == 0 {
		return nil
	}

	state, err := connector.DurableSub(to, stateName)
	if err != nil {
		return err
	}
	defer func() { _ = state.Close() }() // all changes are synced
	if !slices.Equal(stored, p.Replaced) {
		if err := writePaths(state, firstStartName, p.Replaced...); err != nil {
			return err
		}
	}
	if len(p.Replaced) > 0 { // the operator may answer from now on
		if err := writeNeedsLogFlag(state); err != nil {
			return err
		}
	}
	decision, err := p.decide(ctx)
	if err != nil {
		return err
	}
	return p.store(state, decision)
}

// expand replaces each outbox that was still undecided, as after a mistyped path, with the outboxes that it has replaced.
func (p NewPath) expand(outboxes []string) (all []string) {
	for _, path := range outboxes {
		var replaced []string
		_ = p.inOutbox(path, func(outbox disk.Dir) error { // decide reports an unreadable outbox
			hasLog, err := has(outbox, LogPath)
			if hasLog || err != nil {
				return err
			}
			replaced, err = readPaths(outbox, firstStartName)
			return err
		})
		if len(replaced) == 0 {
			replaced = []string{path}
		}
		all = append(all, replaced...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func (p NewPath) decide(ctx context.Context) (pathDecision, error) {
	replaced, err := p.compareAll(ctx, p.Replaced)
	isLost := len(replaced[pathUnknown]) > 0
	switch {
	case err != nil:
		return pathDecision{}, err
	case len(replaced[pathMoved]) > 0:
		return pathDecision{movedFrom: replaced[pathMoved][0]}, nil
	case len(replaced[pathCopied]) == 1 && !isLost:
		return pathDecision{movedFrom: replaced[pathCopied][0]}, nil
	}
	earlier, err := p.compareAll(ctx, p.Earlier)
	if err != nil {
		return pathDecision{}, err
	}
	isSuperseded := len(replaced[pathOverlapping]) > 0 && len(earlier[pathMoved]) == 0
	if isSuperseded { // the inboxes have got other versions since
		delete(earlier, pathCopied)
	}
	if isLost {
		p.Logger.Warn("cannot read the record of the previous copied directory", "path", replaced[pathUnknown][0])
	}
	similar := slices.Concat(replaced[pathCopied], earlier[pathMoved], earlier[pathCopied])
	if len(similar) == 0 {
		return pathDecision{asks: isLost && p.NeedsRecord}, nil
	}
	mayBeOutdated := len(similar) > 1 || isLost
	if len(earlier[pathMoved]) > 0 && !mayBeOutdated {
		return pathDecision{movedFrom: similar[0]}, nil
	}
	p.Logger.Warn("the copied directory has the files of a previous one, so the node asks which of them to send", "dir", p.Dir, "path", similar[0])
	return pathDecision{asks: true}, nil
}

func (p NewPath) store(state disk.Dir, decision pathDecision) error {
	isAnswered, err := has(state, logName)
	switch {
	case isAnswered || err != nil:
		return err
	case decision.movedFrom != "":
		return writePaths(state, movedFromName, decision.movedFrom)
	case decision.asks:
		if err := writeNeedsLogFlag(state); err != nil {
			return err
		}
		return removeFirstStart(state)
	case len(p.Replaced) == 0: // it is an ordinary new entry
		return nil
	}
	empty, err := ledger.Open(state)
	if err != nil {
		return err
	}
	return empty.Close()
}

func (p NewPath) inOutbox(path string, read func(disk.Dir) error) error {
	outbox, err := p.OpenOutbox(path)
	if err != nil {
		return err
	}
	defer func() { _ = outbox.Close() }() // it was only read
	return read(outbox)
}

// readPaths returns the paths in a file of an outbox's state directory. A missing file has none.
func readPaths(outbox disk.Dir, name string) (paths []string, _ error) {
	err := inSub(outbox, stateName, func(state disk.Dir) error {
		text, err := disk.ReadSmall(state, name, 1<<20)
		if len(text) > 0 {
			paths = strings.Split(string(text), "\x00")
		}
		return err
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return paths, err
}

func writePaths(state disk.Dir, name string, paths ...string) error {
	return disk.ReplaceFile(state, name, []byte(strings.Join(paths, "\x00")), 0o640)
}

// manyAlike is the number of files with recorded names and sizes that is no coincidence in a directory of any size.
const manyAlike = 10

// pathRelation says what a NewPath is to the directory of a dropped entry.
type pathRelation int

const (
	pathUnrelated   pathRelation = iota
	pathMoved                    // it has the recorded files themselves
	pathCopied                   // it has recorded names and sizes with other stamps
	pathOverlapping              // it has recorded names, but few recorded sizes
	pathUnknown                  // the record is lost or unreadable
)

// overlap counts the files of a directory and of a log.
type overlap struct {
	present, recorded int
	known             int // by name
	alike             int // in name and size
	same              int // in name and stamp
}

// addPresent counts a file of the directory. r is zero if its name has no record.
func (o *overlap) addPresent(v remote.Version, r ledger.Record) {
	o.present++
	if !r.Exists() {
		return
	}
	o.known++
	if r.Size != v.Size {
		return
	}
	o.alike++
	if r.AbsentAt != 0 { // the copier has seen it leave
		o.recorded++
	}
	if r.Stamp.String() == v.ETag {
		o.same++
	}
}

// relation compares with the smaller side, because a copy may be unfinished, or may have got further files.
func (o *overlap) relation() pathRelation {
	switch {
	case o.same > 0:
		return pathMoved
	case o.alike >= manyAlike, 2*o.alike > min(o.present, o.recorded):
		return pathCopied
	case o.known > 0:
		return pathOverlapping
	}
	return pathUnrelated
}

// compareAll groups outboxes by the relation of the directory to their records.
func (p NewPath) compareAll(ctx context.Context, outboxes []string) (map[pathRelation][]string, error) {
	groups := map[pathRelation][]string{}
	for _, outbox := range outboxes {
		relation, err := p.compare(ctx, outbox)
		if err != nil {
			return nil, SourceError{err}
		}
		groups[relation] = append(groups[relation], outbox)
	}
	return groups, nil
}

// compare returns only errors of the directory. It is cheap while that is missing, because the node repeats it.
func (p NewPath) compare(ctx context.Context, outbox string) (pathRelation, error) {
	first, isKnown := p.loadRecords(outbox, true)
	if !isKnown {
		return pathUnknown, nil
	}
	if first.Len() == 0 {
		return pathUnrelated, nil
	}
	err := p.eachFile(ctx, func(remote.Version) error { return fs.SkipAll })
	if !errors.Is(err, fs.SkipAll) && !errors.Is(err, ErrUnreadableDir) {
		return pathUnrelated, err
	}
	records, isKnown := p.loadRecords(outbox, false)
	if !isKnown {
		return pathUnknown, nil
	}
	return p.compareFiles(ctx, records)
}

// compareFiles ignores empty files, which are all alike, unless one side has no others.
func (p NewPath) compareFiles(ctx context.Context, records *ledger.Records) (pathRelation, error) {
	var all, withContent overlap
	for r := range records.All {
		if r.AbsentAt != 0 || r.IsDirectory() {
			continue
		}
		all.recorded++
		if r.Size > 0 {
			withContent.recorded++
		}
	}
	err := p.eachFile(ctx, func(v remote.Version) error {
		r := records.Get(ledger.SumOf(v.Name))
		all.addPresent(v, r)
		if v.Size > 0 {
			withContent.addPresent(v, r)
		}
		if withContent.same > 0 {
			return fs.SkipAll
		}
		return nil
	})
	isListed := err == nil || errors.Is(err, fs.SkipAll) || errors.Is(err, ErrUnreadableDir) // a pass reports those directories
	if !isListed {
		return pathUnknown, err
	}
	if withContent.present == 0 || withContent.recorded == 0 {
		return all.relation(), nil
	}
	return withContent.relation(), nil
}

// eachFile visits the files that the copier would send.
func (p NewPath) eachFile(ctx context.Context, visit func(remote.Version) error) error {
	dir, err := p.OpenSource(p.Dir)
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }() // it was only read
	enter := func(name string) bool { return p.Selection.Subdirectories && !p.Selection.Excludes(name, true) }
	var unreadable string
	err = Source{Tree: disk.NewTree(dir), IsTree: p.Selection.Tree}.List(ctx, enter, func(page []remote.Entry) error {
		for _, e := range page {
			if e.Kind == remote.Unlisted {
				unreadable = e.Name
			}
			if e.Kind != remote.Regular || spool.IsDirectory(e.Name) || !p.Selection.Sends(e.Name) {
				continue
			}
			if err := visit(e.Version); err != nil {
				return err
			}
		}
		return nil
	})
	if errors.Is(err, remote.ErrPartial) {
		return UnenteredError{unreadable}
	}
	return err
}

// loadRecords reads the log of another outbox, and changes nothing there. An outbox that has moved away has no records.
func (p NewPath) loadRecords(path string, stopsAtFirst bool) (_ *ledger.Records, isKnown bool) {
	records := &ledger.Records{}
	err := p.inOutbox(path, func(outbox disk.Dir) error {
		log, err := disk.NewTree(outbox).Open(LogPath)
		if err != nil && isVacated(outbox) {
			return nil
		}
		if err != nil {
			return err
		}
		defer func() { _ = log.Close() }() // it was only read
		records, err = ledger.ReadRecords(log, stopsAtFirst)
		return err
	})
	return records, err == nil
}
