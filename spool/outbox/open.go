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
	"github.com/bucket-relay/bucket-relay/spool/outbox/loan"
	"github.com/bucket-relay/bucket-relay/spool/outbox/versions"
)

// The names in an outbox's .relay.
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
	o := &Outbox{cfg: cfg.withDefaults()}
	o.log = o.cfg.Logger
	if err := o.open(ctx); err != nil {
		return nil, spool.ErrorAt("open outbox", cfg.Dir, errors.Join(err, o.release()))
	}
	o.Rescan() // finds the files that are already there
	return o, nil
}

// open prepares the directories, creates the parts and recovers the state of earlier runs.
func (o *Outbox) open(ctx context.Context) error {
	err := runSteps(ctx,
		o.openRelay,    // contains everything else
		o.takeLock,     // before anything is changed
		o.openVersions, // frees space on a full disk
		o.openDirs,     // queues/, shared/, dead/, done/
		o.probe,        // checks that files can be moved
		o.loadID,       // ids contain the spool id
		func() error { return o.ids.init(o.id, o.dirs.relay, o.cfg.MaxAge) }, // chooses the epoch of this run
	)
	if err != nil {
		return err
	}
	o.ages.init(o.dirs.relay, &o.ids, o.log)
	o.origins.init(o.dirs.relay, &o.ids, o.log)
	o.loans = loan.NewSet(o.dirs.relay)
	o.createParts()
	err = runSteps(ctx,
		func() error { return o.convert(ctx) },
		func() error { return o.queues.load(&o.foreign) }, // the queues are durable from here on
		func() error { return o.boot.run(ctx) },
		o.claims.restoreCopies,
		o.loadRetainedBounds,
		func() error { return o.claims.done.recover(ctx) }, // needs the restored claims
		o.restoreOrder,                                     // needs the restored claims
		func() error { return removeResendCopies(o.dirs.relay) },
		o.bodies.load,
		o.dead.load,
		o.loadPositions,
		o.loadConflicts,
		o.checkQueueLinks, // needs all queues and dead letters
		o.loadSuccessors,
		o.runInboxes.load,
		o.announceQueued,
	)
	if err != nil {
		return err
	}
	o.loans.EndLoading()
	o.sampleSizes()
	o.reserve.existed = o.reserve.fill()
	o.finder.ProbeLeases(relayName + "/" + spoolIDName)
	o.finder.Watch() // last, because events are needed only from the first pass on
	return nil
}

