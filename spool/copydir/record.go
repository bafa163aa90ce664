package copydir

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
	"sort"
	"strconv"
	"strings"
	"sync"
	"unique"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/sidecar/remote"
)

// sum is the first half of a SHA-256.
type sum [16]byte

func sumOf(text string) sum {
	full := sha256.Sum256([]byte(text))
	return sum(full[:])
}

func (s sum) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, s[:]), nil }

func (s *sum) UnmarshalText(text []byte) error {
	if len(text) != 2*len(s) {
		return hex.ErrLength
	}
	_, err := hex.Decode(s[:], text)
	return err
}

// stamp is a hash of a file's size and times. It omits the device and the inode, which a remount can change.
type stamp uint64

func stampOf(st disk.Stat) stamp {
	fields := make([]byte, 0, 24)
	for _, n := range [...]int64{st.Size, st.MTime.UnixNano(), st.Changed().UnixNano()} {
		fields = binary.BigEndian.AppendUint64(fields, uint64(n))
	}
	full := sha256.Sum256(fields)
	return stamp(binary.BigEndian.Uint64(full[:]))
}

func (s stamp) String() string { return strconv.FormatUint(uint64(s), 16) }

// targetSet is a sorted list of targets. Equal sets share their memory, and the zero value is empty.
type targetSet struct{ joined unique.Handle[string] }

func (s targetSet) isEmpty() bool { return s == targetSet{} }

func (s targetSet) list() []string {
	if s.isEmpty() {
		return nil
	}
	return strings.Fields(s.joined.Value())
}

func (s targetSet) has(target string) bool { return slices.Contains(s.list(), target) }

func (s targetSet) with(targets []string) targetSet {
	if len(targets) == 0 {
		return s
	}
	all := append(s.list(), targets...)
	slices.Sort(all)
	return targetSet{unique.Make(strings.Join(slices.Compact(all), " "))}
}

func (s targetSet) MarshalText() ([]byte, error) { return []byte(strings.Join(s.list(), " ")), nil }

func (s *targetSet) UnmarshalText(text []byte) error {
	*s = targetSet{}.with(strings.Fields(string(text)))
	return nil
}

// without returns the targets in all that are not in omitted.
func without(all, omitted []string) []string {
	omitted = slices.Sorted(slices.Values(omitted))
	return slices.DeleteFunc(slices.Clone(all), func(target string) bool {
		_, isOmitted := slices.BinarySearch(omitted, target)
		return isOmitted
	})
}

// record describes the latest version of a name. It has a fixed size, because all records are in memory.
type record struct {
	Key sum `json:"key"` // of the name
	// Digest is the sum of the content if IsRead. Until then, a skipped version has the result of provisionalDigest.
	Digest    sum                       `json:"digest,omitzero"`
	Stamp     stamp                     `json:"stamp,omitempty"`
	Size      int64                     `json:"size,omitempty"`
	Version   uint64                    `json:"version,omitempty"` // the seq of the version's first entry; 0 removes the record
	shared    unique.Handle[exceptions] // zero without exceptions
	AbsentAt  uint32                    `json:"absent_at,omitempty"` // the Unix time since which the name is missing, or 0
	IsRead    bool                      `json:"read,omitempty"`
	IsSkipped bool                      `json:"skipped,omitempty"`
	IsMissed  bool                      `json:"missed,omitempty"` // the file was deleted before an inbox got its copy
	flags     recordFlags
}

// recordFlags is the state of a version. Only isDiscarded is stored.
type recordFlags uint8

const (
	isListed     recordFlags = 1 << iota // by the current pass
	isCurrent                            // the directory had this version at the last check
	isWithFinder                         // the finder counts the file, which may have changed
	isDue                                // a feed has yet to take an entry of the version
	isRecounted                          // the running count of the backlog has confirmed isDue
	isDiscarded                          // a copy has left the outbox without a receipt
	isRacy                               // it was found so soon after a write that another write could keep its stamp
)

// is reports whether one of the flags is set.
func (r record) is(flags recordFlags) bool { return r.flags&flags != 0 }

