package outbox

import "io"

// Viewer previews a file before its claim is synced. It is called when a batch consists of one file
// for one empty queue. It returns nil to decline, or a function that receives the file and must
// close it.
//
// A preview carries no guarantees. The id is not durable, and the file may change or be put back.
// Only items that the queue returns are valid. Pick waits for both functions, so they must not call
// outbox methods that can block on the disk.
type Viewer func(queue string, size int64) func(Item, *File)

// SetViewer sets the Viewer for later claims. A nil Viewer disables previews.
func (o *Outbox) SetViewer(v Viewer) {
	o.picking.Lock()
	defer o.picking.Unlock()
	o.viewer = v
}

// preview passes a file to the Viewer between K1 and K2, unless the file has changed or has a
// writer.
func (o *Outbox) preview(c *claims) {
	if o.viewer == nil || c.again || len(c.files) != 1 || len(c.files[0].copies) != 1 {
		return
	}
	it := c.files[0].copies[0].with(c.files[0].Stat)
	if !it.queue.Empty() {
		return
	}
	show := o.viewer(it.queue.name, it.Size)
	if show == nil {
		return
	}
	f, st, err := it.queue.open(it)
	if err != nil {
		return // K5 reports the error
	}
	busy := it.isStill(st) != nil
	if !busy && o.cfg.Ready.ChecksWriters() {
		busy, _ = f.Writer() // K5 also proceeds without a lease
	}
	if busy {
		_ = f.Close()
		return
	}
	show(it, &File{SectionReader: io.NewSectionReader(f, 0, it.Size), item: it, file: f})
}
