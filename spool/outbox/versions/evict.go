package versions

import (
	"iter"
	"slices"
	"time"
)

// A full cache keeps the names that recur. Evicting the least recently used version fails completely when names are
// sent in rounds, and lets unique names displace every base. A new name therefore displaces only versions whose names
// were seen once, chosen at random. A returning name also displaces versions that are older than its own previous
// delivery, so the cache follows a change of names. The record of evicted names is only in memory.

const (
	// staleAfter is the age at which any version gives way. It spares the files of a monthly job.
	staleAfter = 40 * 24 * time.Hour
	// missReported is how long Usage reports a version that was missing for lack of space.
	missReported = 7 * 24 * time.Hour
)

// resources holds the amounts that limit the cache.
type resources struct {
	bytes           int64
	slots, versions int
}

// evictFor drops the first candidates until need fits into the cache. If they are not enough, it drops none and returns
// ErrNoSpace. It never drops keep, which may be nil.
func (st *store) evictFor(need resources, candidates iter.Seq[*version], keep *version) error {
	excess := resources{slots: st.slots.len() + need.slots - st.maxSlots, versions: len(st.byDigest) + need.versions - maxVersions}
	if need.bytes > 0 {
		excess.bytes = st.bytes.Load() + need.bytes - st.capacity()
	}
	fits := func() bool { return excess.bytes <= 0 && excess.slots <= 0 && excess.versions <= 0 }
	if fits() {
		return nil
	}
	var victims []*version
	for v := range candidates {
		if v == keep {
			continue
		}
		victims = append(victims, v)
		excess.bytes -= v.reserved
		excess.slots -= len(v.holders)
		excess.versions--
		if fits() {
			for _, victim := range victims {
				st.evict(victim)
			}
			return nil
		}
	}
	return ErrNoSpace
}

// expendable yields the versions that give way to a name whose previous version was delivered at the given time, which
// is zero for a new name. A recurring version gives way only if it was already in the cache then.
func (st *store) expendable(previous time.Time) iter.Seq[*version] {
	return func(yield func(*version) bool) {
		if !st.eachAtRandom(false, yield) {
			return
		}
		for e := st.byAge.Front(); e != nil; e = e.Next() {
			v := e.Value.(*version)
			predatesName := v.delivered.Before(previous)
			isStale := time.Since(v.delivered) >= staleAfter
			if !predatesName && !isStale {
				return
			}
			if v.recurs && !yield(v) {
				return
			}
		}
	}
}

// all yields every version, the recurring ones last.
func (st *store) all(yield func(*version) bool) {
	if st.eachAtRandom(false, yield) {
		st.eachAtRandom(true, yield)
	}
}

// eachAtRandom yields the versions that recur, or the others, and reports whether it has yielded all of them.
// If names are sent in rounds, the oldest version is needed next, so age is the worst order.
func (st *store) eachAtRandom(recurs bool, yield func(*version) bool) bool {
	for _, v := range st.byDigest {
		if v.recurs == recurs && !yield(v) {
			return false
		}
	}
	return true
}

// shrinkTo drops versions until the cache has at most the given size.
func (st *store) shrinkTo(bytes int64) {
	if st.bytes.Load() <= bytes {
		return
	}
	for _, v := range slices.Collect(st.all) {
		if st.bytes.Load() > bytes {
			st.evict(v)
		}
	}
}

// evict drops a version for lack of space.
func (st *store) evict(v *version) {
	for s := range v.holders {
		st.recordEviction(s, v.delivered)
	}
	st.drop(v)
}

// recordEviction remembers that a slot is empty for lack of space. A full record forgets a random slot.
func (st *store) recordEviction(s Slot, delivered time.Time) {
	if st.maxBytes == 0 {
		return
	}
	for other := range st.evicted {
		if len(st.evicted) < maxVersions {
			break
		}
		delete(st.evicted, other)
	}
	st.evicted[s] = delivered
}

// takePrevious empties a slot for its next version. It returns when the previous one was delivered, or the zero time.
func (st *store) takePrevious(s Slot) time.Time {
	if v := st.slots.get(s); v != nil {
		st.vacate(s)
		st.setRecurring(v) // the other collectors still need it
		return v.delivered
	}
	delivered, wasEvicted := st.evicted[s]
	if wasEvicted {
		delete(st.evicted, s)
		st.lastMiss.Store(new(time.Now()))
	}
	return delivered
}

func (st *store) setRecurring(v *version) {
	if !v.recurs && !v.released {
		v.recurs = true
		st.createFlag(recurringName(v.Digest))
	}
}
