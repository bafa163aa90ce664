package copydir

import (
	"context"
	"errors"
	"io/fs"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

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
