package versions

import (
	"container/list"
	"encoding/hex"
	"errors"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

const (
	dirName = "versions"
	// maxSlots and maxVersions bound the memory and the inodes of a cache.
	maxSlots    = 100_000
	maxVersions = 10_000
	// maxPatches is the most patches from one version. Several names may have had the same content.
	maxPatches = 4
	// spaceDivisor limits the cache to a part of the disk's free space, so it shrinks long before the disk is full.
	spaceDivisor = 4
)

// entry is a file with content.
type entry struct {
	name     string
	reserved int64         // its share of store.bytes
	ready    chan struct{} // closed when writing has ended
	released bool          // the file was removed
}

type version struct {
	entry
	Version
	holders map[Slot]struct{}
	patches []*patch // oldest first
	age     *list.Element

	delivered time.Time // when a collector last received it
	recurs    bool      // its name has had another version, so the next one is likely
}

type patch struct {
	entry
	target spool.Digest
	err    error // why there is no patch; set before ready is closed
}

// store keeps the directory and its index in step. Cache.mu guards it, except for slots, the atomics and open.
// It opens the directory for each operation, because an operator may remove the directory at any time.
type store struct {
	relay    disk.Dir
	maxBytes int64
	maxSlots int

	slots        slotTable
	count, bytes atomic.Int64
	fault        atomic.Pointer[string] // see Usage.Fault
	byDigest     map[spool.Digest]*version
	byAge        list.List                 // of *version, sorted by delivered
	evicted      map[Slot]time.Time        // version.delivered of slots that are empty for lack of space
	lastMiss     atomic.Pointer[time.Time] // when such a slot last got a new version
	lastPatch    uint64                    // the number in the name of the newest patch
	leftovers    []string                  // files that could not be removed
}

// assign makes a slot hold a version. If the version is new, the caller must write it to f, and then close f
// and ready.
func (st *store) assign(s Slot, of Version) (v *version, f disk.File, err error) {
	if v = st.slots.get(s); v != nil && v.Version == of {
		st.touch(v)
		return v, nil, nil
	}
	previous := st.takePrevious(s) // first, so that the new version can use the space
	need := resources{slots: 1}
	if v = st.byDigest[of.Digest]; v == nil {
		need.bytes = of.Size
		need.versions = 1
	}
	if err := st.evictFor(need, st.expendable(previous), v); err != nil {
		st.recordEviction(s, time.Now())
		return nil, nil, err
	}
	if v == nil {
		if v, f, err = st.createVersion(of); err != nil {
			return nil, nil, err
		}
	}
	st.touch(v)
	st.hold(s, v)
	st.createFlag(slotName(s, of.Digest))
	if !previous.IsZero() {
		st.setRecurring(v)
	}
	return v, f, nil
}

// touch records a delivery of a version.
func (st *store) touch(v *version) {
	v.delivered = time.Now()
	st.byAge.MoveToBack(v.age)
}

// createFlag creates a flag file. If that fails, a restart forgets what the name records.
func (st *store) createFlag(name string) {
	if flag, err := st.create(name); err == nil {
		_ = flag.Close()
	}
}

func (st *store) createVersion(of Version) (*version, disk.File, error) {
	v := newVersion(of)
	f, err := st.create(v.name)
	if err != nil {
		return nil, nil, err
	}
	_ = f.Reserve(of.Size) // so that capacity sees the space as used; the writes report a full disk
	st.add(v)
	return v, f, nil
}

func newVersion(of Version) *version {
	return &version{entry: entry{name: versionName(of.Digest), ready: make(chan struct{})}, Version: of, holders: map[Slot]struct{}{}}
}

func (st *store) add(v *version) {
	st.byDigest[v.Digest] = v
	v.age = st.byAge.PushBack(v)
	v.reserved = v.Size
	st.bytes.Add(v.Size)
	st.count.Add(1)
}

func (st *store) hold(s Slot, v *version) {
	v.holders[s] = struct{}{}
	st.slots.set(s, v)
}

// patchOf returns the patch from v to target. If the patch is new, the caller must write it to f, and then close
// f and ready.
func (st *store) patchOf(v *version, target spool.Digest) (p *patch, f disk.File, err error) {
	if v.released {
		return nil, nil, ErrMissing
	}
	st.setRecurring(v)
	if i := slices.IndexFunc(v.patches, func(p *patch) bool { return p.target == target }); i >= 0 {
		return v.patches[i], nil, nil
	}
	if len(v.patches) == maxPatches {
		st.dropPatch(v, v.patches[0])
	}
	st.lastPatch++
	p = &patch{entry: entry{name: patchPrefix + strconv.FormatUint(st.lastPatch, 10), ready: make(chan struct{})}, target: target}
	if f, err = st.create(p.name); err != nil {
		return nil, nil, err
	}
	v.patches = append(v.patches, p)
	return p, f, nil
}

func (st *store) dropPatch(v *version, p *patch) {
	st.release(&p.entry)
	v.patches = slices.DeleteFunc(v.patches, func(other *patch) bool { return other == p })
}

// vacate empties a slot, and drops its version if no other slot holds it.
func (st *store) vacate(s Slot) {
	v := st.slots.get(s)
	if v == nil {
		return
	}
	st.slots.set(s, nil)
	st.remove(slotName(s, v.Digest))
	delete(v.holders, s)
	if len(v.holders) == 0 {
		st.drop(v)
	}
}

// drop removes a version with its patches, and empties its slots. It is idempotent.
func (st *store) drop(v *version) {
	if v.released {
		return
	}
	st.release(&v.entry)
	for _, p := range v.patches {
		st.release(&p.entry)
	}
	for s := range v.holders {
		st.vacate(s)
	}
	if v.recurs {
		st.remove(recurringName(v.Digest))
	}
	delete(st.byDigest, v.Digest)
	st.byAge.Remove(v.age)
	st.count.Add(-1)
}

// capacity returns how many bytes the cache may hold now.
func (st *store) capacity() int64 {
	sp, err := st.relay.Space()
	switch {
	case err != nil || sp.TotalBytes == 0:
		return st.maxBytes
	case sp.Shortage(2*sp.Reserve(), 0) != "" || sp.FreeInodes < min(sp.TotalInodes/20, maxSlots):
		return 0
	}
	return min(st.maxBytes, (sp.FreeBytes+st.bytes.Load()-2*sp.Reserve())/spaceDivisor)
}

// reserve adds n bytes to a patch. A patch saves bytes now, so any version except its base gives way.
func (st *store) reserve(base *version, p *patch, n int64) error {
	if p.released {
		return ErrNoSpace
	}
	if err := st.evictFor(resources{bytes: n}, st.all, base); err != nil {
		st.lastMiss.Store(new(time.Now()))
		return err
	}
	p.reserved += n
	st.bytes.Add(n)
	return nil
}

// release removes the file of an entry. It is idempotent.
func (st *store) release(e *entry) {
	if !e.released {
		e.released = true
		st.remove(e.name)
		st.bytes.Add(-e.reserved)
	}
}

// inDir calls do with the cache's directory.
func (st *store) inDir(create bool, do func(disk.Dir) error) error {
	d, err := st.relay.Sub(dirName, create)
	if err != nil {
		return err
	}
	defer func() { _ = d.Close() }()
	return do(d)
}

func (st *store) open(name string) (f disk.File, err error) {
	err = st.inDir(false, func(d disk.Dir) (err error) {
		f, err = d.Open(name)
		return err
	})
	return f, err
}

// create creates a file that only the node can read, because the original may have been private.
func (st *store) create(name string) (f disk.File, err error) {
	err = st.inDir(true, func(d disk.Dir) (err error) {
		if err := disk.RemoveIfExists(d, name); err != nil {
			return err
		}
		st.leftovers = slices.DeleteFunc(st.leftovers, func(left string) bool { return left == name })
		f, err = d.Create(name, 0o600)
		return err
	})
	st.record(err)
	return f, err
}

// remove removes a file now or in a later removeLeftovers. Windows cannot remove a file that is being sent.
func (st *store) remove(name string) {
	err := st.inDir(false, func(d disk.Dir) error { return d.Remove(name) })
	st.record(err)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && len(st.leftovers) < maxVersions {
		st.leftovers = append(st.leftovers, name)
	}
}

// record keeps the result of the last operation on the directory. A full disk is not a fault of the cache.
func (st *store) record(err error) {
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !disk.IsFull(err) {
		st.fault.Store(new(disk.RootCauseText(err)))
	} else if len(st.leftovers) == 0 {
		st.fault.Store(nil)
	}
}

func (st *store) removeLeftovers() {
	names := st.leftovers
	st.leftovers = nil
	for _, name := range names {
		st.remove(name)
	}
}

// slotTable maps slots to their versions. It has a lock of its own, so that readers never wait for the disk.
type slotTable struct {
	mu       sync.Mutex // acquired after Cache.mu
	versions map[Slot]*version
}

func (t *slotTable) get(s Slot) *version {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.versions[s]
}

// set fills a slot, or empties it if v is nil.
func (t *slotTable) set(s Slot, v *version) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case v == nil:
		delete(t.versions, s)
	case t.versions == nil:
		t.versions = map[Slot]*version{s: v}
	default:
		t.versions[s] = v
	}
}

