package sending

import (
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// state says what a directory is to the node. The package comment draws the transitions.
type state int

const (
	stateClosed   state = iota // not configured; its files are counted and reported
	statePending               // configured and not open; each check tries to open it
	stateOpen                  // its files are claimed and sent
	stateAway                  // it was open, and its path is unusable now
	stateDraining              // another directory has taken its path, and its remaining files are sent
	stateWaiting               // like draining, but not open; each check tries to open it
	stateOrphaned              // like waiting, but its outbox is not configured, or it has another use; its files are counted
)

// isFormer reports whether another directory has taken the outbox's path.
func (s state) isFormer() bool { return s == stateDraining || s == stateWaiting || s == stateOrphaned }

// directory is all that the node knows about one directory that is or was an outbox. Only the holder of
// Outboxes.changing uses it. Other goroutines get a copy of its view.
type directory struct {
	view // written under directories.mu

	attempt  *attempt       // running or not collected yet, else nil
	watch    *strayWatch    // nil unless stray files are being counted
	counting diskguard.Task // counts the leftovers, so that a hung disk delays only one check
	rescans  cron.EntryID   // 0 without a schedule
	removed  time.Time      // when its state directories were first found missing
}

// view is the part of a directory that is reported.
type view struct {
	state   state
	since   time.Time     // when it entered the state
	cause   error         // why it is pending, away or waiting
	role    *role         // nil unless it is open, away or draining
	opening *disk.Monitor // observes the attempts while it is pending

	cfg       config.Uploader // of its outbox, as of the last followConfiguration
	spool     string          // the configured path of its outbox
	path      string          // equals spool unless it is former; then it is where it was last seen, or "" if that is unknown
	formerKey string          // its entry in datadir.FormersFile
	isDrained bool            // it is former and had nothing left to send, so it may disappear

	record outboxRecord // zero if it has never been open
	left   leftovers    // the last count while it is closed or orphaned
	strays strayRecord  // the files underneath its mount
}

// directories is the list of all directories, with the configuration that decides their states. The methods views, roles,
// configured and configuration are safe for concurrent use and never wait for a disk. All others need Outboxes.changing.
type directories struct {
	files   stateFiles
	mounts  *diskguard.Mounts
	isInbox func(path string) bool // may be nil
	log     *slog.Logger

	mu   sync.Mutex        // guards the fields below, and the view of each directory
	cfg  []config.Uploader // with the rules as last loaded
	list []*directory      // the configured directories come first, in the order of cfg
}

// views returns a snapshot of the directories in the given states, or of all if no state is given.
func (ds *directories) views(states ...state) (all []view) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	for _, d := range ds.in(states...) {
		all = append(all, d.view)
	}
	return all
}

// roles returns the roles of the directories that are open, away or draining.
func (ds *directories) roles() (all []*role) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	for _, d := range ds.list {
		if d.role != nil {
			all = append(all, d.role)
		}
	}
	return all
}

// configured returns the configuration of the outbox at a path, with the rules as last loaded.
func (ds *directories) configured(path string) (config.Uploader, bool) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	i := indexOf(ds.cfg, path)
	if i < 0 {
		return config.Uploader{}, false
	}
	return ds.cfg[i], true
}

func (ds *directories) configuration() []config.Uploader {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	return slices.Clone(ds.cfg)
}

// in returns the directories in the given states, or all if no state is given.
func (ds *directories) in(states ...state) (all []*directory) {
	for _, d := range ds.list {
		if len(states) == 0 || slices.Contains(states, d.state) {
			all = append(all, d)
		}
	}
	return all
}

// at returns the directory that is or was configured with a path, or nil. It is never a former one.
func (ds *directories) at(path string) *directory {
	for _, d := range ds.list {
		if d.spool == path && !d.state.isFormer() {
			return d
		}
	}
	return nil
}

