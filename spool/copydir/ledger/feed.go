package ledger

import (
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Lane separates the entries of a target that must not wait behind each other.
type Lane string

// The lanes.
const (
	LaneNormal   Lane = ""
	LaneUrgent   Lane = "urgent"   // files of high priority
	LaneLarge    Lane = "large"    // files that are larger than a batch
	LaneCompared Lane = "compared" // large files that are compared with their records; it has no entries or feeds
	LaneLent     Lane = "lent"     // the copies that fill loans; it has no entries or feeds either
	LaneRepeat   Lane = "repeat"   // owed and resent files
	LaneRefill   Lane = "refill"   // all current files, for an inbox that replaces files; no entry has this lane
	LaneSkipped  Lane = "skipped"  // files that are read only for their digest; the feed has no target
	LaneAwaited  Lane = "awaited"  // the start of a site's future inbox
)

const existingPrefix = "existing."

// ForExisting returns the lane that takes the place of a permanent lane for the files that existed at set-up.
func (l Lane) ForExisting() Lane { return existingPrefix + l }

// Base is the inverse of ForExisting. It returns any other lane unchanged.
func (l Lane) Base() Lane { return Lane(strings.TrimPrefix(string(l), existingPrefix)) }

// PermanentLanes returns the lanes in which a target may have a permanent feed.
func PermanentLanes() []Lane {
	return []Lane{LaneNormal, LaneLarge, LaneUrgent, LaneNormal.ForExisting(), LaneLarge.ForExisting(), LaneUrgent.ForExisting()}
}

// IsPermanent reports whether the lane's feeds remain at the end of the log.
func (l Lane) IsPermanent() bool {
	base := l.Base()
	return base == LaneNormal || base == LaneUrgent || base == LaneLarge
}

// FeedID identifies a feed.
type FeedID struct {
	Target string `json:"target"`
	Lane   Lane   `json:"lane,omitempty"`
}

// Feed is the position of a target in one lane of the log.
type Feed struct {
	FeedID
	Cursor uint64 `json:"cursor"` // the entries below this seq are done
	// Settled is a cursor at which the outbox had no files for the target.
	Settled uint64 `json:"settled,omitempty"`
	// Joined is the seq from which the inbox has received all entries, so a refill ends there.
	Joined uint64 `json:"joined,omitempty"`
	// Left is the seq from which the routes lack the target, or 0. The target does not miss the later entries.
	Left          uint64 `json:"left,omitempty"`
	Inbox         string `json:"inbox,omitempty"`          // in LaneNormal, the last id that the inbox has stated
	Rollbacks     int64  `json:"rollbacks,omitempty"`      // of that inbox
	KeepsVersions bool   `json:"keeps_versions,omitempty"` // that inbox has stopped replacing files
	// Updates, in LaneNormal, reports that the inbox replaces the earlier version of a file, also if it is no mirror.
	Updates bool `json:"updates,omitempty"`
	// IsLate, in LaneNormal, reports that the inbox has joined after some entries, and has yet to respond. Version 0.12.0
	// did not set it, so an upgrade starts no refill.
	IsLate bool `json:"late,omitempty"`
	// Machine, in LaneNormal, is where the inbox last responded. Version 0.12.0 did not set it.
	Machine Machine `json:"machine,omitzero"`
	// Accepts is what the inbox last stated. Only LaneNormal of a tree has it.
	Accepts spool.Acceptance `json:"accepts,omitempty"`
	IsEnded bool             `json:"ended,omitempty"`
	// IsFresh reports that the target had no files to take over.
	IsFresh bool `json:"fresh,omitempty"`
	// IsDoubted, in LaneNormal, reports that the log was restored, and that the target has had no refill since.
	IsDoubted bool `json:"doubted,omitempty"`
	// OmitsSkipped, in LaneRefill, leaves out the files that were skipped at set-up.
	OmitsSkipped bool `json:"omits_skipped,omitempty"`
	// DueFrom, in LaneRefill, is the seq at which the backlog of the permanent feeds began, or 0.
	DueFrom uint64 `json:"due_from,omitempty"`
	// Delivered, in the refill after a restore, has the cursors that the permanent feeds had; see HasDelivered.
	Delivered map[Lane]uint64 `json:"delivered,omitempty"`

	// The remaining fields belong to the running copier, and are not stored.
	IsFull      bool  `json:"-"` // its next file waits for buffer space
	NextSize    int64 `json:"-"` // of that file
	AwaitsRead  bool  `json:"-"` // its next file is large, and is being read
	AwaitsInbox bool  `json:"-"` // its next file needs an inquiry
	IsProbed    bool  `json:"-"` // the target has stated IsFresh in this run
	Verifies    bool  `json:"-"` // the probe has found that the target replaces files, and can compare its deliveries
	IsUnlisted  bool  `json:"-"` // the routes lack its target
}

// Wants reports whether an entry is still due in the feed. clusters returns the clusters that the current rules choose.
func (f *Feed) Wants(e Entry, clusters func() []string) bool {
	switch {
	case e.Seq < f.Cursor:
		return false
	case f.Lane == LaneRefill:
		return e.Seq < f.Joined && e.Lane != LaneRepeat && slices.Contains(clusters(), unassignedQueueOf(f.Target))
	case f.Lane != e.Lane:
		return false
	case f.Lane == LaneRepeat:
		return slices.Contains(e.To, f.Target)
	}
	return f.Lane == LaneSkipped || slices.Contains(e.To, unassignedQueueOf(f.Target))
}

// HasDelivered reports whether the feed is the refill after a restore, and the restored log shows a version as delivered.
// If the target lacks such a file, its consumer may have taken it.
func (f *Feed) HasDelivered(e Entry, r Record) bool {
	if f.Delivered == nil || r.IsDiscarded() {
		return false
	}
	cursor, hasFeed := f.Delivered[e.Lane]
	return !hasFeed || e.Seq < cursor
}

// ForgetProbe is called when a target gets more of the tree. It may have been upgraded or filled since it was asked.
func (f *Feed) ForgetProbe() {
	f.IsFresh = false
	f.IsProbed = false
}

// Feed returns the feed of a target in a lane, or nil. After a change of a stored field, the caller calls SetFeed.
func (l *Ledger) Feed(target string, in Lane) *Feed {
	id := FeedID{target, in}
	if in == LaneAwaited {
		return l.awaited[id]
	}
	return l.feeds[id]
}

// Feeds yields the feeds outside LaneAwaited, in any order. The caller may add and end feeds meanwhile.
func (l *Ledger) Feeds() iter.Seq[*Feed] { return maps.Values(l.feeds) }

// AwaitedFeeds is like Feeds for LaneAwaited.
func (l *Ledger) AwaitedFeeds() iter.Seq[*Feed] { return maps.Values(l.awaited) }

// MainFeed returns the feed of a target in LaneNormal, which also stores what is known about the target. It may be nil.
func (l *Ledger) MainFeed(target string) *Feed { return l.feeds[FeedID{target, LaneNormal}] }

// PermanentFeeds returns the feeds of a target that remain at the end of the log.
func (l *Ledger) PermanentFeeds(target string) (feeds []*Feed) {
	for _, lane := range PermanentLanes() {
		if f := l.feeds[FeedID{target, lane}]; f != nil {
			feeds = append(feeds, f)
		}
	}
	return feeds
}

// IsActive reports whether a feed has neither ended nor been replaced, and the routes have its target.
func (l *Ledger) IsActive(f *Feed) bool { return l.feeds[f.FeedID] == f && !f.IsUnlisted }

// IsDue reports whether any target has yet to get an entry. clusters is as for [Feed.Wants].
func (l *Ledger) IsDue(e Entry, clusters func() []string) bool {
	for _, f := range l.feeds {
		if f.Lane != LaneSkipped && f.Wants(e, clusters) {
			return true
		}
	}
	return false
}

// FirstCursor returns the seq below which all feeds are done.
func (l *Ledger) FirstCursor() uint64 {
	first := l.head
	for _, f := range l.feeds {
		first = min(first, f.Cursor)
	}
	return first
}

// SetFeed adds or replaces a feed. The next commit stores the values that the feed has then.
func (l *Ledger) SetFeed(f *Feed) {
	l.storeFeed(f)
	l.pending.Feeds = append(l.pending.Feeds, f)
}

// EndFeed removes a feed.
func (l *Ledger) EndFeed(f *Feed) {
	f.IsEnded = true
	l.SetFeed(f)
}

// RewindFeeds returns each feed to the last cursor at which its queue was empty.
func (l *Ledger) RewindFeeds() {
	for _, f := range l.feeds {
		f.Cursor = f.Settled
		l.SetFeed(f)
	}
}

// BeginRestore records that the targets may have later versions than the log shows. The caller commits.
func (l *Ledger) BeginRestore() {
	l.restoredAt = time.Now()
	for _, f := range l.feeds {
		if f.Lane == LaneNormal {
			f.IsDoubted = true
			l.SetFeed(f)
		}
	}
}

// IsRestoring reports whether this run has found a restored log, and has yet to examine the files.
func (l *Ledger) IsRestoring() bool { return !l.restoredAt.IsZero() }

// RestoredAt returns the time of BeginRestore while IsRestoring holds.
func (l *Ledger) RestoredAt() time.Time { return l.restoredAt }

// EndRestore records that the files have been examined since BeginRestore.
func (l *Ledger) EndRestore() { l.restoredAt = time.Time{} }

func (l *Ledger) storeFeed(f *Feed) {
	feeds := l.feeds
	if f.Lane == LaneAwaited {
		feeds = l.awaited
	}
	feeds[f.FeedID] = f
	if f.IsEnded {
		delete(feeds, f.FeedID)
	}
}

// droppedTime is how long a dropped backlog is reported.
const droppedTime = 24 * time.Hour

// Dropped describes the backlog of a target that has left for good. The files stay in the directory.
type Dropped struct {
	Target string    `json:"target"`
	Files  int       `json:"files"`
	Oldest time.Time `json:"oldest"` // none of the files was found earlier
	At     time.Time `json:"at"`
}

// IsExpired reports whether the backlog is no longer reported.
func (d Dropped) IsExpired() bool { return time.Since(d.At) >= droppedTime }

// Dropped returns the dropped backlogs, which may have expired. Later changes do not affect the result.
func (l *Ledger) Dropped() []Dropped { return l.dropped }

// AddDropped records a dropped backlog.
func (l *Ledger) AddDropped(d Dropped) {
	l.storeDropped(d)
	l.pending.Dropped = append(l.pending.Dropped, d)
}

// storeDropped merges the lanes of a target. It replaces the slice, which a caller may share.
func (l *Ledger) storeDropped(d Dropped) {
	all := slices.DeleteFunc(slices.Clone(l.dropped), Dropped.IsExpired)
	if i := slices.IndexFunc(all, func(other Dropped) bool { return other.Target == d.Target }); i >= 0 {
		d.Files += all[i].Files
		if all[i].Oldest.Before(d.Oldest) {
			d.Oldest = all[i].Oldest
		}
		all = slices.Delete(all, i, i+1)
	}
	l.dropped = slices.Concat(all, []Dropped{d})
}

// Machine identifies the node and the disk of an inbox. It is zero if the inbox states no id.
type Machine struct {
	Node string `json:"node"`
	Disk string `json:"disk"` // changes with the inbox's ledger
}

// Replaces reports whether m is another machine than old. A new disk alone may be a consumer that has taken the whole
// directory, and a new node alone has only lost its data directory.
func (m Machine) Replaces(old Machine) bool {
	areKnown := m.Disk != "" && old.Disk != ""
	return areKnown && m.Node != old.Node && m.Disk != old.Disk
}
