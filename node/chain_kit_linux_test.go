package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/connector/each/command"
)

// The kinds of stage.
const (
	stageOut       = "out"       // `each --out` at a worker
	stageResults   = "results"   // `each --results` at a worker; it makes two results, of which only the first can fail
	stageProcessed = "processed" // `each --out` at an inbox that is no worker
	stageWork      = "work"      // the command work
)

const (
	// chainPatience covers the longest pause between two queries at every stage.
	chainPatience  = 5 * time.Minute
	archiveOptions = "max_file_size: 1MiB"
	chainSecret    = "the secret of the command"
)

// jobChain is a static network in simulated time. A sender gives jobs to the first stage, each stage gives its outputs
// to the next, and the last one to an archive. The runners are real, and only their commands are simulated.
type jobChain struct {
	t       *testing.T
	sender  *resident
	stages  []*chainStage
	archive *resident
}

type chainStage struct {
	*resident
	kind     string
	stopEach func()

	mu        sync.Mutex
	rejects   bool // the command exits with 65 for the content "order"
	jobTime   time.Duration
	successes int // for that content
}

// newJobChain starts a stage of each kind. Call it in [simnet.Test].
func newJobChain(t *testing.T, kinds []string) *jobChain {
	p := &pool{world: &world{Network: simnet.Of(t), t: t}}
	names := make([]string, len(kinds), len(kinds)+1)
	for i := range kinds {
		names[i] = fmt.Sprint("stage", i+1)
	}
	names = append(names, "archive")
	table := "clusters:\n"
	for _, name := range names {
		table += fmt.Sprintf("  %s: { mode: one, collectors: [ { id: %[1]s, address: %s, port: 10100 } ] }\n", name, p.Host(name).Addr())
	}
	inbox := func(name, options string) string {
		return fmt.Sprintf("collectors: [ { cluster: %s, id: %[1]s, spool: in, address: 0.0.0.0, %s } ]\n", name, options)
	}
	outbox := func(to string) string { return fmt.Sprintf("uploaders: [ { spool: out, nexthop: '\"%s\"' } ]\n", to) }

	c := &jobChain{t: t, archive: p.addNode("archive", inbox("archive", archiveOptions), table)}
	for i, kind := range kinds {
		options := "worker: true"
		switch kind {
		case stageProcessed:
			options = "acknowledge: processed, worker: false"
		case stageWork:
			options += ", max_unfinished: auto"
		}
		s := &chainStage{resident: p.addNode(names[i], inbox(names[i], options)+outbox(names[i+1]), table), kind: kind, jobTime: time.Second}
		if kind == stageWork {
			s.stop()
			s.workTries = 1
			s.start()
		}
		s.startEach()
		t.Cleanup(func() { s.stopEach() })
		c.stages = append(c.stages, s)
	}
	c.sender = p.addNode("sender", outbox(names[0]), table)
	time.Sleep(time.Second)
	return c
}

func (s *chainStage) startEach() {
	cfg := each.Config{
		Inbox:      filepath.Join(s.dir, "in"),
		Out:        filepath.Join(s.dir, "out"),
		HasResults: s.kind == stageResults,
		Command:    []string{"true", "{}"},
		Parallel:   1,
		Tries:      1,
		Cache:      s.Worker().Cache(),
		Poller:     simnet.Poll,
		RunCommand: s.run,
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := each.Run(ctx, ctx, cfg); err != nil {
			s.world.t.Error(err)
		}
	})
	s.stopEach = func() {
		cancel()
		wg.Wait()
	}
}

