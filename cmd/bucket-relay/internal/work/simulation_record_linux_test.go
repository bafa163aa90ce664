package work

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// record has what has happened in a farm, as far as it can be seen from outside. Safe for concurrent use.
type record struct {
	log *testing.T

	mu         sync.Mutex // also guards the fields of the jobs, runs and outages
	jobs       []*job
	runs       []*run
	outages    []*outage
	wrongSince time.Time // since when the hub's alarm has been wrong
}

// effect is what a command does with a job.
type effect int

const (
	succeeds effect = iota
	fails
	rejects // fails without a retry
	killsWorker
	stopsWorker
)

// jobKind says how a job behaves.
type jobKind struct {
	name   string
	effect effect
	at     string // the beginning of the names of the hosts on which it has that effect; elsewhere it succeeds
}

var (
	healthy       = jobKind{"healthy", succeeds, ""}
	failing       = jobKind{"failing", fails, "first"}
	invalid       = jobKind{"invalid", rejects, "first"}
	failingOnOne  = jobKind{"failing on one worker", fails, "first-0"}
	failingLater  = jobKind{"failing in the second pool", fails, "second"}
	killing       = jobKind{"killing", killsWorker, "first"}
	killingLater  = jobKind{"killing in the second pool", killsWorker, "second"}
	stopping      = jobKind{"stopping", stopsWorker, "first"}
	stoppingLater = jobKind{"stopping in the second pool", stopsWorker, "second"}
)

// job is a file that the hub sends.
type job struct {
	name  string
	takes time.Duration
	kind  jobKind
	round int // counts the retries by the operator

	isSubmitted    bool
	isRemoved      bool
	mayBeCancelled bool
	mayFinish      bool // a cancel has said that it is running and will finish
	cancelled      time.Time
	failed         time.Time // when it was first listed in this round
	gone           time.Time // when the hub was first seen without it
}

func (j *job) complaint() string { return j.name + " is broken" }

// settled returns when the hub was first seen to have an outcome, or zero.
func (j *job) settled() time.Time {
	if !j.failed.IsZero() {
		return j.failed
	}
	return j.gone
}

// run is one execution of a command.
type run struct {
	number  int
	input   input
	job     *job
	effect  effect
	host    string
	process *process
	attempt int
	// isOrphan says that the worker that has sent the input no longer had it, for example after the loss of its disk.
	isOrphan bool

	began, ended time.Time
	outcome      runOutcome
	arrived      time.Time // when its result was first seen at an inbox
	// settledAtBegin and settledAtArrival are the job's states at these times.
	settledAtBegin, settledAtArrival time.Time
}

// input identifies a file of which the sender counts the runs.
type input struct {
	job   *job
	round int
	from  *run // whose result it is; nil in the first pool
}

type runOutcome string

const (
	runSucceeded   runOutcome = "succeeds"
	runFailed      runOutcome = "fails"
	runInterrupted runOutcome = "is interrupted"
)

func (r *run) String() string { return fmt.Sprintf("run %d of %s on %s", r.number, r.job.name, r.host) }

// outage is a time in which a host cannot be reached.
type outage struct {
	host     string
	kind     outageKind
	from, to time.Time
}

type outageKind int

const (
	outageDown   outageKind = iota // the process has ended without settling its jobs
	outageCut                      // the process runs, and may conclude that its sender is gone
	outageFrozen                   // the process has no free slot, so no job waits for the sender
)

func newRecord(t *testing.T) *record { return &record{log: t} }

func clock(t time.Time) string { return t.UTC().Format("15:04:05.000") }

func (rec *record) logf(format string, args ...any) {
	_, _ = fmt.Fprintln(rec.log.Output(), clock(time.Now()), fmt.Sprintf(format, args...)) // a test's log does not fail
}

func (rec *record) errorf(format string, args ...any) {
	rec.log.Helper()
	rec.log.Error(clock(time.Now()), fmt.Sprintf(format, args...))
}

func (rec *record) wantNoError(err error) bool {
	rec.log.Helper()
	if err != nil {
		rec.errorf("%v", err)
	}
	return err == nil
}

func (rec *record) update(change func()) {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	change()
}

func (rec *record) addJob(kind jobKind, takes time.Duration) *job {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	j := &job{name: fmt.Sprintf("job%03d", len(rec.jobs)), kind: kind, takes: takes}
	rec.jobs = append(rec.jobs, j)
	rec.logf("%s is submitted: %s, %s", j.name, kind.name, takes)
	return j
}

// findLocked accepts a name to which an inbox has added a suffix.
func (rec *record) findLocked(name string) *job {
	return rec.jobs[slices.IndexFunc(rec.jobs, func(j *job) bool { return strings.HasPrefix(name, j.name) })]
}

// unfinished returns the jobs that have not ended.
func (rec *record) unfinished() []*job {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(rec.jobs), func(j *job) bool { return !j.settled().IsZero() })
}

// beginRun records a run. from is the number of the run whose result is the input, or -1.
func (rec *record) beginRun(host string, p *process, name string, from, attempt int) *run {
	rec.resultHasArrived(from)
	rec.mu.Lock()
	defer rec.mu.Unlock()
	j := rec.findLocked(name)
	r := &run{number: len(rec.runs), input: input{job: j, round: j.round}, job: j, host: host, process: p, attempt: attempt}
	r.began = time.Now()
	r.settledAtBegin = j.settled()
	if !j.cancelled.IsZero() {
		r.settledAtBegin = j.cancelled
	}
	if from >= 0 {
		r.input = input{job: j, round: rec.runs[from].input.round, from: rec.runs[from]}
	}
	if strings.HasPrefix(host, j.kind.at) {
		r.effect = j.kind.effect
	}
	rec.runs = append(rec.runs, r)
	rec.logf("%s begins, as attempt %d", r, attempt)
	return r
}

func (rec *record) endRun(r *run, outcome runOutcome) {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	r.ended = time.Now()
	r.outcome = outcome
	rec.logf("%s %s", r, outcome)
}

func (rec *record) resultHasArrived(number int) {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	if number < 0 || !rec.runs[number].arrived.IsZero() {
		return
	}
	r := rec.runs[number]
	r.arrived = time.Now()
	r.settledAtArrival = r.job.settled()
	rec.logf("the result of %s has arrived", r)
}

// hubHolds records that the hub has no job but those in a list of paths.
func (rec *record) hubHolds(paths string) {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	for _, j := range rec.jobs {
		if j.isSubmitted && j.gone.IsZero() && !strings.Contains(paths, j.name) {
			j.gone = time.Now()
			rec.logf("%s has left the hub", j.name)
			rec.wantAccountedLocked(j)
		}
	}
}

func (rec *record) jobHasFailed(file httpapi.DeadFile) *job {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	j := rec.findLocked(file.Name)
	if j.failed.IsZero() {
		j.failed = time.Now()
		rec.logf("%s has failed: %s, %s", j.name, file.Code, file.Reason)
	}
	rec.wantTrueFailure(j, file)
	return j
}

func (rec *record) jobIsRetried(j *job) {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	j.kind = healthy
	j.failed = time.Time{}
	j.round++
	rec.logf("%s is retried", j.name)
}

// beginOutage records an outage that lasts until end is called.
func (rec *record) beginOutage(host, what string, kind outageKind) (end func()) {
	o := &outage{host: host, kind: kind, from: time.Now(), to: time.Now().AddDate(1, 0, 0)}
	rec.update(func() { rec.outages = append(rec.outages, o) })
	rec.logf("%s %s", host, what)
	return func() {
		rec.update(func() { o.to = time.Now() })
		rec.logf("%s is back", host)
	}
}
