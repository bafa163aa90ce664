package copydir

import (
	"context"
	"maps"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

const (
	// A record is forgotten when its file has been absent for keepAbsent, and more than maxAbsent files are.
	keepAbsent = 90 * 24 * time.Hour
	maxAbsent  = 100_000
	// missedTime is how long a file that was deleted too early, or a dropped backlog, is reported.
	missedTime = 24 * time.Hour
	// maxLoggedMissed bounds the names of such files in the node's log within missedTime.
	maxLoggedMissed = 1000
)

// recordAbsences applies a complete pass to the records. A directory that is empty, or partly unreadable or
// unmounted, proves no deletion.
func (c *Copier) recordAbsences(ctx context.Context, pass passResult) error {
	isPartial := (pass.hasUnreadDir && c.cfg.Intake.Subdirectories) || len(c.dir.mounts.missing) > 0
	now, isTrusted := time.Now(), pass.entries > 0 && !isPartial
	if isTrusted {
		if err := c.findMissed(ctx); err != nil {
			return err
		}
	}
	if err := c.reviewMissed(ctx); err != nil {
		return err
	}
	var expired []sum
	c.missed.N = 0
	maps.DeleteFunc(c.torn, func(name string, _ time.Time) bool {
		r := c.ledger.records.get(sumOf(name))
		return r == nil || !r.is(isListed)
	})
	for r := range c.ledger.records.all {
		wasListed, absence := r.is(isListed), now.Sub(time.Unix(int64(r.AbsentAt), 0))
		if wasListed {
			c.ledger.records.mark(r, 0, isListed)
		} else {
			c.markGone(r)
		}
		mayBeRecreated := !r.is(isCurrent) && !r.IsMissed // isRecreated still needs the absence
		switch {
		case wasListed && r.AbsentAt != 0 && !mayBeRecreated:
			returned := *r
			returned.AbsentAt, returned.IsMissed = 0, false
			c.ledger.setRecord(returned)
		case r.IsMissed && absence < missedTime:
			c.missed.N++
		case wasListed || !isTrusted:
		case r.AbsentAt == 0:
			absent := *r
			absent.AbsentAt = uint32(now.Unix())
			c.ledger.setRecord(absent)
		case absence >= keepAbsent && !r.IsSkipped: // a skipped file may be in a part of the tree that is not copied yet
			expired = append(expired, r.Key)
		}
		if err := c.ledger.commitIfLarge(); err != nil {
			return err
		}
	}
	for _, key := range expired[min(len(expired), maxAbsent):] {
		c.ledger.setRecord(record{Key: key})
		if err := c.ledger.commitIfLarge(); err != nil {
			return err
		}
	}
	return c.ledger.commit()
}

// findMissed records the files that have vanished since the last pass, although a target has yet to get them.
func (c *Copier) findMissed(ctx context.Context) error {
	from, firstDue := c.ledger.head, c.ledger.firstCursor()
	hasVanished := func(r *record) bool { return !r.is(isListed) && r.AbsentAt == 0 }
	for r := range c.ledger.records.all {
		if mayBeDue := r.Version >= firstDue || !r.owed().isEmpty(); mayBeDue && hasVanished(r) {
			from = min(from, r.Version)
		}
	}
	return c.ledger.eachCurrent(ctx, from, func(e entry, r record) error {
		isWantedFile := !c.cfg.excludes(e.Name) && !spool.IsDirectory(e.Name) // a directory is no longer listed once it has files
		if !hasVanished(&r) || !isWantedFile || !c.awaitsFirstCopy(e, r) {
			return nil
		}
		st, err := c.dir.Tree.Stat(e.Name)
		if hasReturned := err == nil && st.Mode.IsRegular(); hasReturned || ctx.Err() != nil {
			return ctx.Err()
		}
		c.markMissed(e.Name, &r)
		c.ledger.setRecord(r)
		return c.ledger.commitIfLarge()
	})
}

// reviewMissed examines the missed files of an earlier run. It finds an example, and ends the report of the files that
// the configuration now excludes.
func (c *Copier) reviewMissed(ctx context.Context) error {
	if c.hasReviewedMissed {
		return nil
	}
	from := c.ledger.head
	for r := range c.ledger.records.all {
		if r.IsMissed {
			from = min(from, r.Version)
		}
	}
	err := c.ledger.eachCurrent(ctx, from, func(e entry, r record) error {
		switch {
		case !r.IsMissed:
		case c.cfg.excludes(e.Name):
			r.IsMissed = false
			c.ledger.setRecord(r)
		case time.Since(time.Unix(int64(r.AbsentAt), 0)) < missedTime:
			c.missed.Sample = e.Name
		}
		return c.ledger.commitIfLarge()
	})
	c.hasReviewedMissed = err == nil
	return err
}

// awaitsFirstCopy reports whether a version is owed, or due for another reason than a refill or a resend.
func (c *Copier) awaitsFirstCopy(e entry, r record) bool {
	for _, f := range c.ledger.feeds {
		if f.Lane.isPermanent() && f.wants(e, nil) {
			return true
		}
	}
	return !r.owed().isEmpty()
}

// markMissed reports a file that was deleted too early. The caller stores the record.
func (c *Copier) markMissed(name string, r *record) {
	r.IsMissed = true
	r.AbsentAt = uint32(time.Now().Unix())
	c.missed.N++
	c.missed.Sample = name
	if c.missed.N <= maxLoggedMissed {
		c.cfg.Logger.Warn("a file was deleted or renamed before it could be copied", "name", name,
			"remedy", "if it was a temporary file, match it with `exclude`; otherwise restore it, and keep files for longer, or raise copy_buffer")
	}
}
