package copydir

import (
	"context"
	"slices"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// obsoleteLetters drops the dead letters that a later version has made obsolete, for the inboxes that replace files. Their
// remedies would otherwise remove the later version from the inbox. The dead letter of a deleted file stays.
type obsoleteLetters struct {
	cfg        *Config
	ledger     *ledger.Ledger
	feeds      *feedSet
	dir        *sourceDir
	beforeDrop func() // a checkpoint that has awaited a dead letter must await the later version

	listed  int64 // Copies.deadChanges at the last listing
	letters map[outbox.DeadEntry]deadLetter
}

type deadLetter struct {
	key        ledger.Sum
	version    uint64 // of the record when the dead letter was first listed, or 0 if that was unread; the copy is not newer
	isCompared bool   // its content has been compared with that version
	hasFailed  bool   // it could not be removed
}

// drop only logs its errors, because a dead letter that stays is reported anyway.
func (o *obsoleteLetters) drop(ctx context.Context) {
	o.list(ctx)
	isCertain := map[outbox.DeadEntry]bool{} // false: the content decides
	for e, letter := range o.letters {
		if letter.hasFailed || !o.feeds.replaces(e.Queue) || o.ledger.MainFeed(e.Queue).IsUnlisted {
			continue
		}
		switch r := o.ledger.Record(letter.key); {
		case !r.State().IsCurrent():
			if o.isDisplaced(e, letter.key) {
				isCertain[e] = true
			}
		case r.Version == letter.version && letter.isCompared:
		case o.isCopiedFor(e.Queue, e.Name, r):
			isCertain[e] = r.Version != letter.version
		}
	}
	if len(isCertain) > 0 {
		o.remove(ctx, isCertain)
	}
}

// list reads the names of the dead letters if they have changed.
func (o *obsoleteLetters) list(ctx context.Context) {
	changes := o.cfg.Copies.deadChanges.Load()
	if changes == o.listed {
		return
	}
	o.listed = changes
	next := map[outbox.DeadEntry]deadLetter{}
	_ = o.cfg.Outbox.DeadLetters().Each(ctx, func(e outbox.DeadEntry) bool { // the omitted dead letters stay
		letter, isKnown := o.letters[e]
		if !isKnown {
			letter.key = ledger.SumOf(e.Name)
		}
		if r := o.ledger.Record(letter.key); r.IsRead && !isKnown {
			letter.version = r.Version
		}
		next[e] = letter
		return false
	}, nil)
	o.letters = next
}

// isCopiedFor reports whether a target has a version, or the outbox has a copy of it for that target.
func (o *obsoleteLetters) isCopiedFor(target, name string, r ledger.Record) bool {
	if !r.IsRead || r.IsSkipped || r.IsDiscarded() {
		return false
	}
	isPassedOver := slices.Contains(r.Owed().List(), target) || !o.feeds.acceptsName(target, name)
	if isPassedOver || (r.IsDue() && !o.hasTaken(target, r.Version)) {
		return false
	}
	clusters := o.feeds.routes.clusterQueuesOf(ledger.Entry{Name: name}, r.Size)
	return slices.Contains(clusters, unassignedQueueOf(target))
}

// hasTaken reports whether all feeds of a target have passed a seq, and no file is to be repeated for it.
func (o *obsoleteLetters) hasTaken(target string, seq uint64) bool {
	for _, lane := range append(ledger.PermanentLanes(), ledger.LaneRefill) {
		if f := o.ledger.Feed(target, lane); f != nil && f.Cursor <= seq {
			return false
		}
	}
	return o.ledger.Feed(target, ledger.LaneRepeat) == nil
}

// isDisplaced reports whether a name of a tree has become a directory, or one of its directories has become a file,
// and the target has taken the new entries.
func (o *obsoleteLetters) isDisplaced(e outbox.DeadEntry, key ledger.Sum) bool {
	if !o.dir.IsTree {
		return false
	}
	for parent := range parentsOf(e.Name) {
		if r := o.ledger.Record(ledger.SumOf(parent)); r.State().IsCurrent() {
			return o.isCopiedFor(e.Queue, parent, r)
		}
	}
	r := o.ledger.Record(key)
	isGone := !r.Exists() || r.AbsentAt != 0
	return isGone && o.dir.directories.has(key) && o.hasTaken(e.Queue, o.ledger.Head()-1)
}

func (o *obsoleteLetters) remove(ctx context.Context, isCertain map[outbox.DeadEntry]bool) {
	selects := func(e outbox.DeadEntry) bool {
		_, isSelected := isCertain[e]
		return isSelected
	}
	var sample string
	beforeDrop := sync.OnceFunc(o.beforeDrop)
	n, err := o.cfg.Outbox.DeadLetters().RemoveObsolete(ctx, selects, func(d outbox.Dead) bool {
		isObsolete := isCertain[outbox.DeadEntry{ID: d.ID, Name: d.Name, Queue: d.Queue}] || o.differs(d)
		if isObsolete {
			beforeDrop()
			sample = d.Name
		}
		return isObsolete
	})
	for e := range isCertain {
		letter := o.letters[e]
		letter.isCompared = true
		letter.hasFailed = err != nil
		o.letters[e] = letter
	}
	if n > 0 {
		o.cfg.Logger.Info("dropped dead letters that later versions have made obsolete", "files", n, "name", sample)
	}
	if err != nil && ctx.Err() == nil {
		o.cfg.Logger.Warn("cannot drop dead letters that later versions have made obsolete", "name", sample, "err", err,
			"remedy", "check the disk of the outbox, and restart the node")
	}
}

// differs reports whether a dead letter has another content than its record. Reading a large file would delay the step.
func (o *obsoleteLetters) differs(d outbox.Dead) bool {
	r := o.ledger.Record(ledger.SumOf(d.Name))
	if d.Size != r.Size || d.Size > batchBytes {
		return d.Size != r.Size
	}
	digest, err := d.Digest()
	return err == nil && ledger.Sum(digest[:]) != r.Digest
}
