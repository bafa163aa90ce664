package ledger

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sort"
	"sync"
)

// Records holds the records in sorted buckets. A map would need up to twice the memory.
//
// One goroutine changes the records, and reads them without the mutex. Other goroutines may call only the methods that
// are safe for concurrent use.
type Records struct {
	mu       sync.Mutex
	buckets  [1 << 12][]Record
	totals   [stateCount]Total
	count    int
	due      int               // the records with flagDue
	unsent   int               // the records for which isUnsent holds
	declined map[TargetSet]int // counts the records by Unaccepted
}

// Total counts the records in one state.
type Total struct {
	Files       int // including the directories
	Directories int
	Bytes       int64
}

// Get returns the record with a key, or the zero Record.
func (s *Records) Get(key Sum) Record {
	if r := s.find(key); r != nil {
		return *r
	}
	return Record{}
}

// LookUp is like Get, but takes the name and is safe for concurrent use.
func (s *Records) LookUp(name string) Record {
	key := SumOf(name)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.Get(key)
}

// All yields the records. The caller may apply the transitions that neither add nor remove a record.
func (s *Records) All(yield func(Record) bool) {
	for _, bucket := range &s.buckets {
		for i := range bucket {
			if !yield(bucket[i]) {
				return
			}
		}
	}
}

// Len returns the number of records.
func (s *Records) Len() int { return s.count }

// Unsent returns the number of versions that have left the backlog without a copy.
func (s *Records) Unsent() int { return s.unsent }

// Total counts the records in a state, without a walk.
func (s *Records) Total(state State) Total { return s.totals[state] }

// View calls read while no record changes. It is safe for concurrent use, and read may call Get and Total.
func (s *Records) View(read func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	read()
}

// UnacceptingTargets returns the union of [Record.Unaccepted], sorted. It is safe for concurrent use.
func (s *Records) UnacceptingTargets() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all TargetSet
	for set, records := range s.declined {
		if records > 0 {
			all = all.With(set.List())
		}
	}
	return all.List()
}

func (s *Records) locate(key Sum) (bucket *[]Record, index int, found bool) {
	bucket = &s.buckets[int(binary.BigEndian.Uint16(key[:]))%len(s.buckets)]
	index, found = sort.Find(len(*bucket), func(i int) int { return bytes.Compare(key[:], (*bucket)[i].Key[:]) })
	return bucket, index, found
}

// find returns nil for an unknown key. The result is valid until the next put.
func (s *Records) find(key Sum) *Record {
	if bucket, i, found := s.locate(key); found {
		return &(*bucket)[i]
	}
	return nil
}

// each is like All, but yields the stored records themselves.
func (s *Records) each(yield func(*Record) bool) {
	for _, bucket := range &s.buckets {
		for i := range bucket {
			if !yield(&bucket[i]) {
				return
			}
		}
	}
}

// put adds or replaces a record. The version 0 removes it.
func (s *Records) put(r Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	bucket, i, found := s.locate(r.Key)
	if found {
		s.countLocked(&(*bucket)[i], -1)
	}
	s.countLocked(&r, 1)
	switch {
	case found && r.Version == 0:
		*bucket = slices.Delete(*bucket, i, i+1)
		s.count--
	case found:
		(*bucket)[i] = r
	case r.Version != 0:
		if n := len(*bucket); n == cap(*bucket) { // Insert would double the capacity
			*bucket = append(make([]Record, 0, n+n/8+1), *bucket...)
		}
		*bucket = slices.Insert(*bucket, i, r)
		s.count++
	}
}

// update applies a change to a stored record, keeps the counts current, and returns the result. r may be nil.
func (s *Records) update(r *Record, change func(*Record)) Record {
	if r == nil {
		return Record{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.countLocked(r, -1)
	change(r)
	s.countLocked(r, 1)
	return *r
}

// mark sets and clears flags of a stored record. r may be nil.
func (s *Records) mark(r *Record, set, clear flags) {
	if r == nil {
		return
	}
	if next := r.flags&^clear | set; next != r.flags {
		s.update(r, func(r *Record) { r.flags = next })
	}
}

func (s *Records) countLocked(r *Record, sign int) {
	if !r.Exists() {
		return
	}
	total := &s.totals[r.State()]
	total.Files += sign
	total.Bytes += int64(sign) * r.Size
	if r.IsDirectory() {
		total.Directories += sign
	}
	if targets := r.Unaccepted(); !targets.IsEmpty() {
		if s.declined == nil {
			s.declined = map[TargetSet]int{}
		}
		s.declined[targets] += sign
	}
	if r.isUnsent() {
		s.unsent += sign
	}
	if r.IsDue() {
		s.due += sign
	}
}

// The methods below are the transitions that follow the finder. They change only the memory, because the first pass after a
// restart repeats them. Each ignores a key without a record.

// List records that the running pass has listed a name.
func (s *Records) List(key Sum) {
	if r := s.find(key); r != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		r.flags |= flagListed // no count depends on it
	}
}

// EndPass undoes List for all records.
func (s *Records) EndPass() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for r := range s.each {
		r.flags &^= flagListed
	}
}

// Recognize makes a record current, because its file has the recorded stamp.
func (s *Records) Recognize(key Sum) { s.mark(s.find(key), flagCurrent, flagWithFinder) }

// Examine records that the finder has a file, which may have changed.
func (s *Records) Examine(key Sum) { s.mark(s.find(key), flagWithFinder, flagCurrent) }

// Postpone is like Examine for a file that could not be read. It changes only a current record.
func (s *Records) Postpone(key Sum) {
	if s.Get(key).State().IsCurrent() {
		s.Examine(key)
	}
}

// LeaveOut records that the configuration excludes a file.
func (s *Records) LeaveOut(key Sum) { s.mark(s.find(key), 0, flagCurrent|flagWithFinder) }

// Unmount records that a file is below a missing mount. A file that the finder has stays with the finder.
func (s *Records) Unmount(key Sum) { s.mark(s.find(key), 0, flagCurrent) }

// Unlist records that a file was not found. Unlike [Ledger.Vanish], it does not claim that the file was deleted.
func (s *Records) Unlist(key Sum) { s.mark(s.find(key), 0, flagCurrent|flagWithFinder|flagListed) }
