package work

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/node"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
)

// Config configures Run.
type Config struct {
	Invitation setup.Invitation // must be for workers
	Dir        string           // the parent of the worker's directory; "" selects a temporary directory
	Proxy      string           // as the setting network.proxy
	HTTP       string           // the address of the probes and metrics, or ""
	// IdleExit ends the worker after that time without a job. 0 means never.
	IdleExit time.Duration
	// FlushTimeout limits how long a stopping worker sends its results.
	FlushTimeout time.Duration
	// Each has the command and its rules. Run sets the directories, OutSelection, Cache and Linger.
	Each    each.Config
	Version string
	Log     *slog.Logger // of the node
	// Notify receives a sentence about each change of the worker's state. It must be safe for concurrent use.
	Notify func(string)
	// Environment is zero, except in simulated time.
	Environment node.Environment
}

// ErrKept is returned when a worker has kept its directory, because it may hold the only copy of a file.
var ErrKept = errors.New("the worker has kept its directory")

// Run works until ctx ends or the worker is idle, and then stops in the order that the package's documentation gives.
// The end of kill terminates the commands, and ends all waits.
func Run(ctx, kill context.Context, cfg Config) error {
	servers, err := findServers(ctx, cfg)
	if err != nil || ctx.Err() != nil {
		return err
	}
	w, err := openWorker(ctx, cfg, servers)
	if err != nil {
		return err
	}
	workErr := w.work(ctx, kill)
	return errors.Join(workErr, w.end())
}

// worker is a running node with its directory.
type worker struct {
	cfg     Config
	dir     *dir
	site    config.Config
	node    *node.Node
	expiry  expiry
	lastJob atomic.Pointer[time.Time] // when an attempt has last ended

	unsettled error // why the worker has stopped waiting for its senders, or nil
}

// openWorker opens a node in a new or resumed directory. The caller must call end.
func openWorker(ctx context.Context, cfg Config, servers []string) (*worker, error) {
	d, site, err := prepareDir(cfg, servers)
	if err != nil {
		return nil, err
	}
	cfg.Environment.Syncs, err = d.deferSyncs(cfg.Notify)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("cannot work in %s: %w", d.path, err), d.release())
	}
	n, err := cfg.Environment.Open(context.WithoutCancel(ctx), site, cfg.Version, cfg.Log)
	if err != nil && d.isResumed {
		return nil, errors.Join(fmt.Errorf("cannot resume %s: %w", d.path, err), d.release())
	}
	if err != nil {
		return nil, errors.Join(err, d.remove())
	}
	return &worker{cfg: cfg, dir: d, site: site, node: n, expiry: expiryOf(cfg.Invitation)}, nil
}

// rejection returns why the members do not accept the invitation, or "".
func (w *worker) rejection() string { return cmp.Or(w.node.Worker().Rejection(), w.expiry.cause()) }

// errIdle ends a worker that has had no job for Config.IdleExit.
var errIdle = errors.New("idle")

// work processes jobs, and returns when the senders know their outcomes.
func (w *worker) work(ctx, kill context.Context) error {
	if w.cfg.HTTP != "" {
		stop, err := serveProbes(w.cfg.HTTP, w.node.Addr(), w.cfg.Notify)
		if err != nil {
			return err
		}
		defer stop()
	}
	kill, killNow := context.WithCancel(kill)
	defer killNow()
	ctx, stop := context.WithCancel(ctx)
	var watching sync.WaitGroup
	var fatal error
	watching.Go(func() {
		cause := w.watch(ctx)
		stop()
		if cause != nil && !errors.Is(cause, errIdle) { // no result can leave any more
			fatal = cause
			killNow()
			return
		}
		w.drain(kill, cause)
	})
	err := each.Run(ctx, kill, w.eachConfig(func() {
		watching.Wait()
		defer time.AfterFunc(quietStop, w.explainWait).Stop()
		w.unsettled = w.node.Worker().Settle(kill, time.Now().Add(w.cfg.FlushTimeout))
	}))
	stop()
	watching.Wait()
	return errors.Join(err, fatal)
}

// quietStop is how long a stop may take before the worker says what it waits for.
const quietStop = 5 * time.Second

func (w *worker) explainWait() {
	if jobs, err := w.node.Worker().Jobs(); err == nil && jobs.Sending > 0 {
		w.cfg.Notify(fmt.Sprintf("waiting up to %s (--flush-timeout) until the results are delivered, or processed by the next pool (jobs: %d)",
			w.cfg.FlushTimeout, jobs.Sending))
	}
}

