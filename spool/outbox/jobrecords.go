package outbox

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
)

// The outbox stores two kinds of record about jobs, whose content belongs to its caller. Older releases ignore them.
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
		if !o.jobs.isEmpty() {
			o.jobs.remove(o.firstIDs.nameOf(it))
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
		_ = clearDir(o.dirs.relay, jobsName) // the next start tries again
	}
	err := errors.Join(o.jobs.load(), o.deletions.load())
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
	var old []string
	r.mu.Lock()
	for name, at := range r.written {
		if time.Since(at) > age {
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
