package work

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

// librarian changes the inputs of a library, and kills its machines.
type librarian struct {
	*library
	rng    *rand.Rand
	films  map[*member][]string // the stems in each copied directory
	counts map[string]int       // of what has happened
}

const (
	filmsPerSender = 4
	// copyTime is how long a sender may take to queue a new file.
	copyTime = 3 * time.Second
)

// edit corrects, renames or deletes a film of a copied directory, or adds one.
func (l *librarian) edit(sender *member) {
	films := l.films[sender]
	if len(films) < filmsPerSender {
		l.films[sender] = append(films, l.add(sender))
		return
	}
	i := l.rng.IntN(len(films))
	old := l.latest()[films[i]]
	next := version{sender: sender, stem: old.stem, container: old.container, isFlawed: l.rng.IntN(4) == 0}
	switch {
	case l.rng.IntN(3) > 0:
		l.counts["corrected"]++
		l.write(next)
	case old.container+1 < len(containers) && l.rng.IntN(3) > 0:
		l.counts["renamed"]++
		l.delete(old)
		next.container++
		l.write(next)
	default:
		l.counts["deleted"]++
		l.delete(old)
		films[i] = l.add(sender)
	}
}

func (l *librarian) add(sender *member) (stem string) {
	l.counts["added"]++
	stem = fmt.Sprintf("%s/film%d", sender.host, l.counts["added"])
	l.write(version{sender: sender, stem: stem, isFlawed: l.rng.IntN(4) == 0})
	return stem
}

// retryFailed repairs and retries the failed jobs of a sender, except the jobs of corrected files. It returns the number
// of all failed jobs. A job may also have used up its attempts in kills.
func (l *librarian) retryFailed(sender *member) int {
	l.t.Helper()
	failed, err := sender.admin.ListFailed(l.t.Context(), httpapi.DeadFilter{}, "", httpapi.MaxDeadPage)
	l.must(err)
	for _, file := range failed.Dead {
		v := l.version(int(file.Size))
		l.logf("version %d of %s has failed: %s", v.number, file.Name, file.Reason)
		if strings.Contains(file.Reason, "is not published") || strings.Contains(file.Reason, "the inbox has only") {
			l.t.Fatalf("%s has failed at the inbox: %s", file.Name, file.Reason)
		}
		if l.isCorrected(v) {
			continue
		}
		l.counts["retried"]++
		l.change(v.number, func(v *version) { v.isRepaired = true })
		_, err := sender.admin.RetryFailed(l.t.Context(), httpapi.DeadFilter{IDs: []string{file.ID}})
		l.must(err)
	}
	return len(failed.Dead)
}

// awaitConverted is the command wait --processed on each sender, with the retries that it recommends.
func (l *librarian) awaitConverted() {
	l.t.Helper()
	for _, sender := range l.members {
		for retries := 0; !l.isConverted(sender); retries++ {
			if l.retryFailed(sender) == 0 || retries == 3 {
				l.t.Fatalf("the wait on %s keeps failing", sender.host)
			}
		}
	}
}

func (l *librarian) isConverted(sender *member) bool {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.t.Context(), time.Hour)
	defer cancel()
	waited, err := sender.admin.Wait(ctx, httpapi.Wait{Processed: new(true)}, func(httpapi.Waited) {})
	l.logf("the wait on %s has returned: %s", sender.host, waited.Outcome())
	l.must(err)
	return waited.Outcome() == httpapi.WaitDelivered
}

// killOne kills a member or a worker, if possible while the inbox holds a part of a run.
func (l *librarian) killOne() {
	before := l.countHeld()
	for range 200 {
		await.Sleep(l.t.Context(), 25*time.Millisecond)
		if l.countHeld() > before {
			l.counts["killed within a run"]++
			break
		}
	}
	pick, kind := l.rng.IntN(1000), choose(l.rng, []faultKind{resumes, isReplaced})
	pause := restartDelay
	if l.rng.IntN(6) == 0 { // a worker that returns late repeats the jobs that others have finished
		pause = 2 * lease
	}
	running := slices.DeleteFunc(slices.Clone(l.machines), func(m *machine) bool { return m.process.Load() == nil })
	if l.rng.IntN(4) == 0 || len(running) == 0 {
		l.members[pick%len(l.members)].restart(true, time.Second)
		return
	}
	m := running[pick%len(running)]
	for _, sending := range running {
		if pick < 500 && len(glob(sending.dir, "*/results/.relay/queues/*/*")) > 0 {
			m = sending
		}
	}
	m.faults <- fault{kind, pause}
}

