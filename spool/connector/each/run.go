package each

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/each/command"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

const (
	// checkInterval is the interval at which the runner verifies the inbox path and scans for files
	// that the file system watcher did not report.
	checkInterval = 5 * time.Second
	// maxFoundFiles is the number of ready files that the finder returns at a time.
	maxFoundFiles = 1024
)

// runner processes the files of an inbox as long as the inbox stays at its path. One goroutine owns
// all fields. Each attempt has its own goroutine, and uses only the first group of fields, the two atomic counters,
// finder.Signal and reportError.
type runner struct {
	cfg       Config
	ctx       context.Context // ends when no more files may be taken
	kill      context.Context // ends when commands must be terminated
	store     *store
	status    *status
	tracker   *connector.Tracker
	processes *command.Processes
	failed    *failedFiles
	chain     *chain
	unsent    *unsentWatch
	attempts  *attemptReporter
	slots     slots
	versions  *versionInbox
	placing   sync.Mutex // held while the results of a moved file choose and take their names in a directory that is no outbox

	finder       *intake.Finder
	backlog      backlog       // unused with cfg.Ordered
	moved        chan struct{} // capacity 1; signals that the inbox may have been replaced
	results      chan Result
	running      int
	settling     atomic.Int64    // the running attempts whose upload has succeeded
	waitingInUse atomic.Int64    // the running attempts that wait for a file in use
	lastReported chan struct{}   // closed when the attempt that began last has passed on its result
	lastWasRetry bool            // the last file was a retry
	reported     map[string]bool // the topics of reportOnce
	check        checkState      // of cfg.To
	reconcileAt  time.Time       // when the notes are next compared with the files
	isTracking   bool            // an input has had a tracking id, so files may be withdrawn
	notesSeen    disk.Stat       // notes/ at the last search for withdrawn files
	pause        pause
	refills      refills
	tally        *tallyWriter

	ordered     *orderedInbox // nil unless cfg.Ordered
	orderStatus *OrderStatus  // the content of the file blocked; nil until it is written

	mu sync.Mutex // held while OnError runs
}

// Run runs the command for each file of the inbox, or delivers the file to cfg.To, until ctx ends.
// It then takes no more files and
// waits for the running commands. It terminates them after cfg.Grace, or earlier if the context
// kill ends. An attempt that fails after ctx has ended does not count. As process 1, Run also reaps
// the orphaned processes of its commands.
//
// Run returns errors only from its start: an invalid cfg, spool.ErrLocked if another process holds
// the inbox, or a directory or command that is missing or unusable. Later errors go to cfg.OnError.
func Run(ctx, kill context.Context, cfg Config) error {
	cfg, err := cfg.resolve()
	if err != nil {
		return err
	}
	kill, killNow := context.WithCancel(kill)
	defer killNow()
	defer context.AfterFunc(ctx, func() { await.Sleep(kill, cfg.Grace); killNow() })()
	procs := command.NewProcesses()
	if os.Getpid() == 1 && cfg.To == nil { // a destination needs the exit status of its credential_process
		reaping, stop := context.WithCancel(context.WithoutCancel(ctx))
		var wg sync.WaitGroup
		wg.Go(func() { procs.ReapLoop(reaping) })
		defer wg.Wait()
		defer stop()
	}
	awaitsInbox := cfg.awaitsInbox()
	r, err := open(ctx, kill, cfg, procs)
	if errors.Is(err, errStopped) {
		return nil
	}
	isMissing := awaitsInbox && err != nil
	if isMissing {
		err = fmt.Errorf("waiting for the inbox %s, which does not exist yet", cfg.Inbox)
	}
	if isMissing || errors.Is(err, spool.ErrInUse) { // recovery may have to move a file that another program holds
		unopened := &runner{cfg: cfg, ctx: ctx, kill: kill, processes: procs}
		if r = unopened.reopen(cfg, err); r == nil {
			return nil
		}
		err = nil
	}
	if err != nil {
		return err
	}
	if cfg.OnStart != nil {
		cfg.OnStart()
	}
	for {
		stopFollowing := r.followOutputs()
		replaced := r.loop()
		r.drain()
		if replaced == nil {
			r.writeLastTally()
		}
		if replaced == nil && cfg.Linger != nil {
			cfg.Linger()
		}
		stopFollowing()
		if err := r.close(); err != nil || replaced == nil {
			return err
		}
		if r = r.reopen(cfg, replaced); r == nil {
			return nil
		}
	}
}

// errStopped is returned by open when its context ends during the wait for a share or a disk.
var errStopped = errors.New("stopped while waiting for a mount")

