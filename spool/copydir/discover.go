package copydir

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/sidecar/remote"
)

// maxTorn bounds Copier.torn.
const maxTorn = 1024

// discover performs step P1 for the next ready files.
func (c *Copier) discover(ctx context.Context) (more bool, err error) {
	d := c.dir
	ready, more, err := d.finder.Find(ctx, batchFiles, func(f intake.File) intake.File {
		if d.mounts.isUnmounted(f.Name) {
			d.records.markKey(sumOf(f.Name), 0, isCurrent)
			return intake.File{Reason: reasonUnmounted, Final: true}
		}
		routed := c.routes.Route(f)
		if len(c.cfg.SendLast) > 0 {
			d.noteUnfinished(f.Name, routed)
		}
		isUnrouted := len(routed.To) == 0 && routed.Reason.Kind != intake.Intended
		d.isEmpty, d.awaitsRoute = false, d.awaitsRoute || isUnrouted
		if routed.Reason.Kind == intake.Intended {
			d.records.markKey(sumOf(f.Name), 0, isCurrent|isWithFinder)
		} else {
			d.records.markKey(sumOf(f.Name), isWithFinder, isCurrent)
		}
		return routed
	})
	if err != nil || ctx.Err() != nil {
		return false, cmp.Or(ctx.Err(), error(SourceError{err}))
	}
	for _, f := range ready {
		d.finder.BeginReading(f)
	}
	c.publishProgress()
	for _, f := range ready {
		if err := c.admitReady(ctx, f); err != nil {
			return false, err
		}
	}
	if err := c.ledger.commit(); err != nil {
		return false, err
	}
	if len(ready) > 0 {
		disk.Crash(disk.PointCopyListed)
	}
	if pass := d.ended; pass != nil {
		d.ended, c.backlog.isStale = nil, c.backlog.isStale || c.backlog.hasSuperseded
		c.markers.passes++
		c.forgetQuietFiles()
		c.recordSetUp(*pass)
		d.forgetFinished()
		return more, cmp.Or(c.recordAbsences(ctx, *pass), c.checkOrigin(*pass))
	}
	return more, nil
}

// admitReady takes a ready file over from the finder, unless it must be read first or cannot be read.
func (c *Copier) admitReady(ctx context.Context, f *intake.File) error {
	err := c.examine(ctx, f)
	if errors.Is(err, errComparing) {
		return nil
	}
	delete(c.dir.compared, f.Name)
	if err == nil {
		c.publishProgress() // before the finder drops the file, so that it stays counted
		c.dir.finder.Claimed(f)
		return nil
	}
	if isPostponed := c.postpone(f.Name, f.Stat.Changed(), err); isPostponed {
		return nil
	}
	return err
}

// examine compares a ready file with its record, and adds the entry that it needs.
func (c *Copier) examine(ctx context.Context, f *intake.File) error {
	key := sumOf(f.Name)
	old := *cmp.Or(c.ledger.records.get(key), &record{})
	isSame, err := c.hasContent(ctx, f, old)
	if err != nil {
		return err
	}
	found := isCurrent
	if isInPass := c.dir.finder.IsListing() || c.dir.ended != nil; isInPass {
		found |= isListed
	}
	if !isSame {
		e := entry{Name: f.Name, To: queuesOf(f.To), IsLater: c.cfg.Intake.Tree && old.IsRead}
		if c.routes.Urgent != nil && c.routes.Urgent(f.Name) {
			e.Lane = laneUrgent
		} else if f.Stat.Size > batchBytes {
			e.Lane = laneLarge
		}
		if c.existedAtSetUp(f, old) {
			e.Lane = e.Lane.forExisting()
		}
		r := record{Key: key, Stamp: stampOf(f.Stat), Size: f.Stat.Size, Version: c.ledger.addEntry(e), flags: found | isDue}
		r.setExecutable(c.dir.isExecutable(f.Stat))
		c.recordChange(old)
		c.followVersion(&old, r.Version)
		c.ledger.setRecord(r)
		c.backlog.add(f.Stat.Size, time.Now())
		c.backlog.hasSuperseded = c.backlog.hasSuperseded || old.Version != 0
		return nil
	}
	delete(c.torn, f.Name)
	next := old
	next.Stamp = stampOf(f.Stat)
	next.clearOwed()
	next.AbsentAt, next.IsMissed = 0, false
	due := old.owed().with(c.followMode(f, &next))
	if next != old {
		c.repeat(entry{Name: f.Name, To: due.list()}, old)
		c.ledger.setRecord(next)
	}
	c.ledger.records.markKey(key, found, isWithFinder)
	return nil
}

// hasContent reports whether a file is still the recorded version. It reads an owed file in any case, so that a lasting
// failure adds no entries.
func (c *Copier) hasContent(ctx context.Context, f *intake.File, r record) (bool, error) {
	if r.Version == 0 || r.Size != f.Stat.Size || c.isRecreated(f, r) {
		return false, nil
	}
	v, isOwed := versionOf(f.Name, f.Stat), !r.owed().isEmpty()
	if isOwed && !fits(c.space(), r.Size) {
		return false, errNoSpace
	}
	if r.IsRead || isOwed {
		if read, err := c.compare(ctx, f); err != nil || r.IsRead {
			return read.digest == r.Digest, err
		}
	}
	if r.IsSkipped {
		return r.Digest == provisionalDigest(v), nil
	}
	return !isOwed && r.Stamp == stampOf(f.Stat), nil // no target has the version, so a new entry duplicates nothing
}

// postpone hands a file that could not be read back to the finder. It reports false if the error concerns all files.
func (c *Copier) postpone(name string, since time.Time, err error) bool {
	unreadable, isUnreadable := errors.AsType[unreadableError](err)
	switch {
	case errors.Is(err, errExcluded): // the finder returns the file when it is included or mounted again
		return true
	case isUnreadable:
		c.dir.finder.Leave(name, unreadable.reason(), since)
	case errors.Is(err, errNoSpace):
		c.dir.finder.Leave(name, intake.Reason{
			Code: intake.CodeNoSpace, Text: errNoSpace.Error(), Remedy: "free space on the disk of " + c.cfg.Outbox.Dir() + ", or match the files with `exclude`",
		}, since)
	case errors.Is(err, remote.ErrChanged):
		if c.torn[name].IsZero() && len(c.torn) < maxTorn {
			c.torn[name] = time.Now()
		}
		c.dir.finder.Recheck(name)
	case errors.Is(err, remote.ErrGone):
		c.dir.finder.Recheck(name)
	default:
		return false
	}
	if r := c.ledger.records.get(sumOf(name)); r != nil && r.is(isCurrent) {
		c.ledger.records.mark(r, isWithFinder, isCurrent)
	}
	return true
}
