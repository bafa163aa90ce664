package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/datadir"
	"github.com/bucket-relay/bucket-relay/node/delivery"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

const (
	// placePause is how long a directory may be another one before the node sees it. Where an
	// outbox is watched it is told at once.
	placePause = lookPause
	// movedPause is that after an outbox was moved, as a log is rotated; it doubles with each look.
	movedPause = 10 * time.Millisecond
	// removeTime is how long somebody may take to remove an outbox with all that is in it.
	removeTime = time.Second
	// replacedCloseTime bounds how long an outbox that was removed holds up the new one.
	replacedCloseTime = 2 * time.Second
)

// outboxes are those of the configuration, and the directories that were outboxes and are not empty
// yet. Each has a role that empties it, but for former ones beyond mostFormer. Safe for
// concurrent use.
type outboxes struct {
	life    context.Context // ends when the node closes
	log     *slog.Logger
	nodeID  string
	network *network.Network
	access  httpapi.Access  // to collectors
	common  delivery.Config // what all uploaders share
	pauses  *pauses
	noted   *datadir.Index[formerPlace] // what the next start has to know of former ones
	moved   chan struct{}               // capacity 1: an outbox may be another directory
	rescans *cron.Cron
	mounts  *mounts

	changing sync.Mutex              // held while roles are opened and closed, once all are there
	scans    map[string]cron.EntryID // of rescans, by path; guarded by changing

	routing sync.Mutex // held while routes are given to the uploaders, so that the newest come last

	mu      sync.Mutex             // guards what follows
	cfg     []config.Uploader      // with the rules as last loaded
	roles   []*uploaderRole        // replaced, never changed
	waiting map[string]formerPlace // former ones without a role, by path
	why     map[string]error       // what keeps one of them from being opened

	pending map[string]*pendingOutbox // configured outboxes that are not open, by path; guarded by mu
}

// newOutboxes reads what an earlier run has left in the data directory. It opens none.
func newOutboxes(life context.Context, cfg config.Config, nodeID string, n *network.Network, log *slog.Logger, access httpapi.Access, past *history.Log, known *mounts) (*outboxes, error) {
	noted, err := datadir.OpenIndex[formerPlace](filepath.Join(cfg.DataDir, datadir.FormersFile), "outboxes")
	if err != nil {
		return nil, fmt.Errorf("%w; it names directories with files that wait: see to them, and remove it", err)
	}
	paused, err := openPauses(cfg.DataDir, log)
	if err != nil {
		return nil, err
	}
	o := &outboxes{
		pauses: paused, common: delivery.Config{Network: n.ID, History: past, OpenFiles: delivery.NewOpenFiles(disk.MaxOpenFiles())},
		life: life, log: log, nodeID: nodeID, network: n, access: access, noted: noted, moved: make(chan struct{}, 1),
		rescans: cron.New(cron.WithLocation(time.UTC), cron.WithLogger(cron.DiscardLogger),
			cron.WithChain(cron.SkipIfStillRunning(cron.DiscardLogger), cron.Recover(cron.DiscardLogger))),
		scans: map[string]cron.EntryID{}, cfg: slices.Clone(cfg.Uploaders), waiting: map[string]formerPlace{}, why: map[string]error{},
		mounts: known, pending: map[string]*pendingOutbox{},
	}
	maps.Copy(o.waiting, noted.All())
	return o, nil
}

func (o *outboxes) change(do func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	do()
}

// all are those that are being emptied.
func (o *outboxes) all() []*uploaderRole {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.roles
}

// signal has the places looked at soon.
func (o *outboxes) signal() {
	select {
	case o.moved <- struct{}{}:
	default:
	}
}

// schedule has an outbox scanned by its schedule alone.
func (o *outboxes) schedule(c config.Uploader) error {
	schedule, err := config.ParseCron(c.CronTime)
	if err != nil {
		return err
	}
	o.rescans.Remove(o.scans[c.Spool]) // no entry has the id 0
	o.scans[c.Spool] = o.rescans.Schedule(schedule, cron.FuncJob(func() { o.rescan(c.Spool) }))
	return nil
}

func (o *outboxes) rescan(path string) {
	for _, r := range o.all() {
		if r.cfg.Spool == path {
			r.outbox.ScanOnSchedule()
		}
	}
}

// close stops all of them, after the loops that follow them have ended.
func (o *outboxes) close(ctx context.Context) error {
	<-o.rescans.Stop().Done()
	return sideBySide(ctx, o.all())
}

// configured is the configuration of an outbox, with the rules as last loaded.
func (o *outboxes) configured(spool string) (config.Uploader, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	i := slices.IndexFunc(o.cfg, func(u config.Uploader) bool { return u.Spool == spool })
	if i < 0 {
		return config.Uploader{}, false
	}
	return o.cfg[i], true
}

