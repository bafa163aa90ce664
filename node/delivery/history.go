package delivery

import (
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// note has the history tell of files of a queue. More completes the event of each.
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

// noteDelivered tells of the files of a request that have a receipt.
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
		if e.ID == "" { // the original's collector gives no receipt
			e.ID = d.item.ID.String()
		}
		events = append(events, e)
	}
	q.u.cfg.History.Add(events)
}

// noteMoved tells of files that another queue has.
func (u *Uploader) noteMoved(from, to string, moved []outbox.Item, why string) {
	u.note(history.Moved, from, moved, func(_ int, e *history.Event) { e.To, e.Reason = to, why })
}

// noteAside tells of the files that became dead letters, which are those that are not left.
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
