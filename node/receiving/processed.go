package receiving

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

func (r *role) acknowledgesProcessed() bool { return r.cfg.Acknowledge == config.AcknowledgeProcessed }

// journal is the inbox.Journal of every inbox, because `bucket-relay each` may be its consumer. While it or `work` serves the
// inbox, only the runner's record means processed. The sender delivers any other absent file again.
func (r *role) journal(dir disk.Dir, taken []inbox.Taken) ([]spool.Processing, error) {
	states, err := eachJournal(dir, taken)
	if err != nil {
		return nil, err
	}
	var absent []each.Absent
	var absentAt []int // the index in taken of each absent file
	for i, file := range taken {
		if states[i].State == spool.ProcessingDone {
			absent = append(absent, each.Absent{Path: file.Path, ID: file.ID, Arrived: file.Arrived})
			absentAt = append(absentAt, i)
		}
	}
	unrecorded, err := r.done.Unrecorded(dir, absent, r.cache != nil)
	for _, j := range unrecorded {
		states[absentAt[j]].NeedsRefill = true
	}
	return states, err
}

// eachJournal returns the states that the runner's inputs and notes show.
func eachJournal(dir disk.Dir, taken []inbox.Taken) ([]spool.Processing, error) {
	files := make([]each.Tracked, len(taken))
	for i, file := range taken {
		files[i] = each.Tracked{Path: file.Path, ID: file.ID}
	}
	return each.States(dir, files)
}

// AcknowledgingProcessed returns the running collectors that have `acknowledge: processed`.
func (in *Inboxes) AcknowledgingProcessed() map[fsm.CollectorID]bool {
	ids := map[fsm.CollectorID]bool{}
	for _, r := range in.all() {
		if r.acknowledgesProcessed() {
			ids[r.cfg.ID] = true
		}
	}
	return ids
}

// trackingIssues returns the issues of `bucket-relay each` that make senders retain files for good.
func (s EachStatus) trackingIssues(subject health.Subject, path string) (all []health.Issue) {
	if s.WithoutNotes {
		c := spool.Stuck(spool.CodeEach, "the journal of `bucket-relay each` does not say yet which files have failed, so no file is reported as processed",
			fmt.Sprintf("start or restart `bucket-relay each` for %s, which converts its journal", path))
		all = append(all, subject.Issue("each-without-notes", c))
	}
	if s.Outputs > 0 {
		c := connector.ConditionByAge(spool.CodeEach, s.uncheckedSince, "senders retain files until `bucket-relay each` has seen their outputs leave the outbox, but it is not running",
			fmt.Sprintf("start `bucket-relay each` for %s", path))
		if c.OK() { // the cause is known already
			c.Status = spool.StatusWaiting
		}
		all = append(all, subject.Issue(causeUncheckedOutputs, c).Affecting(s.Outputs, s.uncheckedSince))
	}
	return all
}

// trackingWarnings explains why the protection of files ends at `bucket-relay each --out`, if it does.
func (s EachStatus) trackingWarnings() []string {
	if s.Chain.Unprotected == "" {
		return nil
	}
	return []string{fmt.Sprintf("`bucket-relay each` reports files as processed before their outputs are delivered: %s; %s", s.Chain.Unprotected, each.UnprotectedRemedy)}
}

// trackingInbox is the inbox of a collector with `acknowledge: processed`.
type trackingInbox struct {
	*inbox.Inbox
	monitor *disk.Monitor
}

// AcknowledgesProcessed returns true even for an inbox that is not open. A query then fails and is repeated.
// Otherwise senders would conclude that the setting is off, and would forget their receipts.
func (trackingInbox) AcknowledgesProcessed() bool { return true }

// States is like [inbox.Inbox.States], but stops waiting for a disk that hangs.
func (t trackingInbox) States(keys []string) ([]spool.Processing, error) {
	return unlessStalled(t.monitor, func() ([]spool.Processing, error) { return t.Inbox.States(keys) })
}

// Knows is like [inbox.Inbox.Knows], but stops waiting for a disk that hangs.
func (t trackingInbox) Knows(key string) (bool, error) {
	return unlessStalled(t.monitor, func() (bool, error) { return t.Inbox.Knows(key) })
}

// forget is like [inbox.Inbox.Forget], but stops waiting for a disk that hangs.
func (r *role) forget(ids []spool.TrackingID) error {
	_, err := unlessStalled(&r.monitor, func() (struct{}, error) { return struct{}{}, r.inbox.Load().Forget(ids) })
	return err
}

// unlessStalled returns the results of read, or errInboxStalled. It monitors read as a whole, because the
// monitor does not observe every call that reads from the disk.
func unlessStalled[T any](m *disk.Monitor, read func() (T, error)) (none T, _ error) {
	var result T // belongs to read's goroutine after a stall
	err := diskguard.UnlessStalled(m, func() error {
		return m.Run(func() (err error) {
			result, err = read()
			return err
		})
	})
	if errors.Is(err, diskguard.ErrStalled) {
		return none, errInboxStalled
	}
	return result, err
}

const (
	// maxEpochs limits how many epochs of outboxes a collector observes.
	maxEpochs = 1 << 15
	// maxUnasked limits how many files that are not from an outbox can still prove to be protected.
	maxUnasked = 1 << 14
	// maxUnprotectedSenders limits [httpapi.Unprotected.Senders].
	maxUnprotectedSenders = 5
)

