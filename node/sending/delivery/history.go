package delivery

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// maxLoggedDeadLetters is how many dead letters of one batch are logged individually.
const maxLoggedDeadLetters = 5

// reasonOperator is the reason of a move by `queue move`.
const reasonOperator = "requested by an operator"

// recorder writes what happens to an outbox's files to the history and the log. It is safe for
// concurrent use.
type recorder struct {
	outbox  string       // name of the outbox
	history *history.Log // may be nil
	log     *slog.Logger
	dead    atomic.Uint64 // dead letters created
	ended   outcomeCounter
}

// record adds one history event per file. If complete is not nil, it is called for each event.
func (r *recorder) record(kind history.Kind, queue string, items []outbox.Item, complete func(i int, e *history.Event)) {
	if !r.history.Keeps() || len(items) == 0 {
		return
	}
	now := time.Now()
	events := make([]history.Event, len(items))
	for i, it := range items {
		events[i] = history.Event{
			At:    now,
			Kind:  kind,
			Name:  it.Name,
			ID:    it.ID.String(),
			Size:  it.Size,
			Spool: r.outbox,
			Queue: queue,
			Taken: it.Taken(),
		}
		if complete != nil {
			complete(i, &events[i])
		}
	}
	r.history.Add(events)
}

// delivered records the files of a finished request that have a receipt. It waits for the history,
// so that a kill cannot lose the record of a file that has left the outbox.
func (r *recorder) delivered(req *request, now time.Time) {
	if !r.history.Keeps() {
		return
	}
	events := make([]history.Event, 0, len(req.Files))
	for i, f := range req.Files {
		if req.results[i].Err != nil {
			continue
		}
		receipt := &req.results[i].Receipt
		e := history.Event{
			At:                now,
			Kind:              history.Delivered,
			Name:              f.item.Name,
			ID:                receipt.ID,
			Size:              f.item.Size,
			SHA:               receipt.SHA256,
			Saved:             f.patch.saved,
			Spool:             r.outbox,
			Queue:             req.to.name,
			Peer:              req.node,
			Taken:             f.item.Taken(),
			Attempts:          f.attempts,
			Reason:            f.reason,
			PossibleDuplicate: f.flagged,
			Repeated:          receipt.Duplicate,
			Retained:          req.retains(i),
			MTime:             history.Seconds(f.item.MTime),
			Superseded:        receipt.Superseded,
			Winner:            receipt.Winner,
			Worker:            receipt.Load != nil,
		}
		if receipt.PublishedAs != e.Name {
			e.As = receipt.PublishedAs
		}
		if e.ID == "" { // a Node.js collector returns no receipt
			e.ID = f.item.ID.String()
		}
		events = append(events, e)
	}
	r.history.Record(events)
}

// outcomes counts and records the new states of retained files. Like delivered, it waits for the history. A file that
// is pending again, because its dead letter is retried, gets no event.
func (r *recorder) outcomes(query *query, changes []stateChange) {
	now := time.Now()
	r.ended.count(query.holder, changes, now)
	if !r.history.Keeps() {
		return
	}
	kinds := map[spool.ProcessingState]history.Kind{
		spool.ProcessingDone:      history.Processed,
		spool.ProcessingFailed:    history.Failed,
		spool.ProcessingDiscarded: history.Discarded,
	}
	h := query.holder
	events := make([]history.Event, 0, len(changes))
	for _, c := range changes {
		if kind, ok := kinds[c.to.State]; ok {
			it := h.from.files.ItemOf(&c.file.RetainedFile)
			events = append(events, history.Event{
				At:     now,
				Kind:   kind,
				Name:   it.Name,
				ID:     h.keyOf(c.file),
				Size:   it.Size,
				Spool:  r.outbox,
				Queue:  h.to.name,
				Peer:   query.target.node,
				Taken:  it.Taken(),
				Reason: c.to.Reason,
			})
		}
	}
	r.history.Record(events)
}

// move is [outbox.Queue.Move], and records each file that has left. The history needs a file's former id to end
// its deliveries from that queue. The file of a trial is still a dead letter in the history.
func (r *recorder) move(
	ctx context.Context, from, to *outbox.Queue, items []outbox.Item, reason string, isFromWorker bool,
) (moved, left []outbox.Item, err error) {
	recorded := withoutTrials(items)
	moved, left, err = from.Move(ctx, items, to)
	gone := without(recorded, left)
	renamed := withoutTrials(moved)
	r.record(history.Moved, from.Name(), gone, func(i int, e *history.Event) {
		switch it := gone[i]; {
		case len(renamed) > 0 && renamed[0].Name == it.Name && renamed[0].Size == it.Size:
			e.FormerID = e.ID
			e.ID = renamed[0].ID.String()
			renamed = renamed[1:]
		case err == nil || len(moved) > 0: // otherwise the outbox finishes the move later
			e.Kind = history.Vanished
			return
		}
		e.To = to.Name()
		e.Reason = reason
		e.Worker = isFromWorker
	})
	return moved, left, err
}

// reroute is [outbox.Outbox.Reroute] for an operator, and records a move to the first recipient of each file.
func (r *recorder) reroute(
	ctx context.Context, o *outbox.Outbox, from *outbox.Queue, items []outbox.Item, admit func(intake.File) intake.File,
) (int, []outbox.Item, error) {
	to := make(map[string]string, len(items)) // by name
	n, left, err := o.Reroute(ctx, from, items, func(f intake.File) intake.File {
		routed := admit(f)
		if len(routed.To) > 0 {
			to[f.Name] = routed.To[0].Queue
		}
		return routed
	})
	if n > 0 {
		r.record(history.Moved, from.Name(), without(items, left), func(_ int, e *history.Event) {
			e.To = to[e.Name]
			e.Reason = reasonOperator
		})
	}
	return n, left, err
}

func withoutTrials(items []outbox.Item) []outbox.Item {
	return slices.DeleteFunc(slices.Clone(items), func(it outbox.Item) bool { return it.Trial() != nil })
}

// without returns the items that are not in left.
func without(items, left []outbox.Item) []outbox.Item {
	isLeft := idsOf(left)
	return slices.DeleteFunc(slices.Clone(items), func(it outbox.Item) bool { return isLeft[it.ID] })
}

// deadLetters records the result of [outbox.Queue.DeadLetter]: all items that are not in left have
// become dead letters. It logs the first few and the number of the rest.
func (r *recorder) deadLetters(queue string, items []outbox.Item, reasons []outbox.Reason, left []outbox.Item) {
	isLeft := idsOf(left)
	var dead []outbox.Item
	var causes []outbox.Reason
	for i, it := range items {
		if !isLeft[it.ID] {
			dead = append(dead, it)
			causes = append(causes, reasons[i])
		}
	}
	r.dead.Add(uint64(len(dead)))
	r.record(history.SetAside, queue, dead, func(i int, e *history.Event) {
		e.Reason = causes[i].Reason
		e.Attempts = causes[i].Attempts
	})
	for i, it := range dead {
		if i == maxLoggedDeadLetters {
			r.log.Error("more files became dead letters", "files", len(dead)-i, "code", causes[i].Code)
			return
		}
		r.log.Error("file became a dead letter", "item", it.ID, "name", it.Name,
			"code", causes[i].Code, "collector", causes[i].Collector, "reason", causes[i].Reason)
	}
}
