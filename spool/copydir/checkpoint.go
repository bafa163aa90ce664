package copydir

import (
	"slices"

	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Checkpoint follows the files that the directory has at one moment, until each is queued for all its targets or left
// out. A file that changes before then is followed in its new version.
type Checkpoint struct {
	copier *Copier
	state  CheckpointState // guarded by Copier.mu

	// Run owns the remaining fields.
	finder  *intake.Finder
	found   *intake.Checkpoint // of finder
	head    uint64             // the versions below this seq are awaited; 0 until found is reached
	changed map[sum]uint64     // the awaited versions from head on
}

// CheckpointState is the progress of a [Checkpoint].
type CheckpointState struct {
	IsScanned bool
	// Lost counts the files that have vanished before they were copied.
	Lost int
	// Barrier is set when the checkpoint is reached, and follows the copies from then on.
	Barrier *outbox.Barrier
}

// NewCheckpoint requests a pass. The caller must close the result.
func (c *Copier) NewCheckpoint() *Checkpoint {
	p := &Checkpoint{copier: c}
	c.ask(func(r *requests) { r.checkpoints = append(slices.Clone(r.checkpoints), p) })
	return p
}

// State never waits for a disk.
func (p *Checkpoint) State() CheckpointState {
	p.copier.mu.Lock()
	defer p.copier.mu.Unlock()
	return p.state
}

// Close ends the checkpoint and its barrier.
func (p *Checkpoint) Close() {
	p.copier.ask(func(r *requests) {
		r.checkpoints = slices.DeleteFunc(slices.Clone(r.checkpoints), func(other *Checkpoint) bool { return other == p })
	})
}

// awaits reports whether a version must be queued before the checkpoint is reached.
func (p *Checkpoint) awaits(r *record) bool {
	if !r.isUnqueued() || !r.is(isCurrent|isWithFinder) {
		return false
	}
	return p.head == 0 || r.Version < p.head || p.changed[r.Key] == r.Version
}

// followCheckpoints closes the checkpoints that have ended, and starts the others in the present finder.
func (c *Copier) followCheckpoints(open []*Checkpoint) {
	for _, p := range c.checkpoints {
		if slices.Contains(open, p) {
			continue
		}
		p.found.Close()
		if p.state.Barrier != nil {
			p.state.Barrier.Close()
		}
	}
	c.checkpoints = open
	for _, p := range open {
		if p.finder != c.dir.finder {
			p.restart()
		}
	}
}

// restart makes a new pass decide which files are awaited.
func (p *Checkpoint) restart() {
	if p.found != nil {
		p.found.Close()
	}
	p.finder = p.copier.dir.finder
	p.found = p.finder.NewCheckpoint()
	p.head = 0
	p.changed = map[sum]uint64{}
}

// advanceCheckpoints runs before each batch and after the last, so that no later file is queued ahead of a barrier.
func (c *Copier) advanceCheckpoints() {
	for _, p := range c.checkpoints {
		next := p.state
		isScanned, isFound := p.found.State()
		next.IsScanned = isScanned
		if isFound && p.head == 0 {
			p.head = c.ledger.head
		}
		if isFound && next.Barrier == nil && !c.ledger.records.contains(p.awaits) {
			next.Barrier = c.cfg.Outbox.NewBarrier()
		}
		c.publish(nil) // the reader of the state needs a status that is at least as new
		c.mu.Lock()
		p.state = next
		c.mu.Unlock()
	}
}

// endsCheckpoint reports whether an entry is the last that a checkpoint awaits.
func (c *Copier) endsCheckpoint(e entry) bool {
	return slices.ContainsFunc(c.checkpoints, func(p *Checkpoint) bool { return p.head == e.Seq+1 })
}

// followVersion lets the checkpoints await the successor of a version that was never queued.
func (c *Copier) followVersion(old *record, next uint64) {
	for _, p := range c.checkpoints {
		if p.head != 0 && p.awaits(old) {
			p.changed[old.Key] = next
		}
	}
}

// markGone records that a file is no longer in the directory.
func (c *Copier) markGone(r *record) {
	for _, p := range c.checkpoints {
		if p.state.IsScanned && p.state.Barrier == nil && p.awaits(r) {
			c.mu.Lock()
			p.state.Lost++
			c.mu.Unlock()
		}
	}
	c.ledger.records.mark(r, 0, isCurrent|isWithFinder|isListed)
}
