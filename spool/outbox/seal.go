package outbox

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/loan"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// To seal a file is to sync its content and to record its digest. Only files that have to wait
// are sealed: see unsealed.go for the rule and digest.go for the records.

const (
	sealTick  = 100 * time.Millisecond // between checks while files are pending
	sealBatch = 512                    // files that share one sync of digests/
	// syncAllFrom is the batch size from which one sync of the file system replaces a sync per file.
	syncAllFrom = 32
	// largeFile is the size in bytes above which a second goroutine hashes a file, so that hashing
	// does not delay the sync of other files.
	largeFile = 8 << 20
)

// sealing is the state that the sealer shares with the rest of the outbox.
type sealing struct {
	wake    atomic.Pointer[chan struct{}] // nil until SealLoop runs
	failure atomic.Pointer[string]        // the last error; nil once a file was sealed again
	hashes  transferHashes
}

func (s *sealing) signal() {
	if wake := s.wake.Load(); wake != nil {
		await.Signal(*wake)
	}
}

// sealer seals the files of all queues and dead letters. It never moves or removes a file, and it holds
// no lock that a delivery needs while it uses the disk.
type sealer struct {
	calls        *callGate
	epoch        uint64 // of this run
	queues, dead *queueSet
	digests      *digestStore
	status       *sealing
	log          *slog.Logger

	scan  *sealScan    // the scan in progress, or nil
	large chan sealJob // synced files for largeLoop; a later scan finds files that do not fit

	syncedAt  time.Time // the time of the last sync for a draining queue
	noSyncAll bool      // the file system cannot be synced as a whole
}

func newSealer(o *Outbox) *sealer {
	return &sealer{
		calls:   &o.calls,
		epoch:   o.ids.epoch,
		queues:  o.queues,
		dead:    o.dead.dirs,
		digests: o.digests,
		status:  &o.sealing,
		log:     o.log,
		large:   make(chan sealJob, 1024),
	}
}

// loop implements [Outbox.SealLoop].
func (s *sealer) loop(ctx context.Context) {
	wake := make(chan struct{}, 1)
	s.status.wake.Store(&wake)
	defer s.endScan()
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { s.largeLoop(ctx) })
	for ctx.Err() == nil {
		more, pending := s.step(ctx, time.Now())
		if more {
			continue
		}
		if !pending {
			select {
			case <-ctx.Done():
			case <-wake:
			}
		}
		await.Sleep(ctx, sealTick)
	}
}

// sealJob is a file without a current digest record.
type sealJob struct {
	unsealedFile
	queue *Queue
}

func (j sealJob) locate() (disk.Dir, string) {
	if j.body != "" {
		return j.queue.sharedDir(), j.body
	}
	return j.queue.dir.Dir, j.name
}

func (j sealJob) digestID() digestID { return digestIDOf(j.queue.name, j.fileKey, j.body) }

// sealScan is a scan of a queue's directory. It advances by one batch per step, so that it does
// not delay new files.
type sealScan struct {
	scanRequest
	queue *Queue
	list  disk.Lister
}

// step seals one batch of each queue. more reports that files are due now, and pending that files
// will be due later.
func (s *sealer) step(ctx context.Context, now time.Time) (more, pending bool) {
	if s.calls.enter() != nil {
		return false, false
	}
	defer s.calls.leave()
	for _, q := range append(s.queues.all(), s.dead.all()...) {
		if s.syncDraining(q, now) {
			if s.isScanning(q) { // restart the scan later, so that other queues can have theirs
				q.unsealed.requestScan(s.scan.scanRequest)
				s.endScan()
			}
			pending = true
			continue
		}
		if s.scan == nil {
			s.beginScan(q, now)
		}
		due, left := q.unsealed.takeDue(now, sealBatch)
		s.sealAll(ctx, q, due, now)
		more = more || len(due) == sealBatch
		pending = pending || left || len(due) > 0 // a due file that was being modified is tracked again
	}
	if s.scan == nil {
		return more, pending
	}
	q := s.scan.queue
	s.sealAll(ctx, q, s.continueScan(now), now)
	return true, true
}

func (s *sealer) beginScan(q *Queue, now time.Time) {
	r := q.unsealed.takeScanRequest(now)
	if r == nil {
		return
	}
	list, err := q.dir.List()
	if err != nil {
		s.fail(q, err)
		return
	}
	s.scan = &sealScan{*r, q, list}
}

