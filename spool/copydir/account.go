package copydir

import (
	"cmp"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// Amount is a number of files and their size.
type Amount struct {
	Files int
	Bytes int64
}

func (a *Amount) add(size int64, sign int) {
	a.Files += sign
	a.Bytes += int64(sign) * size
}

// Account counts each recorded file of the directory once. It omits the files that [Status.Stats] counts, because they
// have changed or cannot be read. A deleted file counts for as long as the outbox holds its copy.
type Account struct {
	Delivered  Amount // every target that was due to get the present version has confirmed it
	ToGo       Amount
	Failed     Amount // a copy is a dead letter
	Skipped    Amount // at set-up
	Unaccepted Amount // by a target that does not accept a tree
	Discarded  Amount // a copy has left the outbox without a receipt
	Lost       Amount // an inbox has kept the version of another outbox
	// Directories counts the directories of a tree among Delivered, ToGo and Failed.
	Directories int
}

// columnOf returns where a record counts while the outbox has no copy of it, or nil.
func (a *Account) columnOf(r *record) *Amount {
	switch {
	case !r.is(isCurrent):
		return nil
	case r.isUnqueued():
		return &a.ToGo
	case r.is(isDiscarded):
		return &a.Discarded
	case !r.unaccepted().isEmpty():
		return &a.Unaccepted
	case r.IsSkipped:
		return &a.Skipped
	}
	return &a.Delivered
}

func (a *Account) add(r *record, sign int) {
	if column := a.columnOf(r); column != nil {
		a.addTo(column, r, sign)
	}
}

func (a *Account) addTo(column *Amount, r *record, sign int) {
	column.add(r.Size, sign)
	isSent := column == &a.Delivered || column == &a.ToGo || column == &a.Failed
	if isSent && r.Size == 0 && r.isDirectory() {
		a.Directories += sign
	}
}

// Copies follows the copies in an outbox. It implements [outbox.Observer]. The buffers bound its size.
type Copies struct {
	changed     chan struct{} // capacity 1: a copy was discarded or is dead, or a withheld copy may be due
	withheld    atomic.Int64  // names with isWithheld
	deadChanges atomic.Int64  // counts the dead letters that have come or gone

	mu     sync.Mutex // acquired after recordSet.mu
	byName map[sum]heldCopies
}

type heldCopies struct {
	queued, dead int
	isWithheld   bool
	discarded    []int64 // the sizes of the discarded copies that the ledger does not show yet
}

// NewCopies returns the observer for an outbox that is about to be opened.
func NewCopies() *Copies {
	return &Copies{changed: make(chan struct{}, 1), byName: map[sum]heldCopies{}}
}

// Held implements outbox.Observer.
func (c *Copies) Held(name string, queued, dead int) {
	c.update(sumOf(name), func(h *heldCopies) {
		h.queued = max(0, h.queued+queued)
		h.dead = max(0, h.dead+dead)
	})
	if dead != 0 {
		c.deadChanges.Add(1)
		c.signal()
	}
	if queued < 0 && c.withheld.Load() > 0 {
		c.signal()
	}
}

// Discarded implements outbox.Observer.
func (c *Copies) Discarded(name string, size int64) {
	c.update(sumOf(name), func(h *heldCopies) { h.discarded = append(h.discarded, size) })
	c.signal()
}

func (c *Copies) signal() {
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

func (c *Copies) update(key sum, change func(*heldCopies)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := c.byName[key]
	change(&h)
	if h.queued+h.dead+len(h.discarded) == 0 && !h.isWithheld {
		delete(c.byName, key)
		return
	}
	c.byName[key] = h
}

func (c *Copies) isQueued(key sum) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byName[key].queued > 0
}

// holds reports whether the outbox has any copy of a name.
func (c *Copies) holds(key sum) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, isHeld := c.byName[key]
	return isHeld
}

func (c *Copies) setWithheld(key sum, is bool) {
	c.update(key, func(h *heldCopies) {
		if is && !h.isWithheld {
			c.withheld.Add(1)
		} else if !is && h.isWithheld {
			c.withheld.Add(-1)
		}
		h.isWithheld = is
	})
}

func (c *Copies) clearWithheld() {
	for key := range c.snapshot() {
		c.setWithheld(key, false)
	}
}

func (c *Copies) snapshot() map[sum]heldCopies {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.byName)
}

func (c *Copies) listDiscarded() map[sum][]int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	sizes := map[sum][]int64{}
	for key, h := range c.byName {
		if len(h.discarded) > 0 {
			sizes[key] = h.discarded
		}
	}
	return sizes
}

// account combines the records with the copies and their losses. It is safe for concurrent use, and holds both mutexes so that a file
// that moves between them is counted once. The totals change with each record, so a status needs no walk and no step.
func (s *recordSet) account(copies *Copies, conflicts *outbox.Conflicts) (_ Account, losses []outbox.LossCount, pending outbox.Loss) {
	s.mu.Lock()
	defer s.mu.Unlock()
	copies.mu.Lock()
	defer copies.mu.Unlock()
	a := s.totals
	for key, h := range copies.byName {
		r := cmp.Or(s.get(key), &record{})
		a.add(r, -1)
		switch {
		case r.is(isWithFinder):
		case h.dead > 0:
			a.addTo(&a.Failed, r, 1)
		case h.queued > 0, h.isWithheld:
			a.addTo(&a.ToGo, r, 1)
		default:
			a.Discarded.add(r.Size, 1)
		}
	}
	losses = conflicts.Count(func(l outbox.Loss) bool {
		key := sum(l.NameSHA256[:])
		r := s.get(key)
		if _, isHeld := copies.byName[key]; isHeld || r.isPending() {
			if pending.Name == "" || l.Name < pending.Name {
				pending = l
			}
			return false
		}
		if !r.hasLost(l) || a.columnOf(r) != &a.Delivered {
			return false
		}
		a.add(r, -1)
		a.Lost.add(r.Size, 1)
		return true
	})
	return a, losses, pending
}
