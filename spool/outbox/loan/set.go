package loan

import (
	"errors"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

const flagName = "has-loans"

// Set has the loans in the queues and among the dead letters of one outbox. It is safe for concurrent use.
type Set struct {
	relay      disk.Dir
	isLoading  atomic.Bool // an earlier run may have left loans
	isFlagged  atomic.Bool // this run has made the flag file durable
	isOrphaned atomic.Bool

	mu sync.Mutex // acquired after Loan.mu
	// byEntry also has the filled loans until their entries leave, because a listing may have seen their links. An entry
	// begins with an id, so it is unique among all queues.
	byEntry map[string]*Loan
}

// NewSet returns the set of the outbox that has the directory relay. The caller passes all directories of earlier runs
// to Wrap, and then calls EndLoading.
func NewSet(relay disk.Dir) *Set {
	s := &Set{relay: relay, byEntry: map[string]*Loan{}}
	_, err := relay.Stat(flagName)
	s.isLoading.Store(!errors.Is(err, fs.ErrNotExist))
	return s
}

// Wrap returns a view of a queue's directory, in which a loan is a regular file. Closing the view closes d.
func (s *Set) Wrap(d disk.Dir) (disk.Dir, error) {
	view := &queueDir{Dir: d, set: s}
	if !s.isLoading.Load() {
		return view, nil
	}
	return view, disk.Each(d, func(e disk.Entry) error {
		if e.Type&fs.ModeSymlink == 0 {
			return nil
		}
		target, err := d.Readlink(e.Name)
		if terms, word, isLoan := parseTarget(target); isLoan {
			l := newLoan(terms, Lender{})
			if word == wordWithdrawn {
				l.state = withdrawn
			}
			s.Place(l, view, e.Name)
		}
		return err
	})
}

// EndLoading removes the flag file unless there are loans.
func (s *Set) EndLoading() {
	if wasLoading := s.isLoading.Swap(false); wasLoading && len(s.All()) == 0 {
		_ = s.relay.Remove(flagName) // a flag file that stays costs only a search
	}
}

// New creates the link of a loan under a name in the directory stage. The caller syncs that directory, moves the link into
// a queue, and calls Place.
func (s *Set) New(stage disk.Dir, name string, t Terms, by Lender) (*Loan, error) {
	if !s.isFlagged.Load() {
		if err := disk.ReplaceFile(s.relay, flagName, nil, 0o640); err != nil {
			return nil, err
		}
		s.isFlagged.Store(true)
	}
	if err := stage.Symlink(t.target(wordLent), name); err != nil {
		return nil, err
	}
	return newLoan(t, by), nil
}

// Place records the entry of a new loan. dir is a result of Wrap. Place must precede any other use of the entry.
func (s *Set) Place(l *Loan, dir disk.Dir, entry string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dir = viewOf(dir)
	l.entry = entry
	s.add(entry, l)
}

// Orphan records that the outbox has no lender any more. Its loans stay, because the record of the copier counts a file
// that has left its queue as delivered, and the outbox may return to its place.
func (s *Set) Orphan() { s.isOrphaned.Store(true) }

// All returns the loans in unspecified order. Some may have ended.
func (s *Set) All() []*Loan {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.byEntry))
}

// Of returns the loan of an entry, or nil.
func (s *Set) Of(entry string) *Loan {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byEntry[entry]
}

func (s *Set) add(entry string, l *Loan) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.byEntry[entry] = l
}

func (s *Set) remove(entry string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byEntry, entry)
}
