package copydir

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// feedSet joins the routes with the ledger's feeds, and knows what each target gets.
type feedSet struct {
	ledger  *ledger.Ledger
	backlog *backlog
	isTree  bool

	routes  *Routes          // as applied to the feeds; nil before the first call of setRoutes
	inboxes map[string]Inbox // the values from SetInbox, by queue
}

// setRoutes gives each new target its feeds, and records which targets have left. The caller commits.
func (s *feedSet) setRoutes(routes *Routes) {
	if s.routes == routes {
		return
	}
	s.routes = routes
	l := s.ledger
	isTarget := map[string]bool{}
	now := ledger.Feed{Cursor: l.Head()} // Joined stays 0 for the first targets, for which the operator has skipped any earlier files
	for f := range l.Feeds() {
		if f.Lane.IsPermanent() {
			now.Joined = l.Head()
		}
	}
	starts := s.updateAwaited(now)
	for _, targets := range routes.Targets {
		for _, target := range targets {
			isTarget[target] = true
			s.addMissingFeeds(target, cmp.Or(starts[target], &now))
		}
	}
	for f := range l.Feeds() {
		isRepeatable := f.Lane == ledger.LaneRepeat && routes.Listed[f.Target]
		f.IsUnlisted = !isTarget[f.Target] && !isRepeatable && f.Lane != ledger.LaneSkipped
		if hasTable := len(routes.Listed) > 0; hasTable && f.IsUnlisted && f.Left == 0 {
			f.Left = l.Head()
			l.SetFeed(f)
		} else if !f.IsUnlisted && f.Left != 0 {
			f.Left = 0
			l.SetFeed(f)
		}
	}
}

func (s *feedSet) addMissingFeeds(target string, start *ledger.Feed) {
	for _, lane := range ledger.PermanentLanes() {
		id := ledger.FeedID{Target: target, Lane: lane}
		isNeeded := lane.Base() != ledger.LaneUrgent || s.routes.Urgent != nil
		if !isNeeded || s.ledger.Feed(target, lane) != nil {
			continue
		}
		f := &ledger.Feed{FeedID: id, Cursor: start.Cursor, Settled: start.Cursor, Joined: start.Joined}
		f.IsLate = lane == ledger.LaneNormal && f.Joined > 1 && !s.hasShared(target)
		s.ledger.SetFeed(f)
	}
}

// hasShared reports whether the inboxes of a target's cluster share their files, or have done so until a change of its
// mode. Their consumers may then have taken the earlier files.
func (s *feedSet) hasShared(target string) bool {
	unassigned := unassignedQueueOf(target)
	return target == unassigned || s.ledger.MainFeed(unassigned) != nil
}

// updateAwaited records the start now for each site that has a right but no inbox. For the inboxes that have opened since
// an earlier call, it returns the recorded start. The caller creates their feeds in the same transaction.
//
// An offline site thus gets the same files as an online site. The start is no backlog, because the site may never open an
// inbox. Only members know the rights of other sites.
func (s *feedSet) updateAwaited(now ledger.Feed) (starts map[string]*ledger.Feed) {
	if len(s.routes.Listed) == 0 && len(s.routes.Granted) == 0 { // the table is not known yet
		return nil
	}
	l := s.ledger
	isAwaited := map[ledger.FeedID]bool{}
	starts = map[string]*ledger.Feed{}
	for grant, queues := range s.routes.Granted {
		id := grant.feedID()
		isAwaited[id] = len(queues) == 0
		switch start := l.Feed(id.Target, id.Lane); {
		case start == nil && isAwaited[id]:
			l.SetFeed(&ledger.Feed{FeedID: id, Cursor: now.Cursor, Joined: now.Joined})
		case start != nil && !isAwaited[id]:
			for _, queue := range queues {
				starts[queue] = start
			}
			s.backlog.invalidate()
		}
	}
	for start := range l.AwaitedFeeds() {
		if !isAwaited[start.FeedID] {
			l.EndFeed(start)
		}
	}
	return starts
}

