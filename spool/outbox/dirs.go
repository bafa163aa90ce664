package outbox

import (
	"errors"
	"os"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// dirs holds the open directories of an outbox; see the package comment.
type dirs struct {
	lock                      *os.File
	root                      *disk.Tree // the outbox itself
	relay, queues, dead, done disk.Dir
	shared                    syncedDir // the bodies of shared files
	wasLink                   bool      // the path of root was a symbolic link when it was opened
}

// close closes the directories that are open, and releases the lock last.
func (ds *dirs) close() error {
	var errs []error
	for _, d := range []disk.Dir{ds.shared.Dir, ds.queues, ds.done, ds.dead, ds.relay} {
		if d != nil {
			errs = append(errs, d.Close())
		}
	}
	if ds.root != nil {
		errs = append(errs, ds.root.Close())
	}
	if ds.lock != nil {
		errs = append(errs, ds.lock.Close())
	}
	return errors.Join(errs...)
}

// syncedDir is a directory that coalesces syncs. All callers that arrive during a sync share the
// next one.
type syncedDir struct {
	disk.Dir
	group *syncGroup
}

func newSyncedDir(d disk.Dir) syncedDir { return syncedDir{d, &syncGroup{}} }

// Unwrap returns the underlying directory.
func (d syncedDir) Unwrap() disk.Dir { return d.Dir }

type syncGroup struct {
	running sync.Mutex // held while a sync runs

	mu   sync.Mutex
	next *sharedSync // guarded by mu: the sync that has not started yet
}

type sharedSync struct {
	done chan struct{}
	err  error // valid once done is closed
}

// Sync makes durable all changes to the directory that preceded the call.
func (d syncedDir) Sync() error {
	g := d.group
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
	s.err = d.Dir.Sync()
	close(s.done)
	return s.err
}

// syncQueues syncs the queue directories concurrently, so that the file system's journal can merge
// the syncs.
func syncQueues(qs []*Queue) error {
	if len(qs) == 1 {
		return qs[0].dir.Sync()
	}
	errs := make([]error, len(qs))
	var wg sync.WaitGroup
	for i, q := range qs {
		wg.Go(func() { errs[i] = q.dir.Sync() })
	}
	wg.Wait()
	return errors.Join(errs...)
}
