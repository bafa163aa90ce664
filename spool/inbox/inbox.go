package inbox

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// Inbox publishes files in a directory. Each item is published once and never partially, and its
// receipt stays valid through kill -9 and power cuts. Open locks the directory against other
// processes. An Inbox is safe for concurrent use, except that calls to Follow and Close must not
// overlap.
type Inbox struct {
	cfg   Config
	log   *slog.Logger
	gid   int  // group of published files; -1 keeps the default
	chmod bool // new files need a chmod to get cfg.FileMode
	phase phase

	dirs   *dirs
	ledger atomic.Pointer[ledger]
	index  *index

	layout    layout
	obstacles obstacleSet
	owners    owners
	tallies   tallies
	parts     partStore
	space     spaceBudget
	tags      tagStore
	hashes    partialHashes
	numbers   numbering // guarded by publisher.workMu
	syncer    syncer
	publisher *publisher

	reserved reservedNames
	// recalling is locked while files are recalled, and read-locked while their states are read. It is acquired before
	// publisher.workMu.
	recalling    sync.RWMutex
	runs         runStore
	singles      singles
	replacements replacements

	counts  *counts
	health  health
	scanner unreadScanner
}

// phase is the lifecycle state of an inbox. It only increases.
type phase int

const (
	running phase = iota
	stopped       // accepts no files; the ledger and directories stay open for the Inbox that replaces it
	closed        // all resources are released
)

// Open opens the inbox at cfg.Dir. It creates <Dir>/.relay if needed, takes the lock, opens the
// ledger, publishes the items that the last process left PREPARED, and cleans up stage/. When it
// returns, every file with a receipt has been published. ctx cancels a long recovery.
//
// Errors: ErrLocked if another process has the inbox open. ErrUnsafe if the directories are
// unsuitable or not on a local file system. ErrLedgerLost, ErrLedgerCorrupt and ErrLedgerVersion if
// earlier deliveries cannot be determined; the message includes the remedy. Other errors
// come from the disk. After an error nothing stays open.
func Open(ctx context.Context, cfg Config) (*Inbox, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	dir, err := filepath.Abs(cfg.Dir)
	if err != nil {
		return nil, err
	}
	cfg.Dir = dir // a later change of the working directory must not matter
	return open(ctx, cfg, nil)
}

// Unavailable returns a placeholder for an inbox that could not be opened. It rejects every upload
// with spool.ErrUnavailable, and reports cause in Stats and Err. It holds no resources.
// Follow and LedgerID must not be called on it.
func Unavailable(cause error) *Inbox {
	in := &Inbox{cfg: Config{Subdirectories: true}.withDefaults(), phase: closed, index: newIndex(), counts: &counts{}}
	in.layout = layout{cfg: &in.cfg}
	in.setCause(cause)
	return in
}

// open implements Open. If former is not nil, the new inbox takes over its counters and its record
// of deliveries.
func open(ctx context.Context, cfg Config, former *Inbox) (*Inbox, error) {
	gid, err := checkPlace(cfg)
	if err != nil {
		return nil, err
	}
	followLink := former == nil || former.dirs.wasLink || former.cfg.Dir != cfg.Dir
	d, err := openDirs(cfg.Dir, cfg.Monitor.Wrap(cfg.seams.openDir), followLink)
	if err != nil {
		return nil, err
	}
	d.root.Group = gid
	in := newInbox(cfg, d, gid, former)
	if err := in.start(ctx, former); err != nil {
		return nil, errors.Join(err, in.release())
	}
	in.publisher.start()
	in.checkDisk()
	return in, nil
}

