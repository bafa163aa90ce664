package ledger

import (
	"cmp"
	"context"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// This file has the transitions that concern the log. Each applies to the memory at once, and Commit makes it durable.
// A transition ignores a key without a record. If it returns a Record, that is the changed record.

// AddVersion adds the entry of a new version, and returns its seq. The new record is [Unqueued], and inherits nothing.
func (l *Ledger) AddVersion(e Entry, seen Sighting) uint64 {
	r := seen.found
	r.Version = l.addEntry(e)
	r.flags |= flagDue
	l.replace(r)
	return r.Version
}

// Confirm makes a record current, because its file still has the recorded content. The version is no longer absent,
// damaged or owed, so the caller must first call Repeat for the targets in [Record.Owed].
func (l *Ledger) Confirm(seen Sighting) {
	l.records.update(l.records.find(seen.found.Key), func(r *Record) {
		old := *r
		r.Stamp = seen.found.Stamp
		r.clearOwed()
		r.clearAbsence()
		r.setDamage(Damage{})
		if *r != old { // an event for an unchanged file must not cost a sync
			l.changed[r.Key] = struct{}{}
		}
		r.flags &^= flagWithFinder | flagRacy
		r.flags |= seen.found.flags
	})
}

// ChangeMode records that only the executable bit of a version has changed.
func (l *Ledger) ChangeMode(key Sum, isExecutable bool) Record {
	return l.change(key, func(r *Record) { r.setExecutable(isExecutable) })
}

// Restamp records that the file with the metadata st is a sound copy of the recorded version.
func (l *Ledger) Restamp(key Sum, st disk.Stat) {
	l.change(key, func(r *Record) {
		r.Stamp = StampOf(st)
		r.setDamage(Damage{})
	})
}

// FinishRead stores the digest of a version that has been read completely.
func (l *Ledger) FinishRead(key, digest Sum) Record {
	return l.change(key, func(r *Record) {
		r.Digest = digest
		r.IsRead = true
	})
}

// FinishEntry records that all feeds have taken the only entry of a version. It ignores a superseded entry.
func (l *Ledger) FinishEntry(e Entry) { l.records.mark(l.findVersion(e), 0, flagDue) }

// RecountDue makes exactly those versions due for which isWanted accepts an entry ahead of the feeds.
func (l *Ledger) RecountDue(ctx context.Context, isWanted func(Entry, Record) bool) error {
	err := l.EachCurrent(ctx, l.FirstCursor(), func(e Entry, r Record) error {
		if isWanted(e, r) {
			l.records.mark(l.records.find(r.Key), flagDue|flagRecounted, 0)
		}
		return nil
	})
	if err != nil || l.records.due == 0 {
		return err
	}
	for r := range l.records.each { // only now, so that a due file never counts as delivered
		if r.flags&flagRecounted != 0 {
			l.records.mark(r, 0, flagRecounted)
		} else if r.IsDue() {
			l.records.mark(r, 0, flagDue)
		}
	}
	return nil
}

// Repeat makes a version due again for the targets in e.To, and returns the seq of its entry in LaneRepeat.
func (l *Ledger) Repeat(key Sum, e Entry) uint64 {
	e.Lane = LaneRepeat
	e.Repeats = l.records.Get(key).Version
	l.records.mark(l.records.find(key), flagDue, 0)
	return l.addEntry(e)
}

// Owe records that the feeds of some targets have passed a version without a copy.
func (l *Ledger) Owe(key Sum, targets []string) Record {
	return l.change(key, func(r *Record) { r.owe(targets) })
}

// Offer records that a version was offered to some targets, of which those in declining do not accept all of it.
func (l *Ledger) Offer(key Sum, targets, declining []string) {
	l.change(key, func(r *Record) { r.setUnaccepted(r.Unaccepted().without(targets).With(declining)) })
}

// Reassign removes a target from [Record.Unaccepted], because it accepts more or has left. At the same moment, the
// version becomes owed to the targets in owedTo.
func (l *Ledger) Reassign(key Sum, target string, owedTo []string) {
	l.change(key, func(r *Record) {
		r.setUnaccepted(r.Unaccepted().without([]string{target}))
		r.owe(owedTo)
	})
}

// FindResult records that a version is a result of some pools, which are named by their unassigned queues.
func (l *Ledger) FindResult(key Sum, pools []string) Record {
	return l.change(key, func(r *Record) {
		e := r.exceptions()
		e.ResultOf = e.ResultOf.With(pools)
		r.setExceptions(e)
	})
}

// Discard records that a copy has left the outbox without a receipt.
func (l *Ledger) Discard(key Sum) {
	l.change(key, func(r *Record) { r.flags |= flagDiscarded })
}

// Cancel discards a version that some targets have yet to get. e is its first entry. A new entry without targets
// supersedes all its entries, so the caller must call Repeat for the targets that still need the version.
//
// An untouched version gets a provisional digest, and an entry in LaneSkipped, which replaces that with the real digest.
func (l *Ledger) Cancel(e Entry, provisional Sum) Record {
	old := l.records.Get(SumOf(e.Name))
	needsDigest := old.IsUntouched() && !old.IsDirectory()
	next := Entry{Name: e.Name, IsLater: e.IsLater}
	if needsDigest {
		next.Lane = LaneSkipped
	}
	seq := l.addEntry(next)
	if needsDigest && l.Feed("", LaneSkipped) == nil {
		l.SetFeed(&Feed{FeedID: FeedID{Lane: LaneSkipped}, Cursor: seq})
	}
	return l.change(old.Key, func(r *Record) {
		r.Version = seq
		if needsDigest {
			r.Digest = provisional
		}
		r.clearOwed()
		r.flags = r.flags&^flagDue | flagDiscarded
	})
}

// EndDiscard undoes Discard. The caller must first call Repeat for any target that may lack the version.
func (l *Ledger) EndDiscard(key Sum) {
	l.change(key, func(r *Record) { r.flags &^= flagDiscarded })
}

// ResendSkipped records that a version is no longer skipped, after Repeat. An unread version stays skipped, because its
// digest is provisional.
func (l *Ledger) ResendSkipped(key Sum) {
	if r := l.records.Get(key); r.IsSkipped && r.IsRead {
		l.change(key, func(r *Record) { r.IsSkipped = false })
	}
}

// FindDamage records that the file with the metadata st is damaged. holders has the targets with the good version.
func (l *Ledger) FindDamage(key Sum, st disk.Stat, holders []string) {
	l.change(key, func(r *Record) {
		r.Stamp = StampOf(st)
		r.setDamage(Damage{IsFound: true, Modified: st.MTime.UnixNano(), Holders: NewTargetSet(holders)})
	})
}

// EndDamage records that a damaged file has the recorded content again.
func (l *Ledger) EndDamage(key Sum) {
	l.change(key, func(r *Record) { r.setDamage(Damage{}) })
}

// Vanish records that a file was deleted, after [Records.Unlist]. A file that is absent already keeps its time.
func (l *Ledger) Vanish(key Sum) {
	l.change(key, func(r *Record) { r.AbsentAt = cmp.Or(r.AbsentAt, uint32(time.Now().Unix())) })
}

// Miss is like Vanish for a file that some target had yet to get. The absence begins now.
func (l *Ledger) Miss(key Sum) {
	l.change(key, func(r *Record) {
		r.IsMissed = true
		r.AbsentAt = uint32(time.Now().Unix())
	})
}

// Excuse turns a missed file into an absent file, because the configuration now excludes it.
func (l *Ledger) Excuse(key Sum) {
	l.change(key, func(r *Record) { r.IsMissed = false })
}

// Backdate records that an absent file was already missing before a time. It leaves any other record unchanged.
func (l *Ledger) Backdate(key Sum, before time.Time) {
	if l.records.Get(key).AbsentAt != 0 {
		l.change(key, func(r *Record) { r.AbsentAt = uint32(before.Unix() - 1) })
	}
}

// Reappear records that an absent or missed file is in the directory again.
func (l *Ledger) Reappear(key Sum) { l.change(key, (*Record).clearAbsence) }

// Withdraw removes the record of a version that no target has, so that the next pass finds a new file.
func (l *Ledger) Withdraw(key Sum) { l.replace(Record{Key: key}) }

// Forget removes the record of a deleted file. Unlike Withdraw, it brings the next compaction closer.
func (l *Ledger) Forget(key Sum) {
	l.replace(Record{Key: key})
	l.compacted -= 2 // its entry and its record are obsolete
}

// EnsureRecord returns the record for the name of a withheld copy. If the name was forgotten, it adds an [Unseen] record.
func (l *Ledger) EnsureRecord(w WithheldCopy) Record {
	key := SumOf(w.Name)
	if !l.records.Get(key).Exists() {
		l.replace(Record{Key: key, Version: w.Version, Size: w.Size})
	}
	return l.records.Get(key)
}

// change updates a record, and adds it to the next commit.
func (l *Ledger) change(key Sum, apply func(*Record)) Record {
	r := l.records.update(l.records.find(key), apply)
	if r.Exists() {
		l.changed[key] = struct{}{}
	}
	return r
}

// replace stores a whole record, and adds it to the next commit.
func (l *Ledger) replace(r Record) {
	l.records.put(r)
	l.changed[r.Key] = struct{}{}
}