func (s *chainStage) run(kill context.Context, a command.Attempt) command.Exit {
	content, err := os.ReadFile(a.Paths.Input)
	s.mu.Lock()
	isOrder := string(content) == "order"
	rejects := s.rejects && isOrder
	jobTime := s.jobTime
	s.mu.Unlock()
	if rejects {
		_, _ = io.WriteString(a.Stderr, chainSecret)
		return command.Exit{Ran: true, Code: 65, Err: errors.New("exit code 65")}
	}
	select {
	case <-time.After(jobTime):
	case <-kill.Done():
		return command.Exit{Ran: true, Code: -1, Err: errors.New("terminated")}
	}
	if s.kind == stageResults {
		err = errors.Join(err, os.WriteFile(a.Paths.Result, content, 0o644), os.WriteFile(a.Paths.Result+"-"+s.name, []byte("note"), 0o644))
	} else {
		_, _ = a.Stdout.Write(content)
	}
	if err != nil {
		s.world.t.Error(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if isOrder {
		s.successes++
	}
	return command.Exit{Ran: true}
}

func (s *chainStage) setCommand(rejects bool, jobTime time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rejects = rejects
	s.jobTime = jobTime
}

func (s *chainStage) restart() {
	s.stopEach()
	s.stop()
	s.start()
	s.startEach()
}

// dead lists the node's own dead letters.
func (r *resident) dead() []httpapi.DeadFile {
	list, err := r.localClient().Dead(r.world.t.Context())
	r.world.must(err)
	return list.Dead
}

func (c *jobChain) last() *chainStage { return c.stages[len(c.stages)-1] }

// setArchive replaces an option of the archive's inbox.
func (c *jobChain) setArchive(old, replacement string) {
	c.archive.stop()
	c.archive.editSettings(old, replacement)
	c.archive.start()
}

func (c *jobChain) submit() { mustDrop(c.t, c.sender.dir, "order", "order") }

// failAtLastStage submits a job that the last stage rejects, awaits its failure at the sender, and repairs the command.
func (c *jobChain) failAtLastStage() {
	c.t.Helper()
	c.last().setCommand(true, time.Second)
	c.submit()
	c.wantFailure("exit-65")
	c.last().setCommand(false, time.Second)
}

func (c *jobChain) awaitFailure() {
	c.t.Helper()
	nodetest.Within(c.t, chainPatience, "the failure at the sender", func() (bool, string) {
		time.Sleep(time.Second)
		return c.sender.outboxes.CountFailed() == 1, ""
	})
}

// wantFailure waits until the sender lists the job with a code, and checks that a wait fails.
func (c *jobChain) wantFailure(code string) {
	c.t.Helper()
	nodetest.Within(c.t, chainPatience, "the failure at the sender", func() (bool, string) {
		time.Sleep(time.Second)
		failed := c.sender.failed(httpapi.DeadFilter{})
		return len(failed) == 1 && failed[0].Name == "order" && failed[0].Code == code, fmt.Sprintf("%+v", failed)
	})
	if got := c.sender.awaitProcessed(nil); got.Outcome != httpapi.WaitFailed {
		c.t.Fatalf("the wait has ended with %+v", got)
	}
}

// wantChanged checks that a command has changed one dead letter.
func (c *jobChain) wantChanged(done httpapi.DeadChanged, err error) {
	c.t.Helper()
	if err != nil || done.Files != 1 || done.Failed > 0 {
		c.t.Fatalf("got %+v, %v", done, err)
	}
}

// awaitClean waits until no node has a file of the job, except for the archive.
func (c *jobChain) awaitClean() {
	c.t.Helper()
	nodetest.Within(c.t, chainPatience, "empty directories", func() (bool, string) {
		time.Sleep(time.Second)
		left := c.sender.files("out/.relay/queues/*/*")
		for _, s := range c.stages {
			left = slices.Concat(left, s.files("in/order*"), s.files("in/.relay/each/dead/*"), s.files("out/order*"),
				s.files("out/.relay/queues/*/*"), s.files("out/.relay/dead/*/*"))
		}
		return len(left) == 0, fmt.Sprint(left)
	})
}

// wantDone waits for the end of the job, and checks how often the commands of the first and the last stage have succeeded.
func (c *jobChain) wantDone(firstRuns, lastRuns int) {
	c.t.Helper()
	c.awaitClean()
	time.Sleep(time.Minute) // for a repeat
	if got := c.sender.awaitProcessed(nil); got.Outcome != httpapi.WaitDelivered || got.Account.Jobs.Done != 1 {
		c.t.Errorf("the wait has ended with %+v", got)
	}
	if content, err := os.ReadFile(filepath.Join(c.archive.dir, "in", "order")); string(content) != "order" {
		c.t.Errorf("the archive has %q: %v", content, err)
	}
	if first, last := c.stages[0].countSuccesses(), c.last().countSuccesses(); first != firstRuns || last != lastRuns {
		c.t.Errorf("the first stage has succeeded %d times and the last %d times, want %d and %d", first, last, firstRuns, lastRuns)
	}
	c.sender.wantNoAlarm()
}

func (s *chainStage) countSuccesses() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.successes
}

// runsAfterRetry returns how often the first command has succeeded after a retry at the sender. An inbox that is no
// worker retries the failed result instead of its command.
func (c *jobChain) runsAfterRetry() int {
	if c.stages[0].kind == stageProcessed {
		return 1
	}
	return 2
}

// restartAll restarts one node after the other, each with its runner.
func (c *jobChain) restartAll() {
	for _, s := range c.stages {
		s.restart()
		time.Sleep(3 * time.Second)
	}
	c.sender.stop()
	c.sender.start()
}
