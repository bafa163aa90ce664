package outbox

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"golang.org/x/sync/semaphore"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/outbox/version1"
)

// The names in an outbox's .relay; see also package version1.
const (
	relayName   = ".relay"
	queuesName  = "queues"
	sharedName  = "shared"
	deadName    = "dead"
	doneName    = "done"
	spoolIDName = "spool-id"
	lockName    = "lock"
)

// Open opens and locks an outbox. It creates .relay if necessary, and starts watching if cfg.Watch
// is set. Queues are scanned on demand, so Open normally does not list their files.
//
// Open syncs the directories before it relies on them, because the renames of a killed process may
// not be durable. Otherwise a power cut could return a delivered file to the outbox, and the file
// would be delivered again under a new id.
//
// Open returns spool.ErrLocked if another process has the outbox open. It returns spool.ErrUnsafe
// if .relay or a directory in it is a symbolic link or is on another file system. It returns
// ErrSpoolID if there are claimed files but no readable spool-id.
func Open(ctx context.Context, cfg Config) (*Outbox, error) {
	switch cfg.Ready {
	case "", intake.Auto, intake.DoneFile, intake.Quiet, intake.Rename:
	default:
		return nil, fmt.Errorf("open outbox %s: unknown readiness mode %q", cfg.Dir, cfg.Ready)
	}
	if cfg.Ordered && (cfg.Subdirectories || cfg.Ready == intake.DoneFile) {
		return nil, fmt.Errorf("open outbox %s: an ordered outbox has no subdirectories and no .done files", cfg.Dir)
	}
	o := &Outbox{cfg: cfg.withDefaults(), removers: semaphore.NewWeighted(maxRemovers - 1)}
	o.log = o.cfg.Logger
	o.registry = registry{queues: map[string]*Queue{}, deadDirs: map[string]*Queue{}, deadCount: map[string]int{},
		foreign: map[string]struct{}{}, v1Waiting: map[string]intake.Count{}}
	if err := o.open(ctx); err != nil {
		return nil, spool.ErrorAt("open outbox", cfg.Dir, errors.Join(err, o.release()))
	}
	o.Rescan() // finds the files that are already there
	return o, nil
}

// open runs the startup steps in dependency order.
func (o *Outbox) open(ctx context.Context) error {
	steps := []func() error{
		o.openRelay,     // contains everything else
		o.takeLock,      // before anything is changed
		o.openDirs,      // queues/, shared/, dead/, done/
		o.probe,         // checks that files can be moved
		o.loadID,        // ids contain the spool id
		o.initIDs,       // chooses the epoch of this run
		o.openV1Claims,  // needs dead/
		o.openQueues,    // the queues are durable from here on
		o.restoreCopies, // recoverDoneRecords needs these claims
		func() error { return o.recoverDoneRecords(ctx) },
		o.continueAboveWaitingIDs, // needs the restored copies
		o.removeResendCopies,
		o.countShared,
		o.countDeadLetters,
		o.removeStalePositions,
		o.checkMarkers, // needs all queues and dead letters
	}
	for _, step := range steps {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := step(); err != nil {
			return err
		}
	}
	o.reserve.existed = o.reserve.fill()
	o.finder.Watch() // last, because events are needed only from the first pass on
	return nil
}

func (o *Outbox) openRelay() error {
	o.dirs.wasLink = disk.IsLink(o.cfg.Dir)
	root, err := o.cfg.OpenDir(o.cfg.Dir)
	if err != nil {
		return err
	}
	on, err := disk.FileSystemOf(o.cfg.Dir)
	o.dirs.root = disk.NewTree(disk.GuardLeases(root, on))
	if err != nil {
		return err
	}
	o.finder = intake.New(o.cfg.Config, o.dirs.root, o.log)
	if !on.IsLocal() && o.cfg.Ready.ChecksWriters() {
		o.finder.ReportNoLease(disk.ErrNoLease)
	}
	if o.dirs.relay, err = o.dirs.root.Sub(relayName, true); err != nil {
		return err
	}
	o.dirs.relay = disk.WithLongNames(o.dirs.relay) // an id and a path do not always fit into one entry
	o.reserve.relay = o.dirs.relay
	if o.cfg.Archive == "" {
		return nil
	}
	o.archive, err = openArchive(o.cfg.Archive, o.cfg.OpenDir)
	return err
}

