package delivery

import (
	"cmp"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// A file is synced, and its receipt is stored, before it counts as retained. A collector that issues final
// receipts causes neither step.

// syncAhead syncs the files before they are sent, if the collector is likely to ask for their retention. A power
// cut then cannot damage a file that the collector has published. It costs no more than a sync after the receipt.
func (r *request) syncAhead() {
	if r.env.cfg.MaxAge <= 0 && r.expectsRetention() {
		r.synced = true
		r.storeErr = r.from.files.SyncContent(itemsOf(r.Files))
	}
}

// expectsRetention reports whether the collector's last receipt has asked for retention. Before the first receipt,
// the earlier runs of the queue decide.
func (r *request) expectsRetention() bool {
	if r.receipts == noReceipt {
		return r.from.files.HasRetainedEarlier()
	}
	return r.receipts == retainingReceipt
}

// storeReceipts makes the files that the queue is about to retain durable, together with their receipts.
//
// After a failure the files are retained nevertheless, and the queue reports that. Only their processing
// could free a full disk.
func (r *request) storeReceipts() {
	var receipts []outbox.Receipt
	var items []outbox.Item
	var highest uint64
	for i, f := range r.Files {
		if receipt := &r.results[i].Receipt; r.retains(i) {
			receipts = append(receipts, outbox.Receipt{Item: f.item, Size: receipt.Size, SHA256: receipt.SHA256})
			items = append(items, f.item)
			highest = max(highest, f.item.ID.Seq)
		}
	}
	if len(items) == 0 {
		return
	}
	files := r.from.files
	files.RecordRetained(highest)
	if !r.synced {
		r.storeErr = files.SyncContent(items)
	}
	r.storeErr = cmp.Or(r.storeErr, files.RecordReceipts(receipts))
}

// unstored describes the last failure of storeReceipts for the files of a holder.
type unstored struct {
	err   error
	upTo  spool.ID  // no newer file is affected
	since time.Time // the first failure
}

// unstoredSince returns since when the holder has had files that may not be durable. It is zero if it has none.
func (h *holder) unstoredSince() time.Time {
	if h.unstored.err == nil || len(h.files) == 0 || h.from.files.Compare(h.idOf(h.files[0]), h.unstored.upTo) > 0 {
		return time.Time{}
	}
	return h.unstored.since
}
