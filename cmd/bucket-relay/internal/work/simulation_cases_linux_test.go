package work

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool"
)

// These cases are rare in the seeded scenarios. The farm checks the same properties in them.

// awaitRun waits until the run with a number has begun, and returns its machine.
func (f *farm) awaitRun(number int) *machine {
	f.t.Helper()
	nodetest.Eventually(f.t, fmt.Sprint("run ", number), func() (bool, string) { return len(f.hosts()) > number, "" })
	host := f.hosts()[number]
	return f.machines[slices.IndexFunc(f.machines, func(m *machine) bool { return m.host == host })]
}

// hosts returns the host of each run.
func (f *farm) hosts() (hosts []string) {
	f.update(func() {
		for _, r := range f.runs {
			hosts = append(hosts, r.host)
		}
	})
	return hosts
}

func TestRetryGoesToAnotherWorkerAndCountsAsAnAttempt(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, 1, 2)
		f.submit(failing, time.Second)
		f.awaitOutcomes(5 * time.Minute)
		if hosts := f.hosts(); len(hosts) != tries || hosts[0] == hosts[1] {
			t.Errorf("the job has run on %v", hosts)
		}
	})
}

// The resumed worker has one slot, so it gives one job back before it has taken that job again.
func TestAttemptsCountThroughAKillAndAStopOfTheWorker(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, 1, 1)
		f.submit(failing, 3*time.Second)
		f.submit(failing, 3*time.Second)
		m := f.awaitRun(1)
		time.Sleep(3*time.Second + inFlight)
		m.faults <- fault{resumes, restartDelay}
		f.awaitRun(2)
		m.faults <- fault{getsSIGTERM, restartDelay}
		f.awaitOutcomes(10 * time.Minute)
		f.update(func() {
			failed := slices.DeleteFunc(slices.Clone(f.runs), func(r *run) bool { return r.outcome != runFailed })
			if len(failed) != 2*tries {
				t.Errorf("two jobs have had the attempts %v", failed)
			}
		})
	})
}

// Only the sender knows the attempts at other workers, so the last worker uses all of its own.
func TestJobWhoseSenderIsGoneForGoodEndsAtItsWorker(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, 1, 1, tries)
		j := f.submit(failingLater, lease+10*time.Second)
		sender := f.awaitRun(0)
		for n := range tries {
			f.awaitRun(n + 1)
		}
		sender.faults <- fault{isReplaced, restartDelay}
		f.awaitOutcomes(10 * time.Minute)
		f.remove(j)
		f.awaitAllOK(longSleep)
		f.update(func() {
			orphans := slices.DeleteFunc(slices.Clone(f.runs), func(r *run) bool { return !r.isOrphan })
			if len(orphans) != tries-1 {
				t.Errorf("the attempts without a sender are %v", orphans)
			}
		})
	})
}

func TestReturningWorkerLeavesItsOldJobsAlone(t *testing.T) {
	t.Parallel()
	for _, absence := range []fault{{resumes, 2 * lease}, {sleeps, 2 * lease}, {sleeps, longSleep}} {
		simnet.Run(t, fmt.Sprint(absence.kind, " for ", absence.lasts), func(t *testing.T) {
			f := newFarm(t, 1, 2)
			for range 4 {
				f.submit(healthy, 3*time.Second)
			}
			f.awaitRun(0).faults <- absence
			f.awaitOutcomes(absence.lasts)
			f.hub.restart(true, time.Second)
			time.Sleep(absence.lasts)
			f.awaitAllOK(3 * time.Minute)
		})
	}
}

