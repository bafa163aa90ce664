package sending

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/node/sending/httplink"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// role is one open outbox with its uploader and its connections to collectors.
type role struct {
	cfg        config.Uploader
	name       string // display name; the configured name, with a suffix for a former outbox
	mount      string // the mount point of its file system; empty if that is unknown
	outbox     *outbox.Outbox
	uploader   *delivery.Uploader
	tallies    *copydir.Tallies // nil without a copied directory
	copying    *copying         // nil unless a directory is copied into the outbox
	links      *httplink.Pool
	rate       *link.RateLimit // nil without a rate limit
	log        *slog.Logger
	monitor    *disk.Monitor
	speed      speedometer
	pace       jobPace
	check      diskguard.Task
	probe      diskguard.Task                  // examines the paths of a trace
	hostErr    error                           // the result of checkHost; valid after responds has returned true
	moved      time.Time                       // when its directory was replaced; zero unless that happened while it was open
	former     bool                            // it drains a former directory, and follows that directory when it moves
	space      atomic.Pointer[diskguard.Space] // free space of its disk; nil before the first sample
	fetchers   atomic.Pointer[fetcherSample]   // nil before the first sample
	fetchDead  atomic.Int64                    // the dead letters of the fetchers
	swept      atomic.Uint64                   // files that were removed from the archive
	sweepErr   atomic.Pointer[string]          // why the last sweep failed; nil if it succeeded
	scanned    atomic.Bool                     // the last scan of a stopping node is complete
	unfinished atomic.Pointer[[]string]        // the hidden files that Flush waits for; nil before Flush
	final      atomic.Pointer[Backlog]         // the files that stayed; nil until the outbox is closed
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
