package outbox

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
)

// The outbox stores two kinds of record about jobs, whose content belongs to its caller.
//
//	jobs/<name as in first-ids/>           follows its file through moves, and is removed with it
//	deletions/<hash of the queue's name>   what a collector has yet to delete; outlasts the queue
const (
	jobsName      = "jobs"
	deletionsName = "deletions"

	// deletionsTime is how long the deletions are kept for a collector that does not return.
	deletionsTime = 30 * 24 * time.Hour
	// maxRecordBytes is above the size of the deletions for all files that a queue may retain.
	maxRecordBytes = 32 << 20
	// parallelRecordWrites lets the records of a batch share their syncs.
	parallelRecordWrites = 32
)

// JobRecord is the record of one file.
type JobRecord struct {
	Item Item
	Text []byte
}

// RecordJobs durably creates or replaces the records of files.
func (q *Queue) RecordJobs(records []JobRecord) error {
	if err := q.o.calls.enter(); err != nil {
		return err
	}
	defer q.o.calls.leave()
	texts := make(map[string][]byte, len(records))
	for _, r := range records {
		texts[q.o.firstIDs.nameOf(r.Item)] = r.Text
	}
	return q.o.jobs.write(texts)
}

// JobRecord returns the record of a file in any queue, or nil if it has none.
func (q *Queue) JobRecord(it Item) ([]byte, error) {
	if q.o.jobs.isEmpty() {
		return nil, nil
	}
	return q.o.jobs.read(q.o.firstIDs.nameOf(it))
}

// removeJobRecords removes the records of files that have left the outbox. Their position records must still exist.
func (o *Outbox) removeJobRecords(items []Item) {
	for _, it := range items {
		if !o.jobs.isEmpty() || !o.retries.isEmpty() {
			name := o.firstIDs.nameOf(it)
			o.jobs.remove(name)
			o.retries.remove(name)
		}
	}
}

// RecordDeletions durably replaces the deletions for the collector of a queue. An empty text removes them.
func (o *Outbox) RecordDeletions(queue string, text []byte) error {
	if err := o.calls.enter(); err != nil {
		return err
	}
	defer o.calls.leave()
	if len(text) == 0 {
		o.deletions.remove(deletionsOf(queue))
		return nil
	}
	o.deletions.expire(deletionsTime)
	return o.deletions.write(map[string][]byte{deletionsOf(queue): text})
}

// HasDeletions reports whether Deletions would return a text. It never waits for the disk.
func (o *Outbox) HasDeletions(queue string) bool {
	return !o.deletions.isEmpty() && o.deletions.has(deletionsOf(queue))
}

// Deletions returns the text of the last RecordDeletions for a queue, or nil.
func (o *Outbox) Deletions(queue string) ([]byte, error) { return o.deletions.read(deletionsOf(queue)) }

func deletionsOf(queue string) string {
	sum := sha256.Sum256([]byte(queue))
	return fmt.Sprintf("%x", sum[:16])
}

// loadJobRecords lists the records of earlier runs. The records of jobs are leftovers if no file waits.
func (o *Outbox) loadJobRecords(filesWait bool) error {
	if !filesWait {
		_ = errors.Join(clearDir(o.dirs.relay, jobsName), clearDir(o.dirs.relay, retriesName)) // the next start tries again
	}
	err := errors.Join(o.jobs.load(), o.retries.load(), o.deletions.load())
	o.deletions.expire(deletionsTime)
	return err
}

// recordDir is a directory of small files in .relay. It keeps their names in memory, so that looking for a missing
// record needs no system call. It is safe for concurrent use.
type recordDir struct {
	relay   disk.Dir
	name    string
	writing longlock.Mutex // held during a write, whose temporary files have fixed names

	mu      sync.Mutex
	written map[string]time.Time // by name; guarded by mu
}

func newRecordDir(relay disk.Dir, name string) *recordDir {
	return &recordDir{relay: relay, name: name, written: map[string]time.Time{}}
}

func (r *recordDir) load() error {
	return ignoreNotExist(r.with(false, func(d disk.Dir) error {
		return disk.Each(d, func(e disk.Entry) error {
			st, err := d.Stat(e.Name)
			if err == nil {
				r.add(e.Name, st.MTime)
			}
			return err
		})
	}))
}

