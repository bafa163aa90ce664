package each

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// This file chooses the next inputs, and starts their attempts.

// startAttempts starts as many commands as allowed, and arranges for loop to wake when more can start.
func (r *runner) startAttempts() {
	for r.ctx.Err() == nil {
		if r.running >= r.maxRunning() {
			return
		}
		if r.cfg.Cache != nil && r.cfg.Cache.IsReserved() {
			return
		}
		if r.pause.mustWait() {
			return
		}
		if r.check != checked {
			first := r.check == neverChecked
			r.running++
			go func() { r.results <- r.checkDestination(first) }() // drain waits for it
			return
		}
		in, err := r.next()
		if err != nil {
			if r.ctx.Err() == nil {
				r.pause.begin(err, connector.BlockerOf(err))
			}
			continue
		}
		if in == nil {
			if r.running == 0 {
				r.tidyWhileIdle()
			}
			r.finder.ScheduleWake(r.nextDue())
			return
		}
		r.tally.begin(in)
		r.claimJob(in)
		r.startAttempt(in)
	}
}

// maxResultDelay is how long a result waits for the result before it. That attempt may wait for a file in use.
const maxResultDelay = time.Second

// startAttempt runs an attempt in a goroutine, for which drain waits. With --parallel 1, the results stay in order although
// the previous attempt may still be removing its input.
func (r *runner) startAttempt(in *input) {
	previous := r.lastReported
	followsRemoval := r.cfg.Parallel == 1 && r.settling.Load() > 0
	reported := make(chan struct{})
	r.lastReported = reported
	r.running++
	go func() {
		defer close(reported)
		res := r.attemptJob(in)
		if followsRemoval {
			select {
			case <-previous:
			case <-time.After(maxResultDelay):
			}
		}
		r.results <- res
	}()
}

// maxRunning returns how many attempts may exist now. An attempt that only removes an uploaded input, or that waits for
// a file in use, leaves its slot to another attempt.
func (r *runner) maxRunning() int {
	slots := r.cfg.Parallel + min(int(r.settling.Load()), r.cfg.Parallel)
	if r.pause.isActive || r.check != checked {
		slots = 1 // a single attempt tests whether the cause is gone
	}
	return slots + min(int(r.waitingInUse.Load()), maxInUseAttempts)
}

// tidyWhileIdle brings the reports and the notes up to date. No attempt may be running.
func (r *runner) tidyWhileIdle() {
	r.pause.clearStaleBlocker()
	if r.store.later.firstDue().IsZero() { // no file waits for a retry; an operator may have moved them away
		r.tally.forgetInputs()
		if changed := r.failed.forgetAll(); changed {
			r.writeRetryStatus()
		}
	}
	if r.ordered != nil && r.ordered.seq.isCheapToCount() {
		r.writeOrderStatus()
	}
	r.tracker.CatchUp()
	r.reconcileIfDue()
}

// nextDue returns the time of the next retry or listing, or zero if there is none.
func (r *runner) nextDue() time.Time {
	due := r.store.later.firstDue()
	if r.ordered != nil {
		if listing := r.ordered.listingDue(); !listing.IsZero() && (due.IsZero() || listing.Before(due)) {
			return listing
		}
	}
	return due
}

// next takes the next file, or returns nil if there is none. It alternates between new files and
// retries.
func (r *runner) next() (*input, error) {
	if r.ordered != nil {
		if err := r.ordered.refresh(r.ctx); err != nil {
			return nil, err
		}
	}
	r.lastWasRetry = !r.lastWasRetry
	for range 2 {
		claim := r.claimNew
		if r.lastWasRetry {
			claim = r.claimDue
		}
		if in, err := claim(); in != nil || err != nil {
			return in, err
		}
		r.lastWasRetry = !r.lastWasRetry
	}
	return nil, nil
}

// claimDue takes the next file whose backoff has expired.
func (r *runner) claimDue() (*input, error) {
	for {
		in, err := r.store.later.claimDue(r.store, time.Now(), func(parent disk.Dir, name string) error {
			return r.reportLeftovers(r.store.clearEntry(parent, name))
		})
		if in == nil || r.ordered == nil {
			return in, err
		}
		for r.ordered.awaitsResult(in) { // the backoff has ended before the attempt that began it
			r.record(<-r.results)
		}
		if r.ordered.admitRetry(in) {
			return in, nil
		}
		if !r.retryUntilDone(func() error { return r.store.returnToInbox(in) }) {
			return nil, r.ctx.Err()
		}
		r.ordered.returned(in)
	}
}

