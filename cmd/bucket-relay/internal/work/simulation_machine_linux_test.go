package work

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/connector/each/command"
)

// machine is a host on which a supervisor keeps one worker running.
type machine struct {
	farm       *farm
	host       string
	pool       int
	dir        string // the flag --dir
	invitation setup.Invitation
	member     *member    // the node of a lasting worker; nil for work
	faults     chan fault // the supervisor receives from it while the worker is healthy

	process  atomic.Pointer[process] // nil between two processes
	isAsleep atomic.Bool
	// isReplaced says that the machine loses its disk when a job kills it.
	isReplaced atomic.Bool
}

// process is one run of the command work or each.
type process struct {
	*worker
	isLasting  bool               // it is each, and worker has only the next cluster
	stop, kill context.CancelFunc // the first and the second signal
	ended      chan struct{}      // closed when worker.work has returned
	poison     chan fault         // capacity 1; what a job does to the process
	running    atomic.Int64
	isStopping atomic.Bool
	isKilled   atomic.Bool
	wasCleaned atomic.Bool // a cleaner has removed its unread jobs
}

// fault is something that happens to a machine for some time.
type fault struct {
	kind  faultKind
	lasts time.Duration
}

type faultKind string

const (
	// The clock of a sleeping machine cannot stand still in the simulation. Only its commands and its traffic do.
	sleeps       faultKind = "sleeps"
	isCutOff     faultKind = "is cut off"
	resumes      faultKind = "is killed, and resumes its directory"
	isReplaced   faultKind = "is killed, and replaced"
	losesPower   faultKind = "loses power, and with it the content of its unsynced files"
	getsSIGTERM  faultKind = "gets SIGTERM"
	losesItsJobs faultKind = "loses its unread jobs to a cleaner"
)

const (
	tries        = 3
	grace        = 5 * time.Second
	restartDelay = 2 * time.Second
	commandStep  = 100 * time.Millisecond
)

func newMachine(f *farm, host string, pool int, invitation setup.Invitation) *machine {
	m := &machine{farm: f, host: host, pool: pool, dir: f.newDir(), invitation: invitation, faults: make(chan fault)}
	f.Host(host).SetDelay(200 * time.Microsecond)
	var supervising sync.WaitGroup
	supervising.Go(func() { m.superviseLoop(f.t.Context()) })
	f.t.Cleanup(supervising.Wait)
	return m
}

func (m *machine) superviseLoop(ctx context.Context) {
	for ctx.Err() == nil {
		p := m.process.Load()
		if p == nil {
			if !m.farm.wantNoError(m.start(ctx)) {
				return
			}
			continue
		}
		select {
		case fault := <-m.faults:
			m.suffer(ctx, p, fault)
		case fault := <-p.poison:
			m.suffer(ctx, p, fault)
		case <-p.ended:
			m.farm.errorf("the worker on %s has ended by itself", m.host)
			m.end(p)
		case <-ctx.Done():
		}
	}
	if p := m.process.Load(); p != nil {
		m.abort(p)
	}
}

// start does what the command work does with its default flags, and [Run] before its end.
func (m *machine) start(ctx context.Context) error {
	p := &process{ended: make(chan struct{}), poison: make(chan fault, 1)}
	cfg := Config{
		Invitation:   m.invitation,
		Dir:          m.dir,
		FlushTimeout: 10 * time.Minute,
		Version:      "test",
		Log:          m.farm.logger(m.host),
		Notify:       m.say,
		Environment:  m.farm.environment(m.host),
		Each:         m.eachConfig(p),
	}
	if m.farm.mayDrop.Load() {
		cfg.Each.Empty = each.EmptyDrop
	}
	servers, err := findServers(ctx, cfg)
	if err != nil {
		return err
	}
	p.worker, err = openWorker(ctx, cfg, servers)
	if err != nil {
		return err
	}
	var stop, kill context.Context
	stop, p.stop = context.WithCancel(context.Background())
	kill, p.kill = context.WithCancel(context.Background())
	m.process.Store(p)
	go func() {
		defer close(p.ended)
		if err := p.work(stop, kill); !p.isKilled.Load() {
			m.farm.wantNoError(err)
		}
	}()
	return nil
}

