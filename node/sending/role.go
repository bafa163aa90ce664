package sending

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/node/sending/httplink"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// role is one open outbox with its uploader and its connections to collectors.
type role struct {
	cfg          config.Uploader
	name         string // display name; the configured name, with a suffix for a former outbox
	mount        string // the mount point of its file system; empty if that is unknown
	outbox       *outbox.Outbox
	uploader     *delivery.Uploader
	tallies      *copydir.Tallies // nil without a copied directory
	copying      *copying         // nil unless a directory is copied into the outbox
	links        *httplink.Pool
	replacements *replacements
	rate         *link.RateLimit // nil without a rate limit
	log          *slog.Logger
	monitor      *disk.Monitor
	speed        speedometer
	pace         jobPace
	check        diskguard.Task
	probe        diskguard.Task                  // examines the paths of a trace
	hostErr      error                           // the result of checkHost; valid after responds has returned true
	moved        time.Time                       // when its directory was replaced; zero unless that happened while it was open
	former       bool                            // it drains a former directory, and follows that directory when it moves
	space        atomic.Pointer[diskguard.Space] // free space of its disk; nil before the first sample
	fetchers     atomic.Pointer[fetcherSample]   // nil before the first sample
	fetchDead    atomic.Int64                    // the dead letters of the fetchers
	swept        atomic.Uint64                   // files that were removed from the archive
	sweepErr     atomic.Pointer[string]          // why the last sweep failed; nil if it succeeded
	scanned      atomic.Bool                     // the last scan of a stopping node is complete
	mustReopen   atomic.Bool                     // see [outbox.Outbox.CanConvert]
	unfinished   atomic.Pointer[[]string]        // the hidden files that Flush waits for; nil before Flush
	final        atomic.Pointer[Backlog]         // the files that stayed; nil until the outbox is closed
}

// Close stops sending and closes the outbox. Claimed files stay queued for the next start. It logs
// an error if queued files were removed together with their queues.
func (r *role) Close(ctx context.Context) error {
	return diskguard.UnlessStalled(r.monitor, func() error { return r.close(ctx) })
}

func (r *role) close(ctx context.Context) error {
	r.copying.stop()
	err := r.uploader.Close(ctx)
	r.links.Close()
	if r.tallies != nil {
		r.tallies.Close() // after the last receipt
	}
	r.final.Store(new(r.finalBacklog()))
	if n := r.outbox.Removed(); n > 0 {
		r.log.Error("queued files are lost because another program removed their queue directories", "deliveries", n)
	}
	return errors.Join(err, r.outbox.Close())
}

// closeWithin closes a role while the node keeps running, and logs any failure.
func (r *role) closeWithin(ctx context.Context, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := r.Close(ctx); err != nil {
		r.log.Warn("cannot close the outbox cleanly", "err", err)
	}
}

// path returns the current location of the outbox.
func (r *role) path() string {
	if r.former {
		return cmp.Or(r.outbox.CurrentPath(), r.cfg.Spool)
	}
	return r.cfg.Spool
}

// lastPath returns where to look for a former outbox later, or "" if that is unknown. A directory on
// a detached file system has no valid path, so it is expected at the path of the outbox.
func (r *role) lastPath() string {
	path := r.outbox.CurrentPath()
	if path != "" && path != r.cfg.Spool && !r.outbox.IsAt(path) && r.outbox.CurrentPath() == path {
		return r.cfg.Spool
	}
	return path
}

// isDrained reports whether an outbox has nothing left to send: it holds only files that
// the configuration leaves there on purpose (see countIntended).
func (r *role) isDrained() bool {
	quiet := r.outbox.IsUpToDate() // must precede reading the counts
	sending := inFlight(r.uploader.Status())
	st := r.outbox.Stats()
	return quiet && sending+st.Claimed+st.Retained+st.Dead+len(st.Rejected) == 0 && st.Unclaimed == countIntended(st)
}

// responds updates the free space and the fetchers of an outbox, and reports whether its disk responded in time.
func (r *role) responds(host *mount.View) bool {
	return r.check.Run(diskguard.CheckWait, func() {
		// This call only tests whether the disk responds. The caller calls CheckLocation again and
		// handles its error.
		_ = r.monitor.Run(func() error {
			r.outbox.TrimVersions()
			r.sampleSpace()
			r.sampleFetchers()
			r.hostErr = r.checkHost(host)
			return r.outbox.CheckLocation()
		})
	})
}