func TestWorkerKeepsOnlyItsIdentityAfterAPowerCut(t *testing.T) {
	t.Parallel()
	for _, outage := range []time.Duration{restartDelay, 2 * lease} {
		simnet.Run(t, outage.String(), func(t *testing.T) {
			f := newFarm(t, 1, 1)
			for range 4 {
				f.submit(healthy, time.Second)
			}
			m := f.awaitRun(1)
			name := m.process.Load().site.Name
			if len(glob(m.dir, "*/"+unsyncedFile)) != 1 {
				t.Fatal("a new worker syncs its jobs")
			}
			m.faults <- fault{losesPower, outage}
			f.awaitOutcomes(outage + time.Minute)
			f.awaitAllOK(3 * time.Minute)
			if p := m.process.Load(); p.site.Name != name || p.cfg.Environment.Syncs != nil || len(glob(m.dir, "*/"+unsyncedFile)) > 0 {
				t.Errorf("%s has returned as %s, or still omits its syncs", name, p.site.Name)
			}
		})
	}
}

// The restarted sender has no receipt for the job at the silent worker.
func TestWorkerThatMissesTheRestartOfItsSenderDeletesTheJob(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, 1, 2)
		j := f.submit(failing, 3*time.Second)
		f.awaitRun(1).faults <- fault{resumes, 3 * time.Minute}
		f.hub.restart(false, time.Second)
		f.awaitOutcomes(5 * time.Minute)
		f.remove(j)
		f.awaitAllOK(5 * time.Minute)
	})
}

func TestJobOfAWorkerThatNeverRespondsToARestartedSenderIsNotStranded(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, 1, 1)
		f.submit(healthy, 3*time.Second)
		f.awaitRun(0).faults <- fault{isReplaced, longSleep}
		f.hub.restart(false, time.Second)
		f.awaitOutcomes(2 * longSleep)
	})
}

// After the first restart, the job is in doubt at its dead worker, and goes to the other.
func TestRestartedSenderCancelsAJobThatWasInDoubt(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, 1, 2)
		j := f.submit(failing, 5*time.Second)
		f.awaitRun(0).faults <- fault{isReplaced, longSleep}
		f.hub.restart(false, time.Second)
		time.Sleep(lease)
		f.awaitRun(1)
		time.Sleep(6 * time.Second)
		f.hub.restart(true, time.Second)
		f.cancel(j)
		time.Sleep(2 * patience)
	})
}

func TestJobOfASilentWorkerRaisesNoAlarmAfterARestart(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, 1, 2)
		f.submit(failing, 4*time.Second)
		first, second := f.awaitRun(0), f.awaitRun(1)
		first.faults <- fault{getsSIGTERM, restartDelay}
		time.Sleep(3 * time.Second)
		second.faults <- fault{isReplaced, 2 * lease}
		f.hub.restart(false, time.Second)
		f.awaitOutcomes(5 * time.Minute)
	})
}

// The healthy job is so long that it would be interrupted in every run beside the other.
func TestHealthyJobOutlivesAPoisonJobBesideIt(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, 2, 1)
		poison := f.submit(stopping, 2*time.Second)
		f.submit(healthy, time.Minute)
		f.awaitOutcomes(20 * time.Minute)
		if failed := f.listFailed(); !slices.Equal(failed, []*job{poison}) {
			t.Errorf("%d jobs have failed, want only the poison job", len(failed))
		}
	})
}

func TestSenderTakesOverAFailureAndReleasesItsWorker(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, 1, 1)
		f.submit(invalid, time.Second)
		f.submit(healthy, time.Second)
		f.awaitOutcomes(time.Minute)
		time.Sleep(time.Second)
		m := f.awaitRun(0)
		if dead := glob(m.dir, "*/jobs/.relay/each/dead/*"); len(dead) > 0 {
			t.Errorf("the worker keeps %q", dead)
		}

		p, began := m.process.Load(), time.Now()
		m.faults <- fault{getsSIGTERM, restartDelay}
		<-p.ended
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("the worker has waited for %s", took)
		}
	})
}