// newInbox connects the components of an inbox. former may be nil.
func newInbox(cfg Config, d *dirs, gid int, former *Inbox) *Inbox {
	in := &Inbox{cfg: cfg, log: cfg.Logger.With("inbox", cfg.Dir), gid: gid, dirs: d, index: newIndex(), counts: &counts{}}
	if former != nil {
		in.counts = former.counts
		in.numbers = former.numbers
		in.health.fellBack.Store(former.health.fellBack.Load())
	}
	in.layout = layout{cfg: &in.cfg, dirs: d}
	in.parts = partStore{cfg: &in.cfg, dirs: d, index: in.index, log: in.log}
	ordersVersions := cfg.OnConflict == ConflictUpdate || cfg.OnConflict == ConflictReplace
	tagsInLedger := ordersVersions && (d.hasWindowsNames || lacksTags(cfg.Dir))
	in.tags = tagStore{cfg: &in.cfg, dirs: d, ledger: &in.ledger, inLedger: tagsInLedger}
	in.obstacles = obstacleSet{cfg: &in.cfg, dirs: d}
	in.reserved = reservedNames{dirs: d, now: cfg.seams.now, byPath: map[string]reservation{}}
	in.publisher = newPublisher(in)
	in.runs.in = in
	in.singles.in = in
	in.replacements.in = in
	in.runs.senders.byOutbox = map[spool.SpoolID]runSender{}
	in.runs.senders.byRun = map[runKey]int{}
	in.syncer = syncer{
		dirs:     d,
		minFiles: cfg.seams.syncfsMinFiles,
		now:      cfg.seams.now,
		failed:   in.publisher.syncFailed,
		slots:    make(chan struct{}, maxConcurrentSyncs),
	}
	in.health.uploads = uploadFailures{now: cfg.seams.now, published: &in.counts.published}
	in.health.shortages = uploadFailures{now: cfg.seams.now, published: &in.counts.published}
	in.scanner = unreadScanner{root: d.root, recursive: cfg.hasDirectories(), counts: in.counts, log: in.log}
	return in
}

// start opens the ledger, tests the disk and recovers.
func (in *Inbox) start(ctx context.Context, former *Inbox) error {
	made, err := in.openLedger(false)
	if err != nil {
		return err
	}
	if err := in.counts.loadTimes(in.ledger.Load(), in.cfg.seams.now()); err != nil {
		return err
	}
	hadStage, err := in.dirs.openStage()
	if err != nil {
		return err
	}
	in.health.notInherited, err = in.dirs.inherit(in.log)
	if err != nil {
		return err
	}
	in.chmod, err = in.dirs.probe(in.cfg.FileMode, in.gid)
	if err != nil {
		return err
	}
	if err := in.layout.writeFlagFiles(); err != nil {
		return err
	}
	dead, err := in.dirs.countDead()
	if err != nil {
		return err
	}
	in.counts.dead.Store(int64(dead))
	// The files of the former inbox may not be in this directory. With their rows they would look processed.
	withRows := !in.cfg.AcknowledgeProcessed
	switch {
	case former != nil && former.phase == stopped:
		l := in.ledger.Load()
		old := former.ledger.Load()
		if err := errors.Join(l.importFrom(old, former.publisher.published, withRows), l.importResults(old)); err != nil {
			return fmt.Errorf("cannot import the record of delivered files from the former inbox directory; restart the node to continue without that record: %w", err)
		}
	case made && hadStage: // stage/ is created after the ledger, so a ledger was lost
		in.warnLedgerReset()
	}
	if err := in.owners.load(in.ledger.Load()); err != nil {
		return err
	}
	if err := in.reserved.load(); err != nil {
		return err
	}
	if err := in.replacements.load(); err != nil {
		return err
	}
	// Without stage/, recovery deletes all PREPARED rows. Some of them belong to files that the
	// former inbox has published, so mark those as DELIVERED first.
	if former != nil && !hadStage && withRows {
		if err := in.publisher.write(ledgerWrite{delivered: former.publisher.published}); err != nil {
			return err
		}
	}
	if _, err = in.recover(ctx, !hadStage); err != nil {
		return err
	}
	wasAway := in.cfg.WasAway
	if former != nil {
		wasAway = former.phase == stopped // otherwise it had this ledger; see openNext
	}
	var knownBreak string
	switch {
	case wasAway:
		knownBreak = causeAway
	case in.cfg.Worker && !hadStage:
		knownBreak = causeNoStage
	}
	if err := in.checkContinuity(knownBreak); err != nil {
		return err
	}
	if former == nil {
		return nil
	}
	return in.numbers.save(in.ledger.Load())
}