// open locks the inbox and recovers from a crash.
func open(ctx, kill context.Context, cfg Config, procs *command.Processes) (_ *runner, err error) {
	s, err := openStore(cfg.Inbox, cfg.seams.open)
	if err != nil {
		return nil, err
	}
	s.cache = cfg.Cache
	cfg = cfg.followInbox()
	if cfg.guardsMount() {
		cfg.seams.open = (&outMount{out: cfg.Out, journal: s.each, seams: cfg.seams}).openAny
	}
	r := &runner{
		cfg:       cfg,
		ctx:       ctx,
		kill:      kill,
		store:     s,
		processes: procs,
		moved:     make(chan struct{}, 1),
		results:   make(chan Result),
		reported:  map[string]bool{},
	}
	r.status = &status{dir: s.each.Path(), reportError: r.reportError}
	r.status.hasAllNotes, _ = hasAllNotes(s.each) // after an error, recovery checks all files
	r.status.reset()
	r.pause = pause{status: r.status, seams: cfg.seams, lacksRoom: r.lacksRoom, reportError: r.reportError}
	r.chain = &chain{store: s, seams: cfg.seams, reportError: r.reportError, added: make(chan struct{}, 1)}
	r.unsent = &unsentWatch{journal: s.each, outbox: cfg.Out, seams: cfg.seams, reportError: r.reportError}
	r.attempts = newAttemptReporter(s.each, r.reportError)
	r.versions = newVersionInbox(s.id, cfg.seams.open, r.reportError)
	r.failed = newFailedFiles()
	if cfg.To != nil {
		r.check = neverChecked
	}
	r.forgetEnd()
	recordsDone := r.beginDoneLog()
	if warning := cfg.orderWarning(); warning != "" {
		r.reportError(errors.New(warning))
	}
	if err := r.loadJournal(); err != nil {
		return nil, errors.Join(err, s.close())
	}
	r.tally = newTallyWriter(s.each, cfg, recordsDone, r.failed)
	r.writeTally()
	r.tracker, err = connector.Track(s.each)
	if err != nil {
		r.reportError(fmt.Errorf("cannot report the status to the node: %w", err))
	}
	ready := intake.Auto
	if cfg.Ordered {
		ready = intake.Rename // only a collector creates numbered files
	}
	r.finder = intake.New(intake.Config{
		Selection:    selectionOf(s.root, cfg.Subdirectories),
		Ready:        ready,
		Poller:       cfg.Poller,
		Watch:        true,
		Moved:        r.signalMoved,
		Settle:       cfg.seams.second,
		Grace:        cfg.seams.second / 20,
		SettleUnseen: cfg.seams.second, // a collector publishes only complete files
		Bounds:       cfg.seams.bounds,
	}.Defaults(), s.root, slog.New(slog.DiscardHandler))
	r.finder.Watch()
	if r.ordered != nil {
		r.ordered.finder = r.finder
		r.writeOrderStatus() // allocates the file
	} else {
		r.backlog = backlog{finder: r.finder, limit: cfg.seams.lookahead}
		r.finder.Rescan()
	}
	return r, nil
}

// loadJournal recovers the journal, and reads the files that wait in it.
func (r *runner) loadJournal() (err error) {
	if r.cfg.Ordered {
		if err := checkNumbered(r.store.root); err != nil {
			return err
		}
	}
	if isUsable := r.retryUntilDone(r.cfg.checkOutIsMounted); !isUsable { // recovery needs the outputs that are staged there
		return errStopped
	}
	if err := r.recover(); err != nil {
		return err
	}
	if err := r.openRetryStatus(); err != nil {
		return err
	}
	if r.cfg.Ordered {
		r.ordered, err = newOrderedInbox(r.store, r.cfg.order(), r.cfg.seams.lookahead)
	}
	return err
}

func (r *runner) signalMoved() {
	await.Signal(r.moved)
}

// reopen opens the directory at the inbox path as soon as it exists. It returns nil if ctx ends first.
func (r *runner) reopen(cfg Config, why error) *runner {
	var pauses retry.Backoff
	for r.ctx.Err() == nil {
		next, err := open(r.ctx, r.kill, cfg, r.processes)
		if err == nil {
			return next
		}
		if !errors.Is(err, fs.ErrNotExist) {
			why = err
		}
		r.reportError(why)
		await.Sleep(r.ctx, r.cfg.seams.nextPause(&pauses))
	}
	return nil
}

// followOutputs starts the loops that watch the attempts and their outputs. They outlast r.ctx, and end with a call to stop.
func (r *runner) followOutputs() (stop func()) {
	following, cancel := context.WithCancel(context.WithoutCancel(r.ctx))
	var wg sync.WaitGroup
	wg.Go(func() { r.chain.followLoop(following) })
	wg.Go(func() { r.attempts.reportLoop(following) })
	if r.cfg.Out != "" {
		wg.Go(func() { r.chain.cleanLoop(following, r.cfg.Out) })
	}
	if r.cfg.HasResults {
		wg.Go(func() { r.unsent.checkLoop(following) })
	}
	return func() {
		cancel()
		wg.Wait()
	}
}