func TestResumedWorkerDoesNotRepeatACancelledJob(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, 1, 1)
		j := f.submit(healthy, time.Minute)
		m := f.awaitRun(0)
		f.cancel(j)
		m.faults <- fault{resumes, restartDelay}
		time.Sleep(2 * patience)
		if hosts := f.hosts(); len(hosts) != 1 {
			t.Errorf("the job has run on %v", hosts)
		}
	})
}

// With a node's default, the history would grow for 70,000 jobs.
func TestHistoryOfAWorkerIsLimitedToAMegabyte(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, 1, 1)
		f.submit(healthy, time.Second)
		if limit := f.awaitRun(0).process.Load().site.Log.HistoryBytes; limit == 0 || limit > 1e6 {
			t.Errorf("the limit is %d bytes", limit)
		}
		f.awaitOutcomes(time.Minute)
	})
}

// lateConfig returns what findServers needs on a further machine of the first pool.
func (f *farm) lateConfig() Config {
	return Config{Invitation: f.invite(0), Dir: f.newDir(), Notify: func(string) {}, Environment: f.environment("late")}
}

func TestWorkerPrefersTheMemberThatResponds(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		cfg := newFarm(t, 1, 1).lateConfig()
		hub, absent := cfg.Invitation.Servers[0], "https://hub:10099"
		cfg.Invitation.Servers = []string{absent, hub}
		if got, err := findServers(t.Context(), cfg); err != nil || !slices.Equal(got, []string{hub, absent}) {
			t.Errorf("got %v, %v", got, err)
		}
	})
}

func TestWorkerEndsWithItsInvitation(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, 1, 1)
		cfg := f.lateConfig()
		cfg.Invitation = f.inviteFor(0, "2m")
		cfg.Log = f.logger("late")
		servers, err := findServers(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		w, err := openWorker(t.Context(), cfg, servers)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		running := w.watch(ctx)
		_, starting := findServers(t.Context(), cfg)
		for _, err := range []error{running, starting} {
			if !strings.Contains(fmt.Sprint(err), "expired at") {
				t.Errorf("got %v", err)
			}
		}
		if err := w.end(); err != nil {
			t.Error(err)
		}
	})
}

// The restart forgets the result's receipt, and the deleted job allows no further upload that could recover it.
func TestResumedWorkerDropsTheFailedResultOfADeletedJob(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, 1, 2, 1)
		f.submit(failingLater, time.Second)
		first := f.awaitRun(0)
		f.awaitRun(1)
		first.faults <- fault{resumes, 4 * time.Minute}
		f.awaitOutcomes(4 * time.Minute)
		for _, j := range f.listFailed() {
			f.remove(j)
		}
		time.Sleep(4 * time.Minute)
		f.awaitAllOK(5 * time.Minute)
	})
}

func TestResultThatWaitsForALaterPoolRaisesAnAlarm(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, 1, 1, 1)
		f.machines[1].faults <- fault{getsSIGTERM, 25 * time.Minute}
		time.Sleep(time.Minute)
		f.submit(healthy, time.Second)
		time.Sleep(10 * time.Minute)
		if alarms := f.alarms(); len(alarms) > 0 {
			t.Errorf("after 10 minutes, the hub reports %q", alarms)
		}
		time.Sleep(7 * time.Minute)
		if alarms := f.alarms(); len(alarms) != 1 || !strings.Contains(alarms[0], "cluster second has no worker") {
			t.Errorf("after 17 minutes, the hub reports %q", alarms)
		}
		f.awaitOutcomes(10 * time.Minute)
		f.awaitAllOK(5 * time.Minute)
	})
}

// alarms returns the reasons of the hub's warnings and critical problems.
func (f *farm) alarms() (reasons []string) {
	list, err := f.hub.admin.Problems(f.t.Context())
	f.must(err)
	for _, p := range list.Problems {
		if p.Severity == spool.SeverityWarning || p.Severity == spool.SeverityCritical {
			reasons = append(reasons, p.Reason)
		}
	}
	return reasons
}
