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
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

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

// inquiry asks a target about the next entries of one feed, and retries until it responds.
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
