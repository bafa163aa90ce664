package copydir

import (
	"context"
	"path"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// releaseShare limits the checks of withheld copies to this fraction of the time, because they list the queues.
const releaseShare = 20

// releaser queues the withheld copies whose wait has ended.
type releaser struct {
	ledger     *ledger.Ledger
	feeds      *feedSet
	dir        *sourceDir
	withheld   *withheldSet
	outbox     *outbox.Outbox
	history    changeHistory
	passes     *markerPasses
	incomplete *incompleteMarkers
	last       *releaseCheck
	isMarker   func(name string) bool
	isFull     func(target string) bool
	isAwaited  func(version uint64) bool // by a checkpoint
}

// releaseCheck is the result of the last check of the withheld copies.
type releaseCheck struct {
	notBefore time.Time
	next      time.Time                // when a check is due even if nothing happens; zero if never
	reasons   map[string]intake.Reason // by name; replaced at each check
}

// allowNow lets the next check run at once.
func (c *releaseCheck) allowNow() { c.notBefore = time.Time{} }

// repeatBy makes a check due at the given time or earlier.
func (c *releaseCheck) repeatBy(at time.Time) {
	if c.next.IsZero() || at.Before(c.next) {
		c.next = at
	}
}

// releaseDue checks the withheld copies unless it has just done so, and sets the time of the next check.
func (r *releaser) releaseDue(ctx context.Context) error {
	began := time.Now()
	if len(r.ledger.Withheld()) == 0 {
		*r.last = releaseCheck{}
		return nil
	}
	if began.Before(r.last.notBefore) {
		r.last.next = r.last.notBefore
		return nil
	}
	all := r.ledger.AllWithheld()
	found, err := r.findBlockers(ctx, all)
	if err != nil {
		return err
	}
	if err := r.reviewMarkers(all, found); err != nil {
		return err
	}
	pause := min(releaseShare*time.Since(began), measurePause)
	*r.last = releaseCheck{notBefore: time.Now().Add(pause), reasons: map[string]intake.Reason{}}
	var due []ledger.WithheldCopy
	for _, w := range r.ledger.AllWithheld() {
		free := r.check(w, found)
		if part, ok := r.withheld.split(w, free); ok {
			due = append(due, part)
		}
	}
	if len(due) == 0 {
		return nil
	}
	if err := r.withheld.commit(); err != nil {
		return err
	}
	return r.withheld.queue(ctx, due)
}

// reviewMarkers finds the incomplete markers, and commits.
func (r *releaser) reviewMarkers(all []ledger.WithheldCopy, found blockers) error {
	for _, w := range all {
		if !r.isMarker(w.Name) {
			continue
		}
		if err := r.incomplete.review(w, found); err != nil {
			return err
		}
	}
	return r.ledger.Commit()
}

// check returns the targets that can get a copy now, and records why the other targets cannot.
func (r *releaser) check(w ledger.WithheldCopy, found blockers) (free []string) {
	return slices.DeleteFunc(w.To.List(), func(target string) bool {
		why := r.waitReason(w, target, found)
		if why.Text != "" && r.last.reasons[w.Name].Code != codeMarkerIncomplete {
			r.last.reasons[w.Name] = why
		}
		return why.Text != ""
	})
}

// waitReason returns why a target cannot get a copy yet. The reason is zero if it can. A pause schedules the next check.
func (r *releaser) waitReason(w ledger.WithheldCopy, target string, found blockers) intake.Reason {
	if r.isMarker(w.Name) {
		return found.markerReason(w, target, r.passes.hasPassed(w.File))
	}
	end := r.history[ledger.SumOf(w.Name)].pauseEnd()
	switch {
	case r.isAwaited(w.Version):
	case found.queued[targetPath{target, w.Name}]:
		return reasonBehindVersion
	case r.isFull(target), r.feeds.isUrgent(w.Name): // a pause would delay what must not wait
	case time.Now().Before(end):
		r.last.repeatBy(end)
		return reasonPaused
	}
	return intake.Reason{}
}

// findBlockers examines the queues, the finder and the log. Only Run moves files between them, so it misses none.
func (r *releaser) findBlockers(ctx context.Context, all []ledger.WithheldCopy) (blockers, error) {
	b := blockers{isMarker: r.isMarker, markerDirs: map[string]bool{}, lacking: map[targetPath]string{}, queued: map[targetPath]bool{}}
	markers := slices.DeleteFunc(slices.Clone(all), func(w ledger.WithheldCopy) bool { return !r.isMarker(w.Name) })
	for _, w := range markers {
		b.markerDirs[path.Dir(w.Name)] = true
	}
	isTarget := map[string]bool{}
	for _, w := range all {
		for _, target := range w.To.List() {
			isTarget[target] = true
			b.addLacking(target, w.Name)
		}
	}
	for target := range isTarget {
		err := r.outbox.EachUnconfirmed(target, func(name string, isDead bool) {
			b.addLacking(target, name)
			if !isDead && r.ledger.Withheld()[name] != nil {
				b.queued[targetPath{target, name}] = true
			}
		})
		if err != nil {
			return b, err
		}
	}
	if len(b.markerDirs) == 0 {
		return b, nil
	}
	b.pending, b.isComplete = r.dir.listPending()
	for name := range b.pending {
		b.addLacking("", name)
	}
	b.vanished = newVanishedData(r.ledger, r.dir, markers)
	return b, r.addBacklog(ctx, b, isTarget)
}

// addBacklog adds the files that some targets have yet to take from the log or are owed, and the files that have vanished.
func (r *releaser) addBacklog(ctx context.Context, b blockers, isTarget map[string]bool) error {
	first := b.vanished.firstSeq()
	var feeds []*ledger.Feed
	for f := range r.ledger.Feeds() {
		if isTarget[f.Target] && f.Cursor < r.ledger.Head() {
			first = min(first, f.Cursor)
			feeds = append(feeds, f)
		}
	}
	return r.ledger.EachCurrent(ctx, first, func(e ledger.Entry, current ledger.Record) error {
		clusters := r.feeds.lazyClusterQueues(e, current)
		var due []string
		for _, f := range feeds {
			if f.Wants(e, clusters) {
				b.addLacking(f.Target, e.Name)
				due = append(due, f.Target)
			}
		}
		if current.State().IsCurrent() { // the finder reports the other owed files
			for _, target := range current.Owed().List() {
				b.addLacking(target, e.Name)
			}
		}
		b.vanished.add(e, current, due)
		return r.ledger.CommitIfLarge()
	})
}
