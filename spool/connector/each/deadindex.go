package each

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
)

// indexLife is how long an unused DeadIndex keeps its memory.
const indexLife = time.Minute

// DeadIndex finds dead letters by their tracking ids. A sender names a few files in each request, so a search of dead/
// for each request would take quadratic time. It is safe for concurrent use, and the zero value is empty.
type DeadIndex struct {
	searching longlock.Mutex // held during Select

	mu      sync.Mutex // guards the fields below
	listing *deadListing
	expiry  *time.Timer
}

// deadListing is one listing of dead/. It is immutable.
type deadListing struct {
	idOf    map[string]spool.TrackingID
	entries map[spool.TrackingID][]string
}

// Select returns the dead letters among all that have one of the tracking ids, and the tracking id of each. It lists
// dead/ only if it knows no dead letter for an id whose note says that the file has failed.
func (x *DeadIndex) Select(all DeadLetters, ids []spool.TrackingID) (_ DeadLetters, idOf func(Dead) spool.TrackingID, err error) {
	x.searching.Lock()
	defer x.searching.Unlock()
	listing := x.last()
	all.entries = []string{}
	idOf = func(d Dead) spool.TrackingID { return listing.idOf[d.entry()] }
	d, err := all.open()
	if err != nil {
		return all, idOf, ignoreMissing(err)
	}
	defer func() { err = errors.Join(err, d.close()) }()
	if listing.lacksAny(d, ids) {
		listing, err = listing.refresh(d.dead)
		if err != nil {
			return all, nil, withPermissionRemedy(err)
		}
	}
	x.keep(listing)
	for _, id := range ids {
		all.entries = append(all.entries, listing.entries[id]...)
	}
	return all, idOf, nil
}

func (x *DeadIndex) last() *deadListing {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.listing == nil {
		return &deadListing{}
	}
	return x.listing
}

// keep stores a listing for indexLife.
func (x *DeadIndex) keep(listing *deadListing) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.listing = listing
	if x.expiry == nil {
		x.expiry = time.AfterFunc(indexLife, x.expire)
	}
	x.expiry.Reset(indexLife)
}

func (x *DeadIndex) expire() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.listing = nil
}

// lacksAny reports whether one of the files has failed, and the listing has no present dead letter for it.
func (l *deadListing) lacksAny(d journalDirs, ids []spool.TrackingID) (lacks bool) {
	exists := func(entry string) bool {
		_, err := d.dead.Stat(entry)
		return err == nil
	}
	_ = withSub(d.each, notesDir, func(notes disk.Dir) error { // States reports notes that cannot be read
		lacks = slices.ContainsFunc(ids, func(id spool.TrackingID) bool {
			n, _ := readNote(notes, string(id))
			mayBeDead := n.kind == noteFailed || n.kind == noteChanged || n.kind == noteLost || n.kind == noteRequested
			isFailing := n.kind == noteOutput && hasPlaceholder(d.dead, id, n.path)
			return (mayBeDead || isFailing) && !slices.ContainsFunc(l.entries[id], exists)
		})
		return nil
	})
	return lacks
}

// refresh returns a new listing. It reads only the tags of the dead letters that l lacks.
func (l *deadListing) refresh(dead disk.Dir) (*deadListing, error) {
	next := &deadListing{idOf: map[string]spool.TrackingID{}, entries: map[spool.TrackingID][]string{}}
	return next, disk.Each(dead, func(e disk.Entry) error {
		if _, _, _, isFile := spool.CutFileName(e.Name); !isFile {
			return nil
		}
		id := l.idOf[e.Name]
		if id == "" {
			tag, _ := readTagOrPlaceholder(dead, e.Name) // an unreadable dead letter belongs to no sender
			id = spool.TrackingIDOf(tag)
		}
		if id != "" {
			next.idOf[e.Name] = id
			next.entries[id] = append(next.entries[id], e.Name)
		}
		return nil
	})
}

// Tag returns the tag of a dead letter, or "" if it cannot be read.
func (a DeadLetters) Tag(letter Dead) string {
	d, err := a.open()
	if err != nil {
		return ""
	}
	defer func() { _ = d.close() }() // only read
	tag, _ := readTagOrPlaceholder(d.dead, letter.entry())
	return tag
}

// eachEntry visits the entries of dead/, or only the entries that a DeadIndex has selected.
func (a DeadLetters) eachEntry(dead disk.Dir, visit func(disk.Entry) error) error {
	if a.entries == nil {
		return disk.Each(dead, visit)
	}
	for _, name := range a.entries {
		if err := visit(disk.Entry{Name: name}); err != nil {
			return err
		}
	}
	return nil
}
