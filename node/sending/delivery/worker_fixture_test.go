package delivery

import (
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// fakeWorker makes a fakeInbox a worker. Its consumer has one slot, and acts only when a test tells it to.
type fakeWorker struct {
	state       spool.ConsumerState
	retrying    int                          // the count that it states
	actions     int                          // the requests that it has accepted
	withdrawals int                          // those of them with the action spool.WorkerWithdraw
	restored    []string                     // the names of the files whose withdrawal has expired
	rejects     map[spool.WorkerAction]error // the responses to these actions
}

func (w *fakeWorker) fail() {
	w.state = spool.ConsumerFailing
	w.retrying = 1
}

func (w *fakeWorker) recover() {
	w.state = spool.ConsumerWorking
	w.retrying = 0
}

// inPool runs a test with the workers a and b. The table drains b, so that the first files go to a.
func inPool(t *testing.T, test func(*testing.T, *retainFixture)) {
	t.Helper()
	inBubble(t, fsm.ModeOne, []string{"a", "b"}, func(t *testing.T, b *retainFixture) {
		for _, in := range b.inboxes {
			in.worker = &fakeWorker{state: spool.ConsumerWorking, rejects: map[spool.WorkerAction]error{}}
		}
		b.start()
		b.drain("b")
		test(t, b)
	})
}

// drain makes the named workers the only draining ones.
func (b *retainFixture) drain(ids ...string) {
	cl := b.r.Table.Clusters["c"]
	cl.Collectors = slices.Clone(cl.Collectors)
	for i, c := range cl.Collectors {
		cl.Collectors[i].State = fsm.StateActive
		if slices.Contains(ids, string(c.ID)) {
			cl.Collectors[i].State = fsm.StateDraining
		}
	}
	b.routes(to("c"), cl)
}

// reject makes a worker respond to an action with err. A nil error ends that.
func (b *retainFixture) reject(id string, action spool.WorkerAction, err error) {
	b.change(id, func(in *fakeInbox) { in.worker.rejects[action] = err })
}

// begin lets a worker's consumer begin a file.
func (b *retainFixture) begin(id, name string) {
	b.change(id, func(in *fakeInbox) {
		for _, row := range in.published {
			row.isBegun = row.isBegun || row.name == name
		}
	})
}

// addForeign adds an unread file of another sender.
func (in *fakeInbox) addForeign(name string) {
	in.published = append(in.published, &fakeRow{name: name, state: spool.Processing{State: spool.ProcessingPending}})
}

// restoreOverdue ends the withdrawals that the sender has not renewed.
func (in *fakeInbox) restoreOverdue() {
	for _, row := range in.published {
		if row.isWithdrawn() && time.Since(row.withdrawnAt) >= spool.WithdrawalTime {
			row.restore()
			in.worker.restored = append(in.worker.restored, row.name)
		}
	}
}

// load returns nil unless the inbox is a worker.
func (in *fakeInbox) load() *spool.Load {
	if in.worker == nil {
		return nil
	}
	load := spool.Load{Slots: 1, Retrying: in.worker.retrying, State: in.worker.state}
	if load.State == spool.ConsumerStopped {
		load.StoppedFor = time.Hour
	}
	for _, row := range in.published {
		switch {
		case row.state.State != spool.ProcessingPending:
			load.Finished++
		case row.isBegun:
			load.Running++
		case !row.isWithdrawn() && !row.awaitsRetry:
			load.Unread++
		}
	}
	return &load
}

func (in *fakeInbox) act(action spool.WorkerAction, keys []string) (report spool.WorkerReport, err error) {
	switch {
	case in.worker == nil:
		return report, failWith(link.Refused, link.CodeNotAcknowledged)
	case in.down:
		return report, errInboxDown
	case in.worker.rejects[action] != nil:
		return report, in.worker.rejects[action]
	}
	in.worker.actions++
	if action == spool.WorkerWithdraw {
		in.worker.withdrawals++
	}
	in.restoreOverdue()
	for _, key := range keys {
		in.apply(action, in.rows[key])
		report.States = append(report.States, in.rows[key].exactState())
	}
	report.Load = *in.load()
	return report, nil
}

// apply changes a file that is unread or withdrawn.
func (in *fakeInbox) apply(action spool.WorkerAction, row *fakeRow) {
	if row != nil && row.awaitsRetry && action == spool.WorkerWithdraw {
		return
	}
	if row == nil || row.isBegun || row.state.State != spool.ProcessingPending {
		return
	}
	switch action {
	case spool.WorkerWithdraw, spool.WorkerWithdrawRetries:
		row.withdrawnAt = time.Now()
		row.flagged = row.flagged || action == spool.WorkerWithdrawRetries
	case spool.WorkerRestore:
		if row.isWithdrawn() {
			row.restore()
		}
	case spool.WorkerRemove:
		delete(in.rows, row.key)
		in.published = slices.DeleteFunc(in.published, func(other *fakeRow) bool { return other == row })
	}
}

func (row *fakeRow) isWithdrawn() bool { return !row.withdrawnAt.IsZero() }

func (row *fakeRow) restore() {
	row.withdrawnAt = time.Time{}
	row.flagged = true
}

// exactState returns the state in the response to an action. row may be nil.
func (row *fakeRow) exactState() spool.Processing {
	switch {
	case row == nil:
		return spool.Processing{State: spool.ProcessingUnknown}
	case row.isWithdrawn() && row.flagged:
		return spool.Processing{State: spool.ProcessingWithdrawnInDoubt}
	case row.isWithdrawn():
		return spool.Processing{State: spool.ProcessingWithdrawn}
	}
	return row.state
}
