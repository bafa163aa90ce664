package each

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/sidecar"
)

// chainBatchLinks is the number of links that are checked together. One batch is checked per second, and
// the next follows at once while outputs are leaving.
const chainBatchLinks = 256

// ChainStatus describes the outputs of tracked inputs that are not protected. Every client of the node may read it.
type ChainStatus struct {
	// Unprotected says why inputs count as processed before their outputs have been delivered, or is "".
	Unprotected string `json:"unprotected,omitempty"`
}

// UnprotectedRemedy is the remedy for [ChainStatus.Unprotected].
const UnprotectedRemedy = "to protect the outputs too, set --out to an outbox on a local Linux file system"

// chain follows outputs until they have left their outbox, and then removes the notes of their inputs.
// It is safe for concurrent use, except that only one goroutine may check links.
type chain struct {
	store       *store
	seams       seams
	reportError func(error)
	added       chan struct{} // capacity 1; wakes followLoop

	mu     sync.Mutex
	queue  []followed  // guarded by mu, like status; the next link to check is first
	status ChainStatus // the content of the file chain

	// The goroutine that checks links owns these fields.
	isOverdue      bool // a long wait has been reported
	isLossReported bool // a lost output has been reported, and no output has left since
}

// followed is an output that has not left its outbox.
type followed struct {
	id    spool.TrackingID
	note  note
	since time.Time // when this runner learned of the output
}

func (c *chain) add(id spool.TrackingID, n note) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queue = append(c.queue, followed{id, n, time.Now()})
	select {
	case c.added <- struct{}{}:
	default:
	}
}

// follow records a published output of a tracked input. It reports to the operator and the node if the output is not protected.
func (c *chain) follow(o *output) {
	if o.id != "" {
		c.add(o.id, o.note())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.status.Unprotected == o.unprotected {
		return
	}
	if c.status.Unprotected = o.unprotected; o.unprotected != "" {
		c.reportError(fmt.Errorf("senders delete a file as soon as its output is written, because %s; %s", o.unprotected, UnprotectedRemedy))
	}
	if err := sidecar.WriteReport(c.store.each, chainFile, c.status); err != nil {
		c.reportError(fmt.Errorf("cannot report the state of the outputs to the node: %w", err))
	}
}

// followLoop checks the links until ctx ends. It sleeps while there are none.
func (c *chain) followLoop(ctx context.Context) {
	var lastError string
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-c.added:
		}
		for hasMore := true; hasMore; {
			if sidecar.Sleep(ctx, c.seams.second); ctx.Err() != nil {
				return
			}
			var err error
			if hasMore, err = c.checkSome(ctx); err != nil && disk.RootCauseText(err) != lastError {
				lastError = disk.RootCauseText(err)
				c.reportError(fmt.Errorf("cannot check whether outputs have left the outbox, so senders retain their inputs: %w", err))
			}
		}
	}
}

// checkSome checks batches of links until one has few outputs that have left. It reports whether links remain.
func (c *chain) checkSome(ctx context.Context) (hasMore bool, err error) {
	for {
		c.mu.Lock()
		n := min(len(c.queue), chainBatchLinks)
		batch := c.queue[:n:n]
		c.queue = c.queue[n:]
		c.mu.Unlock()

		waiting, err := c.check(batch)
		c.mu.Lock()
		c.queue = append(c.queue, waiting...)
		hasMore = len(c.queue) > 0
		c.mu.Unlock()
		if err != nil || ctx.Err() != nil || n-len(waiting) < chainBatchLinks/4 {
			return hasMore, err
		}
	}
}

// check removes the notes and then the links of the outputs that have left, and returns the other outputs.
func (c *chain) check(batch []followed) (waiting []followed, err error) {
	stages := stageDirs{open: c.seams.open}
	defer func() { _ = stages.close() }() // the removal of a link need not be durable
	var left []followed
	for _, f := range batch {
		state, checkErr := stages.stateOf(f.note.detail, f.id)
		isCurrent := true
		if checkErr == nil {
			isCurrent, checkErr = c.updateNote(&f, state)
		}
		switch {
		case checkErr != nil:
			waiting, err = append(waiting, f), checkErr
		case state == outputLeft:
			left = append(left, f)
		case isCurrent:
			waiting = append(waiting, f)
		}
	}
	if len(left) == 0 {
		return waiting, err
	}
	if err := c.store.notes.Sync(); err != nil { // a note without its link would mean that the output is lost
		return append(waiting, left...), err
	}
	for _, f := range left {
		if removeErr := removeIfLastName(stages.get(f.note.detail).dir, sentName(f.id)); removeErr != nil {
			waiting, err = append(waiting, f), removeErr
		}
	}
	return waiting, err
}

// updateNote makes the note and the placeholder of an output match its state. isCurrent is false if an operator
// has retried or removed the placeholder, or if the note now belongs to a second publication of the input.
func (c *chain) updateNote(f *followed, state outputState) (isCurrent bool, err error) {
	if state == outputWaiting && f.note.kind == noteOutput {
		c.reportIfOverdue(*f)
		return true, nil
	}
	n, err := readNote(c.store.notes, string(f.id))
	if errors.Is(err, fs.ErrNotExist) || err == nil && (!n.hasOutput() || n.detail != f.note.detail) {
		return false, nil
	}
	if err != nil {
		return true, err
	}
	if state == outputLost {
		return true, c.recordLoss(f, n)
	}
	if n.kind == noteLost { // the outbox has returned
		if err := c.store.removePlaceholder(f.id, n.path); err != nil {
			return true, err
		}
	}
	if state == outputLeft {
		c.isLossReported = false
		return true, disk.RemoveIfExists(c.store.notes, string(f.id))
	}
	if n.kind == noteLost {
		n.kind = noteOutput
		if err := writeNote(c.store.notes, string(f.id), n); err != nil {
			return true, err
		}
	}
	f.note = n
	return true, nil
}

// recordLoss turns the input of a lost output into a dead letter. n is its current note.
func (c *chain) recordLoss(f *followed, n note) error {
	if f.note.kind = noteLost; n.kind != noteLost {
		n.kind = noteLost
		if err := writeNote(c.store.notes, string(f.id), n); err != nil {
			return err
		}
	}
	if !c.isLossReported {
		c.isLossReported = true
		c.reportError(fmt.Errorf("%q is a dead letter, and `bucket-relay dead ls` lists any others: %s", n.path, whyOutputLost.Reason))
	}
	return c.store.addPlaceholder(spool.TrackingTag+string(f.id), n.path, whyOutputLost)
}

func (c *chain) reportIfOverdue(f followed) {
	if c.isOverdue || time.Since(f.since) < sidecar.StuckAfter {
		return
	}
	c.isOverdue = true
	c.reportError(fmt.Errorf("an output has been in the outbox for %s, so the sender still retains its input; `bucket-relay spools` shows why the outbox waits. "+
		"If the outbox is empty, an archive or a backup has a hard link to %s/%s: delete that copy, and upgrade a node of version 0.4.0 or earlier",
		sidecar.StuckAfter, f.note.detail, sentName(f.id)))
}
