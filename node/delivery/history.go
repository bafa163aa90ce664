package delivery

import (
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// note records one history event per file. If more is not nil, it completes each event.
func (u *Uploader) note(kind history.Kind, queue string, items []outbox.Item, more func(i int, e *history.Event)) {
	if !u.cfg.History.Keeps() || len(items) == 0 {
		return
	}
	now := time.Now()
	events := make([]history.Event, len(items))
	for i, it := range items {
		events[i] = history.Event{
			At: now, Kind: kind, Name: it.Name, ID: it.ID.String(), Size: it.Size, Spool: u.cfg.Spool, Queue: queue, Taken: it.Since,
		}
		if more != nil {
			more(i, &events[i])
		}
	}
	u.cfg.History.Add(events)
}

// noteDelivered records the files of a request that were delivered.
func (q *queue) noteDelivered(r *request, results []transfer.Result) {
	if !q.u.cfg.History.Keeps() {
		return
	}
	now, name := time.Now(), q.name()
	events := make([]history.Event, 0, len(r.batch))
	for i, d := range r.batch {
		if results[i].Err != nil {
			continue
		}
		e := history.Event{
			At: now, Kind: history.Delivered, Name: d.item.Name, ID: results[i].Receipt.ID, Size: d.item.Size, SHA: results[i].Receipt.SHA256,
			Spool: q.u.cfg.Spool, Queue: name, Peer: r.node, Taken: d.item.Since, Attempts: d.attempts, Reason: d.why,
			PossibleDuplicate: d.flagged,
		}
		if as := results[i].Receipt.PublishedAs; as != e.Name {
			e.As = as
		}
		if e.ID == "" { // the Node.js collector returns no receipt
			e.ID = d.item.ID.String()
		}
		events = append(events, e)
	}
	q.u.cfg.History.Add(events)
}

// noteMoved records files that moved to another queue.
func (u *Uploader) noteMoved(from, to string, moved []outbox.Item, why string) {
	u.note(history.Moved, from, moved, func(_ int, e *history.Event) { e.To, e.Reason = to, why })
}

// noteAside records the files that became dead letters: all items that are not in left.
func (u *Uploader) noteAside(queue string, items []outbox.Item, whys []outbox.Reason, left map[spool.ID]outbox.Item) {
	if !u.cfg.History.Keeps() {
		return
	}
	var gone []outbox.Item
	var reasons []outbox.Reason
	for i, it := range items {
		if _, is := left[it.ID]; !is {
			gone, reasons = append(gone, it), append(reasons, whys[i])
		}
	}
	u.note(history.SetAside, queue, gone, func(i int, e *history.Event) { e.Reason, e.Attempts = reasons[i].Reason, reasons[i].Attempts })
}
