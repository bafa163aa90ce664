package delivery

import (
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// keepFileIDs lets the files that a worker may have keep their file ids through an operator's move. A failure does not
// stop the move, which may be the remedy for a full disk.
func (u *Uploader) keepFileIDs(from *outbox.Queue, items []outbox.Item) {
	h, err := u.find(from.Name())
	if err != nil || h.queue == nil { // an unassigned queue delivers no files
		return
	}
	kind := h.queue.worker.view(time.Now()).kind
	var delivered []outbox.Item
	for _, it := range items {
		if mayBeAtWorker(kind, from, it) {
			delivered = append(delivered, it)
		}
	}
	h.queue.dir.keepFileIDs(delivered)
}

// keepFileIDs lets files keep their file ids through a move to another queue.
func (d *queueDir) keepFileIDs(items []outbox.Item) {
	if err := d.files.RecordFirstIDs(items); err != nil {
		d.events.log.Warn("cannot record the ids of moved files, so they get new file ids", "queue", d.name, "err", err)
	}
}

// mayBeAtWorker reports whether a worker may have a file from the queue of a collector of the given kind.
func mayBeAtWorker(kind collectorKind, from *outbox.Queue, it outbox.Item) bool {
	if kind == kindOther || it.Fixed {
		return false
	}
	if kind == kindWorker {
		return it.Released || it.FromEarlierRun || newFile(it, time.Now()).inDoubt()
	}
	// The collector has not responded since the sender's start. It may be a worker if it has asked to retain the file.
	src, err := from.Open(it)
	if err != nil {
		return false
	}
	defer func() { _ = src.Close() }() // only read
	return src.HasReceipt()
}

// seedOf returns the seed that the offer of a file states, given the seed in its tag.
func (r *request) seedOf(f *file, tagged spool.IDSeed) spool.IDSeed {
	if tagged != "" && !r.env.cfg.IsCopied { // all versions of a file that is edited in place have the same tag
		return tagged
	}
	if first, ok := r.from.files.FirstID(f.item); ok {
		return spool.IDSeed(first.String())
	}
	return ""
}
