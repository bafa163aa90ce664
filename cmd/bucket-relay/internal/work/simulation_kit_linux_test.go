package work

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector/each/command"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
)

// farm is some members and the machines of one or two pools, in simulated time. The members send the jobs to the first
// pool, and the hub receives the results of the last one.
type farm struct {
	*simnet.Network
	*record
	t        *testing.T
	pools    int
	slots    int // of each worker
	machines []*machine
	command  jobCommand
	mayDrop  atomic.Bool // workers start with --empty drop

	members []*member
	hub     *member // the first member

	quiet longlock.Mutex // only one goroutine may call synctest.Wait
}

const (
	hubHost     = "hub"
	hubSettings = `
uploaders: [ { spool: out, nexthop: [ { match: '', cluster: first } ] } ]
collectors: [ { cluster: done, spool: in, address: 0.0.0.0 } ]
`
	// tick is the interval at which the farm is observed.
	tick = 250 * time.Millisecond
)

var poolNames = []string{"first", "second"}

// jobCommand is the command of all workers.
type jobCommand func(m *machine, kill context.Context, p *process, a command.Attempt) command.Exit

// newFarm starts the hub and the workers, and checks the properties of every job. Call it in [simnet.Test].
func newFarm(t *testing.T, slots int, poolSizes ...int) *farm {
	t.Helper()
	return newMixedFarm(t, slots, 0, poolSizes...)
}

// newMixedFarm is newFarm with further members, which are lasting workers of the first pool.
func newMixedFarm(t *testing.T, slots, lasting int, poolSizes ...int) *farm {
	t.Helper()
	members := []*member{{host: hubHost, settings: hubSettings}}
	for i := range lasting {
		members = append(members, &member{host: fmt.Sprint("first-member-", i), settings: lastingSettings})
	}
	f := startFarm(t, members, (*machine).runCommand, slots, poolSizes...)
	var observing sync.WaitGroup
	observing.Go(func() { f.observeLoop(t.Context()) })
	t.Cleanup(observing.Wait)
	t.Cleanup(f.checkRecord)
	return f
}

// startFarm starts the members, which have only their hosts and settings, and the workers.
func startFarm(t *testing.T, members []*member, command jobCommand, slots int, poolSizes ...int) *farm {
	t.Helper()
	f := &farm{Network: simnet.Of(t), record: newRecord(t), t: t, pools: len(poolSizes), slots: slots, command: command}
	f.members = members
	f.hub = members[0]
	f.startMembers()
	for pool, size := range poolSizes {
		invitation := f.invite(pool)
		for i := range size {
			f.machines = append(f.machines, newMachine(f, fmt.Sprint(poolNames[pool], "-", i), pool, invitation))
		}
	}
	for _, m := range members {
		if m.settings == lastingSettings {
			f.machines = append(f.machines, newLastingMachine(m))
		}
	}
	f.awaitWorkers()
	return f
}

// newDir returns a directory beside which an image may keep its links.
func (f *farm) newDir() string {
	dir := filepath.Join(disktest.MemDir(f.t), "disk")
	f.must(os.Mkdir(dir, 0o700))
	return dir
}

func (f *farm) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *farm) environment(host string) node.Environment {
	return node.Environment{Machine: f.Host(host).Machine(), Poller: simnet.Poll}
}

func (f *farm) logger(host string) *slog.Logger {
	return slog.New(slog.NewTextHandler(f.t.Output(), nil)).With("at", host)
}

// invite does what the command invite does with --work and --send.
func (f *farm) invite(pool int) setup.Invitation { return f.inviteFor(pool, "720h") }