// continueScan returns the next files of the scan, and ends the scan after the last of them.
func (s *sealer) continueScan(now time.Time) (files []unsealedFile) {
	q, from := s.scan.queue, s.scan.fromSeq
	entries, err := s.scan.list.Next(sealBatch)
	if err != nil {
		s.endScan()
	}
	if err != nil && !errors.Is(err, io.EOF) {
		s.fail(q, err)
	}
	for _, e := range entries {
		w, ok := parseEntry(e)
		isRequested := from == 0 || (w.epoch == s.epoch && w.seq >= from)
		if !ok || !isRequested {
			continue
		}
		f := unsealedFile{fileKey: w.fileKey, name: w.name, since: now}
		if w.shared {
			f.body, err = q.bodyOf(w.name)
			if err != nil {
				continue // the queue link is gone, or its delivery reports the error
			}
		}
		files = append(files, f)
	}
	return files
}

func (s *sealer) endScan() {
	if s.scan != nil {
		_ = s.scan.list.Close() // it was only read
		s.scan = nil
	}
}

// sealAll seals the files of a batch that are not sealed yet.
func (s *sealer) sealAll(ctx context.Context, q *Queue, files []unsealedFile, now time.Time) {
	var jobs []sealJob
	for _, f := range files {
		if j := (sealJob{f, q}); s.needsSeal(j) {
			jobs = append(jobs, j)
		}
	}
	if len(jobs) == 0 {
		return
	}
	synced := false
	if len(jobs) >= syncAllFrom {
		synced = q.dir.SyncAll() == nil
	}
	err := forEachJob(ctx, jobs, func(j sealJob) error { return j.postponeIfInUse(s.seal(ctx, j, synced, now), now) })
	err = cmp.Or(err, s.digests.sync())
	if s.isScanning(q) && disk.IsFull(err) {
		s.endScan() // the remaining files would be hashed in vain
	}
	s.report(ctx, q, err)
}

// forEachJob calls do for a few jobs at a time, because a journal merges concurrent syncs. It stops when ctx ends,
// and returns the first error.
func forEachJob(ctx context.Context, jobs []sealJob, do func(sealJob) error) error {
	errs := make([]error, len(jobs))
	var next atomic.Int64
	var wg sync.WaitGroup
	for range min(4, len(jobs)) {
		wg.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(jobs)) && ctx.Err() == nil; i = next.Add(1) - 1 {
				errs[i] = do(jobs[i])
			}
		})
	}
	wg.Wait()
	return cmp.Or(errs...)
}

// postponeIfInUse returns err unless another program uses the file, or it is a loan. The file is then sealed later.
func (j sealJob) postponeIfInUse(err error, now time.Time) error {
	if !errors.Is(err, spool.ErrInUse) && !errors.Is(err, loan.ErrPending) {
		return err
	}
	j.queue.unsealed.requestScan(scanRequest{since: now.Add(retry.Work.Limit())})
	return nil
}

// needsSeal reports whether a file may still exist and has no current record.
func (s *sealer) needsSeal(j sealJob) bool {
	d, name := j.locate()
	st, err := d.Stat(name)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	r, _ := s.digests.lookup(j.digestID(), st.MTime) // an unreadable record is replaced
	return r == nil
}

// open opens the file of a job. It returns nil for a file without content, and for a file that the
// node may not read, which the delivery reports.
func (j sealJob) open() (disk.File, error) {
	d, name := j.locate()
	f, err := d.Open(name)
	isDenied := errors.Is(err, fs.ErrPermission) || disk.IsOwn(err)
	lacksContent := errors.Is(err, fs.ErrNotExist) || errors.Is(err, loan.ErrWithdrawn) || errors.Is(err, loan.ErrOrphaned)
	if isDenied || lacksContent || errors.Is(err, spool.ErrNotRegular) {
		return nil, nil
	}
	return f, err
}

// seal syncs a file unless synced is set, and then records its digest or leaves that to largeLoop.
// The digest is also recorded when the sync fails: the page cache may then hold the only good copy.
func (s *sealer) seal(ctx context.Context, j sealJob, synced bool, now time.Time) error {
	f, err := j.open()
	if f == nil {
		return err
	}
	defer func() { _ = f.Close() }()
	if !synced {
		err = j.sync(f)
	}
	if errors.Is(err, spool.ErrInUse) { // a record would keep the file from being synced later
		return err
	}
	if f.Opened().Size <= largeFile {
		return cmp.Or(err, s.record(ctx, j, f, now))
	}
	select {
	case s.large <- j:
	default:
		j.queue.unsealed.requestScan(scanRequest{since: now.Add(retry.Work.Limit())})
	}
	return err
}

func (j sealJob) sync(f disk.File) error {
	err := f.Sync()
	if !errors.Is(err, fs.ErrPermission) {
		return err
	}
	d, name := j.locate() // Windows syncs only files that are open for writing
	w, openErr := d.Append(name)
	if openErr != nil {
		return ignoreNotExist(openErr) // the file may just have been delivered
	}
	return errors.Join(w.Sync(), w.Close())
}

