package copydir

import (
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Checkpoint follows the files that the directory has at one moment, until each is queued for all its targets or left
// out. A file that changes before then is followed in its new version.
type Checkpoint struct {
	copier *Copier
	state  CheckpointState // guarded by Copier.mu

	// Run owns the remaining fields.
	finder   *intake.Finder
	found    *intake.Checkpoint // of finder
	head     uint64             // the versions below this seq are awaited; 0 until found is reached
	changed  map[sum]uint64     // the awaited versions from head on
	last     sum                // the key of the newest awaited version at the last search
	isCopied bool               // all awaited versions are queued or withheld
	unpaused uint64             // the versions below this seq have no pause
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

// awaitsWithheld is awaits for a copy that is not queued yet.
func (p *Checkpoint) awaitsWithheld(w withheld) bool {
	if !p.copier.cfg.isMarker(w.Name) {
		return w.Version < p.unpaused
	}
	return w.Version < p.head || p.changed[sumOf(w.Name)] == w.Version
}

// endPauses lets the present step queue the versions that are known so far.
func (p *Checkpoint) endPauses() {
	p.unpaused = p.copier.ledger.head
	p.copier.release.notBefore = time.Time{}
}

// isAwaited reports whether a checkpoint has ended the pause of a version.
func (c *Copier) isAwaited(w withheld) bool {
	return slices.ContainsFunc(c.checkpoints, func(p *Checkpoint) bool { return w.Version < p.unpaused })
}

// followCheckpoints closes the checkpoints that have ended, and starts the others in the present finder.
func (c *Copier) followCheckpoints(open []*Checkpoint) {
	for _, p := range c.checkpoints {
		if !slices.Contains(open, p) {
			p.stop()
		}
	}
	c.checkpoints = open
	for _, p := range open {
		if p.finder != c.dir.finder {
			p.restart()
		}
	}
}

// stop discards the progress, but not the losses.
func (p *Checkpoint) stop() {
	barrier := p.state.Barrier
	p.setState(CheckpointState{Lost: p.state.Lost})
	if barrier != nil {
		barrier.Close()
	}
	if p.found != nil {
		p.found.Close()
	}
}

func (p *Checkpoint) setState(next CheckpointState) {
	p.copier.mu.Lock()
	defer p.copier.mu.Unlock()
	p.state = next
}

// restartCheckpoints is called when recorded files become due again.
func (c *Copier) restartCheckpoints() {
	for _, p := range c.checkpoints {
		p.restart()
	}
}

// awaitsAny reports whether a version has yet to be queued. It searches the records only when the last such version is done.
func (p *Checkpoint) awaitsAny(records *recordSet) bool {
	if r := records.get(p.last); r != nil && p.awaits(r) {
		return true
	}
	var newest record
	for r := range records.all {
		if r.Version > newest.Version && p.awaits(r) {
			newest = *r
		}
	}
	p.last = newest.Key
	return newest.Version != 0
}

// restart makes a new pass decide which files are awaited.
func (p *Checkpoint) restart() {
	p.stop()
	p.finder = p.copier.dir.finder
	p.found = p.finder.NewCheckpoint()
	p.head = 0
	p.isCopied = false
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
		wasCopied := p.isCopied
		if isFound && !wasCopied {
			p.isCopied = !p.awaitsAny(&c.ledger.records)
		}
		if isScanned != p.state.IsScanned || p.isCopied != wasCopied { // a flush does not wait for the second case
			p.endPauses()
		}
		if p.isCopied && next.Barrier == nil && !slices.ContainsFunc(c.ledger.allWithheld(), p.awaitsWithheld) {
			next.Barrier = c.cfg.Outbox.NewBarrier()
		}
		if next != p.state {
			c.publish(nil) // the reader of the state needs a status that is at least as new
			p.setState(next)
		}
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
		isFollowing := p.state.IsScanned && p.state.Barrier == nil
		if isFollowing && p.awaits(r) && !r.isDirectory() {
			p.setState(CheckpointState{IsScanned: true, Lost: p.state.Lost + 1})
		}
	}
	c.ledger.records.mark(r, 0, isCurrent|isWithFinder|isListed)
}