func (f *farm) inviteFor(pool int, valid string) setup.Invitation {
	name, next := poolNames[pool], "done"
	if pool+1 < f.pools {
		next = poolNames[pool+1]
	}
	inv := setup.Invitation{
		Name:           name,
		Collect:        []string{name},
		Send:           []string{next},
		Options:        map[string][]string{name: {config.OptionWorker}},
		Subdirectories: true,
	}
	for _, m := range f.members {
		inv.Servers = append(inv.Servers, "https://"+m.host+":10088")
	}
	token, err := f.hub.admin.NewToken(f.t.Context(), httpapi.TokenRequest{
		Site:           name,
		Valid:          valid,
		Scopes:         append(setup.ClusterScopes(inv.Send, inv.Collect), keyring.ScopeWork),
		Options:        inv.Options,
		Subdirectories: true,
	})
	f.must(err)
	f.must(f.hub.admin.SetCluster(f.t.Context(), name, httpapi.ClusterSpec{Mode: fsm.ModeOne}))
	inv.Token = token.Text
	return inv
}

func (f *farm) awaitWorkers() {
	f.t.Helper()
	nodetest.Eventually(f.t, "the workers in the table", func() (bool, string) {
		clusters := f.hub.node.Load().Table().Clusters
		return len(clusters["first"].Collectors)+len(clusters["second"].Collectors) == len(f.machines), fmt.Sprint(clusters)
	})
	await.Sleep(f.t.Context(), time.Second)
}

// kill calls stop, which leaves no trace in the network or in dir. The host stays cut off until reconnect.
func (f *farm) kill(host, dir string, stop func()) {
	var image *diskImage
	var err error
	f.whileQuiet(func() {
		f.Isolate(host)
		image, err = takeImage(dir)
	})
	stop()
	if f.wantNoError(err) {
		f.wantNoError(image.restore())
	}
}

// reconnect returns a host to the network, without the connections of its earlier process.
func (f *farm) reconnect(host string) {
	f.Reset(host, simnet.Anywhere)
	f.Rejoin(host)
}

// whileQuiet calls read while all other goroutines wait.
func (f *farm) whileQuiet(read func()) {
	f.quiet.Lock()
	defer f.quiet.Unlock()
	synctest.Wait()
	read()
}

// submit gives a job to the hub.
func (f *farm) submit(kind jobKind, takes time.Duration) *job {
	j := f.addJob(kind, takes)
	staged := filepath.Join(f.hub.dir, "staged")
	nodetest.MustWrite(f.t, staged, "job")
	f.must(os.Chtimes(staged, time.Now(), time.Now()))
	f.must(os.Rename(staged, filepath.Join(f.hub.dir, "out", j.name)))
	f.update(func() { j.isSubmitted = true })
	return j
}

// observeLoop records what a user sees on the disks and in the hub's status. It sends no request.
func (f *farm) observeLoop(ctx context.Context) {
	for n := 0; await.Sleep(ctx, tick); n++ {
		f.whileQuiet(func() {
			f.consumeResults()
			f.findInputs()
			f.findJobs()
		})
		if hub := f.hub.node.Load(); hub != nil && n%8 == 0 {
			f.checkAlarm(countFailed(hub), hub.Status().Standing)
		}
	}
}

func (f *farm) consumeResults() {
	for _, path := range glob(f.hub.dir, "in/job*") {
		f.resultHasArrived(readRun(path))
		f.wantNoError(os.Remove(path))
	}
}

// findInputs finds the results of the first pool that wait in the second.
func (f *farm) findInputs() {
	for _, m := range f.machines {
		if m.pool == 0 {
			continue
		}
		for _, path := range glob(m.dir, "*/jobs/job*") {
			f.resultHasArrived(readRun(path))
		}
	}
}

// retainsResult reports whether the machine of a run still has the run's result.
func (f *farm) retainsResult(r *run) bool {
	m := f.machines[slices.IndexFunc(f.machines, func(m *machine) bool { return m.host == r.host })]
	return slices.ContainsFunc(glob(m.dir, "*/results/.relay/queues/*/*"), func(path string) bool { return readRun(path) == r.number })
}

func (f *farm) findJobs() {
	paths := append(glob(f.hub.dir, "out/job*"), glob(f.hub.dir, "out/.relay/queues/*/*")...)
	f.hubHolds(strings.Join(paths, "\n"))
}

