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
	state    spool.ConsumerState
	retrying int                          // the count that it states
	follows  int                          // the held requests
	recalls  int                          // the orders to delete files
	rejects  map[spool.WorkerAction]error // the responses to these actions
	offers   spool.WorkerAction           // the action for jobs that it answers like JobWatch

	inFlight, mostInFlight int // of the held requests
}

// beginFollow and endFollow accept the nil worker of a plain inbox.
func (w *fakeWorker) beginFollow() {
	if w != nil {
		w.follows++
		w.inFlight++
		w.mostInFlight = max(w.mostInFlight, w.inFlight)
	}
}

func (w *fakeWorker) endFollow() {
	if w != nil {
		w.inFlight = max(0, w.inFlight-1)
	}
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

// load returns nil unless the inbox is a worker.
func (in *fakeInbox) load() *spool.Load {
	if in.worker == nil {
		return nil
	}
	load := spool.Load{Slots: 1, Limit: 8, Retrying: in.worker.retrying, State: in.worker.state}
	if load.State == spool.ConsumerStopped {
		load.StoppedFor = time.Hour
	}
	for _, row := range in.published {
		switch {
		case row.state.State != spool.ProcessingPending:
			load.Finished++
		case row.isBegun:
			load.Running++
		case !row.awaitsRetry:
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
	if action == spool.WorkerRecall || action == spool.WorkerRecallRetries {
		in.worker.recalls++
	}
	for _, key := range keys {
		report.States = append(report.States, in.apply(action, in.rows[key]))
	}
	report.Load = *in.load()
	return report, nil
}

func (in *fakeInbox) watch(action spool.WorkerAction, keys []string) (jobs []spool.Job, _ error) {
	report, err := in.act(action, keys)
	for i, state := range report.States {
		if state.State == spool.ProcessingPending && in.rows[keys[i]].isBegun && in.worker.state != spool.ConsumerStopped {
			state.State = spool.ProcessingRunning
		}
		jobs = append(jobs, spool.Job{Processing: state})
	}
	return jobs, err
}

// apply returns the state of a file after an action. row may be nil.
func (in *fakeInbox) apply(action spool.WorkerAction, row *fakeRow) spool.Processing {
	if row == nil {
		return spool.Processing{State: spool.ProcessingUnknown}
	}
	takesRetries := action == spool.WorkerRecallRetries || action == spool.WorkerRemove
	isTaken := takesRetries || (action == spool.WorkerRecall && !row.awaitsRetry)
	if !isTaken || row.isBegun || row.state.State != spool.ProcessingPending {
		return row.state
	}
	delete(in.rows, row.key)
	in.published = slices.DeleteFunc(in.published, func(other *fakeRow) bool { return other == row })
	if row.flagged || row.awaitsRetry {
		return spool.Processing{State: spool.ProcessingRecalledInDoubt}
	}
	return spool.Processing{State: spool.ProcessingRecalled}
}
