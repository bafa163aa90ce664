package intake

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// listedFile is a file that a listing has found. The time is in nanoseconds since 1970.
type listedFile struct {
	name    string
	changed int64
	version fileVersion
}

// compare orders files by their change times and then by their names.
func (a listedFile) compare(b listedFile) int {
	if a.changed != b.changed {
		return cmp.Compare(a.changed, b.changed)
	}
	return strings.Compare(a.name, b.name)
}

// orderedPass is the pass of an ordered Finder. It sorts the files that have no event. One listing
// keeps only the first Bounds.Sorted files, so a pass over more files lists the directory repeatedly.
//
// A listing may show a file that arrived while it ran and miss an earlier one. With events, such files
// have an event and are skipped. Without events, the pass begins with a survey: a listing that only
// finds the last file. Later listings then skip the files after that one.
type orderedPass struct {
	required  bool // the pass may find files that precede the queued events
	scheduled bool // see Config.Scheduled
	surveying bool
	last      *listedFile // the result of the survey; nil if there is none
	after     *listedFile // the last file of the previous listing; nil for the first listing
	seen      int         // entries in the current listing

	readAhead map[string]*File // see Finder.readAhead

	list    disk.Lister  // nil between listings
	files   []listedFile // what the listing has kept; sorted once it has ended
	cutoff  *listedFile  // the last file that was kept when files was last trimmed
	omitted int          // files left for the next listing
	endedAt time.Time    // of the last listing; zero before the first has ended
}

// continueListing starts or continues a listing, and reports whether it has ended. After an error the
// listing starts again.
func (f *Finder) continueListing(r *findState, p *orderedPass) (ended bool, err error) {
	if p.list == nil {
		p.list, err = f.dir.List()
		if err != nil {
			return false, err
		}
		p.files = nil
		p.cutoff = nil
		p.omitted = 0
		p.seen = 0
		f.records.restartLeftOut()
	}
	for err == nil && !r.done() {
		err = f.readChunk(r, p)
	}
	if err == nil {
		return false, nil
	}
	p.closeListing()
	if !errors.Is(err, io.EOF) {
		p.discardListing()
		return false, err
	}
	p.trim(f.cfg.Bounds.Sorted)
	return true, nil
}

func (f *Finder) readChunk(r *findState, p *orderedPass) error {
	entries, err := p.list.Next(f.cfg.Bounds.Chunk)
	if err != nil {
		return err
	}
	if f.watch != nil {
		f.watch.drain() // gets the events of all files that arrived before this read
	}
	r.checksLeft -= len(entries)
	p.seen += len(entries)
	for _, e := range entries {
		if isLeftOut := f.leaveOut(e.Name, e.Type.IsDir()); isLeftOut {
			continue
		}
		f.checkpoints.markListed(e.Name)
		if f.trustsEvents() && f.order.events.replaces(e.Name, listed) {
			f.records.markSeen(e.Name)
			continue
		}
		st, err := f.dir.Stat(e.Name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if disk.IsOwn(err) {
			f.leaveInPlace(r, e.Name, disk.Stat{}, OwnEntry)
			continue
		}
		if err != nil {
			return err
		}
		p.add(listedFile{e.Name, st.Changed().UnixNano(), versionOf(st)}, f.cfg.Bounds.Sorted)
	}
	return nil
}

// add records a file of the current listing, which keeps the first limit files.
func (p *orderedPass) add(file listedFile, limit int) {
	switch {
	case p.surveying:
		if p.last == nil || file.compare(*p.last) > 0 {
			p.last = new(file)
		}
	case p.after != nil && file.compare(*p.after) <= 0, p.last != nil && file.compare(*p.last) > 0:
	case p.cutoff != nil && file.compare(*p.cutoff) > 0:
		p.omitted++
	default:
		p.files = append(p.files, file)
		if len(p.files) > limit+limit/4 {
			p.trim(limit)
		}
	}
}

// trim sorts the files and keeps the first limit.
func (p *orderedPass) trim(limit int) {
	slices.SortFunc(p.files, listedFile.compare)
	if extra := len(p.files) - limit; extra > 0 {
		clear(p.files[limit:])
		p.files = p.files[:limit]
		p.cutoff = new(p.files[limit-1])
		p.omitted += extra
	}
}

// discardListing drops the result of a listing, so that the next listing covers the same files.
func (p *orderedPass) discardListing() {
	p.files = nil
	p.omitted = 0
	p.endedAt = time.Time{}
}

func (p *orderedPass) closeListing() {
	if p.list != nil {
		_ = p.list.Close() // nothing was written
		p.list = nil
	}
}

// hasFiles reports whether the last listing has ended and has files left.
func (p *orderedPass) hasFiles() bool { return p.list == nil && len(p.files) > 0 }

// isComplete reports whether all files of the pass have been handed out.
func (p *orderedPass) isComplete() bool {
	return p.list == nil && !p.endedAt.IsZero() && len(p.files)+p.omitted == 0
}

// next removes the first file of the last listing.
func (p *orderedPass) next() listedFile {
	file := p.files[0]
	p.files = p.files[1:]
	if len(p.files) == 0 {
		p.files = nil
		p.after = &file
	}
	return file
}
