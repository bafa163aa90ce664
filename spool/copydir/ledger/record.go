package ledger

import (
	"time"
	"unique"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Record describes the latest version of a name. It has a fixed size, because all records are in memory.
//
// Callers get copies, and no method stores a copy. The zero Record stands for a name without a record.
type Record struct {
	Key Sum `json:"key"` // of the name
	// Digest is the sum of the content if IsRead. Until then, a skipped version has the result of ProvisionalDigest,
	// and a cancelled version that of CancelledDigest.
	Digest    Sum                       `json:"digest,omitzero"`
	Stamp     Stamp                     `json:"stamp,omitempty"`
	Size      int64                     `json:"size,omitempty"`
	Version   uint64                    `json:"version,omitempty"` // the seq of the version's first entry; 0 removes the record
	shared    unique.Handle[exceptions] // zero without exceptions
	AbsentAt  uint32                    `json:"absent_at,omitempty"` // the Unix time since which the name is missing, or 0
	IsRead    bool                      `json:"read,omitempty"`
	IsSkipped bool                      `json:"skipped,omitempty"`
	IsMissed  bool                      `json:"missed,omitempty"` // the file was deleted before an inbox got its copy
	flags     flags
}

// flags has the facts about a version that a restart finds out again. Only flagDiscarded is stored.
type flags uint8

const (
	flagListed  flags = 1 << iota
	flagCurrent       // excludes flagWithFinder
	flagWithFinder
	flagDue
	flagRecounted // the running RecountDue has confirmed flagDue
	flagDiscarded
	flagRacy
)

// exceptions has the fields of a record that are usually zero and have few distinct values. Records share them in memory.
type exceptions struct {
	owed TargetSet // the targets whose feeds have passed the version without sending it
	// Unaccepted has the targets that lack the version or its executable bit, because they do not accept a tree.
	Unaccepted   TargetSet `json:"unaccepted,omitzero"`
	IsExecutable bool      `json:"executable,omitempty"` // only in a tree
	Damage       Damage    `json:"damage,omitzero"`
	// ResultOf has the unassigned queues of the pools that do not get the version, because it is their result.
	ResultOf TargetSet `json:"result_of,omitzero"`
}

// Damage is the part of a record that describes a damaged original. The record keeps the digest of the good version.
type Damage struct {
	IsFound bool `json:"found"`
	// Modified is the file's modification time, in Unix nanoseconds. Only another time makes the content a new version.
	Modified int64 `json:"modified"`
	// Holders has the targets that were sent the good version, and are not known to lack it.
	Holders TargetSet `json:"holders,omitzero"`
}

// Exists reports whether the name has a record.
func (r Record) Exists() bool { return r.Version != 0 }

// IsDirectory reports whether the record belongs to a directory of a tree, which has neither a size nor times.
func (r Record) IsDirectory() bool { return r.Size == 0 && r.Stamp == StampOf(disk.Stat{}) }

// IsExecutable reports whether a file of a tree has the executable bit.
func (r Record) IsExecutable() bool { return r.exceptions().IsExecutable }

// IsListed reports whether the running pass has listed the name.
func (r Record) IsListed() bool { return r.flags&flagListed != 0 }

// IsDue reports whether a feed has yet to take an entry of the version.
func (r Record) IsDue() bool { return r.flags&flagDue != 0 }

// Owed returns the targets whose feeds have passed the version without sending it.
func (r Record) Owed() TargetSet { return r.exceptions().owed }

// IsOwed reports whether Owed has a target.
func (r Record) IsOwed() bool { return !r.Owed().IsEmpty() }

// IsUnqueued reports whether some target has yet to get a copy of the version, even if the file has changed or vanished.
func (r Record) IsUnqueued() bool { return r.IsDue() || r.IsOwed() }

// IsUntouched reports whether a version has been neither read nor skipped, so that no target has it.
func (r Record) IsUntouched() bool { return !r.IsRead && !r.IsSkipped }

// IsDiscarded reports whether a copy has left the outbox without a receipt.
func (r Record) IsDiscarded() bool { return r.flags&flagDiscarded != 0 }

// Unaccepted returns the targets that lack the version or its executable bit, because they do not accept a tree.
func (r Record) Unaccepted() TargetSet { return r.exceptions().Unaccepted }

// ResultOf returns the unassigned queues of the pools that do not get the version, because it is their result.
func (r Record) ResultOf() TargetSet { return r.exceptions().ResultOf }

// IsRacy reports whether the version was found so soon after a write that another write could keep its stamp.
func (r Record) IsRacy() bool { return r.flags&flagRacy != 0 }

// Damage returns the zero value unless the original is damaged.
func (r Record) Damage() Damage { return r.exceptions().Damage }

// IsDamaged reports whether the original was damaged when it was last read.
func (r Record) IsDamaged() bool { return r.Damage().IsFound }

// WasAbsentBefore reports whether the file is known to be missing since an earlier second.
func (r Record) WasAbsentBefore(at time.Time) bool {
	return r.AbsentAt != 0 && int64(r.AbsentAt) < at.Unix()
}

// isUnsent reports whether a version has left the backlog without a copy. A refill does not need deleted files.
func (r Record) isUnsent() bool { return r.IsOwed() && (r.AbsentAt == 0 || r.IsMissed) }

func (r Record) exceptions() exceptions {
	if r.shared == (unique.Handle[exceptions]{}) {
		return exceptions{}
	}
	return r.shared.Value()
}

func (r *Record) setExceptions(e exceptions) {
	r.shared = unique.Handle[exceptions]{}
	if e != (exceptions{}) {
		r.shared = unique.Make(e)
	}
}

// owe adds targets to the owed set.
func (r *Record) owe(targets []string) {
	e := r.exceptions()
	e.owed = e.owed.With(targets)
	r.setExceptions(e)
}

func (r *Record) clearOwed() {
	e := r.exceptions()
	e.owed = TargetSet{}
	r.setExceptions(e)
}

func (r *Record) setUnaccepted(targets TargetSet) {
	e := r.exceptions()
	e.Unaccepted = targets
	r.setExceptions(e)
}

func (r *Record) setExecutable(is bool) {
	e := r.exceptions()
	e.IsExecutable = is
	r.setExceptions(e)
}

func (r *Record) setDamage(d Damage) {
	e := r.exceptions()
	e.Damage = d
	r.setExceptions(e)
}

// clearAbsence is called for a file that is in the directory again.
func (r *Record) clearAbsence() {
	r.AbsentAt = 0
	r.IsMissed = false
}

// State says where a file is, and how far its recorded version has come. "The states of a record" in the design of
// package copydir draws the transitions.
type State uint8

// The states. If several states of one group apply to a record, it has the first of them.
const (
	// Unrecorded is the state of the zero Record.
	Unrecorded State = iota

	// The file is not known to be in the directory.

	Missed // it was deleted before a target got its copy
	Absent // it was deleted
	Unseen // this run has not found it yet, or it is excluded or out of reach

	// The finder has the file, and counts it.

	Damaged  // its content has changed without a write
	Examined // it may have changed, or could not be read

	// The directory had the recorded version at the last check.

	Unqueued   // it is due or owed to some target
	Discarded  // a copy has left the outbox without a receipt
	Unaccepted // some target lacks it, because that target does not accept a tree
	OwnResult  // a pool does not get it, because that pool has made it
	Skipped    // the operator chose at set-up not to send it
	Copied     // it counts as delivered unless the outbox still has a copy

	stateCount
)

// IsCurrent reports whether the directory had the recorded version at the last check.
func (s State) IsCurrent() bool { return s >= Unqueued }

// IsWithFinder reports whether the finder counts the file.
func (s State) IsWithFinder() bool { return s == Damaged || s == Examined }

// IsPresent reports whether the directory had any version of the file at the last check.
func (s State) IsPresent() bool { return s.IsCurrent() || s.IsWithFinder() }

// State returns the state of the record.
func (r Record) State() State {
	isWithFinder := r.flags&flagWithFinder != 0
	switch {
	case !r.Exists():
		return Unrecorded
	case r.flags&flagCurrent != 0:
		return r.currentState()
	case isWithFinder && r.IsDamaged():
		return Damaged
	case isWithFinder:
		return Examined
	case r.IsMissed:
		return Missed
	case r.AbsentAt != 0:
		return Absent
	}
	return Unseen
}

func (r *Record) currentState() State {
	e := r.exceptions()
	switch {
	case r.IsDue() || !e.owed.IsEmpty():
		return Unqueued
	case r.IsDiscarded():
		return Discarded
	case !e.Unaccepted.IsEmpty():
		return Unaccepted
	case !e.ResultOf.IsEmpty():
		return OwnResult
	case r.IsSkipped:
		return Skipped
	}
	return Copied
}

const (
	// MaxTick is the coarsest resolution of file times, which FAT has. A change within one tick may keep the stamp.
	MaxTick = 2 * time.Second
	// fineTick exceeds the resolution of file times that have fractions of a second.
	fineTick = 100 * time.Millisecond
)

// Sighting describes a complete file at the moment when the finder has returned it.
type Sighting struct {
	found Record // without a version
}

// NewSighting must be called before the file is read, because the time of the call decides [Record.IsRacy].
func NewSighting(key Sum, st disk.Stat, isExecutable bool) Sighting {
	r := Record{Key: key, Stamp: StampOf(st), Size: st.Size, flags: flagCurrent}
	r.setExecutable(isExecutable)
	if isWithinTick(st) {
		r.flags |= flagRacy
	}
	return Sighting{found: r}
}

// isWithinTick reports whether a write at this moment could keep the stamp of a file.
func isWithinTick(st disk.Stat) bool {
	if hasWholeSeconds := st.CTime.Nanosecond() == 0; hasWholeSeconds {
		return time.Since(st.CTime) < MaxTick
	}
	return time.Since(st.CTime) < fineTick
}
