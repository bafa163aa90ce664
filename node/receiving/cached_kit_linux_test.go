package receiving

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/cache"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/connector/each/command"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

const (
	benchLease = 30 * time.Second
	// benchJobTime is how long a command runs. It fails then if its name begins with "fail" or "bad".
	benchJobTime = time.Minute
	// moment lets a workBench do all that needs no time.
	moment = 2 * time.Second
)

// workBench is the inbox and the runner of the command work in simulated time. The test is the sender.
type workBench struct {
	t      *testing.T
	cfg    each.Config
	outbox spool.SpoolID
	keys   map[string]string // by name
	role   *role
	stop   func()
	endRun func() // stops only the runner

	mu      sync.Mutex
	runs    []string
	dropped []spool.TrackingID
}

// testWork runs a test with a new worker. configure may be nil.
func testWork(t *testing.T, configure func(*each.Config), test func(*testing.T, *workBench)) {
	t.Helper()
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		b := &workBench{t: t, outbox: spool.NewSpoolID(), keys: map[string]string{}}
		b.cfg = each.Config{Inbox: disktest.MemDir(t), Command: []string{"true"}, Parallel: 1, Tries: 3, SendErrors: true}
		b.cfg.Poller = simnet.Poll
		b.cfg.RunCommand = b.run
		if err := inbox.CheckTags(b.cfg.Inbox); err != nil {
			t.Skip(err)
		}
		if configure != nil {
			configure(&b.cfg)
		}
		b.start()
		t.Cleanup(func() { b.stop() })
		test(t, b)
	})
}

// pass lets simulated time pass.
func pass(d time.Duration) {
	synctest.Sleep(d)
}

func (b *workBench) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *workBench) start() {
	life, cancel := context.WithCancel(context.Background())
	r := &role{cfg: config.Collector{Spool: b.cfg.Inbox, Worker: true, IsOfWork: true, Acknowledge: config.AcknowledgeProcessed}}
	r.each.watch.Inbox = b.cfg.Inbox
	r.each.status.Store(&EachStatus{})
	jobs := cache.New(cache.Config{
		Tries:       b.cfg.Tries,
		LeaseTime:   func() time.Duration { return benchLease },
		IsConnected: func() bool { return true },
	})
	r.useCache(life, jobs, b.drop)
	r.worker = r.newWorker()
	box, err := inbox.Open(life, inbox.Config{
		Dir:                  b.cfg.Inbox,
		AcknowledgeProcessed: true,
		Worker:               true,
		Journal:              r.journal,
		Retries:              inbox.Retries{Find: each.FindRetry, Forget: each.ForgetRetries},
		Published: func(all []inbox.Publication) {
			for _, p := range all {
				r.recordPublished(p, func(inbox.Publication) string { return "sender" })
			}
		},
	})
	b.must(err)
	r.inbox.Store(box)
	b.role = r
	b.cfg.Cache = jobs
	running, stopRunner := context.WithCancel(life)
	var runner, watcher sync.WaitGroup
	watcher.Go(func() { jobs.WatchLoop(life) })
	runner.Go(func() {
		if err := each.Run(running, running, b.cfg); err != nil {
			b.t.Error(err)
		}
	})
	b.endRun = func() {
		stopRunner()
		runner.Wait()
	}
	b.stop = func() {
		b.endRun()
		cancel()
		watcher.Wait()
		b.must(box.Close())
	}
	pass(moment)
}

func (b *workBench) restart() {
	b.stop()
	b.start()
}

// run is the command. It exits with 0 after SIGTERM if its name begins with "polite", and ignores it for "deaf".
func (b *workBench) run(kill context.Context, a command.Attempt) command.Exit {
	name := filepath.Base(a.Paths.Input)
	b.mu.Lock()
	b.runs = append(b.runs, name)
	b.mu.Unlock()
	_, _ = a.Stdout.Write([]byte("output"))
	if strings.HasPrefix(name, "deaf") {
		kill = context.Background()
	}
	select {
	case <-time.After(benchJobTime):
	case <-kill.Done():
		if !strings.HasPrefix(name, "polite") {
			return command.Exit{Ran: true, Code: -1, Err: errors.New("terminated")}
		}
	}
	switch {
	case strings.HasPrefix(name, "fail"):
		return command.Exit{Ran: true, Code: 1, Err: errors.New("exit code 1")}
	case strings.HasPrefix(name, "bad"):
		return command.Exit{Ran: true, Code: 65, Err: errors.New("exit code 65")}
	}
	return command.Exit{Ran: true}
}