func (o *Outbox) takeLock() error {
	var err error
	o.dirs.lock, err = disk.LockFile(o.dirs.relay.Path(), lockName)
	return err
}

func (o *Outbox) openDirs() error {
	root, err := o.dirs.root.Self()
	if err != nil {
		return err
	}
	var shared disk.Dir
	for _, sub := range []struct {
		name string
		d    *disk.Dir
	}{{queuesName, &o.dirs.queues}, {sharedName, &shared}, {deadName, &o.dirs.dead}, {doneName, &o.dirs.done}} {
		if *sub.d, err = o.dirs.relay.Sub(sub.name, true); err != nil {
			return err
		}
		if sub.name == sharedName {
			o.dirs.shared = disk.NewSyncedDir(shared)
		}
		st, err := (*sub.d).Self()
		if err != nil {
			return err
		}
		if st.Dev != root.Dev {
			return fmt.Errorf("%w: %s is on a different file system than the outbox, so files cannot be moved there", spool.ErrUnsafe, (*sub.d).Path())
		}
	}
	ds := []disk.Dir{o.dirs.shared.Dir, o.dirs.dead, o.dirs.done, o.dirs.queues, o.dirs.relay, o.dirs.root}
	if o.archive != nil {
		ds = append(ds, o.archive.dir)
	}
	for _, d := range ds {
		if err := d.Sync(); err != nil {
			return err
		}
	}
	return nil
}

// probe moves an empty file in the same way as a claim. Comparing device numbers is not sufficient,
// because a rename also fails across a bind mount or a btrfs subvolume.
func (o *Outbox) probe() error {
	err := disk.ProbeMove(o.dirs.root, o.dirs.shared.Dir)
	if disk.IsCrossDevice(err) {
		return fmt.Errorf("%w: cannot move files to %s: %w", spool.ErrUnsafe, o.dirs.shared.Path(), err)
	}
	if disk.IsFull(err) {
		err = nil // a full outbox must be able to send, because that frees space
	}
	if err != nil || o.archive == nil {
		return err
	}
	o.archive.needsCopy, err = archiveNeedsCopy(o.dirs.shared.Dir, o.archive.dir)
	return err
}

func (o *Outbox) loadID() error {
	id, err := readID(o.dirs.relay)
	if err == nil {
		o.id = id
		return nil
	}
	if !errors.Is(err, spool.ErrID) && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	// Claimed files can be sent again under their ids only with the original spool id. Without such
	// files, a new spool id is safe.
	some, listErr := hasClaimedFiles(o.dirs.relay, 3)
	if listErr != nil {
		return listErr
	}
	if some {
		return fmt.Errorf("%w, but %s contains undelivered files that need it: %w", ErrSpoolID, o.dirs.relay.Path(), err)
	}
	o.id = spool.NewSpoolID()
	return o.writeID()
}

func (o *Outbox) writeID() error {
	return disk.ReplaceFile(o.dirs.relay, spoolIDName, []byte(o.id.String()+"\n"), 0o640)
}

func readID(relay disk.Dir) (id spool.SpoolID, err error) {
	text, err := disk.ReadSmall(relay, spoolIDName, 1<<10)
	if err != nil {
		return id, err
	}
	return spool.ParseSpoolID(strings.TrimSuffix(string(text), "\n"))
}

func (o *Outbox) initIDs() error {
	if err := o.ids.init(o.id, o.dirs.relay, o.cfg.MaxAge); err != nil {
		return err
	}
	o.ages.init(o.dirs.relay, o.ids.epoch, o.ids.earlier)
	return nil
}