func (w *worker) eachConfig(linger func()) each.Config {
	cfg := w.cfg.Each
	cfg.Inbox = w.dir.inbox()
	if len(w.cfg.Invitation.Send) > 0 {
		cfg.Out = w.dir.outbox()
		cfg.OutSelection = new(w.site.Uploaders[0].Selection())
	}
	cfg.ScratchParent = w.dir.path
	cfg.Cache = w.node.Worker().Cache()
	cfg.Syncs = w.cfg.Environment.Syncs
	cfg.Linger = linger
	cfg.Report = func(r each.Result) {
		w.lastJob.Store(new(time.Now()))
		w.cfg.Each.Report(r)
	}
	return cfg
}

const (
	// registrationPoll is the interval between checks until the worker is in the table.
	registrationPoll = 20 * time.Millisecond
	watchInterval    = 500 * time.Millisecond
	// requestTimeout limits each change of the table.
	requestTimeout = 5 * time.Second
)

// watch returns nil when ctx ends, and otherwise why the worker must stop.
func (w *worker) watch(ctx context.Context) error {
	site := w.node.Worker()
	hasJoined := false
	busyAt := time.Now()
	for interval := registrationPoll; await.Sleep(ctx, interval); {
		select {
		case err := <-w.node.Failed():
			return err
		default:
		}
		if cause := w.rejection(); cause != "" {
			return rejected(w.cfg.Invitation, cause)
		}
		if err := w.dir.check(); err != nil {
			return err
		}
		if hasJoined {
			w.dir.removeEmptyDirs()
		}
		isConnected := site.Registration().OK() && site.Outage() == nil
		if isConnected && !hasJoined && w.join(ctx) {
			hasJoined = true
			interval = watchInterval
		}
		if w.cfg.IdleExit == 0 {
			continue
		}
		if !isConnected || w.isBusySince(busyAt) { // without a connection, the pool may have work
			busyAt = time.Now()
		} else if time.Since(busyAt) >= w.cfg.IdleExit {
			return errIdle
		}
	}
	return nil
}

// join reports whether the senders may assign jobs to the worker. An earlier worker may have drained the inbox.
func (w *worker) join(ctx context.Context) bool {
	if w.dir.isResumed {
		if err := w.setDraining(ctx, false); err != nil {
			return false
		}
		w.cfg.Notify("resuming the directory of an earlier worker")
	}
	w.cfg.Notify(fmt.Sprintf("%s takes jobs from %s, and works in %s", w.site.Name, w.cfg.Invitation.Collect[0], w.dir.path))
	return true
}

func (w *worker) isBusySince(t time.Time) bool {
	if last := w.lastJob.Load(); last != nil && last.After(t) {
		return true
	}
	jobs, err := w.node.Worker().Jobs()
	return err != nil || jobs.Unfinished+jobs.Sending > 0
}

// drain announces the stop. After a failure, the senders still avoid the worker, because its `each` has stopped.
func (w *worker) drain(ctx context.Context, cause error) {
	if errors.Is(cause, errIdle) {
		w.cfg.Notify(fmt.Sprintf("stopping: there was no job for %s", w.cfg.IdleExit))
	} else {
		w.cfg.Notify(fmt.Sprintf("stopping: running jobs have %s to finish; a second signal ends them now", w.cfg.Each.Grace))
	}
	_ = w.setDraining(ctx, true)
}

func (w *worker) setDraining(ctx context.Context, isDraining bool) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return w.node.Worker().SetDraining(ctx, isDraining)
}

// end leaves the table, closes the node and removes the directory, unless that could lose a file.
func (w *worker) end() error {
	site := w.node.Worker()
	isRejected := w.rejection() != ""
	isGone := w.dir.isGone()
	mayLeave := isGone || withinRequestTimeout(site.CheckDisposable) == nil
	if mayLeave && !isRejected {
		if err := withinRequestTimeout(site.Leave); err != nil {
			w.cfg.Notify("cannot leave the table, so the members remove this worker later: " + err.Error())
		}
	}
	err := withinRequestTimeout(site.CheckDisposable) // again, because a file may have arrived before the worker left
	closeErr := w.node.Close()
	if isGone { // closeErr is a consequence, and the path may belong to something else
		return w.dir.release()
	}
	if err == nil {
		return errors.Join(closeErr, w.dir.remove())
	}
	remedy := "the next worker that starts here with this invitation takes it over"
	if isRejected || !w.dir.isComplete() {
		remedy = "rescue the files that you need, and delete it"
	}
	if w.unsettled != nil && !errors.Is(w.unsettled, context.Canceled) {
		err = fmt.Errorf("%w; it has stopped waiting: %w", err, w.unsettled)
	}
	kept := fmt.Errorf("%w %s: %w; %s", ErrKept, w.dir.path, err, remedy)
	return errors.Join(kept, closeErr, w.cfg.Environment.Syncs.End(), w.dir.release())
}

func withinRequestTimeout(do func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	return do(ctx)
}
