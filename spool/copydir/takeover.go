package copydir

import (
	"context"
	"slices"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// inquiryBytes ends an inquiry, and so bounds the reads that an interruption repeats.
const inquiryBytes = 256 << 20

// takeover decides which feeds ask their targets about which files, and lets the feeds wait for the responses.
//
// A target may already have the files that existed at set-up, and the doubted files; see doubts.go. Their feeds, and
// refills, therefore ask the target before they stage a file. These files have their own lanes, so that new files pass
// them while the target is offline.
type takeover struct {
	ledger    *ledger.Ledger
	feeds     *feedSet
	inquiries *inquiries
	outbox    *outbox.Outbox
	isQueued  func(key ledger.Sum) bool
	isLeftOut func(name string) bool
	isMarker  func(name string) bool
}

// verdictOn returns what the target of a feed has said about an entry. If that is not known yet, it makes the feed wait.
func (t *takeover) verdictOn(f *ledger.Feed, e ledger.Entry, r ledger.Record) (_ verdict, isKnown bool) {
	if f.OmitsSkipped && r.IsSkipped {
		return verdict{isOmitted: true}, true
	}
	if !t.feeds.mayExist(f, e) {
		return verdict{}, true
	}
	if q := t.inquiries.of(f); q != nil && e.Seq < q.end {
		v, isAsked := q.verdicts[e.Seq]
		if !isAsked || v.version.ETag == r.Stamp.String() {
			if v.isHashed() && r.IsRead && r.Digest != ledger.Sum(v.file.SHA256[:]) {
				v.err = errOtherContent
			}
			mayBeConsumed := q.verifies && f.HasDelivered(e, r)
			v.isOmitted = mayBeConsumed && (v.isMissing || !isAsked)
			return v, true
		}
	}
	t.inquiries.end(f)
	f.AwaitsInbox = true
	return verdict{}, false
}

// collect releases the feeds whose targets have responded, and ends the inquiries that no feed needs.
func (t *takeover) collect() {
	for f, q := range t.inquiries.all() {
		probed := t.feeds.probedFeed(f)
		switch {
		case !t.ledger.IsActive(f), probed == nil, f.Cursor >= q.end:
			t.inquiries.end(f)
		case !q.isDone():
		case q.isProbe:
			probed.IsProbed = true
			isEmptied := q.verifies && probed.Delivered != nil // possibly by its consumer, so each file needs a verdict
			probed.IsFresh = q.isFresh && !isEmptied
			probed.Verifies = q.verifies
			t.ledger.SetFeed(probed)
			t.inquiries.end(f)
		default:
			f.AwaitsInbox = false
		}
	}
}

// ask starts an inquiry for each feed that has begun to wait.
func (t *takeover) ask(ctx context.Context) error {
	started := map[*ledger.Feed]*inquiry{}
	for f := range t.ledger.Feeds() {
		awaitsScan := f.Lane == ledger.LaneRefill && t.ledger.IsRestoring() // a file with an outdated stamp would be sent uncompared
		if !f.AwaitsInbox || awaitsScan || t.inquiries.of(f) != nil {
			continue
		}
		probed := t.feeds.probedFeed(f)
		q := &inquiry{target: f.Target, end: f.Cursor + 1, isProbe: probed == nil || !probed.IsProbed, verdicts: map[uint64]verdict{}}
		if !q.isProbe {
			q.verifies = probed.Verifies || t.feeds.replaces(f.Target)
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
func (t *takeover) addCandidates(q *inquiry, f *ledger.Feed) error {
	entries, err := t.ledger.EntriesFrom(f.Cursor)
	if err != nil {
		return err
	}
	pending, err := t.pendingNames(f.Target, entries)
	if err != nil {
		return err
	}
	var bytes int64
	for _, e := range entries {
		if len(q.verdicts) == spool.MaxCandidates || bytes >= inquiryBytes {
			break
		}
		q.end = e.Seq + 1
		if r := t.ledger.RecordOf(e); r.Exists() && !pending[e.Name] && t.isCandidate(f, e, r) {
			file := spool.Candidate{Name: e.Name, Size: r.Size, Mode: t.modeOf(r)}
			q.verdicts[e.Seq] = verdict{file: file, version: recordedVersion(e, r)}
			bytes += r.Size
		}
	}
	return nil
}

// isCandidate reports whether the target's response could save the copy of an entry.
func (t *takeover) isCandidate(f *ledger.Feed, e ledger.Entry, r ledger.Record) bool {
	isWanted := f.Wants(e, t.feeds.lazyClusterQueues(e, r)) && t.feeds.acceptsName(f.Target, e.Name)
	if !isWanted || !t.feeds.mayExist(f, e) {
		return false
	}
	wasDue := f.DueFrom != 0 && e.Seq >= f.DueFrom && e.Lane == e.Lane.Base()
	if isSignal := r.Size == 0 || t.isMarker(e.Name); isSignal && wasDue { // its arrival matters, and not its content
		return false
	}
	isOmitted := f.OmitsSkipped && r.IsSkipped
	return !isOmitted && !t.isLeftOut(e.Name) && !spool.IsDirectory(e.Name)
}

// pendingNames returns the names among entries of which a target has yet to get an earlier copy. That copy would replace
// a file that the target has confirmed.
func (t *takeover) pendingNames(target string, entries []ledger.Entry) (map[string]bool, error) {
	pending := map[string]bool{}
	isQueued := map[string]bool{}
	isForTarget := func(w ledger.WithheldCopy) bool { return slices.Contains(w.To.List(), target) }
	for _, e := range entries {
		if slices.ContainsFunc(t.ledger.Withheld()[e.Name], isForTarget) {
			pending[e.Name] = true
		} else if t.isQueued(ledger.SumOf(e.Name)) { // for any target
			isQueued[e.Name] = true
		}
	}
	if len(isQueued) == 0 {
		return pending, nil
	}
	return pending, t.outbox.EachUnconfirmed(target, func(name string, isDead bool) {
		if isQueued[name] && !isDead {
			pending[name] = true
		}
	})
}

func (t *takeover) modeOf(r ledger.Record) spool.Mode {
	switch {
	case !t.feeds.isTree:
		return spool.ModeAny
	case r.IsExecutable():
		return spool.ModeExecutable
	}
	return spool.ModePlain
}
