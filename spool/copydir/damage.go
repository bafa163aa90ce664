package copydir

import (
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/sidecar/remote"
)

// An original is damaged if its content has changed but its stamp has not; see "Damaged originals" in DESIGN.md.

const (
	// fineTick exceeds the resolution of file times that have fractions of a second.
	fineTick = 100 * time.Millisecond
	// rewriteTime is how long the finder may need to return a file after a write that has kept its stamp.
	rewriteTime = time.Minute
)

// Damaged is the reason of a damaged original. The node adds [Copier.Holders] to the remedy.
var Damaged = intake.Reason{
	Code:     "damaged",
	Text:     "is damaged, and is not sent: its content has changed, but its size and its times have not",
	Remedy:   "check the disk, and restore the file",
	Rejected: true,
}

var (
	// errOtherContent is returned when a read finds the stamp of a record, but not its digest. damageCheck.judge finds the cause.
	errOtherContent = errors.New("the content differs from the record")
	errDamaged      = errors.New(Damaged.Text)
)

// damage is the part of a record that describes a damaged original. The record keeps the digest of the good version.
type damage struct {
	IsFound bool `json:"found"`
	// Modified is the file's modification time, in Unix nanoseconds. Only another time makes the content a new version.
	Modified int64 `json:"modified"`
	// Holders has the targets that were sent the good version, and are not known to lack it.
	Holders targetSet `json:"holders,omitzero"`
}

// damageCheck distinguishes damage from a new version, and records it.
type damageCheck struct {
	ledger *ledger
	feeds  *feedSet
	dir    *sourceDir
	logger *slog.Logger
}

// judge is called for a file whose content differs from its record r. It returns remote.ErrChanged if a program may have
// written the file. Otherwise it updates and stores r, and returns errDamaged. lacking has targets without the good version.
func (d *damageCheck) judge(name string, r *record, lacking []string) error {
	st, err := d.dir.Tree.Stat(name)
	if err != nil || d.mayBeWritten(name, st, *r) {
		return remote.ErrChanged
	}
	holders := r.damage().Holders.list()
	if !r.isDamaged() {
		holders = d.recipientsOf(name, *r)
		d.logger.Error("a copied file is damaged, and is not sent", "name", name,
			"remedy", "check the disk, and restore the file from an inbox or a backup; `touch` sends the file as it is")
	}
	r.Stamp = stampOf(st)
	r.setDamage(damage{IsFound: true, Modified: st.MTime.UnixNano(), Holders: targetSet{}.with(without(holders, lacking))})
	d.ledger.setRecord(*r)
	return errDamaged
}

// mayBeWritten reports whether a write can explain other content.
func (d *damageCheck) mayBeWritten(name string, st disk.Stat, r record) bool {
	if r.isDamaged() { // a change of the mode, or a copy to another disk, must not send the file
		return st.Size != r.Size || st.MTime.UnixNano() != r.damage().Modified
	}
	if stampOf(st) != r.Stamp || !d.dir.finder.HasChangeTime(name, st) {
		return true
	}
	return r.is(isRacy) && r.is(isWithFinder) && time.Since(st.CTime) < rewriteTime
}

// isWithinTick reports whether a write at this moment could keep the stamp of a file.
func isWithinTick(st disk.Stat) bool {
	if hasWholeSeconds := st.CTime.Nanosecond() == 0; hasWholeSeconds {
		return time.Since(st.CTime) < maxTick
	}
	return time.Since(st.CTime) < fineTick
}

// recipientsOf returns the targets whose feeds have certainly sent a version.
func (d *damageCheck) recipientsOf(name string, r record) []string {
	if r.IsSkipped {
		return nil
	}
	targets := d.feeds.targetsOf(d.feeds.routes.poolsOf(entry{Name: name}, r.Size))
	return slices.DeleteFunc(without(targets, r.owed().list()), func(target string) bool {
		return !d.feeds.acceptsName(target, name) || !d.hasPassed(target, r.Version)
	})
}

// hasPassed reports whether a version was due for a target, and is behind all its feeds.
func (d *damageCheck) hasPassed(target string, version uint64) bool {
	if hasJoinedLater := d.ledger.mainFeed(target).Joined > version; hasJoinedLater && !d.feeds.replaces(target) {
		return false
	}
	feeds := d.ledger.permanentFeeds(target)
	if refill := d.ledger.feeds[feedID{target, laneRefill}]; refill != nil && refill.Delivered == nil {
		feeds = append(feeds, refill)
	}
	return !slices.ContainsFunc(feeds, func(f *feed) bool { return f.Cursor <= version })
}
