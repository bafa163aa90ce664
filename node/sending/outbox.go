package sending

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/compress"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/sendwindow"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/node/sending/httplink"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// role is one open outbox with its uploader and its connections to collectors.
type role struct {
	cfg        config.Uploader
	name       string // display name; the configured name, with a suffix for a former outbox
	mount      string // the mount point of its file system; empty if that is unknown
	outbox     *outbox.Outbox
	uploader   *delivery.Uploader
	copying    *copying // nil unless a directory is copied into the outbox
	links      *httplink.Pool
	rate       *link.RateLimit // nil without a rate limit
	log        *slog.Logger
	monitor    *disk.Monitor
	check      diskguard.Task
	hostErr    error                           // the result of checkHost; valid after responds has returned true
	removed    time.Time                       // when its directories were first found missing; guarded by Outboxes.changing
	moved      time.Time                       // when it became a former outbox
	former     bool                            // another directory is at the path, and this one is being drained
	awayReason atomic.Pointer[error]           // why the outbox is not at its path; nil while it is
	space      atomic.Pointer[diskguard.Space] // free space of its disk; nil before the first sample
	fetchers   atomic.Pointer[fetcherSample]   // nil before the first sample
	fetchDead  atomic.Int64                    // the dead letters of the fetchers
	swept      atomic.Uint64                   // files that were removed from the archive
	sweepErr   atomic.Pointer[string]          // why the last sweep failed; nil if it succeeded
	scanned    atomic.Bool                     // the last scan of a stopping node is complete
	unfinished atomic.Pointer[[]string]        // the hidden files that Flush waits for; nil before Flush
	final      atomic.Pointer[Backlog]         // the files that stayed; nil until the outbox is closed
}

// open opens an outbox and starts to empty it.
func (o *Outboxes) open(ctx context.Context, c config.Uploader) (*role, error) {
	log := o.log.With("component", "uploader", "outbox", c.Name)
	window, err := sendwindow.Parse(c.SendWindow...)
	if err != nil {
		return nil, fmt.Errorf("uploader %s: send_window %w", c.Name, err)
	}
	monitor := new(disk.Monitor)
	ob, err := outbox.Open(ctx, outbox.Config{
		OpenDir: monitor.Wrap(o.openerFor(c)),
		Dir:     c.Spool, Archive: c.Archive, MaxAge: c.MaxAge, VersionBytes: c.PreviousVersions, Logger: log,
		Config: o.intakeOf(c),
	})
	if err != nil {
		return nil, err // it names the outbox
	}
	links := httplink.NewPool(httplink.Config{
		NodeID: o.nodeID, Name: o.nodeName, MaxIdle: c.MaxConn, Access: o.access, Compress: compress.Mode(c.Compress).WithRate(c.Rate), Logger: log,
	})
	var rate *link.RateLimit
	open, maxConn := link.Opener(links.Open), c.MaxConn
	if c.Rate > 0 {
		rate = link.NewRateLimit(c.Rate)
		open, maxConn = rate.Wrap(open), rate.MaxRequests(c.MaxConn)
	}
	if maxConn > 1 {
		open = link.WithStandby(open)
	}
	table, _ := o.network.Table()
	own := o.common
	own.MaxConn, own.MaxLoaded, own.MaxAge, own.Spool, own.Logger = maxConn, c.Window, c.MaxAge, c.Name, log
	own.Rate = c.Rate
	own.SendWindow, own.HasCentralWindow = window, c.HasCentralWindow
	u := delivery.Open(own, ob, open, o.routesOf(c, table))
	r := &role{cfg: c, name: c.Name, outbox: ob, uploader: u, links: links, rate: rate, log: log, monitor: monitor}
	r.mount, _ = mount.PointOf(c.Spool)
	o.recordMounts(r)
	r.sampleSpace()
	r.sampleFetchers()
	if c.Copy != "" {
		r.copying = o.startCopying(r, o.routesOf(c, table))
	}
	return r, nil
}

func (o *Outboxes) intakeOf(c config.Uploader) intake.Config {
	return intake.Config{
		Ready: intake.Readiness(c.Ready), Settle: c.Settle, SettleUnseen: c.SettleUnseen(),
		Subdirectories: c.Subdirectories, Ordered: c.Ordered, Ignore: c.Ignore, Watch: c.Watch, Scheduled: !c.Watch, Moved: o.signal,
		Poller: o.poller,
	}
}

// openerFor returns the function that opens the directories of an outbox. The outbox opens its archive before each
// batch, so no file moves to a disk that the host has unmounted.
func (o *Outboxes) openerFor(c config.Uploader) func(string) (disk.Dir, error) {
	return func(path string) (disk.Dir, error) {
		if path == c.Archive {
			return o.mounts.Host().Open(path)
		}
		return disk.Open(path)
	}
}

// setAway records why the outbox is not at its path and logs any change. A nil err clears the state.
func (r *role) setAway(err error) {
	switch was := r.awayReason.Load(); {
	case err == nil && was != nil:
		r.awayReason.Store(nil)
		r.log.Debug("outbox is at its path again")
	case err != nil && (was == nil || (*was).Error() != err.Error()):
		r.awayReason.Store(&err)
		r.log.Debug("cannot claim files from the outbox", "err", err)
	}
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
	r.final.Store(new(r.backlog()))
	if n := r.outbox.Removed(); n > 0 {
		r.log.Error("queued files are lost because another program removed their queue directories", "deliveries", n)
	}
	return errors.Join(err, r.outbox.Close())
}

// path returns the current location of the outbox.
func (r *role) path() string {
	if r.former {
		return cmp.Or(r.outbox.CurrentPath(), r.cfg.Spool)
	}
	return r.cfg.Spool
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
