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
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// feedUpdater starts and ends feeds when targets join, leave, lose their files or accept more of a tree.
type feedUpdater struct {
	ledger    *ledger.Ledger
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
		if f := u.ledger.MainFeed(target); f != nil {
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
	for f := range u.ledger.Feeds() {
		if u.isRetired(f) {
			if err := u.retire(ctx, f); err != nil {
				return err
			}
		}
	}
	return u.ledger.Commit()
}

// updateInbox applies a value from [Copier.SetInbox] to the main feed of its target.
func (u *feedUpdater) updateInbox(f *ledger.Feed, in Inbox) {
	replaces := in.ID != ""
	isReplaced := in.Machine.Replaces(f.Machine)
	if isNew := f.IsLate || isReplaced; isNew && in.Updates && !replaces {
		u.logger.Info("sending the current files to a new inbox", "queue", f.Target)
		refill := &ledger.Feed{OmitsSkipped: true}
		if isReplaced {
			refill.DueFrom = u.skipBacklog(f.Target)
		}
		u.unsettle(f.Target)
		u.startRefill(f, refill)
	}
	if in.Machine.Disk != "" && in.Machine != f.Machine {
		f.Machine = in.Machine
		u.ledger.SetFeed(f)
	}
	if f.IsLate || f.Updates != in.Updates {
		f.IsLate = false
		f.Updates = in.Updates
		u.ledger.SetFeed(f)
	}
	if hasStopped := f.Inbox != "" && !replaces; hasStopped != f.KeepsVersions {
		f.KeepsVersions = hasStopped
		u.ledger.SetFeed(f)
	}
	if hasChanged := in.ID != f.Inbox || in.Rollbacks != f.Rollbacks; replaces && hasChanged {
		u.refill(f, in, isReplaced)
	}
}

// refill stores the new identity of an inbox, and starts a feed for the current files that the inbox lacks.
func (u *feedUpdater) refill(f *ledger.Feed, in Inbox, isReplaced bool) {
	l := u.ledger
	isNew := f.Inbox == ""
	hasNewDisk := !strings.HasPrefix(in.ID, f.Inbox) && !strings.HasPrefix(f.Inbox, in.ID)
	hasLostFiles := isReplaced || hasNewDisk || in.Rollbacks > f.Rollbacks
	f.Inbox = in.ID
	f.Rollbacks = in.Rollbacks
	l.SetFeed(f)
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
		u.startRefill(f, &ledger.Feed{DueFrom: dueFrom})
	}
}

