package copydir

import (
	"context"

	"github.com/bucket-relay/bucket-relay/spool"
)

// inquiryBytes ends an inquiry, and so bounds the reads that an interruption repeats.
const inquiryBytes = 256 << 20

// takeover decides which feeds ask their targets about which files, and lets the feeds wait for the responses.
//
// Another program may have copied the files that existed at set-up. Their feeds, and refills, therefore ask the target
// before they stage a file. These files have their own lanes, so that new files pass them while the target is offline.
type takeover struct {
	ledger    *ledger
	feeds     *feedSet
	inquiries *inquiries
	isQueued  func(key sum) bool
	isLeftOut func(name string) bool
}

// verdictOn returns what the target of a feed has said about an entry. If that is not known yet, it makes the feed wait.
func (t *takeover) verdictOn(f *feed, e entry, r record) (_ verdict, isKnown bool) {
	if !t.feeds.mayExist(f, e) {
		return verdict{}, true
	}
	if q := t.inquiries.of(f); q != nil && e.Seq < q.end {
		v, isAsked := q.verdicts[e.Seq]
		if !isAsked || v.version.ETag == r.Stamp.String() {
			return v, true
		}
	}
	t.inquiries.end(f)
	f.awaitsInbox = true
	return verdict{}, false
}

// collect releases the feeds whose targets have responded, and ends the inquiries that no feed needs.
func (t *takeover) collect() {
	for f, q := range t.inquiries.all() {
		probed := t.feeds.probedFeed(f)
		switch {
		case !t.ledger.isActive(f), probed == nil, f.Cursor >= q.end:
			t.inquiries.end(f)
		case !q.isDone():
		case q.isProbe:
			probed.isProbed = true
			probed.IsFresh = q.isFresh
			t.ledger.setFeed(probed)
			t.inquiries.end(f)
		default:
			f.awaitsInbox = false
		}
	}
}

// ask starts an inquiry for each feed that has begun to wait.
func (t *takeover) ask(ctx context.Context) error {
	started := map[*feed]*inquiry{}
	for _, f := range t.ledger.feeds {
		if !f.awaitsInbox || t.inquiries.of(f) != nil {
			continue
		}
		probed := t.feeds.probedFeed(f)
		q := &inquiry{target: f.Target, end: f.Cursor + 1, isProbe: probed == nil || !probed.isProbed, verdicts: map[uint64]verdict{}}
		if !q.isProbe {
			if err := t.addCandidates(q, f); err != nil {
				return err
			}
		}
		started[f] = q
	}
	if len(started) > 0 {
		t.inquiries.startTogether(ctx, started)
	}
	return nil
}

// addCandidates fills an inquiry with the next files of a feed.
func (t *takeover) addCandidates(q *inquiry, f *feed) error {
	entries, err := t.ledger.log.entriesFrom(f.Cursor)
	if err != nil {
		return err
	}
	var bytes int64
	for _, e := range entries {
		if len(q.verdicts) == spool.MaxCandidates || bytes >= inquiryBytes {
			break
		}
		q.end = e.Seq + 1
		if r := t.ledger.recordOf(e); r != nil && t.isCandidate(f, e, *r) {
			q.verdicts[e.Seq] = verdict{file: spool.Candidate{Name: e.Name, Size: r.Size}, version: r.versionOf(e)}
			bytes += r.Size
		}
	}
	return nil
}

// isCandidate reports whether the target's response could save the copy of an entry.
func (t *takeover) isCandidate(f *feed, e entry, r record) bool {
	isWanted := f.wants(e, t.feeds.lazyPools(e, r)) && t.feeds.acceptsName(f.Target, e.Name)
	if !isWanted || !t.feeds.mayExist(f, e) {
		return false
	}
	hasCopies := t.isQueued(r.Key) || t.ledger.withheld[e.Name] != nil
	mayBeReplaced := f.Lane == laneRefill && hasCopies // by an earlier version
	return !mayBeReplaced && !t.isLeftOut(e.Name)
}
