package receiving

import (
	"errors"
	"fmt"

	"github.com/bucket-relay/bucket-relay/fsm"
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

// eachJournal is the inbox.Journal of every inbox, because `bucket-relay each` may be its consumer.
func eachJournal(dir disk.Dir, taken []inbox.Taken) ([]spool.Processing, error) {
	files := make([]each.Tracked, len(taken))
	for i, file := range taken {
		files[i] = each.Tracked(file)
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
		c := spool.Stuck(spool.CodeEach, "an older `bucket-relay each` does not record which files have failed, so no file is reported as processed",
			fmt.Sprintf("upgrade `bucket-relay each` and restart it for %s", path))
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
