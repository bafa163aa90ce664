package copydir

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

// lane separates the entries of a target that must not wait behind each other.
type lane string

const (
	laneNormal   lane = ""
	laneUrgent   lane = "urgent"   // files of high priority
	laneLarge    lane = "large"    // files of more than batchBytes
	laneCompared lane = "compared" // only a key of Copier.reads
	laneRepeat   lane = "repeat"   // owed and resent files
	laneRefill   lane = "refill"   // all current files, for an inbox that replaces files; no entry has this lane
	laneSkipped  lane = "skipped"  // files that are read only for their digest; the feed has no target
	laneAwaited  lane = "awaited"  // the start of a site's future inbox; see awaited.go
)

// isPermanent reports whether the lane's feeds remain at the end of the log.
func (l lane) isPermanent() bool {
	base := l.base()
	return base == laneNormal || base == laneUrgent || base == laneLarge
}

type feedID struct {
	Target string `json:"target"`
	Lane   lane   `json:"lane,omitempty"`
}

// feed is the position of a target in one lane of the log.
type feed struct {
	feedID
	Cursor uint64 `json:"cursor"` // the entries below this seq are done
	// Settled is a cursor at which the outbox had no files for the target.
	Settled uint64 `json:"settled,omitempty"`
	// Joined is the seq from which the inbox has received all entries, so a refill ends there.
	Joined uint64 `json:"joined,omitempty"`
	// Left is the seq from which the routes lack the target, or 0. The target does not miss the later entries.
	Left          uint64 `json:"left,omitempty"`
	Inbox         string `json:"inbox,omitempty"`          // in laneNormal, the last id from SetInbox
	Rollbacks     int64  `json:"rollbacks,omitempty"`      // of that inbox
	KeepsVersions bool   `json:"keeps_versions,omitempty"` // that inbox has stopped replacing files
	// Accepts is the last value from SetAcceptance. Only laneNormal of a tree has it.
	Accepts spool.Acceptance `json:"accepts,omitempty"`
	IsEnded bool             `json:"ended,omitempty"`
	// IsFresh reports that the target had no files to take over; see probedFeed.
	IsFresh bool `json:"fresh,omitempty"`

	isFull      bool  // its next file waits for buffer space
	nextSize    int64 // of that file
	awaitsRead  bool  // its next file is large; see large.go
	awaitsInbox bool  // its next file needs an inquiry; see takeover.go
	isProbed    bool  // the target has stated IsFresh in this run
	isUnlisted  bool  // the routes lack its target
}

// wants reports whether an entry is still due in the feed. pools returns the clusters that the current rules choose.
func (f *feed) wants(e entry, pools func() []string) bool {
	switch {
	case e.Seq < f.Cursor:
		return false
	case f.Lane == laneRefill:
		return e.Seq < f.Joined && e.Lane != laneRepeat && slices.Contains(pools(), poolOf(f.Target))
	case f.Lane != e.Lane:
		return false
	case f.Lane == laneRepeat:
		return slices.Contains(e.To, f.Target)
	}
	return f.Lane == laneSkipped || slices.Contains(e.To, poolOf(f.Target))
}

func (c *Copier) lazyPools(e entry, r record) func() []string {
	return sync.OnceValue(func() []string { return c.routes.poolsOf(e, r.Size) })
}

// Inbox describes an inbox that replaces files.
type Inbox struct {
	ID        string // changes with its disk; an older node states only a prefix
	Rollbacks int64  // from its [spool.Tally]
}

// SetInbox states that a target is an inbox that replaces files. The target gets the current files that it lacks: those from
// before it joined, or all of them if the id has changed or the rollbacks have increased. The zero Inbox states
// that the target does not replace files.
func (c *Copier) SetInbox(target string, in Inbox) {
	c.ask(func(r *requests) { r.inboxes[target] = in })
}