// suffer returns when the fault is over.
func (m *machine) suffer(ctx context.Context, p *process, fault fault) {
	f := m.farm
	what := fmt.Sprint(fault.kind, " for ", fault.lasts)
	switch fault.kind {
	case sleeps, isCutOff:
		kind := outageCut
		if fault.kind == sleeps && p.running.Load() == int64(f.slots) {
			kind = outageFrozen
		}
		defer f.beginOutage(m.host, what, kind)()
		m.isAsleep.Store(fault.kind == sleeps)
		f.Isolate(m.host)
		await.Sleep(ctx, fault.lasts)
		f.Rejoin(m.host)
		m.isAsleep.Store(false)
	case resumes, isReplaced, losesPower:
		defer f.beginOutage(m.host, what, outageDown)()
		f.kill(m.host, m.dir, func() { m.abort(p) })
		if fault.kind == isReplaced {
			m.removeAll("*")
		}
		if fault.kind == losesPower {
			m.tearUnsynced()
		}
		await.Sleep(ctx, fault.lasts)
		f.reconnect(m.host)
	case getsSIGTERM:
		f.logf("%s %s", m.host, what)
		defer context.AfterFunc(ctx, p.kill)()
		p.isStopping.Store(true)
		p.stop()
		m.end(p)
		await.Sleep(ctx, fault.lasts)
	case losesItsJobs:
		f.logf("%s %s", m.host, fault.kind)
		p.wasCleaned.Store(true)
		f.whileQuiet(func() { m.removeAll("*/jobs/job*") })
	}
}

// tearUnsynced empties the jobs, the results and their records, and makes the next start look like one after a reboot.
func (m *machine) tearUnsynced() {
	for _, marker := range glob(m.dir, "*/"+unsyncedFile) {
		m.farm.wantNoError(os.WriteFile(marker, []byte("an earlier boot"), 0o600))
		d := dir{path: filepath.Dir(marker)}
		for _, top := range []string{d.inbox(), d.outbox()} {
			m.farm.wantNoError(filepath.WalkDir(top, func(path string, e fs.DirEntry, err error) error {
				if err != nil || !e.Type().IsRegular() {
					return err
				}
				return os.Truncate(path, 0)
			}))
		}
	}
}

func (m *machine) removeAll(pattern string) {
	for _, path := range glob(m.dir, pattern) {
		m.farm.wantNoError(os.RemoveAll(path))
	}
}

// end completes [Run] for a process that stops.
func (m *machine) end(p *process) {
	<-p.ended
	m.process.Store(nil)
	err := p.end()
	p.kill()
	m.farm.logf("%s has stopped: %v", m.host, err)
	if errors.Is(err, ErrKept) || p.unsettled != nil {
		m.farm.beginOutage(m.host, fmt.Sprint("has given up: ", p.unsettled), outageDown)()
		return
	}
	m.farm.wantNoError(err)
}

// abort ends a process that neither leaves the table nor removes its directory.
func (m *machine) abort(p *process) {
	p.isKilled.Store(true)
	m.process.Store(nil)
	p.kill()
	p.stop()
	<-p.ended
	m.farm.wantNoError(errors.Join(p.node.Close(), p.dir.release()))
}

