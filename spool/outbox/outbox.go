package outbox

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/outbox/loan"
	"github.com/bucket-relay/bucket-relay/spool/outbox/versions"
)

// Outbox is the sender's side of the spool. It puts complete files into the queues of their
// recipients under unique ids, and removes them after delivery. The directories are its journal.
//
// All methods are safe for concurrent use. Calls of Pick are serialized. After Close, methods
// return spool.ErrClosed.
type Outbox struct {
	// Open sets these fields. Each part guards its own state; DESIGN.md has the lock order.
	cfg      Config
	log      *slog.Logger
	id       spool.SpoolID
	calls    callGate
	dirs     dirs
	links    linkState
	reserve  reserve
	finder   *intake.Finder // guarded by claims.mu, except for its concurrency-safe methods
	ids      idAllocator
	ages     ageLog
	origins  originStore
	foreign  foreignNames
	sealing  sealing
	turnover turnover
	barriers barriers
	boot     bootCheck
	syncAll  fileSystemSync
	urgent   atomic.Pointer[func(name string) bool] // nil if no name is urgent

	unconverted unconverted

	versions   *versions.Cache
	queues     *queueSet
	bodies     *bodyStore
	loans      *loan.Set
	digests    *digestStore
	positions  *positionStore
	firstIDs   *firstIDStore
	jobs       *recordDir
	deletions  *recordDir
	successors *successors
	retries    *recordDir
	runInboxes *RunInboxes
	conflicts  *Conflicts
	resent     *resentRecords
	writers    *writers
	claims     *claimer
	dead       *DeadLetters
	mover      *mover
	remover    *remover
	archive    *archive  // nil if delivered files are removed
	resender   *resender // nil if archive is nil
}

// String describes the outbox and its archive for use in messages.
func (o *Outbox) String() string { return o.Text().String() }

// Text is like String, with the directories as subjects.
func (o *Outbox) Text() message.Text {
	if o.cfg.Archive == "" {
		return message.Format("outbox %s", message.Path(o.cfg.Dir))
	}
	return message.Format("outbox %s and its archive %s", message.Path(o.cfg.Dir), message.Path(o.cfg.Archive))
}

// Dir returns the path of the outbox.
func (o *Outbox) Dir() string { return o.cfg.Dir }

// SpoolID returns the id of this outbox, the first part of each item's id.
func (o *Outbox) SpoolID() spool.SpoolID { return o.id }

// Wake returns a channel of capacity one that receives a value when a file may have become ready.
// The caller should then call Pick. An idle outbox sends nothing and runs no timers.
func (o *Outbox) Wake() <-chan struct{} { return o.finder.Wake() }

// Rescan makes the next Pick start a pass over the whole directory, and signals Wake. During a
// pass, it requests another pass after the current one.
func (o *Outbox) Rescan() { o.finder.Rescan() }

// Queue returns the named queue and creates it if necessary. Its directory is durable.
func (o *Outbox) Queue(name string) (*Queue, error) {
	if err := o.calls.enter(); err != nil {
		return nil, err
	}
	defer o.calls.leave()
	return o.queues.get(name)
}

// Queues returns all queues in unspecified order. It never waits for the disk.
func (o *Outbox) Queues() []*Queue { return o.queues.all() }

// DeadLetters returns the dead letters of all queues.
func (o *Outbox) DeadLetters() *DeadLetters { return o.dead }

// Loans returns the loans in the queues and among the dead letters.
func (o *Outbox) Loans() *loan.Set { return o.loans }

// Versions returns the cache of delivered versions. It must not be used after Close.
func (o *Outbox) Versions() *versions.Cache { return o.versions }

// TrimVersions shrinks the cache of delivered versions if the disk's free space has fallen.
func (o *Outbox) TrimVersions() {
	if o.calls.enter() == nil {
		defer o.calls.leave()
		o.versions.Trim()
	}
}

// Ordered reports whether the outbox keeps the order of its files.
func (o *Outbox) Ordered() bool { return o.cfg.Ordered }

// AgeLoop stores what a restart needs to know the ages of waiting files, until ctx ends. It stores the origins of moved
// files within a second, as Close does too. With Config.MaxAge, it stores an age point every 32nd of MaxAge while files
// wait, and when it ends. Files of a run that is killed sooner count their age from the next start.
func (o *Outbox) AgeLoop(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { o.origins.loop(ctx, &o.calls, o.queues) })
	o.ages.loop(ctx, &o.calls, o.queues)
	wg.Wait()
}

