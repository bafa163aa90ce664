package copydir

import (
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
)

// lane separates the entries of a target that must not wait behind each other.
type lane string

const (
	laneNormal   lane = ""
	laneUrgent   lane = "urgent"   // files of high priority
	laneLarge    lane = "large"    // files of more than batchBytes
	laneCompared lane = "compared" // only a key of largeReads.byLane
	laneRepeat   lane = "repeat"   // owed and resent files
	laneRefill   lane = "refill"   // all current files, for an inbox that replaces files; no entry has this lane
	laneSkipped  lane = "skipped"  // files that are read only for their digest; the feed has no target
	laneAwaited  lane = "awaited"  // the start of a site's future inbox; see updateAwaited
)

const existingPrefix = "existing."

// forExisting returns the lane that takes the place of a permanent lane for the files that existed at set-up.
func (l lane) forExisting() lane { return existingPrefix + l }

// base is the inverse of forExisting. It returns any other lane unchanged.
func (l lane) base() lane { return lane(strings.TrimPrefix(string(l), existingPrefix)) }

// permanentLanes returns the lanes in which a target may have a permanent feed.
func permanentLanes() []lane {
	return []lane{laneNormal, laneLarge, laneUrgent, laneNormal.forExisting(), laneLarge.forExisting(), laneUrgent.forExisting()}
}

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
	// IsDoubted, in laneNormal, reports that the log was restored, and that the target has had no refill since.
	IsDoubted bool `json:"doubted,omitempty"`
	// OmitsSkipped, in laneRefill, leaves out the files that were skipped at set-up.
	OmitsSkipped bool `json:"omits_skipped,omitempty"`
	// DueFrom, in laneRefill, is the seq at which the backlog of the permanent feeds began, or 0; see skipBacklog.
	DueFrom uint64 `json:"due_from,omitempty"`
	// Delivered, in the refill after a restore, has the cursors that the permanent feeds had; see hasDelivered.
	Delivered map[lane]uint64 `json:"delivered,omitempty"`

	isFull      bool  // its next file waits for buffer space
	nextSize    int64 // of that file
	awaitsRead  bool  // its next file is large; see large.go
	awaitsInbox bool  // its next file needs an inquiry; see takeover.go
	isProbed    bool  // the target has stated IsFresh in this run
	verifies    bool  // the probe has found that the target replaces files, and can compare its deliveries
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

// hasDelivered reports whether the feed is the refill after a restore, and the restored log shows a version as delivered.
// If the target lacks such a file, its consumer may have taken it.
func (f *feed) hasDelivered(e entry, r record) bool {
	if f.Delivered == nil || r.is(isDiscarded) {
		return false
	}
	cursor, hasFeed := f.Delivered[e.Lane]
	return !hasFeed || e.Seq < cursor
}

// forgetProbe is called when a target gets more of the tree. It may have been upgraded or filled since it was asked.
func (f *feed) forgetProbe() {
	f.IsFresh = false
	f.isProbed = false
}
