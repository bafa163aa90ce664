package outbox

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Result is a file whose tag has a tracking id, as the output of a job has. A shared file is one Result for each
// of its queues.
type Result struct {
	Inode
	Job      spool.TrackingID
	ID       spool.ID      // zero if the file is unclaimed
	Queue    string        // "" if the file is unclaimed
	Waits    intake.Reason // why the file is unclaimed
	Dead     *Reason       // nil unless the file is a dead letter
	IsShared bool
	// IsLinked says that the file has a second name, as it has while a runner follows it. Any other file may have the
	// tracking id only because it was moved out of an inbox.
	IsLinked bool
}

// Inode identifies a file through its claim and all moves, which change its id. It is comparable.
type Inode struct {
	Name   string
	number uint64
	mtime  int64 // the number of a removed file is soon used again
}

func inodeOf(name string, st disk.Stat) Inode { return Inode{name, st.Ino, st.MTime.UnixNano()} }

// Inode never waits for the disk.
func (it Item) Inode() Inode { return inodeOf(it.Name, it.stat) }

// Results opens the files of the outbox, and returns the results among them. It misses a file that the outbox has not
// checked yet, and may miss or repeat a file that is moved during the call.
func (o *Outbox) Results(ctx context.Context, withRetained bool) ([]Result, error) {
	return o.scanResults(func(s *resultScan) error {
		// This is the order in which files move.
		if err := s.addUnclaimed(ctx, func(intake.Reason) bool { return true }); err != nil {
			return err
		}
		for _, q := range o.Queues() {
			if err := s.addQueue(ctx, q, withRetained); err != nil && !q.IsDetached() {
				return err
			}
		}
		return s.addDead(ctx)
	})
}

// RejectedResults is like Results for the dead letters and the rejected unclaimed files. It lists no queue.
func (o *Outbox) RejectedResults(ctx context.Context) ([]Result, error) {
	return o.scanResults(func(s *resultScan) error {
		if err := s.addUnclaimed(ctx, func(why intake.Reason) bool { return why.Rejected }); err != nil {
			return err
		}
		return s.addDead(ctx)
	})
}

// ResultsAmong is like Results for some files in the queues. It lists no queue.
func (o *Outbox) ResultsAmong(ctx context.Context, files []DeadEntry) ([]Result, error) {
	return o.scanResults(func(s *resultScan) error {
		for _, f := range files {
			q := o.queues.lookup(f.Queue)
			if q == nil {
				continue
			}
			it := Item{ID: f.ID, Name: f.Name}
			it.body, _ = q.bodyOf(it.fileName()) // only a shared file has a queue link
			if err := errors.Join(s.addItem(q, it, nil), ctx.Err()); err != nil {
				return err
			}
		}
		return nil
	})
}

// reportDiscardedResults calls Config.BeforeDiscard for the followed results that are about to leave without success.
func (q *Queue) reportDiscardedResults(items []Item, delivered bool) error {
	if q.o.cfg.BeforeDiscard == nil {
		return nil
	}
	s := resultScan{outbox: q.o}
	for _, it := range items {
		isDiscarded := it.IsDiscarded || (!delivered && !it.isObsolete)
		if !isDiscarded || it.stat.Links == 1 { // the count of a retained file is unknown
			continue
		}
		if err := s.addItem(q, it, nil); err != nil {
			return err
		}
	}
	for _, r := range s.found {
		if !r.IsLinked {
			continue
		}
		err := q.o.cfg.BeforeDiscard(r)
		if disk.IsFull(err) && !delivered { // the removal may be the only way to free space
			q.o.cfg.Logger.Warn("dropping a result without failing its job, because the disk is full", "name", r.Name,
				"remedy", "the job counts as processed; send its file again if the result is needed")
		} else if err != nil {
			return fmt.Errorf("fail the job of the result %q: %w", r.Name, err)
		}
	}
	return nil
}

// resultScan collects results.
type resultScan struct {
	outbox *Outbox
	found  []Result
}

func (o *Outbox) scanResults(scan func(*resultScan) error) ([]Result, error) {
	if err := o.calls.enter(); err != nil {
		return nil, err
	}
	defer o.calls.leave()
	s := resultScan{outbox: o}
	err := scan(&s)
	return s.found, err
}

func (s *resultScan) addUnclaimed(ctx context.Context, selects func(intake.Reason) bool) error {
	for name, why := range s.outbox.finder.Reasons(func(string) bool { return true }, math.MaxInt) {
		if !selects(why) {
			continue
		}
		if err := errors.Join(s.add(s.outbox.dirs.root, name, Result{Name: name, Waits: why}), ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

func (s *resultScan) addQueue(ctx context.Context, q *Queue, withRetained bool) error {
	return disk.Each(q.dir, func(e disk.Entry) error {
		epoch, seq, name, ok := spool.CutFileName(e.Name)
		if !ok || (!withRetained && q.isIn(&q.retained, keyOf(epoch, seq))) {
			return nil
		}
		it := Item{ID: spool.ID{Spool: s.outbox.id, Epoch: epoch, Seq: seq}, Name: name}
		if isQueueLink(e) {
			it.body, _ = q.bodyOf(e.Name) // the queue reports an invalid link
		}
		return errors.Join(s.addItem(q, it, nil), ctx.Err())
	})
}

func (s *resultScan) addDead(ctx context.Context) error {
	return s.outbox.dead.eachNoWait(ctx, AllDead, func(d Dead) error {
		if d.Queue == "" {
			return nil
		}
		return s.addItem(d.item.queue, d.item, &d.Reason)
	})
}

func (s *resultScan) addItem(q *Queue, it Item, dead *Reason) error {
	dir, entry := q.locate(it)
	return s.add(dir, entry, Result{Name: it.Name, ID: it.ID, Queue: q.name, Dead: dead, IsShared: it.Shared()})
}

// add completes r from a file, and keeps it if the file is a result.
func (s *resultScan) add(dir disk.Dir, entry string, r Result) error {
	f, err := dir.Open(entry)
	if isNoResult(err) {
		return nil
	}
	if err != nil {
		return err
	}
	r.Inode = inodeOf(r.Name, f.Opened())
	r.Job = spool.TrackingIDOf(f.Tag())
	r.IsLinked = f.Opened().Links > 1
	if r.Job != "" {
		s.found = append(s.found, r)
	}
	return f.Close()
}

// isNoResult reports whether an error of opening an entry is specific to that entry.
func isNoResult(err error) bool {
	isUnusable := errors.Is(err, spool.ErrNotRegular) || errors.Is(err, spool.ErrUnsafe) || errors.Is(err, spool.ErrName)
	return errors.Is(err, fs.ErrNotExist) || isUnusable || disk.IsNotPermitted(err)
}

// RemoveUnclaimed durably deletes the named files that are still unclaimed.
func (o *Outbox) RemoveUnclaimed(files []Inode) error {
	if len(files) == 0 {
		return nil
	}
	if err := o.calls.enter(); err != nil {
		return err
	}
	defer o.calls.leave()
	defer o.Rescan()
	o.claims.mu.Lock()
	defer o.claims.mu.Unlock()
	root := o.dirs.root
	for _, f := range files {
		st, err := root.Stat(f.Name)
		if err != nil && !isNoResult(err) {
			return err
		}
		if inodeOf(f.Name, st) != f {
			continue
		}
		root.MarkUnsynced(f.Name)
		if err := disk.RemoveIfExists(root, f.Name); err != nil {
			return err
		}
	}
	return root.Sync()
}
