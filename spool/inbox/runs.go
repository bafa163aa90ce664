package inbox

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

// The inbox publishes the results of a run together, in the steps R1 to R5. DESIGN.md explains them. This file decides which
// results are accepted.

const (
	// runAge is how long an incomplete run is kept after its latest result, and how long an input is remembered if none of
	// its results is in the inbox.
	runAge = 7 * 24 * time.Hour
	// runPatience is how long an outbox may offer only the last results of incomplete runs. The other results would have
	// arrived by then.
	runPatience = 10 * time.Minute
	// maxOfferGap is the most that the pause between two such offers counts, because the worker may have been offline.
	maxOfferGap = time.Minute
)

// runStore decides what becomes of the results of runs. It is safe for concurrent use, except where a method needs workMu.
type runStore struct {
	in       *Inbox
	status   atomic.Pointer[IncompleteRuns]
	isDue    atomic.Bool // the publisher must call maintain
	senders  runSenders
	adoption sync.Once

	failures atomic.Pointer[map[runKey]string] // the cause for each run that maintain cannot finish
	fullAt   atomic.Pointer[time.Time]         // when an upload last found no space, and no run could be evicted

	inputs pruneCursor // guarded by publisher.workMu
}

// runPlan says under which records and paths a run is published.
type runPlan struct {
	Run spool.Run `json:"run"`
	// Variant is set from R2 on if differing runs of the job all count. It depends on the names and contents of the results.
	Variant spool.Branch `json:"variant,omitempty"`
	Place   placement    `json:"place,omitzero"`
	// Predecessors has the owners of the deleted originals that the run's input follows. R2 finds them, and R5 removes
	// their other results.
	Predecessors []spool.InputID `json:"predecessors,omitempty"`
}

// runOf returns the run that the inbox assumes for a result. It does not wait for results that may go to another inbox,
// unless it has the option Results, with which version 0.12.0 waited too.
func (c *Config) runOf(k itemKey, a spool.Arrival) spool.Run {
	run := *a.Run
	gathersByDefault := !c.Results && !c.AcknowledgeProcessed
	switch {
	case run.IsAnonymous:
		return run.ConfinedTo(k.id().Spool)
	case run.MayBeSplit && run.Results > 1 && gathersByDefault:
		return run.Alone(a.Name)
	}
	return run
}

// planOf returns the plan of a result before R2.
func (rs *runStore) planOf(run spool.Run) runPlan {
	cfg := &rs.in.cfg
	run.MayBeSplit = false // the ledger must store all fields
	if cfg.Results || run.IsAnonymous {
		run.Spread = spool.SpreadOne
	}
	if run.Spread == spool.SpreadOne { // only one run counts, so a retry in any lane replaces it
		run.Version.Resend = max(run.Version.Resend, run.Lane.Retry)
		run.Lane = spool.Lane{}
	}
	if !cfg.replacesResults() { // each version counts as a moved file of its own
		run.Input = spool.InputID(spool.NewFileID([]byte(string(run.Input) + run.Version.String())))
		run.Root = run.Input
		run.IsCopied = false
		run.Lane = spool.Lane{}
	}
	return runPlan{Run: run}
}

func (p runPlan) key() runKey { return runKey(p.jobKeyOf(p.Run.Branch) + p.Run.ID) }

func (p runPlan) jobKeyOf(b spool.Branch) string { return string(p.Run.Owner()) + string(b) }

// jobKey returns the key under which the run's results are listed.
func (p runPlan) jobKey() string { return p.jobKeyOf(cmp.Or(p.Variant, p.Run.Branch)) }

// repeatKeys returns the keys in the bucket outputs that make the run a repeat.
func (p runPlan) repeatKeys() (keys []string) {
	if isOfReleasedLedger := p.Run.MayBeSplit; isOfReleasedLedger || p.Run.Spread == spool.SpreadOne {
		return []string{p.jobKey()}
	}
	if p.Run.Results > 1 { // a result that is sent again cannot know the variant
		keys = append(keys, p.jobKeyOf(p.Run.Branch.Sub("run "+p.Run.ID)))
	}
	if p.Variant != "" {
		keys = append(keys, p.jobKey())
	}
	return keys
}

// verdict says what becomes of a run.
type verdict uint8

const (
	runWanted     verdict = iota
	runRepeated           // another run of the job, or this run, is published
	runSuperseded         // see inputRecord.supersedes
)

// verdictOf compares a run with the records of its input.
func (rs *runStore) verdictOf(p runPlan) (verdict, error) {
	input, isKnown, err := rs.inputOf(p.Run.Owner())
	if err != nil || !isKnown {
		return runWanted, err
	}
	if input.supersedes(p.Run) {
		return runSuperseded, nil
	}
	for _, key := range p.repeatKeys() {
		published, exists, err := getRecord[spool.Version](rs.ledger(), bucketOutputs, key)
		if err != nil {
			return runWanted, err
		}
		if exists && published.Compare(p.Run.Version) == 0 {
			return runRepeated, nil
		}
	}
	return runWanted, nil
}

func (rs *runStore) ledger() *ledger { return rs.in.ledger.Load() }

func (rs *runStore) inputOf(owner spool.InputID) (_ inputRecord, isKnown bool, _ error) {
	return getRecord[inputRecord](rs.ledger(), bucketInputs, string(owner))
}

