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

// outboxDir is all that the node knows about one directory that is or was an outbox. Only the holder of
// Outboxes.changing uses it. Other goroutines get a copy of its view.
type outboxDir struct {
	view // written under outboxDirs.mu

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

	cfg            config.Uploader // of its outbox, as of the last followConfiguration
	configuredPath string          // of its outbox
	path           string          // equals configuredPath, unless it is former: then where it was last seen, or ""
	formerKey      string          // its entry in datadir.FormersFile
	isDrained      bool            // it is former and had nothing left to send, so it may disappear

	record outboxRecord // zero if it has never been open
	left   leftovers    // the last count while it is closed or orphaned
	strays strayRecord  // the files underneath its mount
}

// outboxDirs is the list of all directories, with the configuration that decides their states. The methods views, roles,
// configured and configuration are safe for concurrent use and never wait for a disk. All others need Outboxes.changing.
type outboxDirs struct {
	files   recordFiles
	mounts  *diskguard.Mounts
	isInbox func(path string) bool // may be nil
	log     *slog.Logger

	mu   sync.Mutex        // guards the fields below, and the view of each directory
	cfg  []config.Uploader // with the rules as last loaded
	list []*outboxDir      // the configured directories come first, in the order of cfg
}

// views returns a snapshot of the directories in the given states, or of all if no state is given.
func (ds *outboxDirs) views(states ...state) (all []view) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	for _, d := range ds.in(states...) {
		all = append(all, d.view)
	}
	return all
}

// roles returns the roles of the directories that are open, away or draining.
func (ds *outboxDirs) roles() (all []*role) {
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
func (ds *outboxDirs) configured(path string) (config.Uploader, bool) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	i := indexOf(ds.cfg, path)
	if i < 0 {
		return config.Uploader{}, false
	}
	return ds.cfg[i], true
}

func (ds *outboxDirs) configuration() []config.Uploader {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	return slices.Clone(ds.cfg)
}

// in returns the directories in the given states, or all if no state is given.
func (ds *outboxDirs) in(states ...state) (all []*outboxDir) {
	for _, d := range ds.list {
		if len(states) == 0 || slices.Contains(states, d.state) {
			all = append(all, d)
		}
	}
	return all
}

// currentAt returns the current directory of the outbox that is or was configured with a path, or nil. A directory is
// current if it is not former, so a path has at most one.
func (ds *outboxDirs) currentAt(path string) *outboxDir {
	for _, d := range ds.list {
		if d.configuredPath == path && !d.state.isFormer() {
			return d
		}
	}
	return nil
}

// ensureCurrentAt is like currentAt, but adds a closed directory if there is none.
func (ds *outboxDirs) ensureCurrentAt(path string) *outboxDir {
	d := ds.currentAt(path)
	if d == nil {
		d = &outboxDir{view: view{state: stateClosed, configuredPath: path, path: path, opening: new(disk.Monitor)}}
		ds.locked(func() { ds.list = append(ds.list, d) })
	}
	return d
}

// setConfiguration replaces the configuration. The states change at the next followConfiguration.
func (ds *outboxDirs) setConfiguration(cfg []config.Uploader) {
	ds.locked(func() { ds.cfg = cfg })
}

// setHadFiles records whether a directory has files, for the time when it cannot be read.
func (ds *outboxDirs) setHadFiles(d *outboxDir, hadFiles bool) {
	ds.locked(func() { d.record.HadFiles = hadFiles })
}

// replaceRole gives a directory its next role, and adds the former directory that has taken over the previous role. It
// does both in one step, so that a report has each file once.
func (ds *outboxDirs) replaceRole(d *outboxDir, next *role, former *outboxDir) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	ds.list = append(ds.list, former)
	d.role = next
}

// locked runs change with mu held. Only the methods of outboxDirs call it.
func (ds *outboxDirs) locked(change func()) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	change()
}

// enter changes the state of a directory. The caller closes the role that the directory loses.
func (ds *outboxDirs) enter(d *outboxDir, next state, r *role, cause error) {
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
func (ds *outboxDirs) forget(d *outboxDir) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	d.role = nil
	ds.list = slices.DeleteFunc(ds.list, func(other *outboxDir) bool { return other == d })
}

// followConfiguration gives the directories without a role the states that the configuration implies.
func (ds *outboxDirs) followConfiguration() {
	var ordered []*outboxDir
	for _, c := range ds.cfg {
		ordered = append(ordered, ds.ensureCurrentAt(c.Spool))
	}
	for _, d := range ds.list {
		c, isConfigured := ds.configured(d.configuredPath)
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
func (ds *outboxDirs) isReusedFormer(d *outboxDir) bool {
	v := d.view
	if v.state != stateOrphaned {
		v.record.HadFiles = !v.isDrained
	}
	return v.path != "" && ds.reuseOf(&v) != notReused
}

// orphan makes a waiting directory orphaned. Its files are counted with the last settings of its outbox.
func (ds *outboxDirs) orphan(d *outboxDir) {
	record := outboxRecord{ID: d.record.ID, HadFiles: !d.isDrained}
	if closed := ds.currentAt(d.configuredPath); closed != nil {
		record.outboxSettings = closed.record.outboxSettings
	}
	ds.locked(func() { d.record = record })
	ds.enter(d, stateOrphaned, nil, nil)
}

// survey updates and saves the records of all directories, and counts the files that no role sends.
func (ds *outboxDirs) survey() {
	for _, d := range ds.in(stateOpen, stateAway, stateDraining) {
		ds.updateRecord(d)
	}
	ds.save() // a new former directory must not wait for the counts, which may hang
	ds.checkStrays()
	ds.countLeftovers()
	ds.save()
}

// close saves the records for the next start. The roles must be closed.
func (ds *outboxDirs) close() {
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
		ds.setHadFiles(d, b.Unsent+b.Failed+b.Retained > 0)
	}
	ds.save()
}

func indexOf(all []config.Uploader, spool string) int {
	return slices.IndexFunc(all, func(c config.Uploader) bool { return c.Spool == spool })
}
