package sending

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/compress"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/sendwindow"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/node/sending/httplink"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// opener checks the directories of an outbox and builds its role. It changes no [directory], so it can run in the
// background while a disk hangs. Safe for concurrent use.
type opener struct {
	node    *Config
	common  delivery.Config // settings that all uploaders share
	router  *Router
	results *Results // may be nil
	moved   func()   // requests a check of the directories

	droppedCopies atomic.Pointer[droppedCopies] // see followCopies
}

// openMounted opens an outbox unless its file system or its archive's is not mounted, or either directory has a fault.
func (o *opener) openMounted(ctx context.Context, c config.Uploader) (*role, error) {
	if err := o.prepareDirs(c); err != nil {
		return nil, err
	}
	renew := func(string) (spool.SpoolID, error) { return outbox.RenewID(ctx, o.outboxConfig(c)) }
	if err := o.node.Mounts.RenewInherited(c.Spool, outbox.ReadSpoolID, renew); err != nil {
		return nil, err
	}
	return o.open(ctx, c)
}

// prepareDirs creates a default outbox, and checks the mounts and faults of the directories.
func (o *opener) prepareDirs(c config.Uploader) error {
	if c.HasDefaultSpool {
		if err := createDefaultSpool(c.Spool); err != nil {
			return err
		}
	}
	if err := o.checkMounts(c); err != nil {
		return err
	}
	if o.node.CheckDirectory != nil {
		if err := cmp.Or(o.node.CheckDirectory(c.Spool), o.node.CheckDirectory(c.Archive)); err != nil {
			return err
		}
	}
	return nil
}

// open opens an outbox and starts to empty it.
func (o *opener) open(ctx context.Context, c config.Uploader) (*role, error) {
	log := o.node.Logger.With("component", "uploader", "outbox", c.Name)
	window, err := sendwindow.Parse(c.SendWindow...)
	if err != nil {
		return nil, fmt.Errorf("outbox %s: send_window %w", c.Name, err)
	}
	monitor := new(disk.Monitor)
	settings := o.outboxConfig(c)
	settings.OpenDir = monitor.Wrap(settings.OpenDir)
	settings.Logger = log
	settings.RouteOld = o.router.currentRoutesOf(c).RouteOld
	if o.results != nil {
		settings.BeforeDiscard = o.results.failDiscarded
	}
	copies := copydir.NewCopies()
	if c.Copy != "" {
		settings.Observer = copies
		settings.IsCopied = true
	} else { // a copier syncs its copies before it queues them
		settings.BootID = disk.BootID()
	}
	ob, err := outbox.Open(ctx, settings)
	if err != nil {
		return nil, err // it names the outbox
	}
	client := httplink.Config{
		NodeID:   o.node.NodeID,
		Name:     o.node.NodeName,
		MaxIdle:  c.MaxConn,
		Access:   o.node.Access,
		Compress: compress.Mode(c.Compress).WithRate(c.Rate),
		Logger:   log,
	}
	var tallies *copydir.Tallies
	if c.Copy != "" {
		tallies, err = o.openCopyState(c, ob.SpoolID(), monitor, log)
		if err != nil {
			return nil, errors.Join(err, ob.Close())
		}
		client.Tallies = tallies
		client.Source = c.SourceID()
	}
	links := httplink.NewPool(client)
	var rate *link.RateLimit
	open := link.Opener(links.Open)
	maxConn := c.MaxConn
	if c.Rate > 0 {
		rate = link.NewRateLimit(c.Rate)
		open = rate.Wrap(open)
		maxConn = rate.MaxRequests(c.MaxConn)
	}
	if maxConn > 1 {
		open = link.WithStandby(open)
	}
	table, _ := o.node.Network.Table()
	own := o.common
	own.MaxConn = maxConn
	own.MaxLoaded = c.Window
	own.MaxAge = c.MaxAge
	own.SendsExecutableBit = c.Tree
	own.IsCopied = c.Copy != ""
	own.Spool = c.Name
	own.Logger = log
	own.Rate = c.Rate
	own.SendWindow = window
	own.HasCentralWindow = c.HasCentralWindow
	stated := &replacements{ask: links.Replacement, isCopied: own.IsCopied, recent: map[link.Endpoint]statedReplacement{}}
	own.SkipsOutdated = stated.skipsOutdated
	inputs := copydir.NewInputs()
	if c.Copy != "" {
		own.Inputs = inputs
	}
	u := delivery.Open(own, ob, open, o.router.routesOf(c, table))
	r := &role{cfg: c, name: c.Name, outbox: ob, uploader: u, links: links, tallies: tallies, rate: rate, log: log, monitor: monitor}
	r.replacements = stated
	r.mount, _ = mount.PointOf(c.Spool)
	o.recordMounts(r)
	r.sampleSpace()
	r.sampleFetchers()
	if c.Copy != "" {
		r.copying = o.startCopying(r, copies, inputs, o.router.routesOf(c, table))
	}
	return r, nil
}

func (o *opener) outboxConfig(c config.Uploader) outbox.Config {
	readiness := o.intakeOf(c)
	if c.HasDefaultSpool { // it gets only complete copies, so a long settle time would only delay its retries
		readiness.ShortSettle = min(readiness.ShortSettle, time.Second)
	}
	return outbox.Config{
		OpenDir:      o.openerFor(c),
		Dir:          c.Spool,
		Archive:      c.Archive,
		MaxAge:       c.MaxAge,
		VersionBytes: c.PreviousVersions,
		Config:       readiness,
		Logger:       o.node.Logger,
	}
}