// updateFeeds starts and ends feeds according to the routes and the inboxes.
func (c *Copier) updateFeeds(ctx context.Context, asked requests) error {
	if c.routes != asked.routes {
		c.routes = asked.routes
		c.applyRoutes()
	}
	for target, in := range asked.inboxes {
		f := c.ledger.feeds[feedID{target, laneNormal}]
		if f == nil {
			continue
		}
		replaces := in != Inbox{}
		if hasStopped := f.Inbox != "" && !replaces; hasStopped != f.KeepsVersions {
			f.KeepsVersions = hasStopped
			c.ledger.setFeed(f)
		}
		if replaces && in != (Inbox{f.Inbox, f.Rollbacks}) {
			c.refill(f, in)
		}
	}
	if err := c.updateAcceptance(ctx, asked.accepts); err != nil {
		return err
	}
	if err := c.updateUsage(asked.scan); err != nil {
		return err
	}
	if asked.scan {
		c.recordSettled()
	}
	for _, f := range c.ledger.feeds {
		if c.isRetired(f) {
			if err := c.retire(ctx, f); err != nil {
				return err
			}
		}
	}
	return c.ledger.commit()
}

func (c *Copier) applyRoutes() {
	l, isTarget := c.ledger, map[string]bool{}
	now := feed{Cursor: l.head} // Joined stays 0 for the first targets, for which the operator has skipped any earlier files
	for id := range l.feeds {
		if id.Lane.isPermanent() {
			now.Joined = l.head
		}
	}
	starts := c.updateAwaited(now)
	for _, targets := range c.routes.Targets {
		for _, target := range targets {
			isTarget[target] = true
			start := cmp.Or(starts[target], &now)
			for _, lane := range permanentLanes() {
				id := feedID{target, lane}
				if isNeeded := lane.base() != laneUrgent || c.routes.Urgent != nil; isNeeded && l.feeds[id] == nil {
					l.setFeed(&feed{feedID: id, Cursor: start.Cursor, Settled: start.Cursor, Joined: start.Joined})
				}
			}
		}
	}
	for _, f := range l.feeds {
		isRepeatable := f.Lane == laneRepeat && c.routes.Listed[f.Target]
		f.isUnlisted = !isTarget[f.Target] && !isRepeatable && f.Lane != laneSkipped
		if hasTable := len(c.routes.Listed) > 0; hasTable && f.isUnlisted && f.Left == 0 {
			f.Left = l.head
			l.setFeed(f)
		} else if !f.isUnlisted && f.Left != 0 {
			f.Left = 0
			l.setFeed(f)
		}
	}
}

func (c *Copier) refill(f *feed, in Inbox) {
	l := c.ledger
	isNew := f.Inbox == ""
	hasNewDisk := !strings.HasPrefix(in.ID, f.Inbox) && !strings.HasPrefix(f.Inbox, in.ID)
	hasLostFiles := hasNewDisk || in.Rollbacks > f.Rollbacks
	f.Inbox, f.Rollbacks = in.ID, in.Rollbacks
	l.setFeed(f)
	if !isNew && !hasLostFiles {
		return
	}
	if hasLostFiles {
		for _, lane := range permanentLanes() { // the refill includes their backlog
			if live := l.feeds[feedID{f.Target, lane}]; live != nil {
				live.Cursor, live.Joined, live.isFull = l.head, l.head, false
				l.setFeed(live)
			}
		}
	}
	if f.Joined > 1 {
		c.cfg.Logger.Info("sending the current files to an inbox that is new, has a new disk or has returned to a snapshot", "queue", f.Target)
		l.setFeed(&feed{feedID: feedID{f.Target, laneRefill}, Joined: f.Joined, isUnlisted: f.isUnlisted})
		c.restartCheckpoints()
		c.backlog.isStale = true
	}
}