// openLedger opens the ledger and reports whether it created one. With mustExist it never does.
func (in *Inbox) openLedger(mustExist bool) (made bool, err error) {
	made, fellBack, err := prepareLedger(in.dirs.relay, mustExist, in.setAside)
	if err != nil {
		return false, err
	}
	if fellBack { // warn first: the next commit overwrites the damaged page
		in.health.fellBack.Store(true)
		in.log.Warn(warningLedgerFellBack)
	}
	l, err := openBolt(in.dirs.relay, ledgerFile, 0, in.publisher.fail)
	if err != nil {
		return false, err
	}
	l.commit = func(write func() error) error {
		return in.cfg.Monitor.Run(func() error { return in.cfg.seams.commit(write) })
	}
	in.ledger.Store(l) // even if confirmLedger fails, so that Follow can still import the rows
	return made, in.confirmLedger()
}

// confirmLedger makes the ledger durable before files are removed based on its content. It commits
// the valid write-ahead row of an earlier version (see recover.go), or else an empty transaction.
// After a kill or a failed sync, the last commit may exist only in the page cache. A new commit is
// needed because a sync after a failed sync reports success without writing the lost pages. If
// there is no space for an empty commit, it falls back to a sync.
func (in *Inbox) confirmLedger() error {
	l := in.ledger.Load()
	rows, err := l.rowsAhead(in.dirs.relay)
	if err != nil {
		return err
	}
	for _, r := range rows { // sync the rename first: recovery cannot repeat a rename from the spare
		in.dirs.root.MarkUnsynced(r.publishedAs)
		if err := in.dirs.root.Sync(); err != nil {
			return err
		}
	}
	// ledgerWrite.now is left zero, so that no rows expire. Deleting rows needs free space in
	// bbolt.
	if _, err = l.write(ledgerWrite{prepare: rows}); disk.IsFull(err) && len(rows) == 0 {
		return l.db.Sync()
	}
	return err
}

// setAside moves an entry from the given directory to dead/, and counts and logs it.
func (in *Inbox) setAside(from disk.Dir, name, reason string) error {
	if err := in.dirs.setAside(from, name, reason); err != nil {
		return err
	}
	in.counts.dead.Add(1)
	in.log.Warn("moved a file to .relay/dead", "file", name, "reason", reason)
	return nil
}

// Close waits for calls in flight, publishes the waiting items and releases the lock. Unfinished
// Stagings are abandoned, and the next start finds their stage files. Later calls of other methods
// return ErrClosed. Close is idempotent.
func (in *Inbox) Close() error {
	if in.phase == running {
		in.stop()
		if err := in.recordProcessed(); err != nil { // only a copy of the inbox needs the record
			in.log.Debug("cannot record which files are processed", "err", err)
		}
	}
	return in.release()
}

// stop is the first half of Close: the ledger and the directories stay open.
func (in *Inbox) stop() {
	if in.phase == running {
		in.index.close()
		in.publisher.stop()
		in.phase = stopped
	}
}

// release is the second half of Close: it closes the ledger and the directories.
func (in *Inbox) release() error {
	if in.phase == closed {
		return nil
	}
	in.phase = closed
	return errors.Join(in.scanner.close(), in.replacements.close(), in.closeLedger(), in.dirs.close())
}

func (in *Inbox) closeLedger() error {
	if l := in.ledger.Load(); l != nil {
		return l.close()
	}
	return nil
}

// LedgerID returns the id of the inbox's ledger. Another collector with the same ledger would treat
// this inbox's deliveries as its own.
func (in *Inbox) LedgerID() (spool.SpoolID, error) { return readLedgerID(in.dirs.relay) }

// LedgerIDAt returns the id of the ledger of the inbox at path, which it neither locks nor changes.
// The error is fs.ErrNotExist if there is no ledger.
func LedgerIDAt(path string) (id spool.SpoolID, err error) {
	relay, err := disk.Open(filepath.Join(path, relayDir))
	if err != nil {
		return id, err
	}
	defer func() { err = errors.Join(err, relay.Close()) }()
	return readLedgerID(relay)
}

// lookupGroup returns the number of a group given by name or number; -1 for "".
func lookupGroup(group string) (int, error) {
	if group == "" {
		return -1, nil
	}
	return userdb.LookupGroup(group)
}
