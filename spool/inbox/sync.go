package inbox

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

const (
	// maxConcurrentSyncs limits concurrent file syncs, each of which occupies a thread. Concurrent
	// syncs share the commits of the file system's journal.
	maxConcurrentSyncs = 64
	// syncfsMinFiles is the minimum number of files for a sync of the whole file system. Fewer files
	// are synced individually, which does not flush other programs' data.
	syncfsMinFiles = 8
	// fsyncCost is the assumed cost per file of individual fsyncs.
	fsyncCost = 4 * time.Millisecond
	// slowSync is the duration above which a syncfs may count as too slow. A busy disk is enough to
	// explain shorter durations.
	slowSync = 500 * time.Millisecond
	// pauseFactor sets the pause after a slow syncfs: the inbox uses no syncfs for this many times
	// as long as the slow one took. The inbox and other writers thus delay each other for at most a
	// tenth of the time.
	pauseFactor = 10
)

// syncer makes staged files durable, with an fsync for each file or one syncfs for many. It is safe for concurrent use.
// In the steps of the package comment, S3 syncs a file and S4 syncs the directory stage/.
type syncer struct {
	dirs     *dirs
	minFiles int // minimum number of files for a syncfs
	now      func() time.Time
	failed   func(error)   // called after a failed syncfs
	slots    chan struct{} // semaphore for running fsyncs; capacity maxConcurrentSyncs

	syncfsFailures, syncfsCalls atomic.Uint64 // numbers of failed and of started syncfs calls

	syncfsMu   sync.Mutex // held during a syncfs; taken before mu
	lastSyncfs syncResult

	mu                sync.Mutex
	syncfsPausedUntil time.Time // until this time, files are synced individually
}

// syncResult is the result of a syncfs.
type syncResult struct {
	earlierFailures uint64 // number of earlier failed calls
	err             error
}

// shouldSyncTogether reports whether n files should share a sync of the file system.
func (y *syncer) shouldSyncTogether(n int) bool {
	y.mu.Lock()
	defer y.mu.Unlock()
	return n >= y.minFiles && !y.now().Before(y.syncfsPausedUntil)
}

func (y *syncer) pauseSyncfs(t time.Time) {
	y.mu.Lock()
	defer y.mu.Unlock()
	y.syncfsPausedUntil = t
}

// sync performs S3 for the files of one request. It sets rejection for each item that cannot be synced.
func (y *syncer) sync(batch []*staging) {
	if y.shouldSyncTogether(len(batch)) {
		if handled := y.syncTogether(batch); handled {
			return
		}
	}
	var wg sync.WaitGroup
	for _, s := range batch {
		wg.Go(func() { s.rejection = s.sync() })
	}
	wg.Wait()
}

// syncFile syncs one file. It waits while maxConcurrentSyncs other files are being synced.
func (y *syncer) syncFile(f disk.File) error {
	y.slots <- struct{}{}
	err := f.Sync()
	<-y.slots
	return err
}

// syncTogether performs S3 and S4 for a group with one syncfs(2), which other groups may share. It
// returns false if syncfs is unsupported or paused; the caller must then sync each file.
//
// The kernel reports an error only once and does not identify the file. Therefore only one syncfs
// runs at a time, and a failure rejects all files that share it. A failure may also have lost data
// of files that were still being written, and a later syncfs would not report that.
// y.syncfsFailures therefore counts the failures. If it has grown since a file's upload began, that
// file gets its own fsync, which does report the file's errors.
func (y *syncer) syncTogether(group []*staging) bool {
	before := y.syncfsCalls.Load()
	y.syncfsMu.Lock()
	if y.syncfsCalls.Load() == before { // otherwise a syncfs has started and finished since, and covers the group
		y.syncAll(len(group))
	}
	last := y.lastSyncfs
	y.syncfsMu.Unlock()
	if errors.Is(last.err, errors.ErrUnsupported) {
		return false
	}
	for _, s := range group {
		s.nameDurable = s.nameDurable || last.err == nil
		switch {
		case last.err != nil:
			s.err = diskError(last.err)
			s.rejection = s.err
		case s.syncfsFailures != last.earlierFailures:
			s.rejection = s.sync()
		default:
			s.rejection = s.awaitFlush()
			if s.rejection == nil {
				s.rejection = s.closeDurable()
			}
		}
	}
	return true
}

// syncAll syncs the whole file system for the given number of files and for other waiting groups.
// It stores the result in y.lastSyncfs, where ErrUnsupported also stands for a pause. The caller holds y.syncfsMu.
func (y *syncer) syncAll(files int) {
	if !y.shouldSyncTogether(files) { // the previous syncfs may have started a pause
		y.lastSyncfs = syncResult{err: errors.ErrUnsupported}
		return
	}
	y.syncfsCalls.Add(1)
	y.lastSyncfs.earlierFailures = y.syncfsFailures.Load()
	began := y.now()
	y.lastSyncfs.err = y.dirs.stage.SyncAll()
	ended := y.now()
	took := ended.Sub(began)
	switch {
	case errors.Is(y.lastSyncfs.err, errors.ErrUnsupported):
		y.pauseSyncfs(ended.AddDate(100, 0, 0))
	case y.lastSyncfs.err != nil:
		// The error may belong to another program and may recur. An fsync reports only the errors
		// of its own file.
		y.syncfsFailures.Add(1)
		y.pauseSyncfs(ended.Add(syncFailureInterval))
		y.failed(y.lastSyncfs.err)
	case took > max(slowSync, fsyncCost*time.Duration(files)):
		y.pauseSyncfs(ended.Add(pauseFactor * took))
	}
}