// repeat makes a recorded version due again for the targets in e.To.
func (c *Copier) repeat(e entry, r record) {
	if len(e.To) == 0 {
		return
	}
	e.Lane = laneRepeat
	e.Repeats = r.Version
	seq := c.ledger.addEntry(e)
	c.backlog.add(r.Size, time.Now())
	c.ledger.records.markKey(r.Key, isDue, 0)
	for _, target := range e.To {
		if id := (feedID{target, laneRepeat}); c.ledger.feeds[id] == nil {
			c.ledger.setFeed(&feed{feedID: id, Cursor: seq, Settled: seq, isUnlisted: !c.routes.Listed[target]})
		}
	}
}

// isRetired reports whether a target has left for good: its queue is empty, and its cluster does not wait for an inbox.
func (c *Copier) isRetired(f *feed) bool {
	if !f.isUnlisted || len(c.routes.Listed) == 0 {
		return false
	}
	others, isRouted := c.routes.Targets[poolOf(f.Target)]
	awaitsInbox := isRouted && len(others) == 0
	hasNewMode := f.Target == poolOf(f.Target) && len(others) > 0 // the usage of a pool includes the new targets
	return hasNewMode || (!awaitsInbox && c.usage[f.Target].bytes == 0)
}

// retire ends a feed. Its files go to the cluster's other inboxes if all of them have joined later. The files that no target
// has received are routed again like new files. The rest of its backlog is reported as dropped.
func (c *Copier) retire(ctx context.Context, f *feed) error {
	heirs, joined, dropped := c.routes.Targets[poolOf(f.Target)], uint64(math.MaxUint64), Dropped{Target: f.Target, At: time.Now()}
	for _, heir := range heirs {
		joined = min(joined, c.ledger.feeds[feedID{heir, laneNormal}].Joined)
	}
	err := c.ledger.eachCurrent(ctx, f.Cursor, func(e entry, r record) error {
		if f.Lane == laneRefill || !f.wants(e, nil) {
			return nil
		}
		isUnsent, isInherited := !r.IsRead && !r.IsSkipped, len(heirs) > 0 && r.Version < joined
		isRerouted := isInherited || (isUnsent && len(heirs) == 0)
		if wasDue := f.Lane == laneRepeat || e.Seq < f.Left; wasDue && !isRerouted {
			dropped.Files, dropped.Oldest = dropped.Files+1, cmp.Or(dropped.Oldest, time.UnixMilli(e.At))
			if f.Lane == laneRepeat {
				dropped.Oldest = time.Unix(0, 0) // the entry lacks the time of its version
			}
		}
		switch {
		case isUnsent:
			c.ledger.setRecord(record{Key: r.Key})
			c.dir.finder.Rescan()
		case isInherited:
			r.owe(heirs)
			c.ledger.setRecord(r)
			c.dir.finder.Rescan()
		}
		return c.ledger.commitIfLarge()
	})
	if err != nil {
		return err
	}
	if err := c.bequeathUnaccepted(ctx, f, heirs, joined); err != nil {
		return err
	}
	if dropped.Files > 0 {
		c.ledger.storeDropped(dropped)
		c.ledger.pending.Dropped = append(c.ledger.pending.Dropped, dropped)
	}
	c.bequeathWithheld(f.Target, heirs, joined)
	c.restartCheckpoints()
	c.ledger.endFeed(f)
	c.backlog.isStale = true
	return nil
}

// dueFeeds returns the feeds that can advance, sorted by cursor.
func (c *Copier) dueFeeds() (due []*feed) {
	for _, f := range c.ledger.feeds {
		if c.acceptanceOf(f.Target) == spool.AcceptsUnknown {
			continue
		}
		isHeld := f.isFull || f.isUnlisted || c.dir.isEmpty
		isWaiting := f.awaitsRead || f.awaitsInbox
		if f.Cursor < c.ledger.head && !isHeld && !isWaiting {
			due = append(due, f)
		}
	}
	slices.SortFunc(due, func(a, b *feed) int {
		return cmp.Or(cmp.Compare(a.Cursor, b.Cursor), cmp.Compare(a.Target, b.Target), cmp.Compare(a.Lane, b.Lane))
	})
	return due
}