// runSteps runs steps in order until one fails or ctx ends.
func runSteps(ctx context.Context, steps ...func() error) error {
	for _, step := range steps {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// createParts creates each part after the parts that it uses. It does not use the disk.
func (o *Outbox) createParts() {
	cfg := o.cfg
	relay := o.dirs.relay
	ids := &o.ids
	maker := func(name string, d disk.Dir, kind queueKind) *Queue { return newQueue(o, name, d, kind) }
	o.foreign = foreignNames{log: o.log, names: map[string]struct{}{}}
	o.queues = &queueSet{
		parent:   o.dirs.queues,
		kind:     deliveryQueue,
		reserve:  &o.reserve,
		loans:    o.loans,
		newQueue: maker,
		byName:   map[string]*Queue{},
	}
	deadDirs := &queueSet{parent: o.dirs.dead, kind: deadLetters, loans: o.loans, newQueue: maker, byName: map[string]*Queue{}}
	o.bodies = &bodyStore{dir: o.dirs.shared}
	o.digests = &digestStore{relay: relay, shared: o.dirs.shared.Dir, ids: ids}
	o.boot = bootCheck{cfg: &o.cfg, root: o.dirs.root, relay: relay, queues: o.queues, digests: o.digests}
	o.positions = &positionStore{ids: ids, relay: relay, log: o.log, place: o.String()}
	o.firstIDs = &firstIDStore{relay: relay, positions: o.positions}
	o.jobs = newRecordDir(relay, jobsName)
	o.deletions = newRecordDir(relay, deletionsName)
	o.retries = newRecordDir(relay, retriesName)
	o.runInboxes = &RunInboxes{calls: &o.calls, records: newRecordDir(relay, runInboxesName)}
	o.successors = &successors{
		isCopied:  cfg.IsCopied,
		ids:       ids,
		positions: o.positions,
		records:   newRecordDir(relay, successorsName),
		log:       o.log,
		found:     make(chan struct{}, 1),
		held:      map[inputKey]int{},
		newest:    map[inputKey]map[string]fileKey{},
	}
	o.resent = &resentRecords{relay: relay}
	o.writers = &writers{finder: o.finder, grace: cfg.ShortGrace(), settleUnseen: cfg.SettleUnseen}
	o.claims = &claimer{
		ordered:       cfg.Ordered,
		checksWriters: cfg.Ready.ChecksWriters(),
		settle:        cfg.ShortSettle,
		log:           o.log,
		root:          o.dirs.root,
		ids:           ids,
		queues:        o.queues,
		bodies:        o.bodies,
		reserve:       &o.reserve,
		writers:       o.writers,
		finder:        o.finder,
		successors:    o.successors,
		turnover:      &o.turnover,
		copier:        copier{checksWriters: cfg.Ready.ChecksWriters(), bodies: o.bodies, queues: o.queues, resent: o.resent},
		done: doneRecords{
			enabled: cfg.Ready == intake.DoneFile,
			root:    o.dirs.root,
			dir:     o.dirs.done,
			finder:  o.finder,
			log:     o.log,
			shared:  o.dirs.shared.Dir,
			queues:  o.queues.all,
		},
	}
	o.dead = &DeadLetters{
		calls:   &o.calls,
		spoolID: o.id,
		ordered: cfg.Ordered,
		dir:     o.dirs.dead,
		dirs:    deadDirs,
		queues:  o.queues,
		ids:     ids,
		counts:  map[string]int{},
	}
	o.mover = &mover{
		ordered:    cfg.Ordered,
		ids:        ids,
		origins:    &o.origins,
		digests:    o.digests,
		positions:  o.positions,
		successors: o.successors,
		barriers:   &o.barriers,
		claims:     o.claims,
	}
	o.remover = &remover{
		archive:   o.archive,
		bodies:    o.bodies,
		positions: o.positions,
		resent:    o.resent,
		slots:     semaphore.NewWeighted(maxRemovers - 1),
	}
	o.remover.logsOrder.Store(cfg.Ordered)
	if o.archive != nil {
		o.archive.order.runs = ids.runs()
		o.archive.order.numbers = ids.numbers
		o.resender = &resender{
			calls:      &o.calls,
			ordered:    cfg.Ordered,
			outboxPath: cfg.Dir,
			relay:      relay,
			archive:    o.archive,
			records:    o.resent,
			ids:        ids,
			claims:     o.claims,
			queues:     o.queues,
			dead:       deadDirs,
			bodies:     o.bodies,
			digests:    o.digests,
			positions:  o.positions,
		}
	}
}

func (o *Outbox) openRelay() error {
	o.dirs.wasLink = disk.IsLink(o.cfg.Dir)
	root, err := o.cfg.OpenDir(o.cfg.Dir)
	if err != nil {
		return err
	}
	o.dirs.root = disk.NewTree(root)
	o.finder = intake.New(o.cfg.Config, o.dirs.root, o.log)
	relay, err := o.dirs.root.Sub(relayName, true)
	if err != nil {
		return err
	}
	o.dirs.relay = disk.WithLongNames(relay) // an id and a path do not always fit into one entry
	o.reserve.relay = o.dirs.relay
	if o.cfg.Archive == "" {
		return nil
	}
	o.archive, err = openArchive(o.cfg)
	return err
}

func (o *Outbox) takeLock() error {
	var err error
	o.dirs.lock, err = disk.AwaitLock(o.dirs.relay.Path(), lockName) // `each --out` probes this lock
	return err
}

// openVersions never fails, because the outbox works without previous versions.
func (o *Outbox) openVersions() error {
	var err error
	o.versions, err = versions.Open(o.dirs.relay, o.cfg.VersionBytes)
	if err != nil {
		o.log.Info("cannot read the previous versions, so the next versions will be sent whole", "err", err)
	}
	o.reserve.versions = o.versions
	return nil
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
		*sub.d, err = o.dirs.relay.Sub(sub.name, true)
		if err != nil {
			return err
		}
		if sub.name == sharedName {
			o.dirs.shared = disk.NewSyncedDir(shared)
		}
		if err := checkSameDevice(root, *sub.d); err != nil {
			return err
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

func (o *Outbox) probe() error {
	err := probeClaim(o.dirs.root, o.dirs.shared.Dir, disk.ProbeName)
	if err != nil || o.archive == nil {
		return err
	}
	return o.archive.probe(o.dirs.shared.Dir)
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
	return writeID(o.dirs.relay, o.id)
}

func writeID(relay disk.Dir, id spool.SpoolID) error {
	return disk.ReplaceFile(relay, spoolIDName, []byte(id.String()+"\n"), 0o640)
}

func readID(relay disk.Dir) (id spool.SpoolID, err error) {
	text, err := disk.ReadSmall(relay, spoolIDName, 1<<10)
	if err != nil {
		return id, err
	}
	return spool.ParseSpoolID(strings.TrimSuffix(string(text), "\n"))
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

func (o *Outbox) restoreOrder() error {
	if !o.cfg.Ordered {
		return nil
	}
	return o.ids.continueAbove(o.queues.all())
}

func (o *Outbox) loadPositions() error {
	filesWait := len(o.queues.all()) > 0 || o.dead.total() > 0
	if !filesWait {
		o.ids.forgetOldNumbers()
	}
	o.positions.load(filesWait)
	o.firstIDs.load(filesWait)
	return o.loadJobRecords(filesWait)
}

func (o *Outbox) checkQueueLinks() error {
	check := linkCheck{
		relay:    o.dirs.relay,
		bodies:   o.bodies,
		queues:   append(o.queues.all(), o.dead.dirs.all()...),
		epoch:    o.ids.epoch,
		hasPlans: o.claims.copier.needed,
		log:      o.log,
	}
	err := check.run()
	o.links = check.result
	if o.links.unsupported { // claimer.recordIDs must know that before the first claim
		o.claims.copier.needed = true
	}
	return err
}
