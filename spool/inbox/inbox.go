package inbox

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os/user"
	"path/filepath"
	"strconv"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Inbox publishes files in a directory: each key once, never in part, and so
// that a receipt is good through kill -9 and power cuts. Open it with Open, which
// locks the directory against other processes. Safe for concurrent use, but for
// Follow and Close, of which one runs at a time.
type Inbox struct {
	cfg   Config
	log   *slog.Logger
	gid   int  // group of published files; -1: leave it
	chmod bool // new files don't get cfg.FileMode by themselves
	phase phase

	dirs      *dirs
	ledger    atomic.Pointer[ledger]
	index     *index
	publisher *publisher
	counts    *counts
	health    health
	round     round // of Open, Follow and Close alone

	ledgerUnusable bool // see reopenLedger; guarded by the publisher's turn
}

// phase is how far an inbox is on its way out. It only goes up.
type phase int

const (
	running phase = iota
	stopped       // takes nothing more; its ledger and directories are open for the next inbox
	closed        // has given all back
)

// Open opens the inbox at cfg.Dir: it makes <Dir>/.relay where there is none, takes
// its lock, opens the ledger, publishes what was PREPARED when the last process ended
// and clears the rest of stage/. When it returns, every file with a receipt is in place.
//
// Errors: ErrLocked when another process has the inbox; ErrUnsafe when the
// directories are not what they must be, or not on a local file system; ErrLedgerLost, ErrLedgerCorrupt and
// ErrLedgerVersion when what was delivered can't be known, which a person must
// resolve as the message says; else what the disk said. On an error nothing
// stays open. ctx ends a long recovery.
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

// open is Open, also for the inbox that takes the place of a former one: it goes on
// with its counts and knows its deliveries.
func open(ctx context.Context, cfg Config, former *Inbox) (*Inbox, error) {
	gid, err := lookupGroup(cfg.Group)
	if err != nil {
		return nil, err
	}
	if err := CheckFileSystem(cfg.Dir); err != nil {
		return nil, err
	}
	d, err := openDirs(cfg.Dir, cfg.Monitor.Wrap(cfg.seams.openDir), former == nil || former.dirs.wasLink)
	if err != nil {
		return nil, err
	}
	in := &Inbox{cfg: cfg, log: cfg.Logger.With("inbox", cfg.Dir), gid: gid, dirs: d, index: newIndex(), counts: &counts{}}
	d.root.Group = gid
	if former != nil {
		in.counts = former.counts
		in.health.fellBack.Store(former.health.fellBack.Load())
	}
	in.publisher = newPublisher(in)
	if err := in.start(ctx, former); err != nil {
		return nil, errors.Join(err, in.release())
	}
	in.publisher.start()
	in.checkDisk()
	return in, nil
}

// start opens the ledger, tests the disk and recovers.
func (in *Inbox) start(ctx context.Context, former *Inbox) error {
	made, err := in.openLedger(false)
	if err != nil {
		return err
	}
	if err := in.counts.learn(in.ledger.Load(), in.cfg.seams.now()); err != nil {
		return err
	}
	hadStage, err := in.dirs.openStage()
	if err != nil {
		return err
	}
	if in.chmod, err = in.dirs.probe(in.cfg.FileMode, in.gid); err != nil {
		return err
	}
	dead, err := in.dirs.deadFiles()
	if err != nil {
		return err
	}
	in.counts.dead.Store(int64(dead))
	switch {
	case former != nil && former.phase == stopped:
		if err := in.ledger.Load().learn(former.ledger.Load(), former.publisher.published); err != nil {
			return fmt.Errorf("what was delivered before can't be taken over; a restart goes on without it: %w", err)
		}
	case made && hadStage: // which is made after the ledger
		in.warnForgot()
	}
	if former != nil && !hadStage { // recovery would take back their rows
		if err := in.write(ledgerWrite{delivered: former.publisher.published}); err != nil {
			return err
		}
	}
	_, err = in.recover(ctx, !hadStage)
	return err
}

// forgot is the warning for an inbox that had to replace its ledger with an empty one.
const forgot = "the ledger was missing or replaced, and a new one was started: files that were delivered before are published again if their senders retry them"

func (in *Inbox) warnForgot() {
	in.counts.forgot.Store(true)
	in.log.Warn(forgot)
}

// openLedger opens the ledger and reports whether it created one. With mustExist it never does.
func (in *Inbox) openLedger(mustExist bool) (made bool, err error) {
	made, fellBack, err := prepareLedger(in.dirs.relay, mustExist, in.setAside)
	if err != nil {
		return false, err
	}
	if fellBack { // warn first: the next commit overwrites the damaged page
		in.health.fellBack.Store(true)
		in.log.Warn(ledgerFellBack)
	}
	l, err := openBolt(in.dirs.relay, ledgerFile, 0, in.publisher.fail)
	if err != nil {
		return false, err
	}
	l.commit = func(write func() error) error {
		return in.cfg.Monitor.Run(func() error { return in.cfg.seams.commit(write) })
	}
	in.ledger.Store(l) // also if confirm fails: a successor of this inbox copies its rows
	return made, in.confirm()
}

// write commits a transaction, and with it the next rows of those that are to be dropped.
// The caller has the publisher's turn, or opens the inbox.
func (in *Inbox) write(w ledgerWrite) error {
	w.sweep, w.now = in.publisher.sweeps, in.cfg.seams.now()
	if w.empty() {
		return nil
	}
	if len(w.prepare) > 0 {
		in.counts.last.Store(w.now.Unix())
	}
	w.times = in.counts.times()
	in.publisher.spare.holder.Store(nil) // its row is void after this
	left, err := in.ledger.Load().write(w)
	if err != nil {
		return err
	}
	in.publisher.sweeps = left
	in.index.committed(w)
	return nil
}

// setAside moves an entry of a directory of ours to dead/.
func (in *Inbox) setAside(from disk.Dir, name, why string) error {
	if err := in.dirs.setAside(from, name, why); err != nil {
		return err
	}
	in.counts.dead.Add(1)
	in.log.Warn("set aside", "file", name, "reason", why)
	return nil
}

// Close waits for the calls under way, publishes what waits, and gives the
// lock back. Stagings that were not ended are cut off: their bytes are found
// at the next start. Calls after Close answer ErrClosed. Close may be called
// again.
func (in *Inbox) Close() error {
	in.stop()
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

// release is the second half.
func (in *Inbox) release() error {
	if in.phase == closed {
		return nil
	}
	in.phase = closed
	return errors.Join(in.dropRound(), in.closeLedger(), in.dirs.close())
}

func (in *Inbox) closeLedger() error {
	if l := in.ledger.Load(); l != nil {
		return l.close()
	}
	return nil
}

// LedgerID names the inbox's ledger: another collector that has it would take what was delivered
// here for its own.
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
	if gid, err := strconv.Atoi(group); err == nil && gid >= 0 {
		return gid, nil
	}
	g, err := user.LookupGroup(group)
	if err != nil {
		return -1, err
	}
	return strconv.Atoi(g.Gid)
}