func (t *slotTable) len() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.versions)
}

// The prefixes of the file names. The digit is the version of the format.
const (
	versionPrefix   = "v1-"
	slotPrefix      = "s1-"
	recurringPrefix = "r1-"
	patchPrefix     = "p1-"
)

func versionName(d spool.Digest) string { return versionPrefix + d.String() }

func recurringName(d spool.Digest) string { return recurringPrefix + d.String() }

func slotName(s Slot, d spool.Digest) string {
	return slotPrefix + hex.EncodeToString(s[:]) + "-" + d.String()
}

func parseDigestName(prefix, name string) (d spool.Digest, ok bool) {
	err := d.UnmarshalText([]byte(strings.TrimPrefix(name, prefix)))
	return d, err == nil && name == prefix+d.String()
}

func parseSlotName(name string) (s Slot, d spool.Digest, ok bool) {
	slot, digest, _ := strings.Cut(strings.TrimPrefix(name, slotPrefix), "-")
	raw, err := hex.DecodeString(slot)
	copy(s[:], raw)
	err = errors.Join(err, d.UnmarshalText([]byte(digest)))
	return s, d, err == nil && name == slotName(s, d)
}

// load indexes the versions and slots of earlier runs, and removes all other files.
func (st *store) load() error {
	var found []*version
	var others []string
	err := st.inDir(false, func(d disk.Dir) error {
		return disk.Each(d, func(e disk.Entry) error {
			if digest, ok := parseDigestName(versionPrefix, e.Name); ok {
				if stat, err := d.Stat(e.Name); err == nil && stat.Size > 0 {
					v := newVersion(Version{digest, stat.Size})
					v.delivered = stat.MTime
					found = append(found, v)
					return nil
				}
			}
			others = append(others, e.Name)
			return nil
		})
	})
	st.record(err)
	slices.SortFunc(found, func(a, b *version) int { return a.delivered.Compare(b.delivered) })
	for _, v := range found {
		close(v.ready)
		st.add(v)
	}
	for _, name := range others {
		if s, digest, ok := parseSlotName(name); ok && st.byDigest[digest] != nil && st.slots.get(s) == nil {
			st.hold(s, st.byDigest[digest])
		} else if digest, ok := parseDigestName(recurringPrefix, name); ok && st.byDigest[digest] != nil {
			st.byDigest[digest].recurs = true
		} else {
			st.remove(name)
		}
	}
	for _, v := range found {
		if len(v.holders) == 0 {
			st.drop(v)
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
