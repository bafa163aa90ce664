package copydir

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

const (
	// minSyncAll is the number of entries from which a batch shares one sync of the file system.
	minSyncAll = 16
	// maxScanWait is how long a batch waits for a program that has opened its staged files, such as a virus scanner.
	maxScanWait = time.Minute
	// minSealedSize is the size from which a copy is sealed at once with the digest of its original, so that the uploader need
	// not hash it. Hashing a smaller copy again takes at most 10 ms.
	minSealedSize = 16 << 20
)

var errNotQueued = errors.New("cannot move copies into their queues; the node's log has the cause")

// staging performs the steps P2 to P4 for the files of one batch.
type staging struct {
	ledger      *ledger.Ledger
	store       *store
	buffers     *buffers
	writer      *copyWriter
	reads       *largeReads
	lender      *lender
	outcomes    *readOutcomes
	damage      *damageCheck
	withholding *withholding
	enqueue     enqueueFunc
	onFile      func(name string) // is called before a file is read

	id         string     // distinguishes its staged files from the files of a recorded batch
	free       disk.Space // what the copies so far have left
	syncsAll   bool
	files      []outbox.Staged
	names      map[ledger.TargetSet][]string // of files, as the log stores them
	bytes      int64
	recipients int
}

// expect chooses how the copies of a batch with the given number of entries are synced.
func (s *staging) expect(entries int) {
	if entries >= minSyncAll {
		s.syncsAll = s.store.canSyncAll()
	}
}

// add stages a file for its targets, or records that it is owed to them.
func (s *staging) add(ctx context.Context, e ledger.Entry, r ledger.Record, targets []string, isFirstCopy bool) error {
	name := stagedName(s.id, e, r)
	s.onFile(e.Name)
	read, err := s.write(ctx, name, e, r)
	if errors.Is(err, errOtherContent) {
		lacking := targets
		if e.Lane == ledger.LaneRepeat { // a resend goes to targets that have the version
			lacking = nil
		}
		err = s.damage.judge(e.Name, r, lacking)
	}
	if err != nil {
		if isPostponed := s.outcomes.postpone(e.Name, time.UnixMilli(e.At), err); !isPostponed {
			return err
		}
		s.outcomes.owe(e.Name, r.Key, targets, isFirstCopy, err)
		return disk.RemoveIfExists(s.store.Stage, name)
	}
	r = s.outcomes.recordRead(e.Name, r, read.digest)
	r, targets = s.outcomes.omitMakers(e.Name, r, read.tag, ledger.NewTargetSet(targets).List())
	if len(targets) == 0 {
		s.bytes += r.Size
		return disk.RemoveIfExists(s.store.Stage, name)
	}
	s.buffers.add(targets, r.Size)
	now, err := s.withholding.withhold(name, e, r, read, targets)
	if err != nil {
		return err
	}
	if set := ledger.NewTargetSet(now); !set.IsEmpty() {
		file := stagedFor(name, e.Name, set)
		if r.Size >= minSealedSize {
			file.Digest = new(read.sha256)
		}
		s.list(file, set)
	}
	s.count(r.Size, len(targets))
	return nil
}

// lend stages a loan for the only target of a large file, and reports whether it has. The disk must have room for the copy.
func (s *staging) lend(e ledger.Entry, r ledger.Record, target string) bool {
	if !fits(s.free, r.Size) {
		return false
	}
	name := stagedName(s.id, e, r)
	set := ledger.NewTargetSet([]string{target})
	file := stagedFor(name, e.Name, set)
	file.Loan = s.lender.lend(name, e, r, target)
	if file.Loan == nil {
		return false
	}
	s.buffers.add(set.List(), r.Size)
	s.list(file, set)
	s.count(r.Size, 1)
	return true
}

// list adds a file to the steps P3 and P4.
func (s *staging) list(file outbox.Staged, to ledger.TargetSet) {
	s.files = append(s.files, file)
	s.names[to] = append(s.names[to], file.Entry)
}

func (s *staging) count(size int64, recipients int) {
	s.bytes += size
	s.recipients += recipients
	s.free.FreeBytes -= max(size, minCost)
	s.free.FreeInodes--
}

// write puts the recorded version of a file into stage/. After an error, the caller removes the copy.
func (s *staging) write(ctx context.Context, name string, e ledger.Entry, r ledger.Record) (content, error) {
	large := s.reads.finished(e, true)
	switch {
	case large == nil:
		return s.writer.write(ctx, e, r, copyPlace{dir: s.store.Stage, name: name, free: s.free, syncs: !s.syncsAll})
	case large.err != nil:
		return content{}, large.err
	}
	return large.content, s.store.Parent.Rename(large.copyName, s.store.Stage, name)
}

func (s *staging) hasWithheld() bool { return s.withholding.hasCopies }

// queue completes step P2, and performs P3 and P4.
func (s *staging) queue(ctx context.Context) error {
	if len(s.files) == 0 && !s.hasWithheld() {
		return s.ledger.Commit()
	}
	if err := s.sync(); err != nil {
		return err
	}
	disk.Crash(disk.PointCopyStaged)

	s.ledger.SetStaged(s.names)
	if err := s.ledger.Commit(); err != nil {
		return err
	}
	disk.Crash(disk.PointCopyRecorded)

	if err := s.withholding.queueOvertaken(ctx); err != nil {
		return err
	}
	if err := enqueueAll(ctx, s.enqueue, s.store.Stage, s.files); err != nil {
		return err
	}
	if err := s.withholding.removeObsolete(); err != nil {
		return err
	}
	disk.Crash(disk.PointCopyQueued)

	left, err := s.store.clearStage(s.ledger)
	if err != nil {
		return err
	}
	if left > 0 {
		return errNotQueued
	}
	return nil
}

// sync makes the copies and their names durable. A recorded name without its file would count as queued.
func (s *staging) sync() error {
	if s.syncsAll {
		if err := s.store.Stage.SyncAll(); err != nil {
			return err
		}
	}
	if s.hasWithheld() {
		if err := s.store.withheld.Sync(); err != nil {
			return err
		}
	}
	return s.store.Stage.Sync()
}

// enqueueFunc is [Config.Enqueue].
type enqueueFunc func(from disk.Dir, files []outbox.Staged) error

// enqueueAll performs step P4. It waits for the files that are in use, because a virus scanner would hold their next
// copies as long.
func enqueueAll(ctx context.Context, enqueue enqueueFunc, from disk.Dir, files []outbox.Staged) error {
	stage := disk.NewTree(from)
	var backoff retry.Backoff
	end := time.Now().Add(maxScanWait)
	for {
		if err := enqueue(disk.WithLongNames(from), files); err != nil {
			return err
		}
		files = slices.DeleteFunc(files, func(f outbox.Staged) bool { return !stage.IsInUse(f.Entry) })
		if len(files) == 0 || ctx.Err() != nil || time.Now().After(end) {
			return nil
		}
		await.Sleep(ctx, backoff.Next(retry.Poll))
	}
}

func stagedFor(entry, name string, targets ledger.TargetSet) outbox.Staged {
	file := outbox.Staged{Entry: entry, Name: name}
	for _, target := range targets.List() {
		file.To = append(file.To, intake.Recipient{Queue: target, Fixed: target != unassignedQueueOf(target)})
	}
	return file
}