// isDirectory reports whether the record belongs to a directory of a tree, which has neither a size nor times.
func (r record) isDirectory() bool { return r.Stamp == stampOf(disk.Stat{}) }

// isUnqueued reports whether some target has yet to get a copy of the version.
func (r record) isUnqueued() bool { return r.is(isDue) || !r.owed().isEmpty() }

// isUnsent reports whether a version has left the backlog without a copy. A refill does not need deleted files.
func (r record) isUnsent() bool { return !r.owed().isEmpty() && (r.AbsentAt == 0 || r.IsMissed) }

// isUntouched reports whether a version has been neither read nor skipped, so that no target has it.
func (r record) isUntouched() bool { return !r.IsRead && !r.IsSkipped }

// clearAbsence is called for a file that is in the directory again.
func (r *record) clearAbsence() {
	r.AbsentAt = 0
	r.IsMissed = false
}

// provisionalDigest recognizes a skipped file after a chmod or a restore, until its content has been read.
func provisionalDigest(v remote.Version) sum { return sumOf(fmt.Sprint(v.Size, v.ModTime.Unix())) }

// recordSet holds records in sorted buckets. A map would need up to twice the memory.
//
// One goroutine changes the set, and reads it without the mutex.
type recordSet struct {
	mu         sync.Mutex
	totals     Account
	due        int // the records with isDue
	buckets    [1 << 12][]record
	count      int
	unsent     int               // the records for which isUnsent holds
	unaccepted map[targetSet]int // counts the records by Unaccepted
}

func (s *recordSet) locate(key sum) (bucket *[]record, index int, found bool) {
	bucket = &s.buckets[int(binary.BigEndian.Uint16(key[:]))%len(s.buckets)]
	index, found = sort.Find(len(*bucket), func(i int) int { return bytes.Compare(key[:], (*bucket)[i].Key[:]) })
	return bucket, index, found
}

// get returns nil for an unknown key. The result is valid until the next put. Only mark may change it.
func (s *recordSet) get(key sum) *record {
	if bucket, i, found := s.locate(key); found {
		return &(*bucket)[i]
	}
	return nil
}

// put stores a record. A version that is stored already keeps its flags.
func (s *recordSet) put(r record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	bucket, i, found := s.locate(r.Key)
	if found {
		old := &(*bucket)[i]
		s.countLocked(old, -1)
		if old.Version == r.Version {
			r.flags = old.flags
		}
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
			*bucket = append(make([]record, 0, n+n/8+1), *bucket...)
		}
		*bucket = slices.Insert(*bucket, i, r)
		s.count++
	}
}

// mark sets and clears flags of a record from get or all. r may be nil.
func (s *recordSet) mark(r *record, set, clear recordFlags) {
	if r == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.countLocked(r, -1)
	r.flags = r.flags&^clear | set
	s.countLocked(r, 1)
}

// markKey is mark for the record with a key, if there is one.
func (s *recordSet) markKey(key sum, set, clear recordFlags) { s.mark(s.get(key), set, clear) }

func (s *recordSet) countLocked(r *record, sign int) {
	s.totals.add(r, sign)
	if !r.unaccepted().isEmpty() {
		if s.unaccepted == nil {
			s.unaccepted = map[targetSet]int{}
		}
		s.unaccepted[r.unaccepted()] += sign
	}
	if r.isUnsent() {
		s.unsent += sign
	}
	if r.is(isDue) {
		s.due += sign
	}
}

// hasCurrent reports whether the present version of a file has a record. It is safe for concurrent use.
func (s *recordSet) hasCurrent(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.get(sumOf(name))
	return r != nil && r.is(isCurrent)
}

// unacceptingTargets returns the union of record.unaccepted, sorted. It is safe for concurrent use.
func (s *recordSet) unacceptingTargets() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all targetSet
	for set, records := range s.unaccepted {
		if records > 0 {
			all = all.with(set.list())
		}
	}
	return all.list()
}

// all yields the records. The caller must not add or remove any.
func (s *recordSet) all(yield func(*record) bool) {
	for _, bucket := range &s.buckets {
		for i := range bucket {
			if !yield(&bucket[i]) {
				return
			}
		}
	}
}
