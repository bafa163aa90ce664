package copydir

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// This file handles the files that keep changing. A version is unsettled if it is taken while its file keeps changing.
//
// A version may be skipped only where nothing is lost: the inbox replaces files, or the next version extends it. There, a
// version is withheld while an earlier version is queued, and during a pause of intake.Interval after that version was queued.

// maxChanging bounds changeHistory. Further files have no pause.
const maxChanging = 16384

var (
	reasonPaused        = intake.Reason{Code: "changing", Text: "keeps changing, so its latest version follows after a pause"}
	reasonBehindVersion = intake.Reason{Code: "behind-version", Text: "is waiting until an inbox has its previous version"}
)

// changes is the recent history of a file that has changed. A restart forgets it, which ends the pause.
type changes struct {
	previousSize   int64 // of the last version that was read, like previousDigest
	previousDigest ledger.Sum
	changedAt      time.Time
	interval       time.Duration // between the last two changes
	queuedAt       time.Time
	size           int64 // of the latest version
	isPaused       bool  // the file was still changing at queuedAt
}

// pauseEnd also ends the pause when the file has missed its next change.
func (h changes) pauseEnd() time.Time {
	if !h.isPaused {
		return time.Time{}
	}
	end := h.queuedAt.Add(intake.Interval(h.size))
	quiet := h.changedAt.Add(2 * h.interval)
	if quiet.Before(end) {
		return quiet
	}
	return end
}

// changeHistory has the files that have changed recently, by the keys of their records.
type changeHistory map[ledger.Sum]changes

// recordChange is called when a new version of the given size replaces old.
func (history changeHistory) recordChange(old ledger.Record, size int64) {
	h, isKnown := history[old.Key]
	if !old.Exists() || (!isKnown && len(history) >= maxChanging) {
		return
	}
	if old.IsRead {
		h.previousSize = old.Size
		h.previousDigest = old.Digest
	}
	h.interval = min(time.Since(h.changedAt), intake.MaxInterval)
	h.size = size
	h.changedAt = time.Now()
	history[old.Key] = h
}

// recordQueued begins the next pause of a file that has changed. Only the first target of a version counts.
func (history changeHistory) recordQueued(key ledger.Sum) {
	h, isKnown := history[key]
	if !isKnown || h.queuedAt.After(h.changedAt) {
		return
	}
	h.isPaused = time.Since(h.changedAt) < 2*h.interval
	h.queuedAt = time.Now()
	history[key] = h
}

// forgetQuiet drops the files that have stopped changing.
func (history changeHistory) forgetQuiet(records *ledger.Records) {
	maps.DeleteFunc(history, func(key ledger.Sum, h changes) bool {
		r := records.Get(key)
		return !r.Exists() || (time.Since(h.changedAt) > intake.MaxInterval && !r.IsUnqueued())
	})
}

// maxCaptured bounds the content that unsettledFiles holds.
const maxCaptured = 8 << 20

// unsettledFiles reads the files that are taken while they keep changing. Their stamps may be too young to reveal a further
// change, so each file is read twice. Small files are read into memory as soon as they are found, because the next change
// may come before the sync of step P1 has ended.
type unsettledFiles struct {
	dir     *sourceDir
	feeds   *feedSet
	isAsked func(name string, r ledger.Record) bool // by a checkpoint

	byName   map[string]unsettledFile
	captured int64 // at least the bytes in byName
}

type unsettledFile struct {
	etag      string
	foundAt   time.Time
	capture   *stagedWriter // has the content in memory; may be nil
	isForSome bool          // only the targets that replace files get this version
}

// demandFor says which targets take an unsettled version. A target that keeps its files would publish an unfinished
// version under the real name, and the finished version as NAME~2.
func (u *unsettledFiles) demandFor(f *intake.File) intake.Demand {
	if u.isAsked(f.Name, u.dir.records.Get(ledger.SumOf(f.Name))) {
		return intake.DemandNow
	}
	targets := u.feeds.targetsOf(queuesOf(f.To))
	keeping := slices.DeleteFunc(slices.Clone(targets), u.feeds.takesUnsettled)
	switch len(keeping) {
	case len(targets):
		return intake.DemandNone
	case 0:
		return intake.DemandAll
	}
	return intake.DemandSome
}

// isDeclinedBy reports whether a target must pass over the present version of a file. The version becomes owed, and the
// finder returns the file when it has settled.
func (u *unsettledFiles) isDeclinedBy(target, name string) bool {
	return u.byName[name].isForSome && !u.feeds.takesUnsettled(target)
}

// update is called for each ready file. wasTorn reports that the file has changed during its last read.
func (u *unsettledFiles) update(ctx context.Context, f *intake.File, wasTorn bool) {
	delete(u.byName, f.Name)
	hasRoom := u.captured+f.Stat.Size <= maxCaptured
	needsCapture := wasTorn && hasRoom && u.dir.finder.IsLocal(f) // on SMB, a capture would break the lease of the next read
	if !f.IsChanging && !needsCapture {
		return
	}
	v := versionOf(f.Name, f.Stat)
	file := unsettledFile{etag: v.ETag, foundAt: time.Now(), isForSome: f.IsChanging && f.Demand == intake.DemandSome}
	if hasRoom {
		w := &stagedWriter{memory: bytes.NewBuffer(make([]byte, 0, f.Stat.Size))}
		if _, err := u.readTwice(ctx, v, w); err == nil { // otherwise step P2 finds the error
			file.capture = w
			u.captured += f.Stat.Size
		}
	}
	u.byName[f.Name] = file
}

// forgetOld drops the files whose stamps have become reliable.
func (u *unsettledFiles) forgetOld() {
	u.captured = 0
	for name, file := range u.byName {
		if time.Since(file.foundAt) > ledger.MaxTick {
			delete(u.byName, name)
		} else if file.capture != nil {
			u.captured += file.capture.written
		}
	}
}

// readInto is sourceDir.readInto for a version that may be unsettled.
func (u *unsettledFiles) readInto(ctx context.Context, v remote.Version, w *stagedWriter) (content, error) {
	file, isUnsettled := u.byName[v.Name]
	if !isUnsettled || file.etag != v.ETag {
		return u.dir.readInto(ctx, v, w)
	}
	if file.capture == nil {
		return u.readTwice(ctx, v, w)
	}
	w.modified = file.capture.modified
	w.changed = file.capture.changed
	w.tag = file.capture.tag
	_, err := w.Write(file.capture.memory.Bytes())
	return w.hasher.finish(), err
}

// readTwice returns the content that the file had between two reads, when it was closed.
func (u *unsettledFiles) readTwice(ctx context.Context, v remote.Version, w *stagedWriter) (content, error) {
	first, err := u.dir.readInto(ctx, v, w)
	if err != nil {
		return first, err
	}
	second, err := u.dir.readInto(ctx, v, &stagedWriter{pause: w.pause})
	if err != nil {
		return first, err
	}
	if second.digest != first.digest {
		return first, remote.ErrChanged
	}
	return first, nil
}