// runCommand is the command of [newFarm]. The result has the number of its run.
func (m *machine) runCommand(kill context.Context, p *process, a command.Attempt) command.Exit {
	terminated := command.Exit{Ran: true, Code: -1, Err: errors.New("signal: terminated")}
	if p.isKilled.Load() {
		return terminated
	}
	p.running.Add(1)
	defer p.running.Add(-1)
	attempt, _ := strconv.Atoi(variable(a, "RELAY_ATTEMPT")) // the runner sets a number
	r := m.farm.beginRun(m.host, p, variable(a, "RELAY_NAME"), readRun(a.Paths.Input), attempt)
	if from := r.input.from; from != nil && !m.farm.retainsResult(from) {
		m.farm.update(func() { r.isOrphan = true })
	}
	isPoison := r.effect == killsWorker || r.effect == stopsWorker
	for left := r.job.takes; left > 0 || isPoison; {
		if !await.Sleep(kill, commandStep) {
			m.farm.endRun(r, runInterrupted)
			return terminated
		}
		if !m.isAsleep.Load() {
			left -= commandStep
		}
		if left <= 0 && isPoison {
			m.poison(p, r.effect)
		}
	}
	if r.effect == succeeds {
		m.farm.wantNoError(os.WriteFile(a.Paths.Result, []byte(strconv.Itoa(r.number)), 0o600))
		m.farm.wantNoError(os.Chtimes(a.Paths.Result, time.Now(), time.Now()))
		m.farm.endRun(r, runSucceeded)
		return command.Exit{Ran: true}
	}
	_, _ = fmt.Fprintln(a.Stderr, r.job.complaint()) // the runner keeps the output in memory
	if p.isStopping.Load() && r.effect == fails {    // the runner assumes that the signal has caused the failure
		m.farm.endRun(r, runInterrupted)
	} else {
		m.farm.endRun(r, runFailed)
	}
	code := 1
	if r.effect == rejects {
		code = 65
	}
	return command.Exit{Ran: true, Code: code, Err: fmt.Errorf("exit code %d", code)}
}

func (m *machine) poison(p *process, e effect) {
	kind := resumes
	if e == stopsWorker {
		kind = getsSIGTERM
	} else if m.isReplaced.Load() {
		kind = isReplaced
	}
	select {
	case p.poison <- fault{kind, restartDelay}:
	default:
	}
}

func variable(a command.Attempt, name string) string {
	for _, v := range a.Env {
		if value, ok := strings.CutPrefix(v, name+"="); ok {
			return value
		}
	}
	return ""
}

func (m *machine) isBusy() bool {
	p := m.process.Load()
	return p != nil && p.running.Load() == int64(m.farm.slots)
}

// problem returns "" if the worker is healthy, and has nothing left of any job. A worker whose last jobs have all failed
// says so until a job succeeds there.
func (m *machine) problem() string {
	p := m.process.Load()
	if p == nil {
		return "no worker runs"
	}
	if p.isLasting {
		return m.member.problem()
	}
	status := p.node.Status()
	if !isHealthy(status.Standing) {
		return fmt.Sprintf("%+v", status.Standing)
	}
	if jobs, err := p.node.Worker().Jobs(); err != nil || jobs.Unfinished+jobs.Sending+jobs.Unverified > 0 {
		return fmt.Sprintf("%+v, %v", jobs, err)
	}
	return ""
}

// eachConfig has the default flags of each and work.
func (m *machine) eachConfig(p *process) each.Config {
	return each.Config{
		Command:        []string{os.Args[0], "{}", "{result}"}, // any program that exists
		Parallel:       m.farm.slots,
		Tries:          tries,
		Grace:          grace,
		Subdirectories: true,
		SendErrors:     true,
		HasResults:     true,
		Report:         func(each.Result) {},
		OnError:        func(err error) { m.say(err.Error()) },
		Poller:         simnet.Poll,
		RunCommand:     func(kill context.Context, a command.Attempt) command.Exit { return m.farm.command(m, kill, p, a) },
	}
}

func (m *machine) say(text string) { m.farm.logf("%s says: %s", m.host, text) }

func isHealthy(s httpapi.Standing) bool {
	awaitsTrial := s.Status == httpapi.StatusWaiting && strings.Contains(s.Why, "keeps failing")
	return s.Status == httpapi.StatusOK || awaitsTrial
}
