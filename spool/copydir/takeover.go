package copydir

import (
	"context"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/sidecar/remote"
)

// Another program may have copied the files that existed at set-up. Their feeds, and refills, therefore ask the target
// before they stage a file. These files have their own lanes, so that new files pass them while the target is offline.

const (
	existingPrefix = "existing."
	// inquiryBytes ends an inquiry, and so bounds the reads that an interruption repeats.
	inquiryBytes = 256 << 20
)

// forExisting returns the twin of a permanent lane for the files that existed at set-up.
func (l lane) forExisting() lane { return existingPrefix + l }

// base is the inverse of forExisting. It returns any other lane unchanged.
func (l lane) base() lane { return lane(strings.TrimPrefix(string(l), existingPrefix)) }

// permanentLanes returns the lanes in which a target may have a permanent feed.
func permanentLanes() []lane {
	return []lane{laneNormal, laneLarge, laneUrgent, laneNormal.forExisting(), laneLarge.forExisting(), laneUrgent.forExisting()}
}

// setUp marks the end of the first pass with some settings.
type setUp struct {
	At    time.Time `json:"at"` // by the node's clock, or by a file's if that is ahead
	Scope string    `json:"scope,omitempty"`
}

// scope names the settings that make a pass cover more of the tree.
func (c *Config) scope() string {
	if c.Intake.Tree {
		return "tree"
	}
	if c.Intake.Subdirectories {
		return "subdirectories"
	}
	return "top"
}

// recordSetUp is called after each pass. The caller commits the change.
func (c *Copier) recordSetUp(pass passResult) {
	if c.ledger.setUp.Scope == c.cfg.scope() {
		return
	}
	c.ledger.setUp = setUp{At: latest(time.Now(), pass.newest).UTC(), Scope: c.cfg.scope()}
	c.ledger.pending.SetUp = c.ledger.setUp
}

// recoverSetUp prepares a loaded log for the present settings. The next commit stores the changes.
func (c *Copier) recoverSetUp() {
	l := c.ledger
	if l.setUp == (setUp{}) && l.predatesTakeover() { // its set-up has ended by its last entry
		l.setUp = setUp{At: time.UnixMilli(l.loadedUntil).UTC(), Scope: c.cfg.scope()}
		l.pending.SetUp = l.setUp
	}
	for _, f := range l.feeds {
		if f.IsFresh && l.setUp.Scope != c.cfg.scope() {
			f.forgetProbe()
			l.setFeed(f)
		}
	}
}

// predatesTakeover reports whether a release without the lanes for existing files has used the log.
func (l *ledger) predatesTakeover() bool {
	for id := range l.feeds {
		if id.Lane == laneNormal && l.feeds[feedID{id.Target, laneNormal.forExisting()}] == nil {
			return true
		}
	}
	return false
}

