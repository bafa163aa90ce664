package node

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

// jobSources has the settings of the directories from which jobs come.
var jobSources = map[string]string{
	"outbox": "spool: out, after: { archive: archive }",
	"copy":   "copy: out",
	"tree":   "copy: out, tree: true",
}

// forEachSource runs a test for each kind of directory. The hub of its farm has no worker yet.
func forEachSource(t *testing.T, test func(t *testing.T, f *farm)) {
	for name, source := range jobSources {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simnet.Test(t, func(t *testing.T) {
				f := newFarm(t, "hub")
				f.hub.setSource(`spool: out, nexthop: 'split(name, ".")[0]'`, source)
				test(t, f)
			})
		})
	}
}

// setSource restarts a node with another directory for the cluster "work".
func (r *resident) setSource(old, source string) {
	r.stop()
	r.world.must(os.RemoveAll(filepath.Join(r.dir, "out", ".relay")))
	r.world.must(os.MkdirAll(filepath.Join(r.dir, "archive"), 0o750))
	r.editSettings(old, source+", nexthop: [ { match: '', cluster: work } ]")
	r.start()
	time.Sleep(time.Second) // a file that the first scan finds counts as an existing file
}

// operatorClient returns a client for a member, or for a node of a static network.
func (r *resident) operatorClient() *httpapi.Client {
	if slices.Contains(r.world.members, r) {
		return r.adminClient()
	}
	return r.localClient()
}

func (r *resident) resendAll(want int) {
	t := r.world.t
	t.Helper()
	got, err := r.operatorClient().Resend(t.Context(), httpapi.Resend{Since: time.Now().Add(-24 * time.Hour)}, nil)
	if err != nil || got.Queued != want || got.Failed > 0 {
		t.Fatalf("got %+v, %v; want %d queued files", got, err, want)
	}
}

// wantLate checks the lateness of the node's queues to a minute, and whether it warns of an absent worker.
func (r *resident) wantLate(want time.Duration, wantsWarning bool) {
	t := r.world.t
	t.Helper()
	queues, err := r.operatorClient().Queues(t.Context())
	r.world.must(err)
	late := time.Duration(httpapi.BacklogOf(nil, queues.Queues).OldestS) * time.Second
	list, err := r.operatorClient().Problems(t.Context())
	r.world.must(err)
	alarms := slices.DeleteFunc(slices.Clone(list.Problems), func(p httpapi.ListedProblem) bool { return !p.Severity.IsAlarm() })
	warns := slices.ContainsFunc(alarms, func(p httpapi.ListedProblem) bool { return p.Code == spool.CodeWorkerStopped })
	if (late-want).Abs() > time.Minute || warns != wantsWarning || (!warns && len(alarms) > 0) {
		t.Fatalf("jobs are late by %v, want %v; want a warning: %t; problems: %+v", late, want, wantsWarning, list.Problems)
	}
}

func TestJobsAreCancelledAndResentWithoutAWorker(t *testing.T) {
	t.Parallel()
	forEachSource(t, func(t *testing.T, f *farm) {
		f.submit(3)
		f.hub.withdraw(httpapi.Withdrawal{Name: "*.[12]", DryRun: true}, httpapi.Withdrawn{Unsent: 2})
		f.hub.withdraw(httpapi.Withdrawal{Name: "*.[12]"}, httpapi.Withdrawn{Unsent: 2})
		worker := f.startWorkers("w1")[0]
		time.Sleep(5 * time.Minute)
		if results := f.hub.files("in/*.result"); len(results) != 1 {
			t.Fatalf("got the results %q, want one", results)
		}

		f.must(worker.Worker().SetDraining(t.Context(), true))
		time.Sleep(time.Minute)
		f.submit(1)
		f.hub.withdraw(httpapi.Withdrawal{}, httpapi.Withdrawn{Unsent: 1})

		worker.leave()
		time.Sleep(time.Minute)
		kept := max(1, len(f.hub.files("out/work.*"))) // the archive has only the finished job
		f.hub.resendAll(kept)
		f.startWorkers("w2")
		time.Sleep(5 * time.Minute)
		if results := f.hub.files("in/*.result"); len(results) != 1+kept {
			t.Errorf("got the results %q, want %d", results, 1+kept)
		}
	})
}

func TestJobsAreCancelledAndResentWhileAllLastingWorkersDrain(t *testing.T) {
	t.Parallel()
	for name, source := range jobSources {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simnet.Test(t, func(t *testing.T) {
				p := newPool(t, 1, time.Second)
				s := p.senders[0]
				s.setSource(`spool: out, nexthop: '"work"'`, source)
				p.submit(1)
				p.wantFinished(1)
				time.Sleep(time.Minute)
				p.editTable("port: 10100", "port: 10100, state: draining")
				s.resendAll(1)
				p.submit(3)
				s.withdraw(httpapi.Withdrawal{Name: "*[12]"}, httpapi.Withdrawn{Unsent: 2})
				p.editTable(", state: draining", "")
				time.Sleep(5 * time.Minute)
				if runs := p.countRuns(func(jobRun) bool { return true }); p.finished() != 2 || runs != 3 {
					t.Errorf("%d jobs had %d runs, want 2 and 3", p.finished(), runs)
				}
			})
		})
	}
}

