package copydir

import (
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// An original is damaged if its content has changed but its stamp has not; see "Damaged originals" in DESIGN.md.

// rewriteTime is how long the finder may need to return a file after a write that has kept its stamp.
const rewriteTime = time.Minute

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

// damageCheck distinguishes damage from a new version, and records it.
type damageCheck struct {
	ledger *ledger.Ledger
	feeds  *feedSet
	dir    *sourceDir
	logger *slog.Logger
}

// judge is called for a file whose content differs from its record r. It returns remote.ErrChanged if a program may have
// written the file. Otherwise it records the damage, and returns errDamaged. lacking has targets without the good version.
func (d *damageCheck) judge(name string, r ledger.Record, lacking []string) error {
	st, err := d.dir.Tree.Stat(name)
	if err != nil || d.mayBeWritten(name, st, r) {
		return remote.ErrChanged
	}
	holders := r.Damage().Holders.List()
	if !r.IsDamaged() {
		holders = d.recipientsOf(name, r)
		d.logger.Error("a copied file is damaged, and is not sent", "name", name,
			"remedy", "check the disk, and restore the file from an inbox or a backup; `touch` sends the file as it is")
	}
	d.ledger.FindDamage(r.Key, st, without(holders, lacking))
	return errDamaged
}

// mayBeWritten reports whether a write can explain other content.
func (d *damageCheck) mayBeWritten(name string, st disk.Stat, r ledger.Record) bool {
	if r.IsDamaged() { // a change of the mode, or a copy to another disk, must not send the file
		return st.Size != r.Size || st.MTime.UnixNano() != r.Damage().Modified
	}
	if ledger.StampOf(st) != r.Stamp || !d.dir.finder.HasChangeTime(name, st) {
		return true
	}
	return r.IsRacy() && r.State().IsWithFinder() && time.Since(st.CTime) < rewriteTime
}

// recipientsOf returns the targets whose feeds have certainly sent a version.
func (d *damageCheck) recipientsOf(name string, r ledger.Record) []string {
	if r.IsSkipped {
		return nil
	}
	targets := d.feeds.targetsOf(d.feeds.routes.clusterQueuesOf(ledger.Entry{Name: name}, r.Size))
	return slices.DeleteFunc(without(targets, r.Owed().List()), func(target string) bool {
		return !d.feeds.acceptsName(target, name) || !d.hasPassed(target, r.Version)
	})
}

// hasPassed reports whether a version was due for a target, and is behind all its feeds.
func (d *damageCheck) hasPassed(target string, version uint64) bool {
	if hasJoinedLater := d.ledger.MainFeed(target).Joined > version; hasJoinedLater && !d.feeds.replaces(target) {
		return false
	}
	feeds := d.ledger.PermanentFeeds(target)
	if refill := d.ledger.Feed(target, ledger.LaneRefill); refill != nil && refill.Delivered == nil {
		feeds = append(feeds, refill)
	}
	return !slices.ContainsFunc(feeds, func(f *ledger.Feed) bool { return f.Cursor <= version })
}