// claimNew takes the next file out of the inbox.
func (r *runner) claimNew() (*input, error) {
	if r.ordered != nil {
		in, err := r.ordered.claimNew()
		if in != nil && r.cfg.BySender && r.ordered.senders[in.path] == "" {
			r.reportOnce(fmt.Sprintf("the sender of %q is unknown, so it shares one ordering key with all such files; "+
				"--by-sender needs a Linux file system with extended attributes", in.path), "no sender")
		}
		return in, err
	}
	for {
		name, err := r.backlog.next(r.ctx)
		if name == "" {
			return nil, err
		}
		f := &intake.File{Name: name}
		in, err := r.claimFound(name)
		if err != nil {
			r.finder.ClaimFailed(f, err)
			concernsOnlyFile := errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrExist) || errors.Is(err, spool.ErrInUse)
			if concernsOnlyFile {
				continue
			}
			return nil, err
		}
		r.finder.Claimed(f)
		if in != nil {
			return in, nil
		}
	}
}

// claimFound takes a file out of the inbox for its first attempt. It returns nil for a refill, which moves to later/ instead.
func (r *runner) claimFound(path string) (*input, error) {
	isRefill, err := r.acceptRefill(path)
	if err != nil || isRefill {
		return nil, err
	}
	return r.store.claim(r.store.root, path, path, 1, 0)
}

// acceptFile makes the finder accept every file, whatever its name.
func acceptFile(f intake.File) intake.File {
	f.To = []intake.Recipient{{Queue: journalDir}}
	f.Verdict = intake.Verdict{Decision: intake.Send}
	return f
}

// backlog yields the unread files of an inbox, oldest first. A directory lists its files in no useful order, so the
// backlog works in rounds: it collects all files up to its limit, sorts them, and yields them. Files that arrive
// meanwhile are newer, and wait for the next round. The runner's goroutine owns it.
type backlog struct {
	finder *intake.Finder
	limit  int

	files    []unreadFile // may repeat a name, or have a file that has left the inbox
	isSorted bool         // the round has all its files
	listedAt time.Time    // when the finder had first seen every file of the round; zero until then
}

// unreadFile is the part of an intake.File that determines its place. The times are in nanoseconds since 1970.
type unreadFile struct {
	name              string
	arrived, modified int64
	event             int // rises in the order of the renames into the inbox; 0 if the finder has seen no rename
}

// compareAge orders files by arrival. The clock of a file system is coarse, so the files of a batch can have one time.
func compareAge(a, b unreadFile) int {
	return cmp.Or(cmp.Compare(a.arrived, b.arrived), cmp.Compare(a.event, b.event),
		cmp.Compare(a.modified, b.modified), cmp.Compare(a.name, b.name))
}

func (b *backlog) isEmpty() bool { return len(b.files) == 0 }

// next returns the path of the oldest file, or "" if the caller must wait for the finder.
func (b *backlog) next(ctx context.Context) (string, error) {
	if !b.isSorted {
		isComplete, err := b.collect(ctx)
		if b.isEmpty() || !isComplete {
			return "", err
		}
		slices.SortFunc(b.files, compareAge)
		b.isSorted = true
		if err != nil {
			return "", err
		}
	}
	name := b.files[0].name
	b.files = b.files[1:]
	if b.isEmpty() {
		*b = backlog{finder: b.finder, limit: b.limit}
	}
	return name, nil
}

// collect adds the files that are ready. An error completes the round, so that a directory that cannot be listed to
// its end does not hold back the files that were found.
func (b *backlog) collect(ctx context.Context) (isComplete bool, err error) {
	for more := true; more; {
		var found []*intake.File
		found, more, err = b.finder.Find(ctx, maxFoundFiles, acceptFile)
		for _, f := range found {
			b.add(f)
		}
		if err := cmp.Or(err, ctx.Err()); err != nil || len(b.files) >= b.limit {
			return true, err
		}
	}
	if b.isEmpty() || b.finder.PassHasWork() {
		return false, nil
	}
	if b.listedAt.IsZero() {
		b.listedAt = time.Now()
	}
	return !b.finder.HasSettlingSince(b.listedAt), nil
}

func (b *backlog) add(f *intake.File) {
	file := unreadFile{name: f.Name, arrived: f.Stat.Changed().UnixNano(), modified: f.Stat.MTime.UnixNano()}
	if f.WasMovedIn() {
		file.event = len(b.files) + 1
	}
	b.files = append(b.files, file)
}