// wantNoRelapse requires that no result has given way to one of an earlier version, or of the run before a retry.
func (l *librarian) wantNoRelapse(before, now map[string]result) {
	l.t.Helper()
	for name, r := range now {
		old := before[name]
		undoesRetry := r.version == old.version && old.isRepaired && !r.isRepaired
		isLate := l.hasSuccessor(l.version(r.version)) // its successor may have removed the result meanwhile
		if (r.version < old.version && !isLate) || undoesRetry {
			l.t.Fatalf("%s has gone back from %v to %v", name, old, r)
		}
	}
}

// storm changes some inputs before each kill.
func (l *librarian) storm(kills int) {
	hub, nas, shop := l.members[0], l.members[1], l.members[2]
	for range filmsPerSender {
		l.edit(hub)
		l.edit(nas)
	}
	var shown map[string]result
	for i := range kills {
		await.Sleep(l.t.Context(), copyTime)
		l.edit(hub)
		l.edit(nas)
		if i%3 == 0 {
			l.add(shop)
		}
		l.retryFailed(choose(l.rng, l.members))
		l.killOne()
		now := l.wantWholeRuns()
		l.wantNoRelapse(shown, now)
		shown = now
	}
}

func newLibrarian(t *testing.T) *librarian {
	return &librarian{library: newLibrary(t), rng: rand.New(rand.NewPCG(1, 2)), films: map[*member][]string{}, counts: map[string]int{}}
}

func TestWaitingJobIsSkippedOnlyIfItsResultsWouldBeReplaced(t *testing.T) {
	tier.NoRace(t)
	t.Parallel()
	for _, mayDrop := range []bool{false, true} {
		simnet.Test(t, func(t *testing.T) {
			l := newLibrarian(t)
			l.mayDrop.Store(mayDrop)
			for _, m := range l.machines[:2] {
				m.faults <- fault{getsSIGTERM, 5 * copyTime}
			}
			for _, stem := range []string{"corrected", "deleted", "corrected"} {
				await.Sleep(t.Context(), copyTime)
				l.write(version{sender: l.hub, stem: stem})
			}
			l.delete(l.version(2))
			l.awaitConverted()
			l.wantLastVersions()
			if isCut := l.version(1).isCut; isCut != mayDrop {
				t.Errorf("the outdated job has run: %t; its command may have no output: %t", isCut, mayDrop)
			}
		})
	}
}

func TestInboxEndsLikeALocalRunOfTheLastVersions(t *testing.T) {
	tier.Quick(t, "One current result")
	tier.NoRace(t)
	kills := tier.Sample(t, 20, 200)
	if tier.IsQuickRun(t) {
		kills = 4
	}
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		l := newLibrarian(t)
		l.storm(kills)
		l.awaitConverted()
		l.wantLastVersions()
		t.Logf("%d kills, %d runs: %v", kills, l.runs.Load(), l.counts)
		for _, event := range []string{"corrected", "renamed", "deleted", "retried", "killed within a run"} {
			if l.counts[event] == 0 && !tier.IsQuickRun(t) {
				t.Errorf("nothing was %s", event)
			}
		}

		l.program.Store(1)
		for sender := range l.films {
			_, err := sender.admin.Resend(t.Context(), httpapi.Resend{Since: time.Unix(0, 0)}, nil)
			l.must(err)
		}
		l.awaitConverted()
		for name, r := range l.wantLastVersions() {
			v := l.version(r.version)
			if isResent := l.films[v.sender] != nil && !v.isDeleted; isResent != (r.program == 1) {
				t.Errorf("after a resend, %s is %v", name, r)
			}
		}
		if held := l.countHeld(); held > 0 {
			t.Errorf("the inbox holds %d results", held)
		}
	})
}
