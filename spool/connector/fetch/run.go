package fetch

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// onceTries is the number of consecutive rounds without progress after which Once gives up on a transient
// failure. It exceeds maxBlocks, so that one file cannot block every run.
const onceTries = maxBlocks + 1

// fetcher fetches one source into one outbox. One goroutine owns all fields. Downloads use only cfg and store.
type fetcher struct {
	cfg      Config
	selector selector
	store    *store  // nil in a dry run
	ledger   *ledger // nil until recovery, and after an error of the disk
	stage    *stage  // as it was when the current round began
	status   Status  // as it was last written

	tracker       *connector.Tracker   // set between openStatus and closeStatus
	notReadySince map[string]time.Time // by name: when a round first ended without the file

	lostRecord *remote.Failure // set for good when store only holds the status; see checkInPlace

	listings  uint32    // counts the listings that have begun
	listing   *listing  // the last successful listing
	sightings sightings // as they are stored; nil until they are needed
	failures  failures
	notReady  []remote.Version // of the current round
	outdated  []remote.Version // listed in the current round, but changed or gone when they were requested
	advanced  bool             // the current round has published a file or continued a large one
	summary   Summary

	lastPublished   string            // the name in the outbox; "" before the first file
	lastBlocked     string            // the blocking cause that was last reported
	reportedReasons map[string]string // why each file of notReady waits, by name
	warned          map[string]bool   // by topic
}

func newFetcher(cfg Config) (*fetcher, error) {
	cfg, err := cfg.resolve()
	if err != nil {
		return nil, err
	}
	f := &fetcher{
		cfg:      cfg,
		listing:  &listing{},
		stage:    &stage{},
		warned:   map[string]bool{},
		failures: failures{files: map[string]*failedFile{}},
	}
	f.selector.cfg = &f.cfg
	f.selector.moveTo, err = cfg.moveToInSource()
	if err != nil {
		return nil, err
	}
	if cfg.Source != nil {
		if err := rejectInbox(cfg.Out); err != nil {
			return nil, err
		}
	}
	return f, nil
}

// withFetcher locks the source's directory in the outbox for the duration of a call of work.
func withFetcher(cfg Config, work func(*fetcher) error) (Summary, error) {
	f, err := newFetcher(cfg)
	if err != nil {
		return Summary{}, err
	}
	f.store, err = openStore(f.cfg)
	if err != nil {
		return Summary{}, err
	}
	if f.cfg.Source != nil { // retiring a source is possible on any file system
		if err := f.store.checkFileSystem(); err != nil {
			return Summary{}, errors.Join(err, f.store.close())
		}
	}
	if f.cfg.OnStart != nil {
		f.cfg.OnStart()
	}
	err = work(f)
	f.summary.Failed = len(f.failures.files)
	return f.summary, cmp.Or(err, errors.Join(f.closeLedger(), f.store.close()))
}

// Run fetches files in rounds until ctx ends. The first round starts at once. After a failure that blocks all
// files, it retries without waiting for cfg.Next.
//
// Run returns errors only from its start: an invalid cfg, spool.ErrLocked if another process fetches this
// source into this outbox, or an outbox that is missing or unusable. Later errors go to cfg.OnError.
func Run(ctx context.Context, cfg Config) (Summary, error) {
	return withFetcher(cfg, func(f *fetcher) error {
		f.openStatus(true)
		defer f.closeStatus()
		var pauses retry.Backoff
		for blocked := 0; ctx.Err() == nil; {
			began := time.Now()
			err := f.round(ctx)
			if ctx.Err() != nil {
				break
			}
			blocked++
			if err == nil || f.advanced {
				blocked = 0
				pauses.Reset()
			}
			if err != nil && (blocked >= onceTries || !remote.CauseOf(err).IsTransient()) { // a short outage keeps the order
				f.stopWaiting()
			}
			f.pause(ctx, err, &pauses, f.cfg.Next(began))
		}
		return nil
	})
}

// pause reports the result of a round, and waits for the next one. next is its start according to the schedule.
func (f *fetcher) pause(ctx context.Context, blocked error, pauses *retry.Backoff, next time.Time) {
	failure, _ := errors.AsType[*remote.Failure](blocked)
	login := connector.NewLoginWait(failure, connector.LoginPause)
	if login != nil {
		blocked = login.Failure
	}
	if isNew := f.updateStatus(blocked); isNew {
		f.cfg.OnError(blocked)
	}
	switch {
	case login != nil:
		for ctx.Err() == nil && !login.IsOver() {
			f.cfg.task.Advance() // the status has the blocker
			await.Sleep(ctx, retry.Poll.Limit())
		}
	case blocked == nil:
		f.cfg.task.WaitUntil(next)
		sleepUntil(ctx, next)
	case remote.CauseOf(blocked).IsTransient() || failure == nil:
		await.Sleep(ctx, pauses.Next(retry.Work))
	default: // an operator must act, and each attempt may cost a listing
		await.Sleep(ctx, max(pauses.Next(retry.Work), min(time.Until(next), retry.Work.Limit())))
	}
}

// sleepUntil waits for a time. It checks the clock every minute, because a schedule follows the wall clock, which
// can jump.
func sleepUntil(ctx context.Context, t time.Time) {
	for ctx.Err() == nil && time.Until(t) > 0 {
		await.Sleep(ctx, min(time.Until(t), time.Minute))
	}
}