// SetUrgent sets the function that selects the names of high priority. nil selects none. Files that
// are already in memory keep their priority. urgent must not block or call the outbox.
func (o *Outbox) SetUrgent(urgent func(name string) bool) {
	if urgent == nil {
		o.urgent.Store(nil)
		return
	}
	o.urgent.Store(&urgent)
}

// SealLoop syncs the files that have to wait and records their digests, until ctx ends. Dead
// letters are included. [File.Verify] detects later corruption of these files.
//
// Errors are logged and shown in Stats, and the files are tried again later. They never delay a
// delivery. At most one SealLoop may run for an outbox, and it must return before Close is called.
func (o *Outbox) SealLoop(ctx context.Context) { newSealer(o).loop(ctx) }

// SweepArchive removes the regular files that were archived before the given time, and returns
// their number. With Subdirectories it also removes files in subdirectories, but not the
// directories. It keeps hidden files and files whose archive time is unknown, and it prunes the order
// log. It continues after a failed removal and returns the first such error.
//
// A sweep of a very large archive takes minutes. It stops early when ctx ends, and with
// spool.ErrClosed when the outbox is closed. Only one sweep may run per directory, even across
// outboxes, because a new file may take the name of a file that another sweep has removed.
func (o *Outbox) SweepArchive(ctx context.Context, before time.Time) (removed int, err error) {
	if o.archive == nil {
		return 0, ErrNoArchive
	}
	return o.archive.sweep(ctx, &o.calls, before)
}

// Archived returns the files that entered the archive in a period and whose original names match,
// oldest first. A zero until means no bound. Files with the same name are in the order in which they
// were produced, even if they were delivered in another order. An ordered outbox returns all files in
// the order in which they were completed.
//
// The result includes the shared files that are still queued or are dead letters, because other
// collectors may have received them.
func (o *Outbox) Archived(ctx context.Context, since, until time.Time, matches func(name string) bool) (files []Archived, err error) {
	if o.archive == nil {
		return nil, ErrNoArchive
	}
	return o.resender.list(ctx, since, until, matches)
}

// Resend durably queues copies of archived files under their original names and new ids, in the order
// given. admit chooses the recipients. A recipient that is still due to get the original is left out. The
// caller limits the size of the batch.
//
// The first result has one entry per file, which is nil if the file is queued. The second result is
// an error of the whole batch. It is spool.ErrFull if the copies do not fit on the outbox's disk, in
// which case no file is queued. An ordered outbox queues no file after a failed file.
func (o *Outbox) Resend(ctx context.Context, files []Archived, admit func(intake.File) intake.File) (errs []error, err error) {
	if o.archive == nil {
		return nil, ErrNoArchive
	}
	return o.resender.resend(ctx, files, admit)
}

// Close waits for calls in progress, stops watching and unlocks the outbox. Queued files stay on
// disk. Files returned by Queue.Open stay open.
func (o *Outbox) Close() error { return o.calls.close(o.release) }

// release closes everything that open acquired, and releases the lock last.
func (o *Outbox) release() error {
	var errs []error
	if o.finder != nil {
		errs = append(errs, o.finder.Close())
	}
	if o.queues != nil {
		o.origins.save(o.queues)
		for _, q := range append(o.queues.all(), o.dead.dirs.all()...) {
			errs = append(errs, q.close())
		}
	}
	o.boot.close()
	if o.archive != nil {
		errs = append(errs, o.archive.dir.Close())
	}
	return errors.Join(append(errs, o.dirs.close())...)
}

// dirs holds the open directories of an outbox; see the package comment.
type dirs struct {
	lock                      *os.File
	root                      *disk.Tree // the outbox itself
	relay, queues, dead, done disk.Dir
	shared                    disk.SyncedDir // the bodies of shared files
	wasLink                   bool           // the path of root was a symbolic link when it was opened; see disk.CheckAtPath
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
		errs = append(errs, disk.Unlock(ds.lock))
	}
	return errors.Join(errs...)
}

// callGate keeps Close from closing a directory that a call is using. Calls may be nested.
type callGate struct {
	mu     sync.RWMutex // read-locked by each call, and write-locked only by close
	closed bool         // guarded by mu
}

// enter registers a call. It returns spool.ErrClosed once close has been called. After a nil error,
// the caller must call leave.
func (g *callGate) enter() error {
	if !g.mu.TryRLock() { // RLock would wait for close, which may be waiting for the enclosing call
		return spool.ErrClosed
	}
	if g.closed {
		g.mu.RUnlock()
		return spool.ErrClosed
	}
	return nil
}

func (g *callGate) leave() { g.mu.RUnlock() }

// close waits for the calls in progress. The first close then calls release.
func (g *callGate) close(release func() error) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return nil
	}
	g.closed = true
	return release()
}