func (b *workBench) drop(_ context.Context, ids []spool.TrackingID) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.dropped = append(b.dropped, ids...)
	return nil
}

func (b *workBench) key(name string) string {
	if b.keys[name] == "" {
		b.keys[name] = spool.ID{Spool: b.outbox, Epoch: 7, Seq: uint64(len(b.keys) + 1)}.String()
	}
	return b.keys[name]
}

func (b *workBench) upload(names ...string) {
	b.t.Helper()
	for _, name := range names {
		req := httptest.NewRequest(http.MethodPut, "/"+name, strings.NewReader("job"))
		req.Header.Set("Idempotency-Key", `"`+b.key(name)+`"`)
		if strings.HasSuffix(name, ".result") {
			req.Header.Set("Relay-File-Seed", strings.Repeat("0", 32))
		}
		response := httptest.NewRecorder()
		transfer.NewCollector(transfer.CollectorConfig{
			ID:       "c1",
			Logger:   slog.New(slog.DiscardHandler),
			Network:  func() string { return "" },
			Inbox:    b.role.endpoint,
			OutboxID: b.role.outboxID,
		}).ServeHTTP(response, req)
		if response.Code != http.StatusCreated {
			b.t.Fatalf("the upload of %s got %d %q", name, response.Code, response.Body)
		}
		pass(moment)
	}
}

// wantState sends a plain query.
func (b *workBench) wantState(name string, want spool.ProcessingState) {
	b.t.Helper()
	states, err := b.role.endpoint().(cachingInbox).States([]string{b.key(name)})
	b.must(err)
	if states[0].State != want {
		b.t.Fatalf("%s is %s, want %s", name, states[0], want)
	}
}

// act sends an action for one job. A job action returns the job, and any other action only its state.
func (b *workBench) act(action spool.WorkerAction, name string) spool.Job {
	b.t.Helper()
	keys := []string{b.key(name)}
	if action.IsForJobs() {
		all, err := (&jobs{role: b.role, log: slog.New(slog.DiscardHandler)}).Act(b.t.Context(), action, keys, spool.Sender{})
		b.must(err)
		return all[0]
	}
	report, err := b.role.worker.Act(action, keys)
	b.must(err)
	return spool.Job{Processing: report.States[0]}
}

func (b *workBench) wantAsking(want int) {
	b.t.Helper()
	if load, _ := b.role.worker.Load(); load.Asking != want || load.Tries != b.cfg.Tries {
		b.t.Fatalf("the load is %+v, want %d asking jobs", load, want)
	}
}

func (b *workBench) wantRuns(want ...string) {
	b.t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	if !slices.Equal(b.runs, want) {
		b.t.Fatalf("the commands ran for %q, want %q", b.runs, want)
	}
}

// journalFiles returns the entries of the runner's journal that match a pattern.
func (b *workBench) journalFiles(pattern string) []string {
	found, _ := filepath.Glob(filepath.Join(b.cfg.Inbox, ".relay/each", pattern))
	return found
}

func (b *workBench) wantEmptyJournal() {
	b.t.Helper()
	left := slices.Concat(b.journalFiles("try/*/*"), b.journalFiles("later/*/*"), b.journalFiles("dead/*"), b.journalFiles("notes/*"))
	if len(left) > 0 {
		b.t.Fatalf("the journal has %q", left)
	}
}

// withOutbox gives the runner an outbox that no node empties.
func withOutbox(t *testing.T) func(*each.Config) {
	return func(cfg *each.Config) {
		cfg.Out = disktest.MemDir(t)
		if err := os.MkdirAll(filepath.Join(cfg.Out, ".relay/queues"), 0o700); err != nil {
			t.Error(err)
		}
	}
}