// record hashes a file and stores its digest record. A file that is being modified is tried again later.
func (s *sealer) record(ctx context.Context, j sealJob, f disk.File, now time.Time) error {
	before := f.Opened()
	sum, err := s.hash(j, f, func() error { return cmp.Or(ctx.Err(), j.unchanged(before)) })
	isTooFresh := err == nil && mayChangeUnseen(before.MTime, now)
	if errors.Is(err, ErrChanged) || isTooFresh {
		j.since = now
		j.queue.unsealed.track(j.unsealedFile)
		return nil
	}
	if err != nil {
		return ignoreNotExist(err)
	}
	if err := s.digests.put(map[digestID]digestRecord{j.digestID(): {sum: sum, mtime: before.MTime.UnixNano()}}); err != nil {
		return err
	}
	if errors.Is(j.unchanged(before), fs.ErrNotExist) { // the file left before the record existed
		s.digests.remove(j.digestID())
	}
	return nil
}

// hash is like hashWhile, but continues the hash of a transfer that is sending the file.
func (s *sealer) hash(j sealJob, f disk.File, check func() error) (spool.Digest, error) {
	running := s.status.hashes.lookup(j.digestID())
	if running != nil && running.describes(f) {
		return running.finish(f, check)
	}
	return hashWhile(f, check)
}

// unchanged returns ErrChanged if the file was modified, and fs.ErrNotExist if it left its queue.
func (j sealJob) unchanged(before disk.Stat) error {
	d, name := j.locate()
	st, err := d.Stat(name)
	if err == nil && (st.Size != before.Size || !st.MTime.Equal(before.MTime)) {
		return ErrChanged
	}
	return err
}

// mayChangeUnseen reports whether a write could still leave the modification time as it is, which
// would later look like corruption. File systems use a coarse clock, and some store whole seconds.
func mayChangeUnseen(mtime, now time.Time) bool {
	resolution := 50 * time.Millisecond
	if mtime.Nanosecond() == 0 {
		resolution = 2 * time.Second
	}
	return now.Sub(mtime).Abs() < resolution
}

// hashWhile returns the SHA-256 of a file. It calls check after every largeFile bytes and at the
// end, and stops at the first error.
func hashWhile(f disk.File, check func() error) (spool.Digest, error) {
	h := sha256.New()
	size := f.Opened().Size
	buf := make([]byte, min(size+1, 128<<10))
	for offset := int64(0); ; offset += largeFile {
		_, err := io.CopyBuffer(h, io.NewSectionReader(f, offset, min(largeFile, size-offset)), buf)
		if err = cmp.Or(check(), err); err != nil || offset+largeFile >= size {
			return spool.Digest(h.Sum(nil)), err
		}
	}
}

// largeLoop hashes large files. Soon after the start it also removes orphaned records.
func (s *sealer) largeLoop(ctx context.Context) {
	cleanup := time.NewTimer(sealDelayMoving)
	defer cleanup.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case j := <-s.large:
			s.recordLarge(ctx, j, time.Now())
		case <-cleanup.C:
			if err := s.removeOrphans(ctx); err != nil && ctx.Err() == nil {
				s.log.Warn("cannot remove unused digest records", "err", err)
			}
		}
	}
}

func (s *sealer) removeOrphans(ctx context.Context) error {
	if err := s.calls.enter(); err != nil {
		return err
	}
	defer s.calls.leave()
	return s.digests.removeOrphans(ctx, s.queues, s.dead)
}

func (s *sealer) recordLarge(ctx context.Context, j sealJob, now time.Time) {
	if s.calls.enter() != nil {
		return
	}
	defer s.calls.leave()
	if !s.needsSeal(j) {
		return
	}
	f, err := j.open()
	if f != nil {
		err = errors.Join(s.record(ctx, j, f, now), f.Close(), s.digests.sync())
	}
	s.report(ctx, j.queue, j.postponeIfInUse(err, now))
}

// report publishes the result of sealing files of a queue.
func (s *sealer) report(ctx context.Context, q *Queue, err error) {
	switch {
	case ctx.Err() != nil:
	case err != nil:
		s.fail(q, err)
	default:
		s.status.failure.Store(nil)
	}
}

// fail shows an error in Stats, logs it unless the previous attempt failed too, and schedules a retry.
// A retry scans the whole queue, so it always gets the longest delay.
func (s *sealer) fail(q *Queue, err error) {
	if s.status.failure.Swap(new(disk.RootCauseText(err))) == nil {
		s.log.Warn("cannot sync waiting files or record their digests, will retry", "queue", q.name, "err", err)
	}
	q.unsealed.requestScan(scanRequest{since: time.Now().Add(retry.Work.Limit())})
}