// loop starts commands until ctx ends, or until the inbox is replaced or gets other options. In those cases it returns
// the error that describes the change.
func (r *runner) loop() error {
	tick := time.NewTicker(r.cfg.seams.checkInterval)
	defer tick.Stop()
	for {
		if r.cfg.haveOptionsChanged() {
			return errOptionsChanged
		}
		r.startAttempts()
		select {
		case <-r.ctx.Done():
			return nil
		case res := <-r.results:
			r.record(res)
		case <-r.finder.Wake():
		case <-r.pause.resume:
		case <-r.moved:
			if err := r.checkInbox(); err != nil {
				return err
			}
		case <-tick.C:
			if err := r.checkInbox(); err != nil {
				return err
			}
			r.pause.checkRoom()
			r.forgetWithdrawn()
			r.writeTally()
		}
	}
}

// drain waits for the running commands.
func (r *runner) drain() {
	for r.running > 0 {
		r.record(<-r.results)
	}
}

func (r *runner) close() error {
	r.versions.close()
	r.tracker.Close()
	return errors.Join(r.finder.Close(), r.store.close())
}

// record reports a finished attempt, and pauses all files if its cause affects them all.
func (r *runner) record(res Result) {
	r.running--
	if res.isSettling {
		r.settling.Add(-1)
	}
	if w, ok := r.cfg.To.(remote.Warner); ok && w.Warning() != "" {
		r.reportOnce(w.Warning(), "warning")
	}
	if res.isCheck {
		r.recordCheck(res)
		return
	}
	if r.ordered != nil {
		r.ordered.record(res)
	}
	if res.changed != nil {
		r.retryUntilDone(func() error { return r.awaitRefill(*res.changed) })
	}
	r.isTracking = r.isTracking || res.IsTracked
	r.tally.record(res)
	if isUrgent := r.tally.tally.Streak.record(res); isUrgent {
		r.writeTally()
	}
	res.IsRepeat = r.failed.isRepeat(res)
	r.cfg.Report(res)
	if res.isSystemEntry {
		r.reportOnce(fmt.Sprintf("the output %q may stay in %s: %s; %s", res.PublishedAs, r.cfg.Out, leftOutReason, leftOutRemedy), leftOutReason)
	}
	suspect, hasChanged := r.failed.record(res)
	if hasChanged {
		r.writeRetryStatus()
	}
	r.updatePause(res, suspect)
}

// updatePause begins or ends the pause of all files after an attempt. suspect applies only to an undecided rejection.
func (r *runner) updatePause(res Result, suspect suspicion) {
	switch {
	case res.Outcome == PutBack, res.Outcome == Abandoned:
	case r.pause.awaitsLogin(): // an upload on an open connection does not end that wait
	case res.isRejectedLogin():
		r.recordRejectedLogin(res)
	case res.blockErr != nil:
		r.pause.begin(res.blockErr, res.blocker)
		if res.sawFullDisk { // a parallel attempt may have freed the space already
			r.pause.awaitRoom()
		}
		if r.cfg.To != nil {
			r.check = checkNeeded
		}
	case res.isUndecided:
		r.suspectServer(suspect, res.failure)
	default:
		r.check = checked
		if res.timedOut { // otherwise a server that does not respond would use up the attempts of all files
			r.check = checkNeeded
		}
		r.pause.end()
	}
}

func (r *runner) reportError(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cfg.OnError(err)
}

// checkInbox verifies that the inbox is still at its path, requests a scan, and reports the files
// that the finder skips and the features, such as watching, that are unavailable to it.
func (r *runner) checkInbox() error {
	if err := r.store.checkInPlace(r.cfg.seams.open); err != nil {
		return err
	}
	if r.ordered != nil {
		if err := r.searchRefills(); err != nil {
			r.reportOnce("cannot retry the files that senders have delivered again: "+err.Error(), codeInputChanged)
		}
		r.writeOrderStatus()
		r.ordered.recheck()
	} else if r.backlog.isEmpty() && (r.finder.IsUpToDate() || r.finder.PassPaused()) {
		r.finder.Rescan()
	}
	st := r.finder.Stats()
	r.tally.tally.SkipsSubdirectories = false
	for why, n := range st.Rejected {
		if why.Code == intake.CodeDirectory { // the finder's remedy is for an outbox
			why.Remedy = SubdirectoriesRemedy
			r.tally.tally.SkipsSubdirectories = r.cfg.skipsDeliveries()
		}
		r.reportOnce(fmt.Sprintf("skipping files: %s (example file: %q); %s", why.Text, n.Sample, why.Remedy), why.Text)
	}
	if hidden := st.LeftOut[intake.Hidden]; hidden.N > 0 && hasFlagFile(r.cfg.Inbox, spool.TreeFlag) {
		r.reportOnce(fmt.Sprintf("skipping hidden files and directories, which the inbox accepts because of its option `tree` (example: %q); "+
			"they stay in the inbox, so move them yourself, or leave them out at the sender with `exclude`", hidden.Sample), intake.Hidden.Text)
	}
	for _, why := range st.Fallbacks {
		r.reportOnce(fmt.Sprintf("%s, every %s", why, checkInterval), why)
	}
	return nil
}

// reportOnce reports a persistent condition, unless a message with the same topic has been reported.
func (r *runner) reportOnce(message, topic string) {
	if !r.reported[topic] {
		r.reported[topic] = true
		r.reportError(errors.New(message))
	}
}
