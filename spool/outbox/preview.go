package outbox

import "io"

// Viewer is asked whether it wants to see a file of some size that is claimed alone, for one queue
// in which nothing waits. It answers nil, or with a function that is shown the file before its
// claim is synced, and closes it.
//
// Nothing is promised of that file: its id is not durable, and it may change or go back under its name.
// Only what the queue hands out counts. Pick waits for both functions, which must call no method
// of the outbox that can wait for the disk.
type Viewer func(queue string, size int64) func(Item, *File)

// SetViewer says who is shown files from now on; nil for nobody.
func (o *Outbox) SetViewer(v Viewer) {
	o.picking.Lock()
	defer o.picking.Unlock()
	o.viewer = v
}

// preview shows a file between K1 and K2, unless it is plain by now that it will go back.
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
		return // K5 says why
	}
	busy := it.isStill(st) != nil
	if !busy && o.cfg.Ready.ChecksWriters() {
		busy, _ = f.Writer() // without leases K5 goes on, too
	}
	if busy {
		_ = f.Close()
		return
	}
	show(it, &File{SectionReader: io.NewSectionReader(f, 0, it.Size), item: it, file: f})
}
