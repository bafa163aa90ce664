package outbox

import (
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Staged is a complete and durable file that no process writes to.
type Staged struct {
	Entry string // its name in the directory that holds it
	Name  string // the name under which it is sent
	To    []intake.Recipient
}

// Enqueue durably moves files into their queues. The directory "from" must be on the outbox's file system. A file that
// has no recipient or whose claim fails stays there.
//
// After an error, the outbox may still move the files, so "from" must stay open and unchanged until a later call has
// succeeded or the outbox is closed. That call needs no files.
func (o *Outbox) Enqueue(from disk.Dir, files []Staged) error {
	if err := o.calls.enter(); err != nil {
		return err
	}
	defer o.calls.leave()
	if err := o.claims.acquire(); err != nil {
		return err
	}
	defer o.claims.release()
	if len(files) == 0 {
		return nil
	}
	// Without the sync, a power cut could keep a queued file's old name too.
	c := &claimBatch{alloc: o.ids.begin(), state: batchRequeued, onQueued: func([]*claim) error { return from.Sync() }}
	for _, f := range files {
		if len(f.To) > 0 {
			c.files = append(c.files, &claim{File: &intake.File{Name: f.Name, To: f.To}, id: o.ids.next(false), from: from, fromName: f.Entry})
		}
	}
	return o.claims.enqueue(c)
}
