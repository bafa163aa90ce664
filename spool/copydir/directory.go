package copydir

import (
	"cmp"
	"errors"
	"math"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// scanPausePerFile is the shortest pause between scheduled passes, for each entry. It keeps an idle tree below 1 % of a core.
const scanPausePerFile = 2 * time.Millisecond

// SourceError is an error of the copied directory as a whole.
type SourceError struct{ Err error }

func (e SourceError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e SourceError) Unwrap() error { return e.Err }

// directory is the copied directory with its finder. It implements intake.Kept.
type directory struct {
	Source
	handle      *handle
	identity    disk.Stat
	mounts      submounts
	records     *recordSet
	isScheduled bool
	unfinished  map[string]bool         // the files with temporary names; only with Config.SendLast
	compared    map[string]*intake.File // the large files that wait for a comparison with their records

	pass        passResult  // of the running pass
	ended       *passResult // until the ledger has it
	last        passResult
	nextScan    time.Time
	isAtOrigin  bool // it is stored where it was when it last had files
	isEmpty     bool // the last pass found nothing, although there are records
	awaitsRoute bool // a file had no recipient under the current routes
}

type passResult struct {
	entries            int
	newest             time.Time // the latest change of a file
	hasUnreadDir       bool      // a subdirectory was unreadable, or subdirectories are off
	skipped, discarded string    // examples for the account
	unaccepted         string    // likewise
}

// openDirectory opens the directory at the configured path. It starts a new finder if that is another directory than before,
// or if the mounts below it have changed.
func (c *Copier) openDirectory() error {
	return c.monitor.Run(func() error {
		opened, err := c.monitor.Wrap(c.cfg.OpenSource)(c.cfg.Dir)
		if err != nil {
			return err
		}
		st, err := opened.Self()
		if err != nil {
			return errors.Join(err, opened.Close())
		}
		mounts, err := c.checkSubmounts(opened)
		if err != nil {
			return errors.Join(err, opened.Close())
		}
		switch {
		case c.dir == nil || !c.dir.isWatching(st) || !c.dir.mounts.equals(mounts):
			c.closeDirectory()
			return c.watch(opened, st, mounts)
		case c.dir.handle.Dir != nil:
			return opened.Close()
		}
		c.dir.handle.Dir = opened
		return nil
	})
}

func (c *Copier) watch(opened disk.Dir, identity disk.Stat, mounts submounts) error {
	if err := c.checkMount(); err != nil {
		_ = opened.Close() // it was not read
		return err
	}
	cfg := c.cfg.Intake
	d := &directory{handle: &handle{Dir: opened, path: c.cfg.Dir}, identity: identity, mounts: mounts, records: &c.ledger.records, isScheduled: cfg.Scheduled}
	d.Source = Source{Tree: disk.NewTree(d.handle), ChecksWriters: cfg.Ready.ChecksWriters(), IsTree: cfg.Tree}
	d.compared = map[string]*intake.File{}
	d.unfinished = map[string]bool{}
	cfg.Kept, cfg.Moved = d, c.Scan
	cfg.Route = func(f intake.File) intake.File { return c.routes.Route(f) }
	cfg.Bounds.Count, cfg.Bounds.Dirs = 0, math.MaxInt // the entries ahead of a pass are no backlog, and nextScan limits its cost
	d.finder = intake.New(cfg, d.handle, c.cfg.Logger)
	d.finder.Watch()
	d.finder.Rescan()
	c.dir = d
	return nil
}

func (c *Copier) closeDirectory() {
	for f := range c.inquiries {
		c.endInquiry(f)
	}
	for lane := range c.reads {
		c.endRead(lane)
	}
	if c.dir != nil {
		_ = c.dir.finder.Close() // it has only read
		c.dir.release()
		c.dir = nil
	}
}

func (d *directory) isWatching(st disk.Stat) bool {
	return st.Dev == d.identity.Dev && st.Ino == d.identity.Ino && !d.finder.HasLostWatch()
}

// release closes the directory unless a pass is reading it, so that its file system can be unmounted.
func (d *directory) release() {
	d.handle.forget()
	if d.handle.Dir != nil && !d.finder.IsListing() {
		_ = d.handle.Close() // it was only read
	}
}

// schedule starts a pass if one is due.
func (d *directory) schedule(asked requests, hasNewRoutes bool) {
	hasPaused := !d.finder.IsListing() && !time.Now().Before(d.nextScan)
	if isDue := asked.scan && (hasPaused || d.isScheduled); isDue || asked.forceScan {
		d.finder.ScanOnSchedule()
	}
	if hasNewRoutes && d.awaitsRoute {
		d.awaitsRoute = false
		d.finder.Rescan()
	}
}

// Has implements intake.Kept.
func (d *directory) Has(name string, st disk.Stat) bool {
	r := d.records.get(sumOf(name))
	d.pass.newest = latest(d.pass.newest, st.Changed())
	if r == nil || r.Stamp != stampOf(st) || !r.owed().isEmpty() {
		return false
	}
	if d.compared[name] != nil {
		return false
	}
	if r.isExecutable() != d.isExecutable(st) && !r.IsSkipped { // the setting tree may have changed
		return false
	}
	d.records.mark(r, isCurrent, isWithFinder)
	switch {
	case r.is(isDiscarded):
		d.pass.discarded = min(name, cmp.Or(d.pass.discarded, name))
	case !r.unaccepted().isEmpty():
		d.pass.unaccepted = min(name, cmp.Or(d.pass.unaccepted, name))
	case r.IsSkipped:
		d.pass.skipped = min(name, cmp.Or(d.pass.skipped, name))
	}
	return true
}

// Listed implements intake.Kept.
func (d *directory) Listed(e disk.Entry) {
	d.pass.entries++
	if e.Type.IsRegular() {
		d.records.markKey(sumOf(e.Name), isListed, 0)
	}
	d.pass.hasUnreadDir = d.pass.hasUnreadDir || e.Type.IsDir()
}

// EndPass implements intake.Kept.
func (d *directory) EndPass() {
	d.isEmpty = d.pass.entries == 0 && d.records.count > 0
	d.nextScan = time.Now().Add(time.Duration(d.pass.entries) * scanPausePerFile)
	d.last = d.pass
	d.ended, d.pass = new(d.pass), passResult{}
}