func (o *opener) intakeOf(c config.Uploader) intake.Config {
	return intake.Config{
		Ready:        intake.Readiness(c.Ready),
		Settle:       c.Settle,
		ShortSettle:  c.ShortSettle(),
		SettleUnseen: c.SettleUnseen(),
		Selection:    c.Selection(),
		Ordered:      c.Ordered,
		Watch:        c.Watch,
		Scheduled:    !c.Watch,
		Moved:        o.moved,
		Poller:       o.node.Poller,
	}
}

// openerFor returns the function that opens the directories of an outbox. The outbox opens its archive before each
// batch, so no file moves to a disk that the host has unmounted.
func (o *opener) openerFor(c config.Uploader) func(string) (disk.Dir, error) {
	defaultSpools := filepath.Join(o.node.DataDir, config.CopiesDir)
	return func(path string) (disk.Dir, error) {
		switch {
		case path == c.Archive:
			return o.openDir(path)
		case c.HasDefaultSpool, filepath.Dir(path) == defaultSpools: // it is a part of the data directory
			return disk.Open(path)
		}
		return o.node.Own.Wrap(o.node.Syncs.Wrap(disk.Open))(path) // an outbox that the host has replaced is still drained
	}
}

// openDir opens a configured directory, unless the sandbox shows another directory or the directory is the node's own.
func (o *opener) openDir(path string) (disk.Dir, error) {
	return o.node.Own.Wrap(o.node.Mounts.Host().Open)(path)
}

func (o *opener) checkMounts(c config.Uploader) error {
	if c.HasDefaultSpool { // it is wherever the data directory is
		return nil
	}
	if err := o.node.Mounts.CheckSpool(c.Spool, outbox.ReadSpoolID); err != nil || c.Archive == "" {
		return err
	}
	return o.node.Mounts.CheckArchive(c.Archive)
}

// recordMounts records the file systems of an outbox that has just been opened. It records nothing
// if a file system that was recorded earlier is not mounted. A former outbox may be opened in the
// directory underneath such a mount point, and recording that directory would overwrite the record
// of the missing file system.
func (o *opener) recordMounts(r *role) {
	if o.checkMounts(r.cfg) != nil {
		return
	}
	o.node.Mounts.Record(r.cfg.Spool, r.outbox.SpoolID().String())
	if r.cfg.Archive != "" {
		o.node.Mounts.Record(r.cfg.Archive, "")
	}
}

// checkArchive returns an error if an outbox has an archive that is not mounted or has a fault.
func (o *opener) checkArchive(c config.Uploader) error {
	if c.Archive == "" {
		return nil
	}
	if err := o.node.Mounts.CheckArchive(c.Archive); err != nil || o.node.CheckDirectory == nil {
		return err
	}
	return o.node.CheckDirectory(c.Archive)
}

// startCopying does not access the copied directory, so a hung share delays neither the node nor the queued files.
func (o *opener) startCopying(r *role, copies *copydir.Copies, inputs *copydir.Inputs, routes delivery.Routes) *copying {
	ctx, cancel := context.WithCancel(context.Background()) // a flush outlasts Outboxes.life
	c := &copying{cancel: cancel}
	c.Copier = copydir.New(copydir.Config{
		Dir:         r.cfg.Copy,
		Intake:      o.intakeOf(r.cfg),
		Outbox:      r.outbox,
		Enqueue:     r.uploader.Enqueue,
		BufferBytes: r.cfg.CopyBuffer,
		OpenSource:  o.openCopied,
		OpenOutbox:  r.monitor.Wrap(o.openerFor(r.cfg)),
		Logger:      r.log,
		SendLast:    r.cfg.Markers(),
		Copies:      copies,
		Inputs:      inputs,
		Origin:      mountOrigin,
		MountPoint:  o.hostMountPoint,
		MountsBelow: o.node.Mounts.Host().PointsBelow,
		IsFormerID:  o.node.Mounts.IsInherited,
		TakeOver:    takeover{node: o.node, query: r.links.TakeOver, name: r.name, outbox: r.outbox.SpoolID(), log: r.log}.ask,
		Verify:      takeover{node: o.node, query: r.links.TakeOver}.verify,

		HasJobs:       r.uploader.HasJobs,
		MayLend:       r.uploader.MayLend,
		IsFirstDevice: o.node.IsFirstDevice,
		FreeSlots:     func(cluster string) int { return r.uploader.FreeSlots(fsm.ClusterName(cluster)) },
		EachFailedAtWorkers: func(cluster string, visit func(int64)) bool {
			return r.uploader.EachFailedAtWorkers(fsm.ClusterName(cluster), visit)
		},
	}, copierRoutes(routes))
	c.inboxes = newInboxWatch(ctx, r, c.SetInbox)
	if r.cfg.Tree {
		c.inboxes.setAcceptance = c.SetAcceptance
	}
	c.inboxes.follow(o.node.Network.ID(), routes) // a wait must know the same inboxes as the copier
	c.done = diskguard.Background(func() { c.Run(ctx) })
	return c
}

func (o *opener) openCopied(path string) (disk.Dir, error) {
	if err := o.node.Mounts.Host().CheckVisible(path); err != nil {
		return nil, err
	}
	if o.node.CheckDirectory != nil {
		if err := o.node.CheckDirectory(path); err != nil {
			return nil, err
		}
	}
	return o.openDir(path)
}

func (o *opener) hostMountPoint(path string) string {
	if host := o.node.Mounts.Host(); host != nil {
		return host.MountPoint(path)
	}
	point, _ := mount.PointOf(path) // an unknown mount point is not checked
	return point
}

func mountOrigin(path string) string {
	origin, _ := mount.OriginOf(path) // some systems have no mount table
	return origin.FileSystem + origin.Dir
}
