package linktest

import (
	"fmt"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

// idleWorker is a worker whose consumer takes no files.
type idleWorker struct{ inbox *inbox.Inbox }

// Load implements transfer.Worker.
func (w idleWorker) Load() (load spool.Load, ok bool) {
	return spool.Load{Unread: w.inbox.Arrivals(), State: spool.ConsumerWorking}, true
}

// Inspect implements transfer.Worker.
func (w idleWorker) Inspect(keys []string) (spool.WorkerReport, error) {
	return w.report(w.inbox.States(keys))
}

// Act implements transfer.Worker.
func (w idleWorker) Act(action spool.WorkerAction, keys []string) (spool.WorkerReport, error) {
	if action == spool.WorkerKeep {
		return w.Inspect(keys)
	}
	return w.report(w.inbox.Recall(keys, inbox.Recall{}))
}

func (w idleWorker) report(states []spool.Processing, err error) (spool.WorkerReport, error) {
	load, _ := w.Load()
	return spool.WorkerReport{States: states, Load: load}, err
}

// testAct checks every order. A collector that is no worker must decline them, and store or remove no file.
func testAct(f *fixture) {
	offers := itemOffers("item", 3)
	f.mustDeliver(offers[:2]...)
	keys := []string{offers[2].Key, offers[1].Key, offers[0].Key}
	for _, step := range []struct {
		order  spool.WorkerAction
		keys   []string
		states string
		unread int
	}{
		{states: "[]", unread: 2},
		{order: spool.WorkerKeep, keys: keys[2:], states: "[pending]", unread: 2},
		{order: spool.WorkerRecall, keys: keys[:2], states: "[unknown recalled]", unread: 1},
		{keys: keys, states: "[unknown unknown pending]", unread: 1},
		{order: spool.WorkerRemove, keys: keys[:2], states: "[unknown unknown]", unread: 1},
	} {
		report, err := f.link.Follow(f.Context(), cluster, spool.Follow{Order: step.order, Keys: step.keys})
		if !f.collector.isWorker {
			f.wantError(err, link.Refused, link.CodeNotAcknowledged)
		} else if err != nil || fmt.Sprint(report.States) != step.states || report.Load.Unread != step.unread {
			f.Errorf("%+v: got %+v, %v", step, report, err)
		}
	}
	if f.collector.isWorker {
		_, err := f.link.Follow(f.Context(), "other", spool.Follow{Order: spool.WorkerRemove, Keys: keys})
		f.wantError(err, link.Refused, "wrong-cluster")
		delete(f.want, offers[1].Name)
	}
	f.checkFiles()
}