// ensure is like at, but adds a closed directory if there is none.
func (ds *directories) ensure(path string) *directory {
	d := ds.at(path)
	if d == nil {
		d = &directory{view: view{state: stateClosed, spool: path, path: path, opening: new(disk.Monitor)}}
		ds.locked(func() { ds.list = append(ds.list, d) })
	}
	return d
}

func (ds *directories) locked(change func()) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	change()
}

// enter changes the state of a directory. The caller closes the role that the directory loses.
func (ds *directories) enter(d *directory, next state, r *role, cause error) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	if d.state != next {
		d.since = time.Now()
		d.left = leftovers{}
	}
	if d.role != r {
		d.removed = time.Time{}
	}
	d.state = next
	d.role = r
	d.cause = cause
}

// forget removes a directory from the list. The caller closes its role.
func (ds *directories) forget(d *directory) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	d.role = nil
	ds.list = slices.DeleteFunc(ds.list, func(other *directory) bool { return other == d })
}

// followConfiguration gives the directories without a role the states that the configuration implies.
func (ds *directories) followConfiguration() {
	var ordered []*directory
	for _, c := range ds.cfg {
		ordered = append(ordered, ds.ensure(c.Spool))
	}
	for _, d := range ds.list {
		c, isConfigured := ds.configured(d.spool)
		if isConfigured {
			ds.locked(func() { d.cfg = c })
		}
		switch {
		case d.state == stateClosed && isConfigured:
			ds.enter(d, statePending, nil, diskguard.ErrOpening)
		case d.state == statePending && !isConfigured:
			ds.enter(d, stateClosed, nil, nil)
		case d.state == stateOrphaned && isConfigured && !ds.isReusedFormer(d):
			ds.enter(d, stateWaiting, nil, nil)
		case d.state == stateWaiting && (!isConfigured || ds.isReusedFormer(d)):
			ds.orphan(d)
		}
		if !isConfigured || d.state.isFormer() {
			ordered = append(ordered, d)
		}
	}
	ds.locked(func() { ds.list = ordered })
}

// isReusedFormer reports whether a former directory has another use. Draining it would remove the files of that use.
func (ds *directories) isReusedFormer(d *directory) bool {
	v := d.view
	if v.state != stateOrphaned {
		v.record.HadFiles = !v.isDrained
	}
	return v.path != "" && ds.reuseOf(&v) != notReused
}

// orphan makes a waiting directory orphaned. Its files are counted with the last settings of its outbox.
func (ds *directories) orphan(d *directory) {
	record := outboxRecord{ID: d.record.ID, HadFiles: !d.isDrained}
	if closed := ds.at(d.spool); closed != nil {
		record.outboxSettings = closed.record.outboxSettings
	}
	ds.locked(func() { d.record = record })
	ds.enter(d, stateOrphaned, nil, nil)
}

// survey updates and saves the records of all directories, and counts the files that no role sends.
func (ds *directories) survey() {
	for _, d := range ds.in(stateOpen, stateAway, stateDraining) {
		ds.updateRecord(d)
	}
	ds.save() // a new former directory must not wait for the counts, which may hang
	ds.checkStrays()
	ds.countLeftovers()
	ds.save()
}

// close saves the records for the next start. The roles must be closed.
func (ds *directories) close() {
	ds.checkStrays()
	for _, d := range ds.list {
		if d.watch != nil {
			d.watch.task.Run(diskguard.CheckWait, d.watch.forget)
			d.watch = nil
		}
	}
	for _, d := range ds.in(stateOpen, stateAway) { // a sandbox may hide their files at the next start
		ds.updateRecord(d)
		b := d.role.backlog()
		ds.locked(func() { d.record.HadFiles = b.Unsent+b.Failed+b.Retained > 0 })
	}
	ds.save()
}

func indexOf(all []config.Uploader, spool string) int {
	return slices.IndexFunc(all, func(c config.Uploader) bool { return c.Spool == spool })
}
