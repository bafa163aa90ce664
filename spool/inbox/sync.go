package inbox

import (
	"errors"
	"sync"
	"time"
)

const (
	// togetherFrom is the minimum number of files for a sync of the whole file system. Fewer files
	// are synced individually, which does not flush other programs' data.
	togetherFrom = 8
	// syncEach is the assumed cost per file of individual fsyncs.
	syncEach = 4 * time.Millisecond
	// slowSync is the duration above which a syncfs may count as too slow. A busy disk is enough to
	// explain shorter durations.
	slowSync = 500 * time.Millisecond
	// pauseFactor times the duration of a slow syncfs is the pause before the next one. The inbox
	// and other writers thus delay each other for at most a tenth of the time.
	pauseFactor = 10
)

// syncResult is the result of a syncfs.
type syncResult struct {
	doubts uint64 // number of earlier failed calls
	err    error
}

// together reports whether n files should share a sync of the file system.
func (p *publisher) together(n int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return n >= p.in.cfg.seams.together && !p.in.cfg.seams.now().Before(p.oneByOne)
}

func (p *publisher) notTogetherUntil(t time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.oneByOne = t
}

// sync performs S3 for a group. It sets refusal for each item that cannot be synced.
func (p *publisher) sync(group []*staging) {
	if p.together(len(group)) && p.syncTogether(group) {
		return
	}
	var wg sync.WaitGroup
	for _, s := range group {
		wg.Go(func() { s.refusal = s.sync() })
	}
	wg.Wait()
}

// syncTogether performs S3 and S4 for a group with one syncfs(2), which other groups may share. It
// returns false if it did nothing.
//
// The kernel reports an error only once and does not identify the file. Therefore only one syncfs
// runs at a time, and a failure rejects all files that share it. A failure may also affect any file
// that was being written. p.doubts counts the failures, and a file that started at a different
// count gets its own fsync.
func (p *publisher) syncTogether(group []*staging) bool {
	before := p.begun.Load()
	p.syncing.Lock()
	if p.begun.Load() == before { // otherwise a syncfs has started and finished since, and covers the group
		p.syncAll(len(group))
	}
	last := p.last
	p.syncing.Unlock()
	if errors.Is(last.err, errors.ErrUnsupported) {
		return false
	}
	for _, s := range group {
		s.named = s.named || last.err == nil
		switch {
		case last.err != nil:
			s.err = diskError(last.err)
			s.refusal = s.err
		case s.doubts != last.doubts:
			s.refusal = s.sync()
		default:
			if s.refusal = s.awaitFlush(); s.refusal == nil {
				s.refusal = s.closeDurable()
			}
		}
	}
	return true
}

// syncAll syncs the whole file system for the given number of files and for other waiting groups.
func (p *publisher) syncAll(files int) {
	if !p.together(files) { // the previous syncfs may have started a pause
		p.last = syncResult{err: errors.ErrUnsupported}
		return
	}
	p.begun.Add(1)
	p.last.doubts = p.doubts.Load()
	now := p.in.cfg.seams.now
	began := now()
	p.last.err = p.in.dirs.stage.SyncAll()
	ended := now()
	took := ended.Sub(began)
	switch {
	case errors.Is(p.last.err, errors.ErrUnsupported):
		p.notTogetherUntil(ended.AddDate(100, 0, 0))
	case p.last.err != nil:
		// The error may belong to another program and may recur. An fsync reports only the errors
		// of its own file.
		p.doubts.Add(1)
		p.notTogetherUntil(ended.Add(syncFailureWindow))
		p.syncFailed(p.last.err)
	case took > max(slowSync, syncEach*time.Duration(files)):
		p.notTogetherUntil(ended.Add(pauseFactor * took))
	}
}