func addUnprotected(u *httpapi.Unprotected, files int, sender string) {
	u.Files += files
	if i, found := slices.BinarySearch(u.Senders, sender); !found && i < maxUnprotectedSenders && sender != spool.UnknownSender {
		u.Senders = slices.Insert(slices.Clone(u.Senders), i, sender)
		u.Senders = u.Senders[:min(len(u.Senders), maxUnprotectedSenders)]
	}
}

// retentionObserver finds the senders that retain nothing. A request does not say whether its sender retains files,
// because that would cost bytes without the setting. The collector infers it:
//
//   - A file whose idempotency key is not an item id is unprotected until a query names it, as those of
//     `send --wait` do.
//   - An outbox that retains a file sends a query before it settles the file. An outbox that settles a file
//     without any query retains nothing.
//
// The zero value is ready to use. Safe for concurrent use.
type retentionObserver struct {
	mu      sync.Mutex
	epochs  map[outboxEpoch]*epochFiles
	unasked map[string]string   // the senders of the files that are not from an outbox, by idempotency key
	others  httpapi.Unprotected // files that are no longer observed
}

// outboxEpoch is one run of an outbox. Its settings and its version stay the same during the run.
type outboxEpoch struct {
	spool spool.SpoolID
	epoch uint64
}

type epochFiles struct {
	sender   string
	files    int
	firstSeq uint64
	behavior behavior
}

// behavior is what a collector has observed of an outbox.
type behavior int

const (
	undetermined behavior = iota
	settlesUnasked
	asks
)

// published records a file. senderOf is called only if the name is needed.
func (r *retentionObserver) published(p inbox.Publication, senderOf func(inbox.Publication) string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	id, err := spool.ParseID(spool.BareKey(p.ID))
	if err != nil {
		r.addUnaskedLocked(spool.BareKey(p.ID), senderOf(p))
		return
	}
	e := r.epochLocked(id)
	e.files++
	if e.sender == "" {
		e.sender = senderOf(p)
	}
}

// addUnaskedLocked records a file that is not from an outbox. At maxUnasked, the recorded files become
// unprotected for good.
func (r *retentionObserver) addUnaskedLocked(key, sender string) {
	if _, isTaken := r.unasked[key]; isTaken || key == "" {
		addUnprotected(&r.others, 1, sender)
		return
	}
	if r.unasked == nil || len(r.unasked) >= maxUnasked {
		for _, earlier := range r.unasked {
			addUnprotected(&r.others, 1, earlier)
		}
		r.unasked = map[string]string{}
	}
	r.unasked[key] = sender
}

// asked records a query.
func (r *retentionObserver) asked(keys []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, key := range keys {
		if id, err := spool.ParseID(spool.BareKey(key)); err == nil {
			r.epochLocked(id).behavior = asks
		} else {
			delete(r.unasked, spool.BareKey(key))
		}
	}
}

// settled records the watermarks of an outbox. It reports whether they reveal that the outbox retains nothing.
func (r *retentionObserver) settled(id spool.SpoolID, watermarks []spool.Watermark) (isNews bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range watermarks {
		if e := r.epochs[outboxEpoch{id, m.Epoch}]; e != nil && e.behavior == undetermined && m.Seq >= e.firstSeq {
			e.behavior = settlesUnasked
			isNews = true
		}
	}
	return isNews
}

// mayBeRetained reports whether a file is from an outbox that is not known to retain nothing.
func (r *retentionObserver) mayBeRetained(key string) bool {
	id, err := spool.ParseID(spool.BareKey(key))
	if err != nil {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.epochs[outboxEpoch{id.Spool, id.Epoch}]
	return e == nil || e.behavior != settlesUnasked
}

// unprotected returns the files that are known to be unprotected.
func (r *retentionObserver) unprotected() httpapi.Unprotected {
	r.mu.Lock()
	defer r.mu.Unlock()
	total := r.withEpochsLocked()
	for _, sender := range r.unasked {
		addUnprotected(&total, 1, sender)
	}
	return total
}

// withEpochsLocked returns r.others together with the unprotected files of the observed epochs.
func (r *retentionObserver) withEpochsLocked() httpapi.Unprotected {
	total := r.others
	for _, e := range r.epochs {
		if e.behavior == settlesUnasked {
			addUnprotected(&total, e.files, e.sender)
		}
	}
	return total
}

// epochLocked returns the record of a file's epoch. At maxEpochs, the observation of all epochs starts again.
func (r *retentionObserver) epochLocked(id spool.ID) *epochFiles {
	key := outboxEpoch{id.Spool, id.Epoch}
	if e := r.epochs[key]; e != nil {
		return e
	}
	if r.epochs == nil || len(r.epochs) >= maxEpochs {
		r.others = r.withEpochsLocked()
		r.epochs = map[outboxEpoch]*epochFiles{}
	}
	r.epochs[key] = &epochFiles{firstSeq: id.Seq}
	return r.epochs[key]
}

// observedInbox reports the queries and watermarks that reach an inbox to its retentionObserver.
type observedInbox struct {
	trackingInbox
	retention *retentionObserver
	outcomes  *openOutcomes
}

func (in observedInbox) States(keys []string) ([]spool.Processing, error) {
	in.retention.asked(keys)
	states, err := in.trackingInbox.States(keys)
	in.outcomes.answered(keys, states)
	return states, err
}

func (in observedInbox) Settle(id spool.SpoolID, watermarks []spool.Watermark) {
	in.retention.settled(id, watermarks)
	in.trackingInbox.Settle(id, watermarks)
}
