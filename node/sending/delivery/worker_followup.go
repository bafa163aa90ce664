package delivery

import (
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// followUps holds the actions that end moves and that a worker has not confirmed, by the ids under which the worker knows
// the files. Each is WorkerRestore or WorkerRemove. A restart forgets them.
//
// The worker needs its ledger rows to find the files, so it gets no watermarks while it has follow-ups.
type followUps map[spool.ID]spool.WorkerAction

// hasFollowUps reports whether the collector must get no watermarks. Discards count too.
func (w *worker) hasFollowUps() bool {
	if w.discards.isPending() {
		return true
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.followUps) > 0
}

// addFollowUps schedules an action for files at the worker.
func (w *worker) addFollowUps(action spool.WorkerAction, ids []spool.ID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(ids) == 0 || w.kind == kindOther || !w.isListed {
		return
	}
	if w.followUps == nil {
		w.followUps = followUps{}
	}
	for _, id := range ids {
		w.followUps[id] = action
	}
}

// keepOffered cancels the removal of the files that a request offers to the worker again. The worker will repeat their
// receipts, so its copies are needed.
func (w *worker) keepOffered(r *request) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.followUps) == 0 {
		return
	}
	for _, f := range r.Files {
		if id := r.idOf(f); w.followUps[id] != "" {
			w.followUps[id] = spool.WorkerRestore
		}
	}
}

// followUpFailover schedules the removal of the files in doubt that another worker has just accepted as a stand-in.
func (w *worker) followUpFailover(r *request) {
	var ids []spool.ID
	for i, f := range r.Files {
		if r.retains(i) && r.results[i].Receipt.Load != nil {
			ids = append(ids, f.item.ID)
		}
	}
	w.addFollowUps(spool.WorkerRemove, ids)
}

// sendFollowUps sends follow-ups until none is left or a request fails, and reports whether there were any.
func (w *worker) sendFollowUps() (hadAny bool) {
	w.followUpMu.Lock()
	defer w.followUpMu.Unlock()
	for {
		action, ids := w.nextFollowUps()
		if len(ids) == 0 {
			return hadAny
		}
		hadAny = true
		if _, err := w.act(action, keysOf(ids)); err != nil {
			return true // the next poll repeats it
		}
		w.endFollowUps(action, ids)
	}
}

// nextFollowUps returns the follow-ups for one request.
func (w *worker) nextFollowUps() (action spool.WorkerAction, ids []spool.ID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, a := range w.followUps {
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

func (w *worker) endFollowUps(action spool.WorkerAction, ids []spool.ID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, id := range ids {
		if w.followUps[id] == action {
			delete(w.followUps, id)
		}
	}
	if len(w.followUps) == 0 {
		w.followUps = nil // releases the memory
	}
}

func keysOf(ids []spool.ID) []string {
	keys := make([]string, len(ids))
	for i, id := range ids {
		keys[i] = id.String()
	}
	return keys
}
