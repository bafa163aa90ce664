package node

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/connector/each/command"
)

// servedInbox is a node whose inbox has no options, with a sender and the real `each`.
type servedInbox struct {
	*resident
	t        *testing.T
	sender   *resident
	stopEach func()

	mu       sync.Mutex
	isFrozen bool     // commands do not end
	finished []string // the labels of the successful runs
}

// testServed runs a test for the inbox of a site, whose sender is the member, or for the reverse.
func testServed(t *testing.T, isOnSite bool, test func(*servedInbox)) {
	t.Helper()
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		s := &servedInbox{resident: w.addSite("depot"), t: t, sender: w.members[0], stopEach: func() {}}
		if !isOnSite {
			s.resident, s.sender = s.sender, s.resident
		}
		if !config.SupportsProcessed(s.dir) {
			t.Skip("the file system has no extended attributes")
		}
		t.Cleanup(func() { s.stopEach() })
		test(s)
	})
}

func (s *servedInbox) path() string { return filepath.Join(s.dir, "in") }

func (s *servedInbox) startEach() {
	ctx, cancel := context.WithCancel(context.Background())
	started := make(chan struct{})
	cfg := each.Config{Inbox: s.path(), Command: []string{"true"}, Parallel: 1, Tries: 3, Poller: simnet.Poll, RunCommand: s.runCommand}
	cfg.OnStart = func() { close(started) }
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := each.Run(ctx, ctx, cfg); err != nil {
			s.t.Error(err)
		}
	})
	s.stopEach = func() {
		cancel()
		wg.Wait()
	}
	<-started
}

func (s *servedInbox) runCommand(kill context.Context, a command.Attempt) command.Exit {
	for !s.finish(filepath.Ext(a.Paths.Input)[1:]) {
		select {
		case <-time.After(time.Second):
		case <-kill.Done():
			return command.Exit{Ran: true, Code: 1, Err: kill.Err()}
		}
	}
	return command.Exit{Ran: true}
}

func (s *servedInbox) finish(label string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isFrozen {
		s.finished = append(s.finished, label)
	}
	return !s.isFrozen
}

func (s *servedInbox) freeze(isFrozen bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isFrozen = isFrozen
}

// deliver sends files, and lets them arrive.
func (s *servedInbox) deliver(labels ...string) {
	for _, label := range labels {
		s.sender.send(s.resident, label)
	}
	synctest.Sleep(20 * time.Second)
}

func (s *servedInbox) retained() []string {
	paths, err := filepath.Glob(filepath.Join(s.sender.dir, "out/.relay/queues/*/*."+s.name+".*"))
	s.world.must(err)
	return paths
}

func (s *servedInbox) wantRetained(files int) {
	s.t.Helper()
	if got := s.retained(); len(got) != files {
		s.t.Fatalf("the sender has %q, want %d files", got, files)
	}
}

// wantFinished waits until the sender has no file left, and then checks the runs.
func (s *servedInbox) wantFinished(labels ...string) {
	s.t.Helper()
	nodetest.Within(s.t, 10*time.Minute, "the sender has no file", func() (bool, string) {
		synctest.Sleep(time.Second)
		return len(s.retained()) == 0, fmt.Sprint(s.retained())
	})
	synctest.Sleep(time.Minute)
	s.mu.Lock()
	defer s.mu.Unlock()
	if got := slices.Sorted(slices.Values(s.finished)); !slices.Equal(got, labels) {
		s.t.Fatalf("the command has finished %q, want %q", got, labels)
	}
}

// wantKind checks the settings that are in force after the next check of the inbox.
func (s *servedInbox) wantKind(want string) {
	s.t.Helper()
	synctest.Sleep(3 * checkInterval)
	c := s.inboxes.Statuses()[0].Collector
	got := "published"
	if c.Worker {
		got = "worker"
	} else if c.Acknowledge == config.AcknowledgeProcessed {
		got = "processed"
	}
	if got != want {
		s.t.Fatalf("the inbox is %s, want %s", got, want)
	}
}

func (s *servedInbox) setMode(mode fsm.Mode) {
	s.world.must(s.world.members[0].adminClient().SetCluster(s.t.Context(), s.name, httpapi.ClusterSpec{Mode: mode}))
}

func (s *servedInbox) remove(labels ...string) {
	for _, label := range labels {
		s.world.must(os.Remove(filepath.Join(s.path(), s.name+"."+label)))
	}
}

func TestWaitingFilesSurviveTheLossOfAServedInbox(t *testing.T) {
	for name, isOnSite := range map[string]bool{"site": true, "member": false} {
		t.Run(name, func(t *testing.T) {
			testServed(t, isOnSite, func(s *servedInbox) {
				s.freeze(true)
				s.startEach()
				s.deliver("a", "b", "c") // before the node's next check
				s.wantRetained(3)
				s.stopEach()
				s.stop()
				s.world.must(os.RemoveAll(s.path()))
				s.world.must(os.Mkdir(s.path(), 0o750))
				s.start()
				synctest.Sleep(5 * time.Minute)
				s.wantRetained(3)
				s.freeze(false)
				s.startEach()
				s.wantFinished("a", "b", "c")
			})
		})
	}
}