// refillDoubted compares all files with the inboxes that replace files, after a restore. Such an inbox may have later
// versions than the log shows.
func (u *feedUpdater) refillDoubted() {
	for f := range u.ledger.Feeds() {
		if !f.IsDoubted || !u.feeds.replaces(f.Target) {
			continue
		}
		f.IsDoubted = false
		refill := &ledger.Feed{OmitsSkipped: true, Delivered: map[ledger.Lane]uint64{}}
		for _, live := range u.ledger.PermanentFeeds(f.Target) {
			refill.Delivered[live.Lane] = live.Cursor
		}
		if running := u.ledger.Feed(f.Target, ledger.LaneRefill); running != nil {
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
func (u *feedUpdater) rewindRepeats(main *ledger.Feed) {
	id := ledger.FeedID{Target: main.Target, Lane: ledger.LaneRepeat}
	from := main.Settled
	if running := u.ledger.Feed(main.Target, ledger.LaneRepeat); running != nil {
		from = min(from, running.Cursor)
	}
	if from < u.ledger.Head() {
		u.ledger.SetFeed(&ledger.Feed{FeedID: id, Cursor: from, Settled: from, IsUnlisted: main.IsUnlisted})
	}
}

// skipBacklog moves the permanent feeds of a target to the end of the log. A refill includes their backlog. The result
// is the seq from which markers and empty files may have been due.
func (u *feedUpdater) skipBacklog(target string) (dueFrom uint64) {
	l := u.ledger
	dueFrom = l.Head()
	for _, live := range l.PermanentFeeds(target) {
		if live.Lane == ledger.LaneNormal || live.Lane == ledger.LaneUrgent {
			dueFrom = min(dueFrom, max(1, live.Cursor))
		}
		live.Cursor = l.Head()
		live.Joined = l.Head()
		live.IsFull = false
		l.SetFeed(live)
	}
	return dueFrom
}

// unsettle records that a target may lack any file. A backup then shows none as delivered until the refill has arrived.
func (u *feedUpdater) unsettle(target string) {
	for _, f := range u.ledger.PermanentFeeds(target) {
		f.Settled = 0
		u.ledger.SetFeed(f)
	}
}

// startRefill completes a refill from the main feed of its target. It replaces a running refill.
func (u *feedUpdater) startRefill(main, refill *ledger.Feed) {
	refill.FeedID = ledger.FeedID{Target: main.Target, Lane: ledger.LaneRefill}
	refill.Joined = main.Joined
	refill.IsUnlisted = main.IsUnlisted
	if running := u.ledger.Feed(main.Target, ledger.LaneRefill); running != nil && running.DueFrom != 0 {
		refill.DueFrom = min(cmp.Or(refill.DueFrom, u.ledger.Head()), max(running.DueFrom, running.Cursor))
	}
	u.ledger.SetFeed(refill)
	u.onDue()
	u.backlog.invalidate()
}

// recordSettled advances Settled for the feeds whose files have all left the outbox.
func (u *feedUpdater) recordSettled() {
	limit := u.ledger.Head()
	held := u.buffers.countHeld()
	if all := u.ledger.AllWithheld(); len(all) > 0 {
		limit = all[0].Version
	}
	for f := range u.ledger.Feeds() {
		isEmpty := u.buffers.usageOf(f.Target).files+held[f.Target] == 0
		hasRefill := u.ledger.Feed(f.Target, ledger.LaneRefill) != nil
		hasRepeats := u.ledger.Feed(f.Target, ledger.LaneRepeat) != nil
		isComplete := isEmpty && !hasRefill && !hasRepeats
		if f.Lane.IsPermanent() && f.Settled < min(f.Cursor, limit) && isComplete {
			f.Settled = min(f.Cursor, limit)
			u.ledger.SetFeed(f)
		}
	}
}

// isRetired reports whether a target has left for good: its queue is empty, and its cluster does not wait for an inbox.
func (u *feedUpdater) isRetired(f *ledger.Feed) bool {
	routes := u.feeds.routes
	if !f.IsUnlisted || len(routes.Listed) == 0 {
		return false
	}
	others, isRouted := routes.Targets[unassignedQueueOf(f.Target)]
	awaitsInbox := isRouted && len(others) == 0
	hasNewMode := f.Target == unassignedQueueOf(f.Target) && len(others) > 0 // its usage includes the new targets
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
	s := successors{targets: u.feeds.routes.Targets[unassignedQueueOf(target)], joined: math.MaxUint64}
	for _, other := range s.targets {
		s.joined = min(s.joined, u.ledger.MainFeed(other).Joined)
	}
	return s
}

// retire ends a feed, and hands over the files that its target has yet to get.
func (u *feedUpdater) retire(ctx context.Context, f *ledger.Feed) error {
	next := u.successorsOf(f.Target)
	dropped, err := u.handOverBacklog(ctx, f, next)
	if err != nil {
		return err
	}
	if err := u.handOverUnaccepted(ctx, f, next); err != nil {
		return err
	}
	if dropped.Files > 0 {
		u.ledger.AddDropped(dropped)
	}
	u.withheld.handOver(f.Target, next, u.finder)
	u.onDue()
	u.ledger.EndFeed(f)
	u.backlog.invalidate()
	return nil
}

// handOverBacklog gives the files of a retired feed to the successors that inherit them. The files that no target has
// received are routed again like new files. It returns the rest of the backlog.
func (u *feedUpdater) handOverBacklog(ctx context.Context, f *ledger.Feed, next successors) (Dropped, error) {
	dropped := Dropped{Target: f.Target, At: time.Now()}
	err := u.ledger.EachCurrent(ctx, f.Cursor, func(e ledger.Entry, r ledger.Record) error {
		if f.Lane == ledger.LaneRefill || !f.Wants(e, nil) {
			return nil
		}
		isInherited := next.inherit(r.Version)
		isRerouted := isInherited || (r.IsUntouched() && len(next.targets) == 0)
		if wasDue := f.Lane == ledger.LaneRepeat || e.Seq < f.Left; wasDue && !isRerouted {
			dropped.Files++
			dropped.Oldest = cmp.Or(dropped.Oldest, time.UnixMilli(e.At))
			if f.Lane == ledger.LaneRepeat {
				dropped.Oldest = time.Unix(0, 0) // the entry lacks the time of its version
			}
		}
		switch {
		case r.IsUntouched():
			u.ledger.Withdraw(r.Key)
			u.finder.Rescan()
		case isInherited:
			u.ledger.Owe(r.Key, next.targets)
			u.finder.Rescan()
		}
		return u.ledger.CommitIfLarge()
	})
	return dropped, err
}

// handOverUnaccepted treats the entries that a retired target has not accepted like its backlog.
func (u *feedUpdater) handOverUnaccepted(ctx context.Context, f *ledger.Feed, next successors) error {
	return u.reviseUnaccepted(ctx, f.Target, func(_ string, r ledger.Record) {
		switch {
		case r.IsUntouched():
			u.ledger.Withdraw(r.Key)
		case next.inherit(r.Version):
			u.ledger.Reassign(r.Key, f.Target, next.targets)
		default:
			u.ledger.Reassign(r.Key, f.Target, nil)
		}
	})
}

// updateAcceptance stores what the inboxes have announced.
func (u *feedUpdater) updateAcceptance(ctx context.Context, announced map[string]spool.Acceptance) error {
	var byTarget map[string]spool.Acceptance
	if u.feeds.isTree {
		byTarget = u.feeds.acceptanceByTarget(announced)
	}
	for f := range u.ledger.Feeds() {
		next := cmp.Or(byTarget[f.Target], f.Accepts)
		gets := next
		if !u.feeds.isTree { // the link then reports an inbox without subdirectories
			next = spool.AcceptsUnknown
			gets = spool.AcceptsSubdirectories
		}
		if f.Lane != ledger.LaneNormal || next == f.Accepts {
			continue
		}
		if err := u.oweAccepted(ctx, f, gets); err != nil {
			return err
		}
		f.ForgetProbe()
		f.Accepts = next // last, so that a restart repeats the search
		u.ledger.SetFeed(f)
	}
	return nil
}

// oweAccepted makes the entries due that a target has begun to accept.
func (u *feedUpdater) oweAccepted(ctx context.Context, f *ledger.Feed, accepts spool.Acceptance) error {
	return u.reviseUnaccepted(ctx, f.Target, func(name string, r ledger.Record) {
		needed := spool.AcceptanceFor(name)
		lacksContent := f.Accepts != spool.AcceptsUnknown && f.Accepts < needed
		follows := lacksContent && accepts >= needed
		switch {
		case follows && r.IsRead && r.AbsentAt == 0:
			u.feeds.repeat(ledger.Entry{Name: name, To: []string{f.Target}, Follows: true}, r)
			u.ledger.Reassign(r.Key, f.Target, nil)
		case follows, accepts == spool.AcceptsTree:
			u.ledger.Reassign(r.Key, f.Target, []string{f.Target}) // an unread file is then found like a new file
		}
	})
}

// reviseUnaccepted calls revise for each record that a target has not accepted.
func (u *feedUpdater) reviseUnaccepted(ctx context.Context, target string, revise func(name string, r ledger.Record)) error {
	if !slices.Contains(u.ledger.Records().UnacceptingTargets(), target) {
		return nil
	}
	u.finder.Rescan()
	u.onDue()
	return u.ledger.EachCurrent(ctx, 0, func(e ledger.Entry, r ledger.Record) error {
		if !slices.Contains(r.Unaccepted().List(), target) {
			return nil
		}
		revise(e.Name, r)
		return u.ledger.CommitIfLarge()
	})
}
