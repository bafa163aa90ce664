package node

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// pool is a static network of whole nodes in simulated time: the senders s1, s2, … and the workers w1, w2, … of the
// cluster "work". Each worker runs the real `each`, with a destination that only takes time.
type pool struct {
	*world
	senders []*resident
	workers []*poolWorker
	jobs    int // submitted so far

	mu   sync.Mutex
	runs map[string][]jobRun // the successful runs, by job
	log  []poolEvent
}

type jobRun struct {
	worker string
	tag    string
}

// poolWorker is a node with a worker's inbox, and the destination of its `each`.
type poolWorker struct {
	*resident
	pool        *pool
	stopEach    func()
	slots       int
	sendsErrors bool
	jobTime     func(job string) time.Duration // guarded by pool.mu; a job with a negative time fails after it
	isBroken    bool                           // guarded by pool.mu; every job fails as with exit code 75
}

const poolNode = `
name: %s
data_dir: data
http: 127.0.0.1:0
insecure: true
network: { static: static.yaml }
`

const poolOutbox = "uploaders: [ { spool: out, nexthop: '\"work\"' } ]\n"

// newPool starts senders, and a worker for each job time. Call it in [simnet.Test].
func newPool(t *testing.T, senders int, jobTimes ...time.Duration) *pool {
	t.Helper()
	p := &pool{world: &world{Network: simnet.Of(t), t: t}, runs: map[string][]jobRun{}}
	table := "clusters:\n  work:\n    mode: one\n    collectors:\n"
	for i := range jobTimes {
		name := fmt.Sprint("w", i+1)
		table += fmt.Sprintf("      - { id: %s, address: %s, port: 10100 }\n", name, p.Host(name).Addr())
	}
	for i, jobTime := range jobTimes {
		name := fmt.Sprint("w", i+1)
		inbox := fmt.Sprintf("collectors: [ { cluster: work, id: %s, spool: in, address: 0.0.0.0, worker: true } ]\n", name)
		w := &poolWorker{resident: p.addNode(name, inbox, table), pool: p, slots: 1}
		w.setJobTime(jobTime)
		w.startEach()
		t.Cleanup(func() { w.stopEach() })
		p.workers = append(p.workers, w)
	}
	for i := range senders {
		p.senders = append(p.senders, p.addNode(fmt.Sprint("s", i+1), poolOutbox, table))
	}
	time.Sleep(time.Second)
	return p
}

func (p *pool) addNode(name, role, table string) *resident {
	r := &resident{world: p.world, name: name, dir: disktest.MemDir(p.t)}
	if !config.SupportsProcessed(r.dir) {
		p.t.Skip("the file system has no extended attributes")
	}
	p.must(os.Mkdir(filepath.Join(r.dir, "in"), 0o750))
	p.must(os.Mkdir(filepath.Join(r.dir, "out"), 0o750))
	nodetest.MustWrite(p.t, filepath.Join(r.dir, "relay.yaml"), fmt.Sprintf(poolNode, name)+role)
	nodetest.MustWrite(p.t, filepath.Join(r.dir, "static.yaml"), table)
	p.Host(name).SetDelay(200 * time.Microsecond)
	p.t.Cleanup(r.stop)
	r.start()
	return r
}

// editTable replaces a text in the table of each sender, and restarts it.
func (p *pool) editTable(old, replacement string) {
	for _, s := range p.senders {
		s.stop()
		file := filepath.Join(s.dir, "static.yaml")
		table, err := os.ReadFile(file)
		p.must(err)
		nodetest.MustWrite(p.t, file, strings.Replace(string(table), old, replacement, 1))
		s.start()
	}
}

// submit gives jobs to the senders in turn. Each job contains its name.
func (p *pool) submit(jobs int) {
	for range jobs {
		name := jobName(p.jobs)
		p.record(jobSubmitted, name, "")
		mustDrop(p.t, p.senders[p.jobs%len(p.senders)].dir, name, name)
		p.jobs++
	}
}

// finished returns the number of jobs that have succeeded.
func (p *pool) finished() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.runs)
}

// awaitFinished fails the test unless that many jobs have succeeded within the limit.
func (p *pool) awaitFinished(jobs int, limit time.Duration) {
	p.t.Helper()
	took := nodetest.Within(p.t, limit, "the jobs", func() (bool, string) {
		return p.finished() >= jobs, fmt.Sprintf("%d of %d", p.finished(), jobs)
	})
	p.t.Logf("%d jobs took %s of %s, with %d moves", jobs, took, limit, p.moves())
}

// awaitEmpty waits until no running node has a file left.
func (p *pool) awaitEmpty(limit time.Duration) {
	p.t.Helper()
	nodetest.Within(p.t, limit, "empty directories", func() (bool, string) {
		time.Sleep(time.Second)
		var left []string
		for _, s := range p.senders {
			left = append(left, s.files("out/.relay/queues/*/*")...)
		}
		for _, w := range p.workers {
			left = slices.Concat(left, w.files("in/*job-*"), w.files("in/.relay/stage/*"))
		}
		return len(left) == 0, fmt.Sprint(left)
	})
}

// files returns the paths that match a pattern in the directory of a running node.
func (r *resident) files(pattern string) []string {
	if r.Node == nil {
		return nil
	}
	paths, err := filepath.Glob(filepath.Join(r.dir, pattern))
	r.world.must(err)
	return paths
}

