package copydir

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// A withheld copy is complete and durable, but not queued yet. It is a marker that waits for its data (markers.go), or a
// version that a later version may replace (changing.go). The original may vanish meanwhile without a loss.

const (
	withheldName = "withheld"
	// releaseShare limits the checks of withheld copies to this fraction of the time, because they list the queues.
	releaseShare = 20
)

// withheld describes a file in withheld/. If the log lists a file that is missing, the file was queued.
type withheld struct {
	File    string    `json:"file"`
	Name    string    `json:"name"`
	Version uint64    `json:"version"`
	Size    int64     `json:"size"`
	Digest  sum       `json:"digest"`
	At      time.Time `json:"at"`
	To      targetSet `json:"to"` // empty when the copy has ended
}

// storeWithheld keeps the copies of each name in the order of their versions.
func (l *ledger) storeWithheld(w withheld) {
	all := slices.DeleteFunc(slices.Clone(l.withheld[w.Name]), func(other withheld) bool { return other.File == w.File })
	if !w.To.isEmpty() {
		all = append(all, w)
	}
	slices.SortStableFunc(all, func(a, b withheld) int { return cmp.Compare(a.Version, b.Version) })
	l.withheld[w.Name] = all
	if len(all) == 0 {
		delete(l.withheld, w.Name)
	}
}

// allWithheld returns the copies in the order of their versions.
func (l *ledger) allWithheld() []withheld {
	all := slices.Concat(slices.Collect(maps.Values(l.withheld))...)
	slices.SortFunc(all, func(a, b withheld) int { return cmp.Compare(a.Version, b.Version) })
	return all
}

// setWithheld changes the targets of a copy.
func (c *Copier) setWithheld(w withheld, to []string) {
	w.To = targetSet{}.with(to)
	c.ledger.storeWithheld(w)
	c.ledger.pending.Withheld = append(c.ledger.pending.Withheld, w)
	c.cfg.Copies.setWithheld(sumOf(w.Name), len(c.ledger.withheld[w.Name]) > 0)
}

// recoverWithheld ends the copies that were queued, and removes the files that the log does not list.
func (c *Copier) recoverWithheld() error {
	dir, isUnlisted := c.store.withheld, map[string]bool{}
	err := disk.Each(dir, func(e disk.Entry) error {
		isUnlisted[e.Name] = true
		return nil
	})
	if err := cmp.Or(err, dir.Sync()); err != nil {
		return err
	}
	c.cfg.Copies.clearWithheld()
	for _, w := range c.ledger.allWithheld() {
		c.cfg.Copies.setWithheld(sumOf(w.Name), true)
		if !isUnlisted[w.File] {
			c.setWithheld(w, nil)
		}
		delete(isUnlisted, w.File)
	}
	for name := range isUnlisted {
		if err := dir.Remove(name); err != nil {
			return err
		}
	}
	return c.ledger.commit()
}

// withhold keeps a staged file from some of its targets, and returns the other targets.
func (b *batch) withhold(staged string, e entry, r record, read content, targets []string) (now []string, _ error) {
	later := targets
	if b.cfg.isMarker(e.Name) {
		b.markers.awaitPass(staged, b.dir)
		isSameVersion := func(w withheld) bool { return w.Version == r.Version } // as after a refill
		if earlier := b.ledger.withheld[e.Name]; slices.ContainsFunc(earlier, isSameVersion) {
			defer b.supersede(earlier[slices.IndexFunc(earlier, isSameVersion):], read, targets)
		}
	} else {
		later = b.pausedTargets(e, r, read, targets)
		defer b.supersede(b.ledger.withheld[e.Name], read, targets) // afterwards, so that the account always has a copy
	}
	now = without(targets, later)
	switch {
	case len(later) == 0:
		return now, nil
	case len(now) == 0:
		if err := b.store.Stage.Rename(staged, b.store.withheld, staged); err != nil {
			return nil, err
		}
	default:
		if err := b.store.Stage.Link(staged, b.store.withheld, staged); err != nil {
			return targets, nil // without hard links, no version is skipped
		}
	}
	b.setWithheld(withheld{File: staged, Name: e.Name, Version: r.Version, Size: r.Size, Digest: read.digest, At: time.Now()}, later)
	b.hasWithheld = true
	return now, nil
}

// releaseDue queues the withheld copies whose wait has ended, and sets the time of the next check.
func (c *Copier) releaseDue(ctx context.Context) error {
	began := time.Now()
	if len(c.ledger.withheld) == 0 {
		c.release = releaseState{}
		return nil
	}
	if began.Before(c.release.notBefore) {
		c.release.next = c.release.notBefore
		return nil
	}
	all := c.ledger.allWithheld()
	holds, err := c.findHolds(ctx, all)
	if err != nil {
		return err
	}
	c.release = releaseState{notBefore: time.Now().Add(min(releaseShare*time.Since(began), measurePause)), reasons: map[string]intake.Reason{}}
	var due []withheld
	for _, w := range all {
		free := slices.DeleteFunc(w.To.list(), func(target string) bool {
			why := c.holdReason(w, target, holds)
			if why.Text != "" {
				c.release.reasons[w.Name] = why
			}
			return why.Text != ""
		})
		if part, ok := c.split(w, free); ok {
			due = append(due, part)
		}
	}
	if len(due) == 0 {
		return nil
	}
	if err := c.store.withheld.Sync(); err != nil {
		return err
	}
	if err := c.ledger.commit(); err != nil {
		return err
	}
	return c.queueWithheld(ctx, due)
}

