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
	// placePause is the interval between checks for replaced directories. A watched outbox triggers
	// a check immediately.
	placePause = lookPause
	// movedPause is the interval after an outbox was moved. It doubles with each check, up to
	// placePause.
	movedPause = 10 * time.Millisecond
	// removeTime is how long another program may take to remove an outbox recursively.
	removeTime = time.Second
	// replacedCloseTime limits how long closing a removed outbox delays its replacement.
	replacedCloseTime = 2 * time.Second
)

// outboxes holds the configured outboxes and the former outboxes that are not empty yet. Each open
// one has a role that drains it. At most mostFormer former outboxes are open. Safe for concurrent
// use.
type outboxes struct {
	life    context.Context // ends when the node closes
	log     *slog.Logger
	nodeID  string
	network *network.Network
	access  httpapi.Access  // for requests to collectors
	common  delivery.Config // settings that all uploaders share
	pauses  *pauses
	noted   *datadir.Index[formerPlace] // former outboxes, saved for the next start
	moved   chan struct{}               // capacity 1: an outbox may have been replaced
	rescans *cron.Cron
	mounts  *mounts

	changing sync.Mutex              // held while roles are opened or closed
	scans    map[string]cron.EntryID // scheduled rescans, by path; guarded by changing

	routing sync.Mutex // held while routes are given to the uploaders, so that the newest win

	mu      sync.Mutex             // guards the fields below
	cfg     []config.Uploader      // with the rules as last loaded
	roles   []*uploaderRole        // replaced, never changed
	waiting map[string]formerPlace // former outboxes that are not open, by path
	why     map[string]error       // why each of them could not be opened

	pending map[string]*pendingOutbox // configured outboxes that are not open, by path; guarded by mu
}

// newOutboxes loads the saved state from the data directory. It opens no outbox.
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

// all returns the open outboxes, including former ones.
func (o *outboxes) all() []*uploaderRole {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.roles
}

// signal asks placeLoop to check the directories soon.
func (o *outboxes) signal() {
	select {
	case o.moved <- struct{}{}:
	default:
	}
}

// schedule registers the rescan schedule of an outbox, replacing any previous one.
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

// close closes all outboxes. The loops that check them must have ended.
func (o *outboxes) close(ctx context.Context) error {
	<-o.rescans.Stop().Done()
	return sideBySide(ctx, o.all())
}

// configured returns the configuration of the outbox at a path, with the rules as last loaded.
func (o *outboxes) configured(spool string) (config.Uploader, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	i := slices.IndexFunc(o.cfg, func(u config.Uploader) bool { return u.Spool == spool })
	if i < 0 {
		return config.Uploader{}, false
	}
	return o.cfg[i], true
}

// route gives the uploaders the current table, rules and set of failed collectors.
func (o *outboxes) route() {
	o.routing.Lock()
	defer o.routing.Unlock()
	table, _ := o.network.Table()
	down := o.network.Down()
	for _, r := range o.all() {
		rules, known := o.configured(r.cfg.Spool)
		if !known {
			continue // a reload is about to close it; new routes would drop its pause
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

// follow detects outboxes whose directories were replaced, and switches to the new directories.
func (o *outboxes) follow() {
	o.changing.Lock()
	defer o.changing.Unlock()
	for _, r := range o.all() {
		switch {
		case !r.responds():
		case !slices.Contains(o.all(), r): // closed while an earlier role was handled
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

// followOne opens the directory at an outbox's path if it was replaced. The previous directory is
// drained alongside it.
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
		// Recreating directories now would make the removal fail.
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

// openInPlace opens the directory now at an outbox's path. It returns nil if that is not usable yet.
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

// releasePlace closes any other role whose directory is now at r's path. That happens when a link is
// switched back or two outboxes swap directories.
func (o *outboxes) releasePlace(r *uploaderRole) {
	for _, other := range o.all() {
		if other == r || !other.outbox.IsAt(r.cfg.Spool) || !other.former && !errors.Is(other.outbox.InPlace(), outbox.ErrMoved) {
			continue
		}
		if other.former {
			o.replace(other, nil, nil)
		} else {
			other.setAway(fmt.Errorf("its directory was moved to %s", r.cfg.Spool)) // follow reopens it in its turn
		}
		o.closeFormer(other)
	}
}

// closeSoon closes a role with a timeout of replacedCloseTime.
func (o *outboxes) closeSoon(r *uploaderRole) error {
	ctx, cancel := context.WithTimeout(o.life, replacedCloseTime)
	defer cancel()
	return r.Close(ctx)
}

// replace replaces the role was with is, and adds former, which drains the previous directory. Both
// is and former may be nil.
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

// path returns the current location of the outbox.
func (r *uploaderRole) path() string {
	if r.former {
		return cmp.Or(r.outbox.Where(), r.cfg.Spool)
	}
	return r.cfg.Spool
}
