package disk

import (
	"errors"
	"maps"
	"path"
	"slices"
	"sync"
)

// SyncedDir is a directory that coalesces syncs with a SyncGroup.
type SyncedDir struct {
	Dir
	group *SyncGroup
}

// NewSyncedDir wraps an open directory. Closing the result closes the directory.
func NewSyncedDir(d Dir) SyncedDir { return SyncedDir{d, &SyncGroup{}} }

// Unwrap returns the underlying directory.
func (d SyncedDir) Unwrap() Dir { return d.Dir }

// Sync makes durable all changes to the directory that preceded the call.
func (d SyncedDir) Sync() error { return d.group.Sync(d.Dir.Sync) }

// SyncGroup implements group commit: all callers that arrive during a sync share the next one.
// The zero value is ready for use.
type SyncGroup struct {
	running sync.Mutex // held while a sync runs

	mu   sync.Mutex
	next *sharedSync // guarded by mu: the sync that has not started yet
}

type sharedSync struct {
	done chan struct{}
	err  error // valid once done is closed
}

// Sync returns the result of a call of flush that has started after Sync was called. The calls of
// flush never overlap. All callers must pass the same function.
func (g *SyncGroup) Sync(flush func() error) error {
	g.mu.Lock()
	if s := g.next; s != nil {
		g.mu.Unlock()
		<-s.done
		return s.err
	}
	s := &sharedSync{done: make(chan struct{})}
	g.next = s
	g.mu.Unlock()

	g.running.Lock()
	defer g.running.Unlock()
	g.mu.Lock()
	g.next = nil // this sync may miss the changes of later callers
	g.mu.Unlock()
	s.err = flush()
	close(s.done)
	return s.err
}

// BackgroundSync runs one sync at a time while its owner continues to write the file. It keeps the first error, because the
// kernel reports lost data to only one sync. The zero value is ready for use. It is not safe for concurrent use.
type BackgroundSync struct {
	result chan error // capacity 1; nil unless a sync has begun whose result is not in err yet
	err    error
}

// Start waits for the previous sync, and then calls flush in another goroutine. After a failure, it only returns the
// error. The owner must call Wait before it closes the file.
func (s *BackgroundSync) Start(flush func() error) error {
	if err := s.Wait(); err != nil {
		return err
	}
	result := make(chan error, 1)
	s.result = result
	go func() { result <- flush() }()
	return nil
}

// IsRunning reports whether Wait would block.
func (s *BackgroundSync) IsRunning() bool { return s.result != nil && len(s.result) == 0 }

// Wait returns the first error, when no sync is running any more.
func (s *BackgroundSync) Wait() error {
	if s.result != nil {
		s.err = <-s.result
		s.result = nil
	}
	return s.err
}

// SyncRemovals makes it durable that the given paths below root no longer exist, whichever process has removed
// or renamed them or their parents. It syncs each of their parent directories once, up to root.
//
// It syncs children first. If a directory is removed during the call, the sync of its parent covers that.
// It opens every directory again, because the kernel reports a write error once for each descriptor, and
// another user of root must not miss it.
func SyncRemovals(root Dir, paths []string) error {
	parents := map[string]bool{}
	for _, p := range paths {
		for p != "." && p != "/" {
			p = path.Dir(p)
			parents[p] = true
		}
	}
	dirs := slices.SortedFunc(maps.Keys(parents), func(a, b string) int { return pathRank(b) - pathRank(a) })
	tree := NewTree(root)
	for _, dir := range dirs {
		d, err := tree.OpenDir(dir)
		if dir != "." && isChangedByOthers(err) {
			continue
		}
		if err != nil {
			return err
		}
		if err := errors.Join(d.Sync(), d.Close()); err != nil {
			return err
		}
	}
	return nil
}

// pathRank is higher for a directory than for each of its parents.
func pathRank(dir string) int {
	if dir == "." {
		return 0
	}
	return len(dir)
}
