package copydir

import (
	"cmp"
	"context"
	"log/slog"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// feedUpdater starts and ends feeds when targets join, leave, lose their files or accept more of a tree.
type feedUpdater struct {
	ledger    *ledger
	feeds     *feedSet
	buffers   *buffers
	withheld  *withheldSet
	backlog   *backlog
	finder    *intake.Finder
	logger    *slog.Logger
	freeSpace func() disk.Space
	onDue     func() // is called when recorded files become due again
}

// update applies the routes and what the inboxes have stated, and commits.
func (u *feedUpdater) update(ctx context.Context, asked requests) error {
	u.feeds.setRoutes(asked.routes)
	u.feeds.inboxes = asked.inboxes
	for target, in := range asked.inboxes {
		if f := u.ledger.mainFeed(target); f != nil {
			u.updateInbox(f, in)
		}
	}
	u.refillDoubted()
	if err := u.updateAcceptance(ctx, asked.accepts); err != nil {
		return err
	}
	if err := u.buffers.update(u.freeSpace, asked.scan); err != nil {
		return err
	}
	if asked.scan {
		u.recordSettled()
	}
	for _, f := range u.ledger.feeds {
		if u.isRetired(f) {
			if err := u.retire(ctx, f); err != nil {
				return err
			}
		}
	}
	return u.ledger.commit()
}

// updateInbox applies a value from [Copier.SetInbox] to the main feed of its target.
func (u *feedUpdater) updateInbox(f *feed, in Inbox) {
	replaces := in != Inbox{}
	if hasStopped := f.Inbox != "" && !replaces; hasStopped != f.KeepsVersions {
		f.KeepsVersions = hasStopped
		u.ledger.setFeed(f)
	}
	if replaces && in != (Inbox{ID: f.Inbox, Rollbacks: f.Rollbacks}) {
		u.refill(f, in)
	}
}

// refill stores the new identity of an inbox, and starts a feed for the current files that the inbox lacks.
func (u *feedUpdater) refill(f *feed, in Inbox) {
	l := u.ledger
	isNew := f.Inbox == ""
	hasNewDisk := !strings.HasPrefix(in.ID, f.Inbox) && !strings.HasPrefix(f.Inbox, in.ID)
	hasLostFiles := hasNewDisk || in.Rollbacks > f.Rollbacks
	f.Inbox, f.Rollbacks = in.ID, in.Rollbacks
	l.setFeed(f)
	if !isNew && !hasLostFiles {
		return
	}
	var dueFrom uint64
	if hasLostFiles {
		dueFrom = u.skipBacklog(f.Target)
	}
	if f.Joined > 1 {
		u.logger.Info("sending the current files to an inbox that is new, has a new disk or has returned to a snapshot", "queue", f.Target)
		u.unsettle(f.Target)
		u.startRefill(f, &feed{DueFrom: dueFrom})
	}
}

// refillDoubted compares all files with the inboxes that replace files, after a restore. Such an inbox may have later
// versions than the log shows.
func (u *feedUpdater) refillDoubted() {
	for _, f := range u.ledger.feeds {
		if !f.IsDoubted || !u.feeds.replaces(f.Target) {
			continue
		}
		f.IsDoubted = false
		refill := &feed{OmitsSkipped: true, Delivered: map[lane]uint64{}}
		for _, live := range u.ledger.permanentFeeds(f.Target) {
			refill.Delivered[live.Lane] = live.Cursor
		}
		if running := u.ledger.feeds[feedID{f.Target, laneRefill}]; running != nil {
			refill.OmitsSkipped = running.OmitsSkipped
			refill.Delivered = running.Delivered
		}
		u.rewindRepeats(f)
		refill.DueFrom = u.skipBacklog(f.Target)
		u.logger.Info("comparing the current files with an inbox, because the record of copied files was restored", "queue", f.Target)
		u.startRefill(f, refill)
	}
}

// rewindRepeats makes the owed and resent files due again that may have been in the lost queue of a target. The refill
// would take them for delivered.
func (u *feedUpdater) rewindRepeats(main *feed) {
	id := feedID{main.Target, laneRepeat}
	from := main.Settled
	if running := u.ledger.feeds[id]; running != nil {
		from = min(from, running.Cursor)
	}
	if from < u.ledger.head {
		u.ledger.setFeed(&feed{feedID: id, Cursor: from, Settled: from, isUnlisted: main.isUnlisted})
	}
}

// skipBacklog moves the permanent feeds of a target to the end of the log. A refill includes their backlog. The result
// is the seq from which markers and empty files may have been due.
func (u *feedUpdater) skipBacklog(target string) (dueFrom uint64) {
	l := u.ledger
	dueFrom = l.head
	for _, live := range l.permanentFeeds(target) {
		if live.Lane == laneNormal || live.Lane == laneUrgent {
			dueFrom = min(dueFrom, max(1, live.Cursor))
		}
		live.Cursor, live.Joined = l.head, l.head
		live.isFull = false
		l.setFeed(live)
	}
	return dueFrom
}

// unsettle records that a target may lack any file. A backup then shows none as delivered until the refill has arrived.
func (u *feedUpdater) unsettle(target string) {
	for _, f := range u.ledger.permanentFeeds(target) {
		f.Settled = 0
		u.ledger.setFeed(f)
	}
}

// startRefill completes a refill from the main feed of its target. It replaces a running refill.
func (u *feedUpdater) startRefill(main, refill *feed) {
	refill.feedID = feedID{main.Target, laneRefill}
	refill.Joined = main.Joined
	refill.isUnlisted = main.isUnlisted
	if running := u.ledger.feeds[refill.feedID]; running != nil && running.DueFrom != 0 {
		refill.DueFrom = min(cmp.Or(refill.DueFrom, u.ledger.head), max(running.DueFrom, running.Cursor))
	}
	u.ledger.setFeed(refill)
	u.onDue()
	u.backlog.invalidate()
}

// recordSettled advances Settled for the feeds whose files have all left the outbox.
func (u *feedUpdater) recordSettled() {
	limit, held := u.ledger.head, u.buffers.countHeld()
	if all := u.ledger.allWithheld(); len(all) > 0 {
		limit = all[0].Version
	}
	for _, f := range u.ledger.feeds {
		isEmpty := u.buffers.usageOf(f.Target).files+held[f.Target] == 0
		hasRefill := u.ledger.feeds[feedID{f.Target, laneRefill}] != nil
		hasRepeats := u.ledger.feeds[feedID{f.Target, laneRepeat}] != nil
		isComplete := isEmpty && !hasRefill && !hasRepeats
		if f.Lane.isPermanent() && f.Settled < min(f.Cursor, limit) && isComplete {
			f.Settled = min(f.Cursor, limit)
			u.ledger.setFeed(f)
		}
	}
}

// isRetired reports whether a target has left for good: its queue is empty, and its cluster does not wait for an inbox.
func (u *feedUpdater) isRetired(f *feed) bool {
	routes := u.feeds.routes
	if !f.isUnlisted || len(routes.Listed) == 0 {
		return false
	}
	others, isRouted := routes.Targets[poolOf(f.Target)]
	awaitsInbox := isRouted && len(others) == 0
	hasNewMode := f.Target == poolOf(f.Target) && len(others) > 0 // the usage of a pool includes the new targets
	return hasNewMode || (!awaitsInbox && u.buffers.usageOf(f.Target).bytes == 0)
}

// successors are the targets that remain in the cluster of a retired target.
type successors struct {
	targets []string
	joined  uint64 // the lowest Joined among them
}

// inherit reports whether the successors take a version over, because all of them have joined later.
func (s successors) inherit(version uint64) bool { return len(s.targets) > 0 && version < s.joined }

func (u *feedUpdater) successorsOf(target string) successors {
	s := successors{targets: u.feeds.routes.Targets[poolOf(target)], joined: math.MaxUint64}
	for _, other := range s.targets {
		s.joined = min(s.joined, u.ledger.mainFeed(other).Joined)
	}
	return s
}

// retire ends a feed, and hands over the files that its target has yet to get.
func (u *feedUpdater) retire(ctx context.Context, f *feed) error {
	next := u.successorsOf(f.Target)
	dropped, err := u.handOverBacklog(ctx, f, next)
	if err != nil {
		return err
	}
	if err := u.handOverUnaccepted(ctx, f, next); err != nil {
		return err
	}
	if dropped.Files > 0 {
		u.ledger.addDropped(dropped)
	}
	u.withheld.handOver(f.Target, next, u.finder)
	u.onDue()
	u.ledger.endFeed(f)
	u.backlog.invalidate()
	return nil
}

// handOverBacklog gives the files of a retired feed to the successors that inherit them. The files that no target has
// received are routed again like new files. It returns the rest of the backlog.
func (u *feedUpdater) handOverBacklog(ctx context.Context, f *feed, next successors) (Dropped, error) {
	dropped := Dropped{Target: f.Target, At: time.Now()}
	err := u.ledger.eachCurrent(ctx, f.Cursor, func(e entry, r record) error {
		if f.Lane == laneRefill || !f.wants(e, nil) {
			return nil
		}
		isInherited := next.inherit(r.Version)
		isRerouted := isInherited || (r.isUntouched() && len(next.targets) == 0)
		if wasDue := f.Lane == laneRepeat || e.Seq < f.Left; wasDue && !isRerouted {
			dropped.Files++
			dropped.Oldest = cmp.Or(dropped.Oldest, time.UnixMilli(e.At))
			if f.Lane == laneRepeat {
				dropped.Oldest = time.Unix(0, 0) // the entry lacks the time of its version
			}
		}
		switch {
		case r.isUntouched():
			u.ledger.setRecord(record{Key: r.Key})
			u.finder.Rescan()
		case isInherited:
			r.owe(next.targets)
			u.ledger.setRecord(r)
			u.finder.Rescan()
		}
		return u.ledger.commitIfLarge()
	})
	return dropped, err
}

// handOverUnaccepted treats the entries that a retired target has not accepted like its backlog.
func (u *feedUpdater) handOverUnaccepted(ctx context.Context, f *feed, next successors) error {
	return u.reviseUnaccepted(ctx, f.Target, func(_ string, r *record) bool {
		if r.isUntouched() {
			*r = record{Key: r.Key}
		} else if next.inherit(r.Version) {
			r.owe(next.targets)
		}
		return true
	})
}

// updateAcceptance stores what the inboxes have announced.
func (u *feedUpdater) updateAcceptance(ctx context.Context, announced map[string]spool.Acceptance) error {
	var byTarget map[string]spool.Acceptance
	if u.feeds.isTree {
		byTarget = u.feeds.acceptanceByTarget(announced)
	}
	for _, f := range u.ledger.feeds {
		next := cmp.Or(byTarget[f.Target], f.Accepts)
		gets := next
		if !u.feeds.isTree { // the link then reports an inbox without subdirectories
			next = spool.AcceptsUnknown
			gets = spool.AcceptsSubdirectories
		}
		if f.Lane != laneNormal || next == f.Accepts {
			continue
		}
		if err := u.oweAccepted(ctx, f, gets); err != nil {
			return err
		}
		f.forgetProbe()
		f.Accepts = next // last, so that a restart repeats the search
		u.ledger.setFeed(f)
	}
	return nil
}

// oweAccepted makes the entries due that a target has begun to accept.
func (u *feedUpdater) oweAccepted(ctx context.Context, f *feed, accepts spool.Acceptance) error {
	return u.reviseUnaccepted(ctx, f.Target, func(name string, r *record) bool {
		needed := spool.AcceptanceFor(name)
		lacksContent := f.Accepts != spool.AcceptsUnknown && f.Accepts < needed
		follows := lacksContent && accepts >= needed
		if follows && r.IsRead && r.AbsentAt == 0 {
			u.feeds.repeat(entry{Name: name, To: []string{f.Target}, Follows: true}, *r)
			return true
		}
		r.owe([]string{f.Target}) // an unread file is then found like a new file
		return follows || accepts == spool.AcceptsTree
	})
}

// reviseUnaccepted passes a copy of each record that a target has not accepted to revise. If the result is true, it stores
// the copy without that target.
func (u *feedUpdater) reviseUnaccepted(ctx context.Context, target string, revise func(name string, r *record) bool) error {
	if !slices.Contains(u.ledger.records.unacceptingTargets(), target) {
		return nil
	}
	u.finder.Rescan()
	u.onDue()
	return u.ledger.eachCurrent(ctx, 0, func(e entry, r record) error {
		if !slices.Contains(r.unaccepted().list(), target) {
			return nil
		}
		r.setUnaccepted(targetSet{}.with(without(r.unaccepted().list(), []string{target})))
		if isRevised := revise(e.Name, &r); isRevised {
			u.ledger.setRecord(r)
		}
		return u.ledger.commitIfLarge()
	})
}