func countFailed(hub *node.Node) (n int) {
	for _, s := range hub.Spools().Spools {
		n += s.Retained.Failed
	}
	return n
}

func glob(dir, pattern string) []string {
	paths, _ := filepath.Glob(filepath.Join(dir, pattern)) // the patterns are valid
	return paths
}

// readRun returns the number of the run that has written a result, or -1 for another file.
func readRun(path string) int {
	content, _ := os.ReadFile(path) // a missing file is no result
	n, err := strconv.Atoi(string(content))
	if err != nil {
		return -1
	}
	return n
}

// listFailed records and returns the jobs that have failed.
func (f *farm) listFailed() (failed []*job) {
	f.t.Helper()
	list, err := f.hub.admin.ListFailed(f.t.Context(), httpapi.DeadFilter{}, "", httpapi.MaxDeadPage)
	f.must(err)
	for _, file := range list.Dead {
		failed = append(failed, f.jobHasFailed(file))
	}
	return failed
}

// retry repairs the cause of a job's failure, and has it run again.
func (f *farm) retry(j *job) {
	f.t.Helper()
	f.jobIsRetried(j)
	changed, err := f.hub.admin.RetryFailed(f.t.Context(), httpapi.DeadFilter{Name: j.name})
	if err != nil || changed.Files != 1 {
		f.errorf("the retry of %s has returned %+v, %v", j.name, changed, err)
	}
}

func (f *farm) remove(j *job) {
	f.t.Helper()
	f.logf("%s is removed", j.name)
	f.update(func() { j.isRemoved = true })
	changed, err := f.hub.admin.RemoveFailed(f.t.Context(), httpapi.DeadFilter{Name: j.name})
	if err != nil || changed.Files != 1 {
		f.errorf("the removal of %s has returned %+v, %v", j.name, changed, err)
	}
}

func (f *farm) cancel(j *job) {
	f.t.Helper()
	f.update(func() { j.mayBeCancelled = true })
	counts, err := f.hub.admin.Withdraw(f.t.Context(), httpapi.Withdrawal{Cluster: "first", Name: j.name})
	f.must(err)
	f.logf("%s is cancelled: %+v", j.name, counts)
	f.update(func() {
		j.mayBeCancelled = counts.Failed > 0 // a job that fails during the request counts as failed, and is cancelled
		j.mayFinish = j.mayFinish || counts.Running > 0
		if counts.Files()+counts.Running > 0 {
			j.cancelled = time.Now()
		}
	})
}

// awaitOutcomes is the command wait --processed. Every job must have ended when it returns.
func (f *farm) awaitOutcomes(limit time.Duration) {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), limit)
	defer cancel()
	waited, err := f.hub.admin.Wait(ctx, httpapi.Wait{Processed: new(true)}, func(httpapi.Waited) {})
	f.logf("the wait has returned: %s", waited.Outcome())
	if err != nil {
		f.errorf("the wait has returned %+v, %v", waited, err)
	}
	f.whileQuiet(func() {
		f.consumeResults()
		f.findJobs()
	})
	failed := f.listFailed()
	if len(failed) > 0 && waited.Outcome() == httpapi.WaitDelivered {
		f.errorf("the wait has succeeded, but %d jobs have failed", len(failed))
	}
	f.wantAllEnded()
	if err != nil {
		f.t.FailNow()
	}
}

// awaitAllOK waits until no node has a problem, and no worker has a job.
func (f *farm) awaitAllOK(limit time.Duration) {
	f.t.Helper()
	nodetest.Within(f.t, limit, "a farm without problems", func() (bool, string) {
		await.Sleep(f.t.Context(), time.Second)
		var problems []string
		if status := f.hub.node.Load().Status(); status.Status != httpapi.StatusOK {
			problems = append(problems, fmt.Sprintf("hub: %+v", status.Standing))
		}
		for _, m := range f.machines {
			problem := m.problem()
			if problem != "" {
				problems = append(problems, m.host+": "+problem)
			}
		}
		return len(problems) == 0, strings.Join(problems, "\n")
	})
}