// repeat makes a recorded version due again for the targets in e.To.
func (s *feedSet) repeat(e ledger.Entry, r ledger.Record) {
	if len(e.To) == 0 {
		return
	}
	seq := s.ledger.Repeat(r.Key, e)
	s.backlog.add(r.Size, time.Now())
	for _, target := range e.To {
		if s.ledger.Feed(target, ledger.LaneRepeat) == nil {
			id := ledger.FeedID{Target: target, Lane: ledger.LaneRepeat}
			s.ledger.SetFeed(&ledger.Feed{FeedID: id, Cursor: seq, Settled: seq, IsUnlisted: !s.routes.Listed[target]})
		}
	}
}

// due returns the feeds that can advance, sorted by cursor.
func (s *feedSet) due() (due []*ledger.Feed) {
	for f := range s.ledger.Feeds() {
		if s.acceptanceOf(f.Target) == spool.AcceptsUnknown {
			continue
		}
		isWaiting := f.IsFull || f.AwaitsRead || f.AwaitsInbox
		if f.Cursor < s.ledger.Head() && !f.IsUnlisted && !isWaiting {
			due = append(due, f)
		}
	}
	slices.SortFunc(due, func(a, b *ledger.Feed) int {
		return cmp.Or(cmp.Compare(a.Cursor, b.Cursor), cmp.Compare(a.Target, b.Target), cmp.Compare(a.Lane, b.Lane))
	})
	return due
}

// stalledTargets returns the targets of the feeds that have entries left and wait for SetAcceptance, or that the routes lack.
func (s *feedSet) stalledTargets() (unasked, unlisted []string) {
	hasTable := s.routes != nil && len(s.routes.Targets) > 0
	for f := range s.ledger.Feeds() {
		switch {
		case f.Cursor >= s.ledger.Head():
		case !f.IsUnlisted && s.acceptanceOf(f.Target) == spool.AcceptsUnknown:
			unasked = append(unasked, f.Target)
		case f.IsUnlisted && hasTable:
			unlisted = append(unlisted, f.Target)
		}
	}
	return unasked, unlisted
}

func (s *feedSet) route(f intake.File) intake.File { return s.routes.Route(f) }

func (s *feedSet) isUrgent(name string) bool { return s.routes.Urgent != nil && s.routes.Urgent(name) }

func (s *feedSet) targetsOf(clusters []string) (targets []string) {
	for _, unassigned := range clusters {
		targets = append(targets, s.routes.Targets[unassigned]...)
	}
	return targets
}

// lazyClusterQueues returns the argument for [ledger.Feed.Wants]. Only a refill calls it, so the rules rarely run.
func (s *feedSet) lazyClusterQueues(e ledger.Entry, r ledger.Record) func() []string {
	return sync.OnceValue(func() []string { return s.routes.clusterQueuesOf(e, r.Size) })
}

// isDue reports whether any target has yet to get an entry.
func (s *feedSet) isDue(e ledger.Entry, r ledger.Record) bool {
	return s.ledger.IsDue(e, s.lazyClusterQueues(e, r))
}

// replaces reports whether a target is a mirror; see [Inbox]. Until it responds, the log decides.
func (s *feedSet) replaces(target string) bool {
	f := s.ledger.MainFeed(target)
	return f != nil && f.Inbox != "" && !f.KeepsVersions
}

// takesUnsettled reports whether the next version of a file would replace an unfinished version at a target. For an
// unassigned queue, all inboxes must replace files.
func (s *feedSet) takesUnsettled(target string) bool {
	if target != unassignedQueueOf(target) {
		return s.replaces(target)
	}
	var hasInbox bool
	for queue := range s.routes.Listed {
		if queue == target || unassignedQueueOf(queue) != target {
			continue
		}
		if s.inboxes[queue].ID == "" {
			return false
		}
		hasInbox = true
	}
	return hasInbox
}

// probedFeed returns the feed that stores whether the target of f is fresh. It returns nil if f never asks its target.
func (s *feedSet) probedFeed(f *ledger.Feed) *ledger.Feed {
	switch {
	case f.Lane == ledger.LaneRefill: // the inbox may have a new disk
		return f
	case f.Lane != f.Lane.Base(), f.Lane == ledger.LaneRepeat:
		return s.ledger.MainFeed(f.Target)
	}
	return nil
}

