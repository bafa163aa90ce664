package delivery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// codeSkipped is the code of a dead letter that an operator has taken from an ordered queue.
const codeSkipped = "skipped"

// Skipped is the file that Skip has made a dead letter.
type Skipped struct {
	ID     spool.ID
	Name   string
	Reason string // its last failure; empty if it has had none since the node started
}

// Skip makes the first file of an ordered queue a dead letter, so that the later files are sent without
// it. The file must have the given name or, if name is empty, must be blocking the queue. Skip first
// waits for the request in flight. With dryRun it only returns the file.
//
// Errors: ErrNoQueue, ErrNotSkipped, and disk errors.
func (u *Uploader) Skip(ctx context.Context, queue, name string, dryRun bool) (Skipped, error) {
	h, err := u.find(queue)
	if err != nil {
		return Skipped{}, err
	}
	q := h.queue
	if q == nil || !u.outbox.Ordered() {
		return Skipped{}, skipError("queue %s is not ordered, so no file holds back others", message.Queue(queue))
	}
	first, err := q.fileToSkip(name)
	skipped := Skipped{ID: first.item.ID, Name: first.item.Name, Reason: first.reason}
	if err != nil || dryRun {
		return skipped, err
	}
	h.suspend()
	defer h.resume()
	if err := q.skip(ctx, skipped); err != nil {
		return Skipped{}, err
	}
	return skipped, nil
}

// skip makes a file a dead letter, if it is still the first of the queue. The caller must hold workMu.
func (q *queue) skip(ctx context.Context, skipped Skipped) error {
	if err := q.unload(ctx); err != nil {
		return err
	}
	items, err := q.dir.files.Dequeue(ctx, 1)
	if err != nil || len(items) == 0 || items[0].ID != skipped.ID {
		q.dir.files.Return(items...)
		return cmp.Or(err, skipError("%s has left queue %s meanwhile", skipped.Name, message.Queue(q.name)))
	}
	f := newFile(items[0], time.Now())
	f.code = codeSkipped
	f.reason = "skipped by an operator"
	if skipped.Reason != "" {
		f.reason += "; last error: " + skipped.Reason
	}
	if f.damage != nil {
		f.reason += "; " + corruptDeadLetterRemedy(f.item)
	}
	mayHaveArrived := f.item.FromEarlierRun && !f.blocks
	f.duplicate = f.duplicate || mayHaveArrived
	if kept := q.dir.deadLetter(ctx, []*file{f}); len(kept) > 0 {
		q.dir.files.Return(items...)
		return cmp.Or(ctx.Err(), errors.New(q.dir.takeFault(opDeadLetter)))
	}
	return nil
}

// fileToSkip returns the first file of the queue if Skip may skip it.
func (q *queue) fileToSkip(name string) (file, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	first, ok := q.firstLocked()
	switch {
	case !ok:
		return file{}, skipError("queue %s has no file to skip", message.Queue(q.name))
	case name != "" && name != first.item.Name:
		return file{}, skipError("the first file of queue %s is %s, and only that file can be skipped", message.Queue(q.name), first.item.Name)
	case name == "" && !first.blocks:
		return file{}, skipError("no rejected file blocks queue %s; to skip its first file anyway, name it: %s", message.Queue(q.name), first.item.Name)
	}
	return first, nil
}

// takeFault describes the failure of a disk operation that the queue will not retry, and forgets it.
func (d *queueDir) takeFault(op string) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	text := fmt.Sprintf("%s: %v", op, d.faults[op])
	delete(d.faults, op)
	return text
}

// setChanging records whether an operator is moving or dropping the queue's files.
func (q *queue) setChanging(changing bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.order.changing = changing
}