// hasClaimedFiles reports whether d, or a directory up to depth levels below it, has an entry that is
// named after an id.
func hasClaimedFiles(d disk.Dir, depth int) (bool, error) {
	errFound := errors.New("found")
	err := disk.Each(d, func(e disk.Entry) error {
		if _, _, _, ok := spool.CutFileName(e.Name); ok {
			return errFound
		}
		if !e.Type.IsDir() || depth == 0 {
			return nil
		}
		below, err := d.Sub(e.Name, false)
		if err != nil {
			return err
		}
		defer func() { _ = below.Close() }()
		some, err := hasClaimedFiles(below, depth-1)
		if some {
			return errFound
		}
		return err
	})
	if errors.Is(err, errFound) {
		return true, nil
	}
	return false, err
}

// openQueues opens the queues of earlier runs. It removes empty queues, because their collectors
// may no longer exist.
func (o *Outbox) openQueues() error {
	var names []string
	err := disk.Each(o.dirs.queues, func(e disk.Entry) error {
		if _, _, ok := CutQueueName(e.Name); !ok {
			o.recordForeign(o.dirs.queues.Path(), e.Name)
			return nil
		}
		names = append(names, e.Name)
		return nil
	})
	if err != nil {
		return err
	}
	for _, name := range names {
		if o.dirs.queues.RemoveSub(name) == nil {
			continue
		}
		d, err := o.dirs.queues.Sub(name, false)
		if err != nil {
			return err
		}
		if err := o.addQueueLocked(name, d).dir.Sync(); err != nil { // there are no concurrent callers yet
			return err
		}
	}
	return o.dirs.queues.Sync()
}

func (o *Outbox) countShared() error {
	return disk.Each(o.dirs.shared.Dir, func(e disk.Entry) error {
		if isBody(e.Name) {
			o.counts.shared.Add(1)
		}
		return nil
	})
}

// countDeadLetters counts the dead letters and cleans up after a crash.
func (o *Outbox) countDeadLetters() error {
	return disk.Each(o.dirs.dead, func(e disk.Entry) error {
		_, _, _, isFile := spool.CutFileName(e.Name)
		_, _, isQueue := CutQueueName(e.Name)
		switch {
		case isFile && !version1.IsReason(o.dirs.dead, e.Name):
			o.registry.deadCount[""]++
		case isFile:
			return version1.DropOrphan(o.dirs.dead, e.Name)
		case e.Type.IsDir() && isQueue:
			return o.countDeadIn(e.Name)
		}
		return nil
	})
}

// countDeadIn counts the dead letters of one queue. It removes the stale markers and orphaned
// reasons that a crash left, and removes the directory if it is empty.
func (o *Outbox) countDeadIn(queue string) error {
	if o.dirs.dead.RemoveSub(queue) == nil {
		return nil
	}
	dq, err := o.deadQueue(queue, false)
	if err != nil {
		return err
	}
	if err := dq.dir.Sync(); err != nil {
		return err
	}
	files, reasons := map[string]struct{}{}, []string{}
	err = disk.Each(dq.dir, func(e disk.Entry) error {
		w, isFile := parseEntry(e)
		switch {
		case isFile:
			_, exists, err := dq.loadItem(w)
			if exists || err != nil { // an unreadable dead letter still counts
				files[e.Name] = struct{}{}
			}
		case strings.Contains(e.Name, reasonInfix):
			reasons = append(reasons, e.Name)
		}
		return nil
	})
	for _, name := range reasons {
		if _, exists := files[strings.Replace(name, reasonInfix, ".", 1)]; !exists && err == nil {
			err = disk.RemoveIfExists(dq.dir, name)
		}
	}
	if len(files) > 0 {
		o.registry.deadCount[queue] = len(files)
	}
	return err
}