func TestEmptiedInboxIsServedUntilEachIsStopped(t *testing.T) {
	testServed(t, true, func(s *servedInbox) {
		empty := func() {
			s.world.must(os.RemoveAll(s.path()))
			s.world.must(os.Mkdir(s.path(), 0o750))
			synctest.Sleep(time.Minute)
		}
		s.startEach()
		s.wantKind("processed")
		s.stopEach()
		empty()
		s.wantKind("processed")
		if wasExpected, err := each.Retire(s.path()); !wasExpected || err != nil {
			s.t.Fatalf("Retire = %v, %v; want a runner that was expected", wasExpected, err)
		}
		s.wantKind("published")
		empty()
		s.wantKind("published")
	})
}

func TestServedInboxRetainsThroughRestarts(t *testing.T) {
	testServed(t, true, func(s *servedInbox) {
		s.setMode(fsm.ModeOne)
		s.stop()
		s.freeze(true)
		s.startEach()
		s.start()
		s.wantKind("worker")
		s.deliver("a", "b")
		s.stopEach()
		s.stop()
		s.start()
		if !s.inboxes.Statuses()[0].Collector.Worker {
			s.t.Error("the inbox has opened without the settings of a worker")
		}
		synctest.Sleep(5 * time.Minute)
		s.wantRetained(2)
		s.freeze(false)
		s.startEach()
		s.wantFinished("a", "b")
	})
}

func TestServedInboxFollowsItsModeAndItsConfiguration(t *testing.T) {
	testServed(t, true, func(s *servedInbox) {
		s.setMode(fsm.ModeOne)
		s.wantKind("published")
		s.startEach()
		s.wantKind("worker")
		for setting, want := range map[string]string{
			"acknowledge: published": "published",
			"acknowledge: processed": "worker",
			"worker: false":          "processed",
			"numbered: true":         "processed",
			"on_conflict: replace":   "published",
			"tree: true":             "published",
			"results: true":          "published",
		} {
			s.t.Log(setting)
			s.editSettings("spool: in", "spool: in, "+setting)
			done, err := s.ReloadFile(s.t.Context())
			s.world.must(err)
			if len(done.Changed) == 0 {
				s.t.Errorf("the reload does not report %s", setting)
			}
			s.wantKind(want)
			s.editSettings(", "+setting, "")
		}
		_, err := s.ReloadFile(s.t.Context())
		s.world.must(err)
		s.wantKind("worker")
		s.setMode(fsm.ModeAll)
		s.wantKind("processed")
	})
}

func TestStopOfEachLeavesTheRetainedFilesInTheInbox(t *testing.T) {
	testServed(t, true, func(s *servedInbox) {
		s.setMode(fsm.ModeOne)
		s.startEach()
		s.deliver("a")
		s.stopEach()
		s.deliver("b", "c")
		s.wantRetained(2)
		_, err := each.Retire(s.path())
		s.world.must(err)
		s.wantKind("published")
		s.wantFinished("a")
		s.await("b")
		s.await("c")
		s.wantEmptyInbox()
	})
}

func TestJobsThatAreDeletedFromAServedInboxRunAnyway(t *testing.T) {
	testServed(t, true, func(s *servedInbox) {
		s.freeze(true)
		s.startEach()
		s.deliver("a")
		s.deliver("b", "c")
		s.remove("b", "c")
		s.freeze(false)
		s.wantFinished("a", "b", "c")
		if warnings := s.inboxes.Statuses()[0].Notes; !strings.Contains(fmt.Sprint(warnings), "--stop") {
			s.t.Errorf("the warnings are %q", warnings)
		}
	})
}

func TestRemovalMeansDoneForAnotherConsumer(t *testing.T) {
	testServed(t, true, func(s *servedInbox) {
		s.editSettings("spool: in", "spool: in, acknowledge: processed")
		_, err := s.ReloadFile(s.t.Context())
		s.world.must(err)
		s.startEach()
		s.stopEach()
		_, err = each.Retire(s.path())
		s.world.must(err)
		s.deliver("a")
		s.wantRetained(1)
		s.remove("a")
		s.wantFinished()
		s.wantEmptyInbox()
	})
}

func TestFilesThatAnOlderRunnerHasFinishedAreNotRepeated(t *testing.T) {
	testServed(t, true, func(s *servedInbox) {
		s.freeze(true)
		s.startEach()
		s.deliver("a")
		s.sender.stop()
		s.freeze(false)
		synctest.Sleep(time.Minute)
		s.stopEach()
		journal := filepath.Join(s.path(), ".relay/each")
		s.world.must(os.Remove(filepath.Join(journal, "done")))
		nodetest.MustWrite(s.t, filepath.Join(journal, "served"), `{"finished":1,"slots":1}`)
		s.startEach()
		s.stopEach()
		s.sender.start()
		s.deliver("b")
		s.remove("b")
		s.startEach()
		s.wantFinished("a", "b")
	})
}
