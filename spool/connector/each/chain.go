package each

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// chainBatchLinks is the number of links that are checked together. One batch is checked per second, and
// the next follows at once while outputs are leaving.
const chainBatchLinks = 256

// parallelNoteWrites lets the notes of a moved outbox share their syncs. There can be 100,000 for each sender.
const parallelNoteWrites = 32

// ChainStatus describes the outputs that need attention. Every client of the node may read it.
type ChainStatus struct {
	// Unprotected says why inputs count as processed before their outputs have been delivered, or is "".
	Unprotected string           `json:"unprotected,omitempty"`
	Waiting     WaitingOutputs   `json:"waiting,omitzero"`
	Abandoned   AbandonedOutputs `json:"abandoned,omitzero"`
}

// These limits keep a ChainStatus within connector.ReportBytes, even if JSON escapes every byte.
const (
	maxChainPathBytes = 220
	maxChainTextBytes = 400
)

// UnprotectedRemedy is the remedy for [ChainStatus.Unprotected].
const UnprotectedRemedy = "to protect the outputs too, publish them in an outbox on a local Linux file system"

// chain follows outputs until they have left their outbox, and then removes the notes of their inputs.
// It is safe for concurrent use, except that only one goroutine may check links.
type chain struct {
	store       *store
	seams       seams
	reportError func(error)
	added       chan struct{} // capacity 1; wakes followLoop

	mu      sync.Mutex
	queue   []followed  // guarded by mu, like status and written; the next link to check is first
	status  ChainStatus // the current status
	written ChainStatus // the content of the file chain

	// The goroutine that checks links owns these fields.
	diagnosis      diagnosis
	isLossReported bool // a lost output has been reported, and no output has left since
}

// followed is an output that has not left its outbox.
type followed struct {
	id    spool.TrackingID
	note  note      // of its input; the detail is the path of the staging directory
	since time.Time // when its note was written
}

func (c *chain) add(id spool.TrackingID, n note, since time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queue = append(c.queue, followed{id, n, since})
	await.Signal(c.added)
}

// recover follows the outputs of earlier runners. It must precede the first attempt, which may remove links.
func (c *chain) recover(notes map[string]note, outbox string) error {
	if err := c.followMove(notes, outbox); err != nil {
		return err
	}
	for name, n := range notes {
		if !n.hasOutput() {
			continue
		}
		since := time.Now()
		if st, err := c.store.notes.Stat(name); err == nil && st.MTime.Before(since) { // a restart must not reset the age
			since = st.MTime
		}
		c.add(spool.TrackingID(name), n, since)
	}
	return nil
}

// followMove durably points a note to the current outbox if that outbox has the note's link. The outbox
// has then been moved or copied, and no node empties it at its former path.
func (c *chain) followMove(notes map[string]note, outbox string) error {
	if !c.store.hasStage(outbox, c.seams.open) {
		return nil
	}
	path := c.store.stagePath(outbox)
	stage, err := c.seams.open(path)
	if err != nil {
		return err
	}
	defer func() { _ = stage.Close() }() // only read
	var writes errgroup.Group
	writes.SetLimit(parallelNoteWrites)
	for name, n := range notes {
		if !n.hasOutput() || n.detail == path {
			continue
		}
		_, err := stage.Stat(linkName(spool.TrackingID(name)))
		if errors.Is(err, fs.ErrNotExist) { // --out names another outbox now
			continue
		}
		if err != nil {
			return errors.Join(err, writes.Wait())
		}
		n.detail = path
		notes[name] = n
		writes.Go(func() error { return writeNote(c.store.notes, name, n) })
	}
	return writes.Wait()
}

// follow records a published output of a tracked input. It reports to the operator and the node if the output is not protected.
func (c *chain) follow(o *output) {
	if o.followedID != "" {
		c.add(o.followedID, o.note(), time.Now())
	}
	c.update(func(s *ChainStatus) {
		if s.Unprotected != o.unprotected && o.unprotected != "" {
			c.reportError(fmt.Errorf("senders delete a file as soon as its output is written, because %s; %s", o.unprotected, UnprotectedRemedy))
		}
		s.Unprotected = o.unprotected
	})
}

// update changes the status and reports it to the node. It calls change with c.mu held.
func (c *chain) update(change func(*ChainStatus)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	lastWriteFailed := c.status != c.written
	change(&c.status)
	if c.status == c.written {
		return
	}
	if err := connector.WriteReport(c.store.each, chainFile, c.status); err == nil {
		c.written = c.status
	} else if !lastWriteFailed {
		c.reportError(fmt.Errorf("cannot report the state of the outputs to the node: %w", err))
	}
}

// followLoop checks the links until ctx ends. It sleeps while there are none.
func (c *chain) followLoop(ctx context.Context) {
	var lastError string
	c.diagnosis.heldAt = time.Now() // the first search may take a while
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-c.added:
		}
		for hasMore := true; hasMore; {
			await.Sleep(ctx, c.seams.second)
			if ctx.Err() != nil {
				return
			}
			c.reportWaiting() // first, because the disk of the outbox may hang
			var err error
			hasMore, err = c.checkSome(ctx)
			if err != nil && disk.RootCauseText(err) != lastError {
				lastError = disk.RootCauseText(err)
				c.reportError(fmt.Errorf("cannot check whether outputs have left the outbox, so senders retain their inputs: %w", err))
			}
			c.diagnoseIfDue(ctx, err)
			c.reportWaiting()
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
		if checkErr != nil {
			waiting = append(waiting, f)
			err = checkErr
			continue
		}
		isCurrent, checkErr := c.updateNote(&f, state)
		switch {
		case checkErr != nil:
			waiting = append(waiting, f)
			err = checkErr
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
		if removeErr := removeLeftLinks(stages.get(f.note.detail).dir, f.id); removeErr != nil {
			waiting = append(waiting, f)
			err = removeErr
		}
	}
	return waiting, err
}

// updateNote makes the note and the placeholder of an output match its state. isCurrent is false if an operator
// has retried or removed the placeholder, or if the note now belongs to a second publication of the input.
func (c *chain) updateNote(f *followed, state outputState) (isCurrent bool, err error) {
	if state == outputWaiting && f.note.kind == noteOutput {
		return true, nil
	}
	n, err := readNote(c.store.notes, string(f.id))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return true, err
	}
	if !n.hasOutput() || n.detail != f.note.detail {
		return false, nil
	}
	if state == outputLost {
		return true, c.recordLoss(f, n)
	}
	hasReturned := n.kind == noteLost
	hasRecovered := state == outputLeft && hasPlaceholder(c.store.dead, f.id, n.path) // after a retry at a later stage
	if hasReturned || hasRecovered {
		if err := c.store.removePlaceholder(f.id, n.path); err != nil {
			return true, err
		}
	}
	if state == outputLeft {
		c.isLossReported = false
		if err := c.store.recordDone(f.id); err != nil {
			return true, err
		}
		return true, disk.RemoveIfExists(c.store.notes, string(f.id))
	}
	if hasReturned {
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
	f.note.kind = noteLost
	if n.kind != noteLost {
		n.kind = noteLost
		if err := writeNote(c.store.notes, string(f.id), n); err != nil {
			return err
		}
	}
	if !c.isLossReported {
		c.isLossReported = true
		c.reportError(message.Errorf("%q is a dead letter, and %s lists any others: %s", n.path, message.Run("dead ls"), whyOutputLost.Reason))
	}
	return c.store.addPlaceholder(spool.TrackingTag+string(f.id), n.path, whyOutputLost)
}