// checkHost returns an error if the host no longer has the outbox or its archive at their paths.
func (r *role) checkHost(host *mount.View) error {
	if err := host.Check(r.cfg.Spool); err != nil || r.cfg.Archive == "" {
		return err
	}
	return host.Check(r.cfg.Archive)
}

func (r *role) sampleSpace() { r.space.Store(new(diskguard.SpaceAt(r.path()))) }

// drain follows the files that a role has at one moment, until each has its receipts or is left out. It serves the command
// wait and the flush of a stopping node. It never waits for a disk, and is not safe for concurrent use.
type drain struct {
	role      *role
	discarded int                 // by the outbox before the drain began
	obsolete  int                 // likewise
	found     *intake.Checkpoint  // of the outbox's own directory
	queued    *outbox.Barrier     // nil until found is reached
	copied    *copydir.Checkpoint // nil without a copied directory
	leftOut   []httpapi.LeftOut   // each kind as it was first seen after the scan
	// hasSkipped reports that the drain may have passed files that were never sent.
	hasSkipped bool
}

// drainState is the progress of a drain.
type drainState struct {
	isScanned bool
	isPassed  bool // no file is to go; a later account shows whether any has failed
	lost      int  // files that were deleted or discarded without a receipt
}

// beginDrain scans the directories, also outside their schedule. The caller must close the result.
func (r *role) beginDrain() *drain { return r.newDrain((*copydir.Copier).NewCheckpoint) }

// beginSettledDrain is beginDrain for a flush, which must not publish a part of a file that a job is still writing.
func (r *role) beginSettledDrain() *drain { return r.newDrain((*copydir.Copier).NewSettledCheckpoint) }

func (r *role) newDrain(newCheckpoint func(*copydir.Copier) *copydir.Checkpoint) *drain {
	st := r.outbox.Stats()
	d := &drain{role: r, discarded: st.Discarded, obsolete: st.Obsolete, found: r.outbox.NewCheckpoint()}
	if r.copying != nil {
		d.copied = newCheckpoint(r.copying.Copier)
	}
	return d
}

func (d *drain) state() drainState {
	isScanned, isFound := d.found.State()
	if isFound && d.queued == nil {
		d.queued = d.role.outbox.NewBarrier()
	}
	s := drainState{isScanned: isScanned, isPassed: isFound && d.queued.IsPassed()}
	if d.copied != nil {
		copied := d.copied.State()
		s.isScanned = s.isScanned && copied.IsScanned
		s.isPassed = s.isPassed && copied.Barrier != nil && copied.Barrier.IsPassed()
		s.lost = copied.Lost
	}
	s.lost += d.role.outbox.Stats().Discarded - d.discarded
	return s
}

// isOvertaken reports whether a file has left in favor of a newer version, which the drain may not follow.
func (d *drain) isOvertaken() bool { return d.role.outbox.Stats().Obsolete != d.obsolete }

// guessed is [intake.Checkpoint.Guessed] for the directory in which the producer puts its files.
func (d *drain) guessed() map[intake.Reason]intake.Count {
	if d.copied == nil {
		return d.found.Guessed()
	}
	if found := d.copied.State().Found; found != nil {
		return found.Guessed()
	}
	return nil
}

// skipFailed stops waiting for the entries that cannot be sent.
func (d *drain) skipFailed() {
	if d.queued == nil {
		d.found.SkipFailed()
	}
	if d.copied != nil && !d.hasSkipped {
		d.role.copying.SkipFailed(d.copied)
	}
	d.hasSkipped = true
}

// keepLeftOut returns the entries that the drain has not awaited. A temporary name stays listed after its rename.
func (d *drain) keepLeftOut(now []httpapi.LeftOut) []httpapi.LeftOut {
	// During the drain, a later version may end a conflict, a recheck may find that an inbox accepts a tree, and a
	// verification may end a discard.
	mayEnd := func(l httpapi.LeftOut) bool {
		return slices.Contains([]intake.Code{copydir.CodeConflict, copydir.Unaccepted.Code, copydir.CodeDiscarded}, intake.Code(l.Kind))
	}
	d.leftOut = slices.DeleteFunc(d.leftOut, mayEnd)
	for _, l := range now {
		if !slices.ContainsFunc(d.leftOut, func(kept httpapi.LeftOut) bool { return kept.Reason == l.Reason }) {
			d.leftOut = append(d.leftOut, l)
		}
	}
	return d.leftOut
}

func (d *drain) close() {
	d.found.Close()
	if d.queued != nil {
		d.queued.Close()
	}
	if d.copied != nil {
		d.copied.Close()
	}
}