func TestCancellationReportsTheFilesThatItCannotReach(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, "hub")
		f.hub.setSource(`spool: out, nexthop: 'split(name, ".")[0]'`, "spool: out, ordered: true")
		f.submit(1)
		if got := f.hub.withdraw(httpapi.Withdrawal{}, httpapi.Withdrawn{Left: 1, Unclaimed: 1}); len(got.Notes) != 1 {
			t.Errorf("got the notes %q, want one", got.Notes)
		}
	})
}

func TestJobsAgeWhileThePoolHasNoWorker(t *testing.T) {
	t.Parallel()
	forEachSource(t, func(t *testing.T, f *farm) {
		f.submit(2)
		time.Sleep(10 * time.Minute)
		f.hub.wantLate(10*time.Minute, false)
		f.hub.awaitProblems(spool.CodeNoWorker, "cluster work has no worker")
		f.hub.awaitProblems(spool.CodeRetrying)
		time.Sleep(10 * time.Minute)
		f.hub.wantLate(20*time.Minute, true)
		f.startWorkers("w1")
		time.Sleep(5 * time.Minute)
		f.hub.wantLate(0, false)
	})
}

func TestExistingFilesWaitQuietlyForTheFirstWorker(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, "hub")
		f.hub.stop()
		f.submit(2)
		f.hub.setSource(`spool: out, nexthop: 'split(name, ".")[0]'`, "copy: out")
		time.Sleep(10 * time.Minute)
		f.hub.wantLate(10*time.Minute, false)
	})
}

func TestJobAgesOnlyWhileItsWorkerIsDead(t *testing.T) {
	t.Parallel()
	for _, source := range []string{"spool: out", "copy: out"} {
		t.Run(source, func(t *testing.T) {
			t.Parallel()
			simnet.Test(t, func(t *testing.T) {
				p := newPool(t, 1, 3*time.Hour)
				s, w := p.senders[0], p.workers[0]
				s.setSource(`spool: out, nexthop: '"work"'`, source)
				p.submit(1)
				time.Sleep(20 * time.Minute)
				s.wantLate(0, false)
				w.stop()
				time.Sleep(10 * time.Minute)
				s.wantLate(10*time.Minute, false)
				time.Sleep(10 * time.Minute)
				s.wantLate(20*time.Minute, true)
				w.start()
				time.Sleep(2 * time.Minute)
				s.wantLate(0, false)
			})
		})
	}
}

func TestWaitEndsBesideAnEntryThatCannotBeSent(t *testing.T) {
	t.Parallel()
	entries := map[string]func(dir string) error{
		"Latin-1":   func(dir string) error { return os.WriteFile(filepath.Join(dir, "caf\xe9"), nil, 0o644) },
		"directory": func(dir string) error { return os.Mkdir(filepath.Join(dir, "sub"), 0o755) },
		"unrouted":  func(dir string) error { return os.WriteFile(filepath.Join(dir, "other"), nil, 0o644) },
	}
	for _, source := range []string{"spool: out", "spool: out, ordered: true", "copy: out"} {
		for kind, create := range entries {
			t.Run(source+"/"+kind, func(t *testing.T) {
				t.Parallel()
				simnet.Test(t, func(t *testing.T) {
					p := newPool(t, 1, time.Minute)
					s := p.senders[0]
					s.editSettings(`'"work"'`, "RULES")
					s.setSource("spool: out, nexthop: RULES", source)
					s.editSettings("match: ''", "match: 'job'")
					s.stop()
					s.start()
					p.must(create(filepath.Join(s.dir, "out")))
					p.submit(2)
					got := s.awaitProcessed(func(d httpapi.WaitedDirectory) {
						if p.finished() == 1 && p.jobs == 2 { // later jobs are not awaited
							p.submit(5)
						}
					})
					if got.Outcome != httpapi.WaitFailed || p.finished() != 2 {
						t.Errorf("after %d results: %+v", p.finished(), got)
					}
				})
			})
		}
	}
}

func TestWaitFollowsAnEntryThatIsRepaired(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, 5*time.Minute)
		out := filepath.Join(p.senders[0].dir, "out")
		p.must(os.WriteFile(filepath.Join(out, "caf\xe9"), []byte("cafe"), 0o644))
		p.submit(1)
		repair := time.AfterFunc(time.Minute, func() { p.must(os.Rename(filepath.Join(out, "caf\xe9"), filepath.Join(out, "cafe"))) })
		defer repair.Stop()
		if got := p.senders[0].awaitProcessed(nil); got.Outcome != httpapi.WaitDelivered || p.finished() != 2 {
			t.Errorf("after %d results: %+v", p.finished(), got)
		}
	})
}

func TestWaitEndsIfAMarkerWaitsForAnEntryThatCannotBeSent(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, time.Minute)
		s := p.senders[0]
		s.setSource(`spool: out, nexthop: '"work"'`, "copy: out, send_last: [ ready ]")
		p.must(os.WriteFile(filepath.Join(s.dir, "out", "caf\xe9"), nil, 0o644))
		p.submit(2)
		mustDrop(t, s.dir, "ready", fmt.Sprint(p.jobs))
		if got := s.awaitProcessed(nil); got.Outcome != httpapi.WaitFailed || p.finished() != 2 {
			t.Errorf("after %d results: %+v", p.finished(), got)
		}
	})
}

func TestFileDoesNotExpireWhileItsPoolHasNoWorker(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, "hub")
		f.hub.setSource(`spool: out, nexthop: 'split(name, ".")[0]'`, "spool: out, max_age: 1m")
		f.submit(1)
		time.Sleep(5 * time.Minute)
		f.startWorkers("w1")
		f.awaitResults(time.Minute)
	})
}
