package outbox

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// A restart forgets which files were retained. If their inbox is lost too, they must still be flagged as possible
// duplicates. Each queue that retains files therefore stores an upper bound of their seqs, whatever their epochs.
// A bound that is too high only flags a file needlessly. The stored receipts cannot replace the bound, because a
// shared file has one receipt for all its queues.

// retainedName is the directory in .relay that has a file for each such queue, with the queue's name:
//
//	1 <seq, hex> <CRC-32C of the two fields before it, 8 hex digits>
//
// The file is replaced atomically.
const retainedName = "retained"

// movedName is a directory like retainedName. Its bounds cover the retained files that may have moved between workers.
const movedName = "moved"

// boundMargin is how far a new bound is ahead of the retained files, in seqs. A steady flow of files then
// causes one write in 10 s.
const boundMargin = uint64(2 * 10 * time.Second / time.Microsecond)

// retainedBound is the bound of one queue. It is safe for concurrent use.
type retainedBound struct {
	relay   disk.Dir
	dirName string // retainedName or movedName
	queue   string
	log     *slog.Logger
	earlier uint64 // the bound of the earlier runs; set by load

	mu      sync.Mutex // held during a write; guards the fields below
	stored  uint64
	failing bool // the last write has failed
}

// load reads the bound of the earlier runs from the entry name of d. Only Open may call it.
func (b *retainedBound) load(d disk.Dir, name string, now time.Time) {
	b.earlier = readBound(d, name, now)
	b.stored = b.earlier
}

// raiseAhead stores a bound that is boundMargin above seq, unless the stored bound covers seq. It logs a failure.
func (b *retainedBound) raiseAhead(seq uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if seq <= b.stored {
		return
	}
	err := b.writeLocked(seq + boundMargin)
	if err != nil && !b.failing {
		b.log.Warn("cannot record the retained files; after a restart, their repeats may not be flagged as possible duplicates", "queue", b.queue, "err", err)
	}
	b.failing = err != nil
}

// raiseTo stores seq as the bound, unless the stored bound covers seq.
func (b *retainedBound) raiseTo(seq uint64) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if seq <= b.stored {
		return nil
	}
	return b.writeLocked(seq)
}

func (b *retainedBound) writeLocked(seq uint64) error {
	d, err := b.relay.Sub(b.dirName, true)
	if err != nil {
		return err
	}
	err = disk.ReplaceFile(d, storedQueueName(d, b.queue), []byte(formatBound(seq)), 0o640)
	if err := errors.Join(err, d.Close()); err != nil {
		return err
	}
	if b.stored == 0 { // the directory may be new
		if err := b.relay.Sync(); err != nil {
			return err
		}
	}
	b.stored = seq
	return nil
}

// RecordRetained durably records that the file with this seq, and any older file, may have been retained. A
// failure is logged, and the next call tries again.
func (q *Queue) RecordRetained(seq uint64) {
	if q.o.calls.enter() != nil {
		return
	}
	defer q.o.calls.leave()
	q.bound.raiseAhead(seq)
}

// flagQueued raises the queue's [retainedBound] to its last file.
func (q *Queue) flagQueued() error {
	var last uint64
	err := disk.Each(q.dir, func(e disk.Entry) error {
		if _, seq, _, isFile := spool.CutFileName(e.Name); isFile {
			last = max(last, seq)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return q.bound.raiseTo(last)
}

// RetainedEarlier reports whether an earlier run may have retained an item of this queue. It never waits for the disk.
func (q *Queue) RetainedEarlier(it Item) bool {
	return it.FromEarlierRun && it.ID.Seq <= q.bound.earlier
}

// HasRetainedEarlier reports whether an earlier run has retained files in this queue. It never waits for the disk.
func (q *Queue) HasRetainedEarlier() bool { return q.bound.earlier > 0 }

// MovedEarlier reports whether version 0.12.0 may have moved an item to another worker. It never waits for the disk.
func (q *Queue) MovedEarlier(it Item) bool {
	return it.FromEarlierRun && it.ID.Seq <= q.movedBound.earlier
}

// loadRetainedBounds reads the bounds of the queues, and removes the bounds of queues that no longer exist.
func (o *Outbox) loadRetainedBounds() error {
	if err := o.loadBounds(retainedName, func(q *Queue) *retainedBound { return &q.bound }); err != nil {
		return err
	}
	return o.loadBounds(movedName, func(q *Queue) *retainedBound { return &q.movedBound })
}

func (o *Outbox) loadBounds(dirName string, boundOf func(*Queue) *retainedBound) error {
	d, err := o.dirs.relay.Sub(dirName, false)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = d.Close() }()
	return disk.Each(d, func(e disk.Entry) error {
		if q := o.queues.lookup(queueOfEntry(d, e.Name)); q != nil {
			boundOf(q).load(d, e.Name, o.ids.now())
		} else {
			_ = d.Remove(e.Name) // a stale bound is harmless
		}
		return nil
	})
}

// readBound returns a queue's bound. A damaged or unreadable bound covers all files that were claimed until now.
func readBound(d disk.Dir, queue string, now time.Time) (seq uint64) {
	text, _ := disk.ReadSmall(d, queue, 1<<10)
	if _, err := fmt.Sscanf(string(text), "1 %x", &seq); err != nil || formatBound(seq) != string(text) {
		return max(spool.SeqAt(now), firstSeq) + boundMargin
	}
	return seq
}

func formatBound(seq uint64) string {
	line := fmt.Sprintf("1 %x", seq)
	return fmt.Sprintf("%s %08x\n", line, crc32.Checksum([]byte(line), castagnoli))
}