func (r *recordDir) read(name string) (text []byte, err error) {
	if !r.has(name) {
		return nil, nil
	}
	err = r.with(false, func(d disk.Dir) (err error) {
		text, err = disk.ReadSmall(d, name, maxRecordBytes)
		return err
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return text, err
}

func (r *recordDir) write(texts map[string][]byte) error {
	r.writing.Lock()
	defer r.writing.Unlock()
	return r.with(true, func(d disk.Dir) error {
		var writes errgroup.Group
		writes.SetLimit(parallelRecordWrites)
		writes.Go(r.relay.Sync) // the directory may be new
		for name, text := range texts {
			r.add(name, time.Now())
			writes.Go(func() error { return disk.ReplaceFile(d, name, text, 0o600) })
		}
		return writes.Wait()
	})
}

// remove needs no sync, because a record that returns is harmless.
func (r *recordDir) remove(name string) {
	if !r.has(name) {
		return
	}
	_ = r.with(false, func(d disk.Dir) error { return d.Remove(name) }) // a later start removes it
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.written, name)
}

func (r *recordDir) expire(age time.Duration) {
	r.removeAll(func(_ string, written time.Time) bool { return time.Since(written) > age })
}

func (r *recordDir) removeAll(selects func(name string, written time.Time) bool) {
	var old []string
	r.mu.Lock()
	for name, at := range r.written {
		if selects(name, at) {
			old = append(old, name)
		}
	}
	r.mu.Unlock()
	for _, name := range old {
		r.remove(name)
	}
}

func (r *recordDir) add(name string, at time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.written[name] = at
}

func (r *recordDir) has(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, has := r.written[name]
	return has
}

func (r *recordDir) names() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Keys(r.written))
}

func (r *recordDir) isEmpty() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.written) == 0
}

func (r *recordDir) with(creates bool, use func(disk.Dir) error) error {
	d, err := r.relay.Sub(r.name, creates)
	if err != nil {
		return err
	}
	return errors.Join(use(d), d.Close())
}

// A worker derives the file id from the id of a file in its queue, and a move changes that id. Before an operator moves a
// worker's file, the outbox therefore records the id under which the file was first delivered:
//
//	first-ids/<hash of the position, the inode and the name> -> <epoch>.<seq>
//
// No move changes the name of the record. It is a symbolic link, or a regular file where the file system has no symbolic
// links. A file whose record is lost gets a new file id.
const firstIDsName = "first-ids"

// firstIDStore reads and writes these records. It is safe for concurrent use.
type firstIDStore struct {
	relay     disk.Dir // holds first-ids/
	positions *positionStore
	exists    atomic.Bool // the directory may exist; most outboxes never have it
}

// RecordFirstIDs durably records the present ids of items that the caller owns, for [Queue.FirstID]. A file that has a
// record keeps it.
func (q *Queue) RecordFirstIDs(items []Item) error {
	if len(items) == 0 {
		return nil
	}
	if err := q.o.calls.enter(); err != nil {
		return err
	}
	defer q.o.calls.leave()
	return q.o.firstIDs.record(items)
}

// FirstID returns the id that [Queue.RecordFirstIDs] has recorded for a file in any queue. ok is false if there is none.
func (q *Queue) FirstID(it Item) (id spool.ID, ok bool) {
	q.o.firstIDs.withDir(func(d disk.Dir) {
		var first fileKey
		first, ok = readFirstID(d, q.o.firstIDs.nameOf(it))
		id = spool.ID{Spool: it.ID.Spool, Epoch: first.epoch, Seq: first.seq}
	})
	return id, ok
}

// load looks for the records of earlier runs. It removes them if no file waits, because they are then leftovers.
func (s *firstIDStore) load(filesWait bool) {
	_, err := s.relay.Stat(firstIDsName)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	s.exists.Store(filesWait)
	if !filesWait {
		_ = clearDir(s.relay, firstIDsName) // the next start tries again
	}
}

func (s *firstIDStore) record(items []Item) error {
	s.exists.Store(true)
	d, err := s.relay.Sub(firstIDsName, true)
	if err != nil {
		return err
	}
	defer func() { _ = d.Close() }()
	for _, it := range items {
		name := s.nameOf(it)
		if _, isRecorded := readFirstID(d, name); isRecorded {
			continue
		}
		err := d.Symlink(it.key().String(), name)
		if disk.IsUnsupported(err) {
			err = writeSyncedFile(d, name, []byte(it.key().String()))
		}
		if err != nil {
			return err
		}
	}
	return errors.Join(d.Sync(), s.relay.Sync())
}

// remove removes the records of files that have left the outbox. Their position records must still exist.
func (s *firstIDStore) remove(items []Item) {
	s.withDir(func(d disk.Dir) {
		for _, it := range items {
			_ = d.Remove(s.nameOf(it)) // most files have no record, and load removes leftovers
		}
	})
}

// withDir calls use with the open directory, if there is one.
func (s *firstIDStore) withDir(use func(disk.Dir)) {
	if !s.exists.Load() {
		return
	}
	d, err := s.relay.Sub(firstIDsName, false)
	if err != nil {
		return
	}
	use(d)
	_ = d.Close() // removals need not be durable
}

// nameOf returns the name of a file's record. The inode distinguishes copies, which have the position of their original.
func (s *firstIDStore) nameOf(it Item) string {
	var cluster string
	if it.Shared() { // it may have another id in each cluster
		cluster, _, _ = CutQueueName(it.queue.name)
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "1 %s %d %s %s", s.positions.of(it.digestID()), it.stat.Ino, cluster, it.Name))
	return fmt.Sprintf("%x", sum[:16])
}

func readFirstID(d disk.Dir, name string) (first fileKey, ok bool) {
	text, err := d.Readlink(name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		raw, _ := disk.ReadSmall(d, name, 64) // an unreadable record does not parse
		text = string(raw)
	}
	return parseFileKey(text)
}