// route gives the uploaders the table, the rules and the collectors that are down as they
// are now.
func (o *outboxes) route() {
	o.routing.Lock()
	defer o.routing.Unlock()
	table, _ := o.network.Table()
	down := o.network.Down()
	for _, r := range o.all() {
		rules, known := o.configured(r.cfg.Spool)
		if !known {
			continue // a reload is about to close it, and without its name it would not be paused
		}
		r.uploader.SetRoutes(o.routesOf(rules, table))
		r.uploader.SetDown(down)
	}
}

func (o *outboxes) setDown() {
	o.routing.Lock()
	defer o.routing.Unlock()
	down := o.network.Down()
	for _, r := range o.all() {
		r.uploader.SetDown(down)
	}
}

// follow looks whether the outboxes are still the directories at their paths, and goes on
// with those that are there now.
func (o *outboxes) follow() {
	o.changing.Lock()
	defer o.changing.Unlock()
	for _, r := range o.all() {
		switch {
		case !r.responds():
		case !slices.Contains(o.all(), r): // it was closed for the sake of one before it
		case r.former:
			o.followFormer(r)
		default:
			o.followOne(r)
		}
	}
	_ = o.openPending(checkWait) // reportPending has the errors
	o.openFormers()
	o.noteFormers()
}

// followOne opens the directory that is at the path of an outbox now, if it is another
// one. What is left in the one before is sent beside it.
func (o *outboxes) followOne(r *uploaderRole) {
	err := r.outbox.InPlace()
	if err != nil {
		cfg, _ := o.configured(r.cfg.Spool)
		if unmounted := o.checkMounts(cfg); unmounted != nil {
			r.setAway(unmounted)
			return
		}
	}
	if !errors.Is(err, outbox.ErrRemoved) {
		r.removed = time.Time{}
	} else if r.removed.IsZero() {
		r.removed = time.Now()
	}
	switch {
	case !r.removed.IsZero() && time.Since(r.removed) < removeTime && r.outbox.IsAt(r.cfg.Spool):
		// Whoever removes it would fail if the node made directories there.
	case errors.Is(err, outbox.ErrMoved):
		if next := o.openInPlace(r, err); next != nil {
			o.replace(r, next, o.formerRole(r.cfg, r))
		}
	case errors.Is(err, outbox.ErrRemoved), errors.Is(err, spool.ErrClosed):
		closeErr := o.closeSoon(r)
		if next := o.openInPlace(r, errors.Join(err, closeErr)); next != nil {
			o.replace(r, next, nil)
		}
	default:
		r.setAway(err)
	}
}

// openInPlace opens what is at the path of an outbox; nil when that can't be used yet.
func (o *outboxes) openInPlace(r *uploaderRole, why error) *uploaderRole {
	o.releasePlace(r)
	cfg, _ := o.configured(r.cfg.Spool)
	next, err := o.open(o.life, cfg)
	if err != nil {
		r.setAway(fmt.Errorf("what is at its path now can't be used: %w", err))
		return nil
	}
	r.log.Info("outbox was replaced, going on with what is at its path now", "why", why)
	return next
}

// releasePlace closes the role of this node that has the directory which is now at the path
// of an outbox: after a link was switched back, or two outboxes changed places.
func (o *outboxes) releasePlace(r *uploaderRole) {
	for _, other := range o.all() {
		if other == r || !other.outbox.IsAt(r.cfg.Spool) || !other.former && !errors.Is(other.outbox.InPlace(), outbox.ErrMoved) {
			continue
		}
		if other.former {
			o.replace(other, nil, nil)
		} else {
			other.setAway(fmt.Errorf("its directory was moved to %s", r.cfg.Spool)) // its own turn comes
		}
		o.closeFormer(other)
	}
}

// closeSoon closes a role in replacedCloseTime.
func (o *outboxes) closeSoon(r *uploaderRole) error {
	ctx, cancel := context.WithTimeout(o.life, replacedCloseTime)
	defer cancel()
	return r.Close(ctx)
}

// replace puts a role in the place of another, and beside them the one that empties
// what was there before. Either may be nil.
func (o *outboxes) replace(was, is, former *uploaderRole) {
	o.change(func() {
		roles := slices.Clone(o.roles)
		at := slices.Index(roles, was)
		if is != nil {
			roles[at] = is
		} else {
			roles = slices.Delete(roles, at, at+1)
		}
		if former != nil {
			roles = append(roles, former)
		}
		o.roles = roles
	})
	o.route() // the table may have changed since the role was opened
}

// path is where the outbox is.
func (r *uploaderRole) path() string {
	if r.former {
		return cmp.Or(r.outbox.Where(), r.cfg.Spool)
	}
	return r.cfg.Spool
}
