package delivery

import (
	"errors"
	"slices"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/loan"
)

// A lent file is read from its original; see package loan. That is safe only in a first upload whose digest follows its
// body, to an inbox that lets the sender forget the file. For any other upload, the file waits for its private copy.

// codeCopying is the code of a file that waits for its private copy. That is no failure and no attempt.
const codeCopying = "copying"

// MayLend reports whether the collectors of a queue are likely to take a lent file at once. It never waits for the disk.
func (u *Uploader) MayLend(queueName string) bool {
	cluster, collector, _ := outbox.CutQueueName(queueName)
	view := u.clusterView(fsm.ClusterName(cluster))
	return !view.hasJobs() && slices.ContainsFunc(view.listed, func(q *queue) bool {
		isRecipient := collector == "" || q.name == queueName
		return isRecipient && q.takesLoans()
	})
}

func (q *queue) takesLoans() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.stateLocked() == StateOK && !q.collector.legacy
}

// mayBorrow reports whether the collector has shown that it checks digests and retains no files. Before its first
// receipt, the request asks it.
func (r *request) mayBorrow(f *file) bool {
	if r.toStandIn {
		return false
	}
	if r.receipts != noReceipt {
		return r.receipts == finalReceipt && r.link.Capabilities().Receipts()
	}
	_, err := r.link.Ask(r.sendContext(), string(r.from.cluster), []string{r.keyOf(f)})
	if err == nil {
		return false
	}
	e := link.ErrorOf(err)
	return e.Code == link.CodeNotAcknowledged && e.Status != 0 // the error for bucket-relay for Node.js has no status
}

func awaitsCopy(err error) bool { return errors.Is(err, loan.ErrPending) }

// delayLent returns a file that waits for its private copy to the schedule. The collector may have a part of it.
func (t *triage) delayLent(f *file) {
	t.delayGated(f)
	f.code = codeCopying
	f.reason = loan.ErrPending.Error()
	f.resume = true
}