// Once runs one round, and repeats it a few times after a transient failure. It returns the errors of Run, the
// failure that has blocked all files, or the error of ctx. Summary.Failed counts the files that have failed by themselves.
//
// After a rejected login, later calls return that failure without a login. This lasts for connector.LoginPause, or until
// one of cfg.CredentialFiles changes.
func Once(ctx context.Context, cfg Config) (Summary, error) {
	return withFetcher(cfg, func(f *fetcher) error {
		f.openStatus(false)
		defer f.closeStatus()
		credentials := describeFiles(f.cfg.CredentialFiles) // before the login, so that no change is missed
		if rejection := f.recentRejection(credentials); rejection != nil {
			f.stopWaiting()
			f.updateStatus(rejection)
			return rejection
		}
		err := f.fetchOnce(ctx)
		if err != nil && ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			f.stopWaiting()
		}
		err = f.recordLogin(err, credentials)
		f.updateStatus(err)
		return err
	})
}

// fetchOnce completes one round. If that has fetched files, it waits briefly to remove the delivered ones from the server.
func (f *fetcher) fetchOnce(ctx context.Context) error {
	if err := f.roundWithRetries(ctx); err != nil {
		return err
	}
	if f.summary.Fetched == 0 {
		return nil
	}
	return f.linger(ctx)
}

// roundWithRetries repeats a round after transient failures, until onceTries consecutive rounds have made no progress.
func (f *fetcher) roundWithRetries(ctx context.Context) error {
	var pauses retry.Backoff
	for try := 1; ; try++ {
		err := f.round(ctx)
		if f.advanced {
			try = 0
			pauses.Reset()
		}
		if !remote.CauseOf(err).IsTransient() || try == onceTries || ctx.Err() != nil {
			return err
		}
		await.Sleep(ctx, pauses.Next(retry.Work))
	}
}

// round lists the source, fetches the new files, and removes the delivered ones. It returns the cause that
// blocks all files, if any.
func (f *fetcher) round(ctx context.Context) (err error) {
	f.failures.round++
	f.advanced = false
	f.outdated = nil
	f.cfg.task.Advance()
	defer func() {
		if _, isFailure := errors.AsType[*remote.Failure](err); err != nil && !isFailure {
			_ = f.closeLedger() // the disk has failed, so the next round recovers
		}
	}()
	if err := f.checkInPlace(); err != nil {
		return err
	}
	if f.ledger == nil {
		if err := f.recover(); err != nil {
			return err
		}
	}
	f.stage, err = readStage(f.store.Stage)
	if err != nil {
		return err
	}
	ready, others, err := f.survey(ctx, f.updateRecords)
	if err != nil {
		return err
	}
	f.notReady = others
	paused := f.transfer(ctx, ready)
	if paused != nil && remote.CauseOf(paused) != remote.Full { // removals need no space
		return paused
	}
	if err := cmp.Or(f.removeDelivered(ctx), paused); err != nil {
		return err
	}
	if err := f.confirmFetched(ctx); err != nil {
		return err
	}
	f.countRecent()
	if err := f.explainOutdated(ctx); err != nil {
		return err
	}
	f.reportNotReady()
	f.failures.endRound()
	return nil
}

func (f *fetcher) warnOnce(topic string, err error) {
	if !f.warned[topic] {
		f.warned[topic] = true
		f.cfg.OnError(err)
	}
}

func (f *fetcher) closeLedger() error {
	if f.ledger == nil {
		return nil
	}
	err := f.ledger.close()
	f.ledger = nil
	return err
}

// Outcome is what has happened to a remote file.
type Outcome string

// The outcomes. WouldFetch and WouldRemove occur only in a dry run.
const (
	Fetched     Outcome = "fetched"  // it is published in the outbox
	Failed      Outcome = "failed"   // it could not be fetched or removed, and will be retried
	Dead        Outcome = "dead"     // its download is a dead letter
	Replaced    Outcome = "replaced" // its interrupted download is discarded, because an ordinary server has another version
	Partial     Outcome = "partial"  // it has grown since this version was published
	Deleted     Outcome = "deleted"  // on the server
	Moved       Outcome = "moved"    // on the server
	Skipped     Outcome = "skipped"  // it is recorded without being fetched
	WouldFetch  Outcome = "would-fetch"
	WouldRemove Outcome = "would-remove"
	NotReady    Outcome = "not-ready" // it is still changing, lacks its done file, has a temporary name, or is held back
)

// Result describes an event of one remote file. Failed and NotReady are reported again only if the reason changes.
type Result struct {
	Name     string    `json:"name"` // the server's text, which may contain any character
	Outcome  Outcome   `json:"outcome"`
	Size     int64     `json:"size"` // as listed, or as downloaded if the outcome is Fetched or Dead
	Modified time.Time `json:"modified,omitzero"`
	ETag     string    `json:"etag,omitempty"`
	// PublishedAs is the file's name in the outbox. It differs from Name if that name was in use.
	PublishedAs string       `json:"published_as,omitempty"`
	Cause       remote.Cause `json:"cause,omitempty"`  // of a failure
	Why         string       `json:"why,omitempty"`    // of a failure, Dead, Partial or NotReady
	Remedy      string       `json:"remedy,omitempty"` // of Partial or NotReady
	ID          string       `json:"id,omitempty"`     // of a dead letter
}

func resultOf(v remote.Version, outcome Outcome) Result {
	return Result{Name: v.Name, Outcome: outcome, Size: v.Size, Modified: v.ModTime, ETag: v.ETag}
}

// Summary is the result of a whole call. In a dry run, Fetched, Bytes and Removed count what would happen.
type Summary struct {
	Fetched int
	Bytes   int64 // of the fetched files
	Removed int   // deleted or moved on the server
	Skipped int
	Dead    int // downloads that have become dead letters

	// These counts describe the state after the last round.
	Failed      int // files that could not be fetched or removed
	NotReady    int // files that are still changing, lack their done file, or have a temporary name
	Kept        int // files that stay on the server until they have left the outbox
	Recent      int // other files that stay on the server, until they have been unchanged for Config.RemoveAfter
	DeadLetters int // including the dead letters of earlier calls
}
