package delivery

import (
	"cmp"
	"encoding/json"
	"maps"
	"sync"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// followUps has the actions that one collector has not confirmed: the removals of jobs that the sender has
// taken back, the discards of jobs that it has given up, and the announcements of suspects. They precede the next upload.
// A deletion is repeated until the collector no longer has the job. A job that is running there may still become a dead letter.
//
// The deletions are stored if the collector does not respond, so they outlast a restart and the collector's entry in the
// table. A collector needs its ledger rows to find the files, so it gets no watermarks while it has follow-ups.
type followUps struct {
	env   *environment
	queue *queue        // of the collector; its methods take queue.mu, so mu must not be held
	wake  chan struct{} // capacity 1: the collector may respond now

	storing longlock.Mutex // held while the stored deletions are read or written

	mu        sync.Mutex                      // guards the fields below; acquired after pool.mu
	pending   map[spool.ID]spool.WorkerAction // by the ids under which the collector knows the files
	isLoaded  bool                            // pending has the stored deletions
	isChanged bool                            // pending may differ from the stored deletions
	isLooping bool
	isStalled bool // the last attempt has left some follow-ups, and the collector has not returned since
}

// storedDeletions is the format of [outbox.Outbox.RecordDeletions].
type storedDeletions struct {
	Version int                             `json:"version"`
	Keys    map[spool.WorkerAction][]string `json:"keys"`
}

const deletionsVersion = 1

// isPending never waits for the disk.
func (fu *followUps) isPending() bool {
	fu.mu.Lock()
	defer fu.mu.Unlock()
	return fu.isPendingLocked()
}

func (fu *followUps) isPendingLocked() bool {
	fu.isLoaded = fu.isLoaded || !fu.env.outbox.HasDeletions(fu.queue.name)
	return len(fu.pending) > 0 || !fu.isLoaded
}

// add schedules an action for files. It never waits for the disk.
func (fu *followUps) add(action spool.WorkerAction, ids []spool.ID) {
	fu.mu.Lock()
	defer fu.mu.Unlock()
	if fu.pending == nil {
		fu.pending = map[spool.ID]spool.WorkerAction{}
	}
	for _, id := range ids {
		fu.pending[id] = action
		fu.isChanged = fu.isChanged || action != spool.JobIsolate
	}
	fu.startLocked()
}

// isolate announces a job that must run alone. Only a cache acts on that, but a new worker has not said yet whether it is one.
func (fu *followUps) isolate(id spool.ID) {
	fu.add(spool.JobIsolate, []spool.ID{id})
	fu.resume()
}

// goFirst reports whether uploads must wait for the follow-ups. A returning collector may have an old job with the name of
// a new one.
func (fu *followUps) goFirst() bool {
	fu.mu.Lock()
	defer fu.mu.Unlock()
	return fu.isLooping && !fu.isStalled && fu.isPendingLocked()
}

// resume makes the follow-ups due, because the collector has responded or has entered the table.
func (fu *followUps) resume() {
	fu.mu.Lock()
	defer fu.mu.Unlock()
	fu.isStalled = false
	fu.startLocked()
	if fu.isLooping {
		await.Signal(fu.wake)
	}
}

func (fu *followUps) startLocked() {
	if !fu.isLooping && fu.isPendingLocked() && fu.env.ctx.Err() == nil {
		fu.isLooping = true
		fu.isStalled = false
		fu.env.spawn(fu.loop)
	}
}

// loop runs while there are follow-ups and the table has the collector.
func (fu *followUps) loop() {
	defer fu.store()
	var backoff retry.Backoff
	for fu.continues() {
		target := fu.queue.queryTarget()
		policy := retry.Unavailable
		if target.listed && target.link.Path().Near { // the consumer resumes as soon as its machine is back
			policy = retry.Poll
		}
		if fu.queue.worker.isSilent() {
			fu.store() // the request may take long to fail
		}
		fu.flush()
		isStalled := fu.endAttempt()
		await.Signal(fu.queue.wake)
		fu.queue.worker.pool.signal()
		if isStalled && !await.SleepOrWake(fu.env.ctx, backoff.Next(policy), fu.wake) {
			return
		}
	}
}

// endAttempt sets and returns isStalled.
func (fu *followUps) endAttempt() bool {
	fu.mu.Lock()
	defer fu.mu.Unlock()
	fu.isStalled = fu.isPendingLocked()
	return fu.isStalled
}

// continues ends the loop unless it has work. A collector that enters the table meanwhile has signalled wake.
func (fu *followUps) continues() bool {
	isListed := fu.queue.queryTarget().listed
	fu.mu.Lock()
	defer fu.mu.Unlock()
	select {
	case <-fu.wake:
		isListed = true
	default:
	}
	fu.isLooping = isListed && fu.isPendingLocked()
	return fu.isLooping
}

// flush sends follow-ups until none is left, a request fails, or a job is still running.
func (fu *followUps) flush() {
	defer fu.store()
	fu.load()
	for {
		target := fu.queue.queryTarget()
		isHeldBack := target.paused || fu.env.period.Load().closed
		action, ids := fu.next(isHeldBack)
		if len(ids) == 0 || !target.listed {
			return
		}
		over := fu.send(action, ids)
		fu.end(action, over)
		if len(over) < len(ids) {
			return
		}
	}
}

// send returns the files to which the collector has applied an action, or never will.
func (fu *followUps) send(action spool.WorkerAction, ids []spool.ID) (over []spool.ID) {
	if action == spool.WorkerRemove {
		return fu.remove(ids)
	}
	at := newJobsAt(fu.queue)
	reports := at.act(fu.env.ctx, action, ids)
	switch {
	case action == spool.JobIsolate: // the upload reports a collector that fails
		return ids
	case at.hasDeclined():
		fu.env.cfg.Logger.Warn("an inbox may keep files that were cancelled, removed or retried elsewhere", "files", len(ids),
			"cause", at.problem(), "remedy", "delete the files and their dead letters there")
		return ids
	}
	for i, report := range reports {
		if !mayStillFail(report.State) {
			over = append(over, ids[i])
		}
	}
	return over
}

// remove is send for [spool.WorkerRemove], which leaves the dead letters of a lasting worker.
func (fu *followUps) remove(ids []spool.ID) (over []spool.ID) {
	states, err := fu.queue.worker.order(spool.WorkerRemove, ids)
	if err != nil && link.ErrorOf(err).Code == link.CodeNotAcknowledged {
		return ids
	}
	var failed []spool.ID
	for i, p := range states {
		if p.State == spool.ProcessingFailed {
			failed = append(failed, ids[i])
		} else if !mayStillFail(p.State) {
			over = append(over, ids[i])
		}
	}
	return append(over, fu.send(spool.JobDiscard, failed)...)
}

// mayStillFail reports whether a job is unfinished at its worker.
func mayStillFail(s spool.ProcessingState) bool {
	return s == spool.ProcessingPending || s == spool.ProcessingRunning || s == spool.ProcessingOutputPending
}

// next returns the follow-ups for one request. A pause or a send window holds back all but an operator's discards.
func (fu *followUps) next(isHeldBack bool) (action spool.WorkerAction, ids []spool.ID) {
	fu.mu.Lock()
	defer fu.mu.Unlock()
	if isHeldBack {
		action = spool.JobDiscard
	}
	for id, a := range fu.pending {
		if action == "" || a == action {
			action = a
			ids = append(ids, id)
		}
		if len(ids) == link.MaxAsk {
			break
		}
	}
	return action, ids
}

func (fu *followUps) end(action spool.WorkerAction, ids []spool.ID) {
	fu.mu.Lock()
	defer fu.mu.Unlock()
	for _, id := range ids {
		if fu.pending[id] == action {
			delete(fu.pending, id)
			fu.isChanged = true
		}
	}
	if len(fu.pending) == 0 {
		fu.pending = nil // releases the memory
	}
}

// load adds the stored deletions to the follow-ups, once.
func (fu *followUps) load() {
	fu.storing.Lock()
	defer fu.storing.Unlock()
	if fu.hasLoaded() {
		return
	}
	var stored storedDeletions
	text, err := fu.env.outbox.Deletions(fu.queue.name)
	if err = cmp.Or(err, decodeRecord(text, &stored)); err != nil {
		fu.env.cfg.Logger.Warn("cannot read which jobs a worker must delete, so they may run again", "queue", fu.queue.name, "err", err)
	}

	fu.mu.Lock()
	defer fu.mu.Unlock()
	fu.isLoaded = true
	fu.isChanged = true
	all := map[spool.ID]spool.WorkerAction{}
	for _, action := range []spool.WorkerAction{spool.WorkerRemove, spool.JobDiscard} {
		for _, key := range stored.Keys[action] {
			if id, err := spool.ParseID(key); err == nil {
				all[id] = action
			}
		}
	}
	maps.Copy(all, fu.pending)
	fu.pending = all
}

func (fu *followUps) hasLoaded() bool {
	fu.mu.Lock()
	defer fu.mu.Unlock()
	return fu.isLoaded
}

func (fu *followUps) hasChanged() bool {
	fu.mu.Lock()
	defer fu.mu.Unlock()
	return fu.isChanged
}

// store makes the pending deletions durable, if they have changed.
func (fu *followUps) store() {
	if !fu.hasChanged() {
		return
	}
	fu.load()
	fu.storing.Lock()
	defer fu.storing.Unlock()
	text, isChanged := fu.takeChange()
	if !isChanged {
		return
	}
	if err := fu.env.outbox.RecordDeletions(fu.queue.name, text); err != nil && !fu.env.stopped(err) {
		fu.env.cfg.Logger.Warn("cannot record which jobs a worker must delete, so they may run again", "queue", fu.queue.name, "err", err)
	}
}

// takeChange returns the pending deletions if they may have changed since the last call. text is nil if there are none.
func (fu *followUps) takeChange() (text []byte, isChanged bool) {
	fu.mu.Lock()
	defer fu.mu.Unlock()
	if !fu.isChanged {
		return nil, false
	}
	fu.isChanged = false
	stored := storedDeletions{Version: deletionsVersion, Keys: map[spool.WorkerAction][]string{}}
	for id, action := range fu.pending {
		if action != spool.JobIsolate {
			stored.Keys[action] = append(stored.Keys[action], id.String())
		}
	}
	if len(stored.Keys) > 0 {
		text, _ = json.Marshal(stored) // strings always encode
	}
	return text, true
}

func keysOf(ids []spool.ID) []string {
	keys := make([]string, len(ids))
	for i, id := range ids {
		keys[i] = id.String()
	}
	return keys
}