func (rs *runStore) recordOf(p runPlan) (_ runRecord, exists bool, _ error) {
	return getRecord[runRecord](rs.ledger(), bucketRuns, string(p.key()))
}

// handles reports whether an arrival takes the steps of a run. Any other result is published like a file; see singles.go.
func (rs *runStore) handles(k itemKey, a spool.Arrival) bool {
	if rs.in == nil { // the inbox is a placeholder
		return false
	}
	cfg := &rs.in.cfg
	switch {
	case a.Run == nil || k.kind != keyItem || spool.IsDirectory(a.Name) || cfg.AcknowledgeProcessed:
		return false
	case a.Run.Results > 1:
		return true
	case a.Run.IsAnonymous:
		return false
	}
	return a.Run.IsCopied || !cfg.overwritesMessages()
}

// admit returns an error if the content of a result is not needed now. It spares a transfer, and the publisher decides.
func (rs *runStore) admit(k itemKey, a spool.Arrival) error {
	p := rs.planOf(*a.Run)
	run := p.Run
	v, err := rs.verdictOf(p)
	if err != nil {
		return fmt.Errorf("%w: %w", spool.ErrUnavailable, err)
	}
	if v == runRepeated && a.Digest != nil && a.Size >= 0 {
		rs.in.counts.duplicates.Add(1)
		repeat := row{key: k, name: a.Name, publishedAs: a.Name, size: a.Size, digest: *a.Digest, idempotencyKey: a.Key}
		return &spool.DeliveredError{Receipt: repeat.receipt(true)}
	}
	if v != runWanted || run.Results == 1 {
		return nil
	}
	held, _, err := rs.recordOf(p)
	if err != nil {
		return fmt.Errorf("%w: %w", spool.ErrUnavailable, err)
	}
	if held.IsDiscarded {
		return held.discardedError()
	}
	outbox := k.id().Spool
	mayJoinGroup := a.Size <= largeFile && rs.senders.isUploading(outbox) // as in a batch with the other results
	if !run.IsLast || held.completes(run) || mayJoinGroup {
		return nil
	}
	if rs.senders.recordRefusal(outbox, rs.in.cfg.seams.now()) < runPatience {
		return incompleteError(run, held)
	}
	return lostError(run, held.Held)
}

func incompleteError(run spool.Run, held runRecord) error {
	return fmt.Errorf("%w: the last result of %q waits for the other results, of which %d of %d have arrived",
		spool.ErrRunIncomplete, run.JobPath(), held.Held, run.Results-1)
}

func lostError(run spool.Run, arrived int) error {
	return fmt.Errorf("%w: the inbox has only %d of the %d results of %q; the others were rejected or removed, or went to another inbox; "+
		"remove the cause, and retry the job", spool.ErrRunLost, arrived+1, run.Results, run.JobPath())
}

// isFinal reports whether a sender gives up a result that has got this error.
func isFinal(err error) bool {
	finals := []error{spool.ErrName, spool.ErrNameTaken, spool.ErrTooLarge, spool.ErrRunLost}
	return slices.ContainsFunc(finals, func(final error) bool { return errors.Is(err, final) })
}

// hasResult reports whether any item of a group takes the steps of a run.
func hasResult(group []*staging) bool { return slices.ContainsFunc(group, (*staging).isOfRun) }

// isOfRun reports whether the item takes the steps R1 to R5 instead of S4 to S9.
func (s *staging) isOfRun() bool { return s.claims != nil }

// runSenders knows which outboxes are uploading results, and for how long the others have offered only results that must
// wait. It is safe for concurrent use.
type runSenders struct {
	mu       sync.Mutex
	byOutbox map[spool.SpoolID]runSender
	byRun    map[runKey]int // the uploads in flight
}

type runSender struct {
	uploads int
	refused time.Time // the last refusal since the last upload
	waited  time.Duration
}

// addUploads counts uploads that begin or, if n is negative, end.
func (s *runSenders) addUploads(outbox spool.SpoolID, run runKey, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.byRun[run] += n
	if s.byRun[run] == 0 {
		delete(s.byRun, run)
	}
	uploads := s.byOutbox[outbox].uploads + n
	if uploads == 0 {
		delete(s.byOutbox, outbox)
		return
	}
	s.byOutbox[outbox] = runSender{uploads: uploads}
}

func (s *runSenders) isUploading(outbox spool.SpoolID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byOutbox[outbox].uploads > 0
}

func (s *runSenders) isUploadingRun(run runKey) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byRun[run] > 0
}

// recordRefusal returns how long an outbox has waited without any upload.
func (s *runSenders) recordRefusal(outbox spool.SpoolID, now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	sender := s.byOutbox[outbox]
	if sender.uploads > 0 {
		return 0
	}
	if !sender.refused.IsZero() {
		sender.waited += min(now.Sub(sender.refused), maxOfferGap)
	}
	sender.refused = now
	s.byOutbox[outbox] = sender
	return sender.waited
}

// forgetSilent forgets the outboxes whose last refusal was before a time.
func (s *runSenders) forgetSilent(before time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for outbox, sender := range s.byOutbox {
		if sender.uploads == 0 && sender.refused.Before(before) {
			delete(s.byOutbox, outbox)
		}
	}
}
