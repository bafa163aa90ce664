package inbox

import (
	"errors"
	"sync"
	"time"
)

const (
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

// syncResult is the result of a syncfs.
type syncResult struct {
	earlierFailures uint64 // number of earlier failed calls
	err             error
}

// shouldSyncTogether reports whether n files should share a sync of the file system.
func (p *publisher) shouldSyncTogether(n int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return n >= p.in.cfg.seams.syncfsMinFiles && !p.in.cfg.seams.now().Before(p.syncfsPausedUntil)
}

func (p *publisher) pauseSyncfs(t time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.syncfsPausedUntil = t
}

// sync performs S3 for a group. It sets rejection for each item that cannot be synced.
func (p *publisher) sync(group []*staging) {
	if p.shouldSyncTogether(len(group)) {
		if handled := p.syncTogether(group); handled {
			return
		}
	}
	var wg sync.WaitGroup
	for _, s := range group {
		wg.Go(func() { s.rejection = s.sync() })
	}
	wg.Wait()
}

// syncTogether performs S3 and S4 for a group with one syncfs(2), which other groups may share. It
// returns false if it did nothing.
//
// The kernel reports an error only once and does not identify the file. Therefore only one syncfs
// runs at a time, and a failure rejects all files that share it. A failure may also have lost data
// of files that were still being written, and a later syncfs would not report that.
// p.syncfsFailures therefore counts the failures. If it has grown since a file's upload began, that
// file gets its own fsync, which does report the file's errors.
func (p *publisher) syncTogether(group []*staging) bool {
	before := p.syncfsCalls.Load()
	p.syncfsMu.Lock()
	if p.syncfsCalls.Load() == before { // otherwise a syncfs has started and finished since, and covers the group
		p.syncAll(len(group))
	}
	last := p.lastSyncfs
	p.syncfsMu.Unlock()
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
			if s.rejection = s.awaitFlush(); s.rejection == nil {
				s.rejection = s.closeDurable()
			}
		}
	}
	return true
}

// syncAll syncs the whole file system for the given number of files and for other waiting groups.
func (p *publisher) syncAll(files int) {
	if !p.shouldSyncTogether(files) { // the previous syncfs may have started a pause
		p.lastSyncfs = syncResult{err: errors.ErrUnsupported}
		return
	}
	p.syncfsCalls.Add(1)
	p.lastSyncfs.earlierFailures = p.syncfsFailures.Load()
	now := p.in.cfg.seams.now
	began := now()
	p.lastSyncfs.err = p.in.dirs.stage.SyncAll()
	ended := now()
	took := ended.Sub(began)
	switch {
	case errors.Is(p.lastSyncfs.err, errors.ErrUnsupported):
		p.pauseSyncfs(ended.AddDate(100, 0, 0))
	case p.lastSyncfs.err != nil:
		// The error may belong to another program and may recur. An fsync reports only the errors
		// of its own file.
		p.syncfsFailures.Add(1)
		p.pauseSyncfs(ended.Add(syncFailureInterval))
		p.syncFailed(p.lastSyncfs.err)
	case took > max(slowSync, fsyncCost*time.Duration(files)):
		p.pauseSyncfs(ended.Add(pauseFactor * took))
	}
}