// mayExist reports whether the target of a feed may have an entry already, from another program or an earlier delivery.
func (s *feedSet) mayExist(f *ledger.Feed, e ledger.Entry) bool {
	if f.Lane == ledger.LaneRepeat && !e.Follows {
		return false
	}
	probed := s.probedFeed(f)
	isDoubted := e.IsDoubted && f.Lane != ledger.LaneRefill && s.replaces(f.Target) // the probe may be older than the delivery
	return probed != nil && (isDoubted || !probed.IsFresh)
}

// A target gets only the entries of a tree that it accepts; see "Trees" in DESIGN.md.

// Unaccepted is the reason of an entry that some target does not accept, or accepts only without its executable bit or
// under another name.
var Unaccepted = intake.Reason{Kind: intake.Intended, Code: "needs-tree", Text: "may be missing, outdated or not executable in an inbox that lacks the option `tree`"}

// acceptanceOf returns what a target gets. The link checks the files of a resend to a queue outside the routes.
func (s *feedSet) acceptanceOf(target string) spool.Acceptance {
	if !s.isTree {
		return spool.AcceptsTree
	}
	if f := s.ledger.MainFeed(target); f != nil {
		return f.Accepts
	}
	return spool.AcceptsTree
}

func (s *feedSet) acceptsName(target, name string) bool {
	return s.acceptanceOf(target) >= spool.AcceptanceFor(name)
}

// takesModes reports whether a target gets a file again when only its executable bit has changed.
func (s *feedSet) takesModes(target string) bool {
	return s.isTree && s.acceptanceOf(target) == spool.AcceptsTree
}

// sendsBit reports whether a target's copy of a version is executable. A target that does not accept a tree still gets the
// content, because every file on FAT or SMB may look executable.
func (s *feedSet) sendsBit(target string, r ledger.Record) bool {
	return r.IsExecutable() && s.takesModes(target)
}

// mayRename reports whether the target of a feed may keep an older version under the name of a tree's entry, and publish
// this version as NAME~2. The older version would stay in place when the target gets the option tree, unless the entry is
// sent again.
func (s *feedSet) mayRename(f *ledger.Feed, e ledger.Entry, r ledger.Record) bool {
	if s.acceptanceOf(f.Target) == spool.AcceptsTree || s.replaces(f.Target) {
		return false
	}
	if main := s.ledger.MainFeed(f.Target); main != nil && main.Updates {
		return false
	}
	return e.IsLater || s.mayExist(f, e) || slices.Contains(r.Unaccepted().List(), f.Target)
}

// recordUnaccepted records which of the targets that have passed an entry do not get it completely, and reports whether
// there are any. renaming has the targets for which mayRename holds.
func (s *feedSet) recordUnaccepted(name string, r ledger.Record, passed, renaming []string) (isLacking bool) {
	needed := spool.AcceptanceFor(name)
	if r.IsExecutable() {
		needed = spool.AcceptsTree
	}
	isAccepting := func(target string) bool {
		return s.acceptanceOf(target) >= needed && !slices.Contains(renaming, target)
	}
	lacking := slices.DeleteFunc(slices.Clone(passed), isAccepting)
	if len(passed) == 0 || (len(lacking) == 0 && r.Unaccepted().IsEmpty()) {
		return false
	}
	s.ledger.Offer(r.Key, passed, lacking)
	return len(lacking) > 0
}

// acceptanceByTarget adds the unassigned queues, which accept only what all their inboxes accept. Until an inbox
// responds, the stored value of its unassigned queue stands for it.
func (s *feedSet) acceptanceByTarget(announced map[string]spool.Acceptance) map[string]spool.Acceptance {
	byTarget := maps.Clone(announced)
	for queue := range s.routes.Listed {
		unassigned := unassignedQueueOf(queue)
		accepts := cmp.Or(announced[queue], s.acceptanceOf(unassigned))
		if queue == unassigned || accepts == spool.AcceptsUnknown {
			continue
		}
		if byTarget[unassigned] == spool.AcceptsUnknown || accepts < byTarget[unassigned] {
			byTarget[unassigned] = accepts
		}
	}
	for _, unassigned := range s.routes.EmptyPools { // no inbox may ever have responded, and the jobs must be queued
		byTarget[unassigned] = cmp.Or(byTarget[unassigned], s.acceptanceOf(unassigned), spool.AcceptsSubdirectories)
	}
	return byTarget
}