// forgetProbe is called when a target gets more of the tree. It may have been upgraded or filled since it was asked.
func (f *feed) forgetProbe() {
	f.IsFresh = false
	f.isProbed = false
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// existedAtSetUp reports whether a new version is the first of a file that is older than the set-up. A later change of
// its mode does not count, because that is how an operator makes a file readable.
func (c *Copier) existedAtSetUp(f *intake.File, old record) bool {
	at := c.ledger.setUp.At
	switch {
	case old.IsRead, old.IsSkipped, spool.IsDirectory(f.Name):
		return false
	case c.ledger.setUp.Scope != c.cfg.scope(), !f.Stat.Changed().After(at):
		return true
	}
	return !f.Stat.MTime.After(at) && !c.dir.createdAt(f).After(at)
}

// probedFeed returns the feed that stores whether the target of f is fresh. It returns nil if f never asks its target.
func (c *Copier) probedFeed(f *feed) *feed {
	switch {
	case f.Lane == laneRefill: // the inbox may have a new disk
		return f
	case f.Lane != f.Lane.base(), f.Lane == laneRepeat:
		return c.ledger.feeds[feedID{f.Target, laneNormal}]
	}
	return nil
}

// mayExist reports whether another program may have copied an entry to the target of a feed.
func (c *Copier) mayExist(f *feed, e entry) bool {
	if f.Lane == laneRepeat && !e.Follows {
		return false
	}
	probed := c.probedFeed(f)
	return probed != nil && !probed.IsFresh
}

// verdictOn returns what the target of a feed has said about an entry. If that is not known yet, the feed waits.
func (c *Copier) verdictOn(f *feed, e entry, r record) (_ verdict, isKnown bool) {
	if !c.mayExist(f, e) {
		return verdict{}, true
	}
	if q := c.inquiries[f]; q != nil && e.Seq < q.end {
		v, isAsked := q.verdicts[e.Seq]
		if !isAsked || v.version.ETag == r.Stamp.String() {
			return v, true
		}
	}
	c.endInquiry(f)
	f.awaitsInbox = true
	return verdict{}, false
}

// settle applies a verdict that needs no copy, and returns the changed record.
func (b *batch) settle(f *feed, e entry, r record, v verdict) record {
	digest := sum(v.file.SHA256[:])
	if v.isSame && r.IsRead && r.Digest != digest {
		v.err = remote.ErrChanged
	}
	if v.err != nil {
		b.postpone(e.Name, time.UnixMilli(e.At), v.err) // Source.Read has only errors of one file
		return b.owe(e, r, []string{f.Target}, f.Lane != laneRefill, v.err)
	}
	delete(b.torn, e.Name)
	if !r.IsRead {
		r.Digest, r.IsRead = digest, true
		b.ledger.setRecord(r)
	}
	return r
}

// collectInquiries releases the feeds whose targets have responded, and ends the inquiries that no feed needs.
func (c *Copier) collectInquiries() {
	for f, q := range c.inquiries {
		probed := c.probedFeed(f)
		switch {
		case c.ledger.feeds[f.feedID] != f, probed == nil, f.isUnlisted, f.Cursor >= q.end:
			c.endInquiry(f)
		case !q.isDone():
		case q.isProbe:
			probed.isProbed = true
			probed.IsFresh = q.isFresh
			c.ledger.setFeed(probed)
			c.endInquiry(f)
		default:
			f.awaitsInbox = false
		}
	}
}

func (c *Copier) endInquiry(f *feed) {
	if q := c.inquiries[f]; q != nil {
		q.cancel()
	}
	delete(c.inquiries, f)
	f.awaitsInbox = false
}

// startInquiries asks the targets of the feeds that have begun to wait.
func (c *Copier) startInquiries(ctx context.Context) error {
	started := map[*feed]*inquiry{}
	for _, f := range c.ledger.feeds {
		if !f.awaitsInbox || c.inquiries[f] != nil {
			continue
		}
		probed := c.probedFeed(f)
		q := &inquiry{target: f.Target, end: f.Cursor + 1, isProbe: probed == nil || !probed.isProbed, verdicts: map[uint64]verdict{}}
		if !q.isProbe {
			if err := c.addCandidates(q, f); err != nil {
				return err
			}
		}
		started[f] = q
	}
	if len(started) > 0 {
		c.runTogether(ctx, started)
	}
	return nil
}

// addCandidates fills an inquiry with the next files of a feed.
func (c *Copier) addCandidates(q *inquiry, f *feed) error {
	entries, err := c.ledger.log.entriesFrom(f.Cursor)
	var bytes int64
	for _, e := range entries {
		if len(q.verdicts) == spool.MaxCandidates || bytes >= inquiryBytes {
			break
		}
		q.end = e.Seq + 1
		r := c.ledger.recordOf(e)
		if r == nil || !f.wants(e, c.lazyPools(e, *r)) || !c.acceptsName(f.Target, e.Name) {
			continue
		}
		if !c.mayExist(f, e) {
			continue
		}
		hasCopies := c.cfg.Copies.isQueued(r.Key) || c.ledger.withheld[e.Name] != nil
		mayBeReplaced := f.Lane == laneRefill && hasCopies // by an earlier version
		if mayBeReplaced || c.cfg.excludes(e.Name) || c.dir.mounts.isUnmounted(e.Name) {
			continue
		}
		q.verdicts[e.Seq] = verdict{file: spool.Candidate{Name: e.Name, Size: r.Size}, version: r.versionOf(e)}
		bytes += r.Size
	}
	return err
}

// failedInquiries returns [Status.Uncompared].
func (c *Copier) failedInquiries() map[string]Failure {
	failed := map[string]Failure{}
	for f, q := range c.inquiries {
		if failure := q.failure.Load(); failure != nil {
			failed[f.Target] = *failure
		}
	}
	return failed
}