// wantRepeats checks the number of further runs of jobs. All runs of a job must have one id, and all but one a flag.
func (p *pool) wantRepeats(limit int) {
	p.t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	repeats := 0
	for job, runs := range p.runs {
		repeats += len(runs) - 1
		unflagged := 0
		for _, run := range runs {
			if id := spool.FileIDOf(run.tag); id == "" || id != spool.FileIDOf(runs[0].tag) {
				p.t.Errorf("%s has no single id: %q", job, runs)
			}
			if !spool.PossibleDuplicate(run.tag) {
				unflagged++
			}
		}
		if unflagged > 1 {
			p.t.Errorf("%s was repeated without a flag: %q", job, runs)
		}
	}
	p.t.Logf("%d repeats", repeats)
	if repeats > limit {
		p.t.Errorf("%d repeats, want at most %d", repeats, limit)
	}
}

// countRuns returns the number of successful runs that a function selects.
func (p *pool) countRuns(selects func(jobRun) bool) (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, runs := range p.runs {
		for _, run := range runs {
			if selects(run) {
				n++
			}
		}
	}
	return n
}

func (r jobRun) isFlagged() bool { return spool.PossibleDuplicate(r.tag) }

// moves returns the moves of the running senders since their start.
func (p *pool) moves() (n int) {
	for _, s := range p.senders {
		if s.Node != nil {
			n += int(s.outboxes.Statuses()[0].Outbox.Moved)
		}
	}
	return n
}

func (w *poolWorker) setJobTime(d time.Duration) {
	w.setJobTimes(func(string) time.Duration { return d })
}

func (w *poolWorker) setJobTimes(of func(job string) time.Duration) {
	w.pool.mu.Lock()
	defer w.pool.mu.Unlock()
	w.jobTime = of
}

// setSlots restarts `each` with another --parallel.
func (w *poolWorker) setSlots(slots int) {
	w.stopEach()
	w.slots = slots
	w.startEach()
}

func (w *poolWorker) setBroken(isBroken bool) {
	w.pool.mu.Lock()
	defer w.pool.mu.Unlock()
	w.isBroken = isBroken
}

// deadLetters returns the number of dead letters of all running workers.
func (p *pool) deadLetters() (n int) {
	for _, w := range p.workers {
		n += len(w.files("in/.relay/each/dead/*-why.*"))
	}
	return n
}

func (w *poolWorker) startEach() {
	w.consume(func(ctx context.Context) {
		cfg := each.Config{Inbox: filepath.Join(w.dir, "in"), To: w, Parallel: w.slots, Tries: 5, SendErrors: w.sendsErrors, Poller: simnet.Poll}
		if err := each.Run(ctx, ctx, cfg); err != nil {
			w.pool.t.Error(err)
		}
	})
}

// consume runs a consumer until stopEach is called.
func (w *poolWorker) consume(consumer func(context.Context)) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { consumer(ctx) })
	w.stopEach = func() {
		cancel()
		wg.Wait()
	}
}

// readInPlace replaces `each` by a consumer that removes each file last.
func (w *poolWorker) readInPlace() {
	w.stopEach()
	_, err := each.Retire(filepath.Join(w.dir, "in"))
	w.pool.must(err)
	w.consume(func(ctx context.Context) {
		simnet.Poll(ctx, func() {
			paths, _ := filepath.Glob(filepath.Join(w.dir, "in", "job-*"))
			if len(paths) > 0 && w.run(ctx, filepath.Base(paths[0]), paths[0]) == nil {
				_ = os.Remove(paths[0]) // it may have been withdrawn
			}
		})
	})
}

// run performs the job in the file at path.
func (w *poolWorker) run(ctx context.Context, job, path string) error {
	tag := make([]byte, 2048)
	n, err := unix.Getxattr(path, "user.bucket-relay.hops", tag)
	if err != nil {
		return err
	}
	p := w.pool
	p.mu.Lock()
	took := w.jobTime(job)
	isBroken := w.isBroken
	p.mu.Unlock()
	if isBroken {
		return &remote.Failure{Cause: remote.Busy, Reason: "the service is down"}
	}
	p.record(jobBegun, job, w.name)
	select {
	case <-time.After(took.Abs()):
	case <-ctx.Done():
		p.record(jobInterrupted, job, w.name)
		return ctx.Err()
	}
	p.record(jobEnded, job, w.name)
	if took < 0 {
		return &remote.Failure{Cause: remote.Conflict, Reason: "the job has failed"}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.runs[job] = append(p.runs[job], jobRun{worker: w.name, tag: string(tag[:n])})
	return nil
}

// Deliver implements remote.Destination.
func (w *poolWorker) Deliver(ctx context.Context, f *remote.File) (string, error) {
	job, err := io.ReadAll(io.NewSectionReader(f.Content, 0, f.Size))
	if err != nil {
		return "", err
	}
	paths, _ := filepath.Glob(filepath.Join(w.dir, "in/.relay/each/try/*", "*"+f.Name))
	return f.Name, w.run(ctx, string(job), paths[0])
}

func (*poolWorker) Check(context.Context) error                    { return nil }
func (*poolWorker) Abandon(context.Context, remote.Progress) error { return nil }