// releaseState is the result of the last check of the withheld copies.
type releaseState struct {
	notBefore time.Time
	next      time.Time                // when a check is due even if nothing happens; zero if never
	reasons   map[string]intake.Reason // by name; replaced at each check
}

// holdReason returns why a target cannot get a copy yet. The reason is zero if it can.
func (c *Copier) holdReason(w withheld, target string, holds holds) intake.Reason {
	if c.cfg.isMarker(w.Name) {
		return c.markerReason(w, target, holds)
	}
	end := c.changing[sumOf(w.Name)].pauseEnd()
	switch {
	case c.isAwaited(w):
	case holds.queued[targetPath{target, w.Name}]:
		return reasonBehindVersion
	case c.isFull(target), c.routes.Urgent != nil && c.routes.Urgent(w.Name): // a pause would delay what must not wait
	case time.Now().Before(end):
		if c.release.next.IsZero() || end.Before(c.release.next) {
			c.release.next = end
		}
		return reasonPaused
	}
	return intake.Reason{}
}

// split returns a copy for exactly the given targets of w. Without hard links, all targets wait for the last.
func (c *Copier) split(w withheld, targets []string) (part withheld, ok bool) {
	others := without(w.To.list(), targets)
	if len(targets) == 0 || len(others) == 0 {
		return w, len(targets) > 0
	}
	part = w
	part.File, part.To = rand.Text(), targetSet{}.with(targets)
	if err := c.store.withheld.Link(w.File, c.store.withheld, part.File); err != nil {
		return w, false
	}
	c.setWithheld(part, targets)
	c.setWithheld(w, others)
	return part, true
}

// queueWithheld moves committed copies into their queues.
func (c *Copier) queueWithheld(ctx context.Context, due []withheld) error {
	if len(due) == 0 {
		return nil
	}
	files := make([]outbox.Staged, len(due))
	for i, w := range due {
		files[i] = stagedFor(w.File, w.Name, w.To)
	}
	if err := c.enqueue(ctx, c.store.withheld, files); err != nil {
		return err
	}
	for _, w := range due {
		if _, err := c.store.withheld.Stat(w.File); !errors.Is(err, fs.ErrNotExist) {
			return cmp.Or(err, errNotQueued)
		}
		c.setWithheld(w, nil)
		c.recordQueued(sumOf(w.Name))
		delete(c.markers.needsPass, w.File)
	}
	return c.ledger.commit()
}

// queuePaused queues all withheld copies except the markers. It is for a copier that will not see their next versions soon.
func (c *Copier) queuePaused(ctx context.Context) error {
	if c.ledger == nil {
		return nil
	}
	return c.queueWithheld(ctx, slices.DeleteFunc(c.ledger.allWithheld(), func(w withheld) bool { return c.cfg.isMarker(w.Name) }))
}

// bequeathWithheld is the part of retire for the withheld copies. The heirs have joined at the given seq. A marker that
// they do not inherit is dropped with the target's backlog.
func (c *Copier) bequeathWithheld(target string, heirs []string, joined uint64) {
	for _, w := range c.ledger.allWithheld() {
		others, isMarker := without(w.To.list(), []string{target}), c.cfg.isMarker(w.Name)
		switch {
		case len(others) == len(w.To.list()):
		case len(heirs) > 0 && w.Version < joined:
			c.setWithheld(w, slices.Concat(others, heirs))
		case isMarker:
			if len(heirs) == 0 {
				c.cfg.Copies.Discarded(w.Name, w.Size)
			}
			c.setWithheld(w, others) // the next recovery removes a file without targets
		}
		if isMarker {
			c.markers.awaitPass(w.File, c.dir) // only a pass finds the files that are routed again
		}
	}
}

func without(all, omitted []string) []string {
	omitted = slices.Sorted(slices.Values(omitted))
	return slices.DeleteFunc(slices.Clone(all), func(target string) bool {
		_, isOmitted := slices.BinarySearch(omitted, target)
		return isOmitted
	})
}

func (c *Copier) withheldReason(name string) intake.Reason {
	if c.cfg.isMarker(name) {
		return cmp.Or(c.release.reasons[name], reasonMarkerScan)
	}
	return cmp.Or(c.release.reasons[name], reasonPaused)
}

// countWithheld counts the names by the code of their reasons. The text is the reason of the example.
func (c *Copier) countWithheld() map[intake.Reason]intake.Count {
	byCode := map[intake.Code]intake.Count{}
	for name, copies := range c.ledger.withheld {
		code, count := c.withheldReason(name).Code, intake.Count{N: 1, Sample: name}
		if code == codeMarkerBlocked { // the other waits are normal, or a queue reports them
			count.Oldest = copies[0].At
		}
		byCode[code] = byCode[code].Plus(count)
	}
	counts := map[intake.Reason]intake.Count{}
	for _, count := range byCode {
		counts[c.withheldReason(count.Sample)] = count
	}
	return counts
}
