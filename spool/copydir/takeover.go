package copydir

import (
	"context"
	"crypto/sha256"
	"errors"
	"iter"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// inquiryBytes ends an inquiry, and so bounds the reads that an interruption repeats.
const inquiryBytes = 256 << 20

// takeover decides which feeds ask their targets about which files, and lets the feeds wait for the responses.
//
// A target may already have the files that existed at set-up, and the files that the type doubts finds. Their feeds, and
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

// maxRestoreTime is how long a restore waits for the files that the first pass has found unfinished or touched.
const maxRestoreTime = time.Minute

// doubts finds the doubted versions, which an inbox may have although no record shows it: the names that return to a tree,
// and the files that have changed since a restored log was saved. They are compared with the inboxes that replace files.
type doubts struct {
	ledger   *ledger.Ledger
	dir      *sourceDir
	isMarker func(name string) bool
}

// annotate completes the entry of a new version. old is zero if the name has no record.
func (d *doubts) annotate(e ledger.Entry, f *intake.File, old ledger.Record) ledger.Entry {
	size, hasTombstone := d.ledger.Tombstone(ledger.SumOf(f.Name))
	e.IsLater = e.IsLater || (d.dir.IsTree && hasTombstone)
	hasReturned := !old.Exists() && hasTombstone && size == uint32(f.Stat.Size)
	if d.dir.isForgotten(old) {
		hasReturned = old.IsRead && old.Size == f.Stat.Size
	}
	isSignal := f.Stat.Size == 0 || d.isMarker(f.Name) // its arrival matters, and not its content
	switch {
	case isSignal && hasReturned:
		e.Lane = e.Lane.Base() // even if it is older than the set-up
	case !isSignal && (hasReturned || d.ledger.IsRestoring()):
		e.IsDoubted = true
		e.Lane = e.Lane.Base().ForExisting()
	}
	return e
}

// endRestore is called in each step. A restore ends when the records describe the files that the first pass has found.
func (d *doubts) endRestore() {
	if !d.ledger.IsRestoring() || d.dir.nextScan.IsZero() {
		return
	}
	isExamined := len(d.dir.compared) == 0 && d.dir.finder.Stats().Waiting[intake.Settling].N == 0
	if isExamined || time.Since(d.ledger.RestoredAt()) >= maxRestoreTime {
		d.ledger.EndRestore()
	}
}

const (
	// gatherTime is how long the inquiries of one step wait for each other, so that their feeds can share the copies.
	gatherTime = 2 * time.Second
	// maxHashing limits the inquiries that read the directory at the same time.
	maxHashing = 4
)

// Failure says why a target cannot be asked for its existing files.
type Failure struct {
	Err   error
	Since time.Time
}

// inquiry asks a target which of the next entries of one feed it already has, and retries until it responds. It yields a
// verdict for each file. A target that has no such files at all is fresh.
type inquiry struct {
	target  string
	end     uint64 // it covers the entries below this seq
	isProbe bool   // it asks only whether the target is fresh
	cancel  context.CancelFunc

	failure    atomic.Pointer[Failure] // of the last attempt, or nil
	isAnswered atomic.Bool
	gathering  context.Context

	// The goroutine owns these fields until isAnswered is set.
	verdicts map[uint64]verdict // by seq
	isFresh  bool
	verifies bool // the target's own deliveries are compared too; a probe finds this out, and a target that cannot do so clears it
}

// verdict is the result for one file. The file is staged unless isSame, isOmitted or err is set.
type verdict struct {
	file      spool.Candidate
	version   remote.Version
	isSame    bool
	isMissing bool  // according to the last response
	isOmitted bool  // the feed does not send the file
	err       error // from reading the original
}

func (v verdict) needsCopy() bool { return !v.isSame && !v.isOmitted && v.err == nil }

func (v verdict) isHashed() bool { return v.err == nil && v.file.SHA256 != spool.Digest{} }

func (q *inquiry) isDone() bool { return q.isAnswered.Load() && q.gathering.Err() != nil }

// queryFunc is [Config.TakeOver] or [Config.Verify].
type queryFunc func(ctx context.Context, target string, files []spool.Candidate) (spool.Matches, error)

// inquiries runs each inquiry in a goroutine, so that a slow target delays no step. These goroutines use neither the
// ledger nor the finder.
type inquiries struct {
	takeOver      queryFunc
	verify        queryFunc
	openSource    func() (disk.Dir, error)
	checksWriters bool
	onChange      func()        // an inquiry is done, or has a new error
	hashing       chan struct{} // semaphore
	wg            sync.WaitGroup

	byFeed map[*ledger.Feed]*inquiry // Run owns it
}

// of returns the inquiry of a feed, or nil.
func (s *inquiries) of(f *ledger.Feed) *inquiry { return s.byFeed[f] }

// all yields the inquiries. The caller may end them meanwhile.
func (s *inquiries) all() iter.Seq2[*ledger.Feed, *inquiry] { return maps.All(s.byFeed) }

// end cancels the inquiry of a feed, if it has one, and releases the feed.
func (s *inquiries) end(f *ledger.Feed) {
	if q := s.byFeed[f]; q != nil {
		q.cancel()
	}
	delete(s.byFeed, f)
	f.AwaitsInbox = false
}

func (s *inquiries) endAll() {
	for f := range s.byFeed {
		s.end(f)
	}
}

// wait returns when all goroutines have ended.
func (s *inquiries) wait() { s.wg.Wait() }

// failures returns [Status.Uncompared].
func (s *inquiries) failures() map[string]Failure {
	failed := map[string]Failure{}
	for f, q := range s.byFeed {
		if failure := q.failure.Load(); failure != nil {
			failed[f.Target] = *failure
		}
	}
	return failed
}

// startTogether starts inquiries that are done at the same time, apart from the inquiries that fail or are slow.
func (s *inquiries) startTogether(ctx context.Context, all map[*ledger.Feed]*inquiry) {
	gathering, endGathering := context.WithTimeout(ctx, gatherTime)
	var firstAttempts sync.WaitGroup
	firstAttempts.Add(len(all))
	for f, q := range all {
		ctx, cancel := context.WithCancel(ctx)
		q.cancel = cancel
		q.gathering = gathering
		s.byFeed[f] = q
		s.wg.Go(func() { s.inquiryLoop(ctx, q, sync.OnceFunc(firstAttempts.Done)) })
	}
	s.wg.Go(func() {
		firstAttempts.Wait()
		endGathering()
	})
}

func (s *inquiries) inquiryLoop(ctx context.Context, q *inquiry, attempted func()) {
	defer attempted()
	var backoff retry.Backoff
	for began := time.Now(); ctx.Err() == nil; {
		err := s.inquire(ctx, q)
		q.isAnswered.Store(err == nil)
		attempted()
		if err == nil {
			q.failure.Store(nil)
			<-q.gathering.Done()
			s.onChange()
			return
		}
		previous := q.failure.Swap(&Failure{Err: err, Since: began})
		if previous == nil || previous.Err.Error() != err.Error() {
			s.onChange()
		}
		await.Sleep(ctx, backoff.Next(retry.Rejected))
	}
}

// inquire asks for the files of other programs, which the histories record as taken over, and then for earlier deliveries.
func (s *inquiries) inquire(ctx context.Context, q *inquiry) error {
	if q.isProbe {
		return s.probe(ctx, q)
	}
	if err := s.compare(ctx, s.takeOver, q); err != nil || !q.verifies {
		return err
	}
	if err := s.compare(ctx, s.verify, q); !errors.Is(err, spool.ErrUnverifiable) {
		return err
	}
	q.verifies = false
	return nil // the target gets the files again
}

// probe asks whether a target has any file to compare. Earlier deliveries count only if the target replaces files.
func (s *inquiries) probe(ctx context.Context, q *inquiry) error {
	matches, err := s.verify(ctx, q.target, nil)
	if err != nil && !errors.Is(err, spool.ErrUnverifiable) {
		return err
	}
	q.verifies = matches.Replaces
	if !matches.Replaces && !matches.IsFresh {
		matches, err = s.takeOver(ctx, q.target, nil)
	}
	q.isFresh = matches.IsFresh
	return err
}

// compare asks by name and size, and then by digest for the files that match. A retry reads no file again.
func (s *inquiries) compare(ctx context.Context, query queryFunc, q *inquiry) error {
	for open := slices.Sorted(maps.Keys(q.verdicts)); len(open) > 0; {
		var err error
		open, err = askTarget(ctx, query, q, open)
		if err != nil {
			return err
		}
		if err := s.hashOriginals(ctx, q, open); err != nil {
			return err
		}
	}
	return nil
}

// askTarget asks about the undecided files among seqs, and returns the files that need a digest.
func askTarget(ctx context.Context, query queryFunc, q *inquiry, seqs []uint64) (unhashed []uint64, _ error) {
	seqs = slices.DeleteFunc(seqs, func(seq uint64) bool { return !q.verdicts[seq].needsCopy() })
	if len(seqs) == 0 {
		return nil, nil
	}
	files := make([]spool.Candidate, len(seqs))
	for i, seq := range seqs {
		files[i] = q.verdicts[seq].file
	}
	matches, err := query(ctx, q.target, files)
	if err != nil {
		return nil, err
	}
	for i, match := range matches.Files {
		v := q.verdicts[seqs[i]]
		v.isSame = match == spool.MatchSame
		v.isMissing = match == spool.MatchNone
		q.verdicts[seqs[i]] = v
		if match == spool.MatchSize {
			unhashed = append(unhashed, seqs[i])
		}
	}
	return unhashed, nil
}

func (s *inquiries) hashOriginals(ctx context.Context, q *inquiry, seqs []uint64) error {
	if len(seqs) == 0 {
		return nil
	}
	select {
	case s.hashing <- struct{}{}:
		defer func() { <-s.hashing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	dir, err := s.openSource()
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }() // it was only read
	source := Source{Tree: disk.NewTree(dir), ChecksWriters: s.checksWriters}
	for _, seq := range seqs {
		v := q.verdicts[seq]
		digest := sha256.New()
		v.err = source.Read(ctx, v.version, nil, digest)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		v.file.SHA256 = spool.Digest(digest.Sum(nil))
		v.file.Seq = seq
		q.verdicts[seq] = v
	}
	return nil
}
