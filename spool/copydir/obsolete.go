package copydir

import (
	"context"

	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// obsoleteLetters drops the dead letters that a later version has made obsolete, for the inboxes that replace files. Their
// remedies would otherwise remove the later version from the inbox. The dead letter of a deleted file stays.
type obsoleteLetters struct {
	cfg    *Config
	ledger *ledger
	feeds  *feedSet
	dir    *sourceDir

	listed  int64 // Copies.deadChanges at the last listing
	letters map[outbox.DeadEntry]deadLetter
}

type deadLetter struct {
	key        sum
	version    uint64 // of the record when the dead letter was first listed; the copy is not newer
	isCompared bool   // its content has been compared with that version
	hasFailed  bool   // it could not be removed
}

// drop only logs its errors, because a dead letter that stays is reported anyway.
func (o *obsoleteLetters) drop(ctx context.Context) {
	o.list(ctx)
	isCertain := map[outbox.DeadEntry]bool{} // false: the content decides
	for e, letter := range o.letters {
		if letter.hasFailed || !o.feeds.replaces(e.Queue) || o.ledger.mainFeed(e.Queue).isUnlisted {
			continue
		}
		switch r := o.ledger.records.get(letter.key); {
		case r == nil || !r.is(isCurrent):
			if o.isDisplaced(e.Name, letter.key) {
				isCertain[e] = true
			}
		case r.IsSkipped:
		case r.Version != letter.version || !r.IsRead:
			isCertain[e] = true
		case !letter.isCompared:
			isCertain[e] = false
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
			letter.key = sumOf(e.Name)
		}
		if r := o.ledger.records.get(letter.key); r != nil && !isKnown {
			letter.version = r.Version
		}
		next[e] = letter
		return false
	}, nil)
	o.letters = next
}

// isDisplaced reports whether a name of a tree has become a directory, or one of its directories has become a file.
func (o *obsoleteLetters) isDisplaced(name string, key sum) bool {
	if !o.dir.IsTree {
		return false
	}
	for parent := range parentsOf(name) {
		if r := o.ledger.records.get(sumOf(parent)); r != nil && r.is(isCurrent) {
			return true
		}
	}
	r := o.ledger.records.get(key)
	isGone := r == nil || r.AbsentAt != 0
	return isGone && o.dir.directories.has(key)
}

func (o *obsoleteLetters) remove(ctx context.Context, isCertain map[outbox.DeadEntry]bool) {
	selects := func(e outbox.DeadEntry) bool {
		_, isSelected := isCertain[e]
		return isSelected
	}
	var sample string
	n, err := o.cfg.Outbox.DeadLetters().RemoveObsolete(ctx, selects, func(d outbox.Dead) bool {
		isObsolete := isCertain[outbox.DeadEntry{ID: d.ID, Name: d.Name, Queue: d.Queue}] || o.differs(d)
		if isObsolete {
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
	r := o.ledger.records.get(sumOf(d.Name))
	if d.Size != r.Size || d.Size > batchBytes {
		return d.Size != r.Size
	}
	digest, err := d.Digest()
	return err == nil && sum(digest[:]) != r.Digest
}
