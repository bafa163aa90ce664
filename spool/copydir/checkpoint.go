package copydir

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Checkpoint follows the files that the directory has at one moment, until each is queued for all its targets or left
// out. A file that changes before then is followed in its new version.
type Checkpoint struct {
	onClose        func(*Checkpoint)
	takesUnsettled bool        // for every target
	skipsFailed    atomic.Bool // see Copier.SkipFailed

	mu    sync.Mutex // guards state; only Run changes it, and reads it without the mutex
	state CheckpointState

	// Run owns the remaining fields.
	finder      *intake.Finder
	found       *intake.Checkpoint    // of finder
	head        uint64                // the versions below this seq are awaited; 0 until found is reached
	changed     map[ledger.Sum]uint64 // the awaited versions from head on
	last        ledger.Sum            // the key of the newest awaited version at the last search
	isCopied    bool                  // all awaited versions are queued or withheld
	unpaused    uint64                // the versions below this seq have no pause
	failed      map[ledger.Sum]bool   // the skipped files
	lostMarkers map[string]bool       // they count in Lost, and are not awaited
}

// CheckpointState is the progress of a [Checkpoint].
type CheckpointState struct {
	IsScanned bool
	// Lost counts the files that have vanished before they were copied, and the markers whose data has.
	Lost int
	// Barrier is set when the checkpoint is reached, and follows the copies from then on.
	Barrier *outbox.Barrier
	// Found is set together with Barrier, and knows the entries that are left out.
	Found *intake.Checkpoint
}

// State never waits for a disk.
func (p *Checkpoint) State() CheckpointState {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state
}

// Close ends the checkpoint and its barrier.
func (p *Checkpoint) Close() { p.onClose(p) }

func (p *Checkpoint) setState(next CheckpointState) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state = next
}

// start makes a new pass of a finder decide which files are awaited.
func (p *Checkpoint) start(finder *intake.Finder) {
	p.stop()
	p.finder = finder
	p.found = finder.NewCheckpoint()
	p.head = 0
	p.isCopied = false
	p.changed = map[ledger.Sum]uint64{}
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

// update follows the finder and the records. It reports whether the pass has listed the files, and whether the versions
// that are known so far have just lost their pauses.
func (p *Checkpoint) update(l *ledger.Ledger) (isScanned, hasEndedPauses bool) {
	if p.skipsFailed.Load() && !p.isCopied {
		p.skipFailed()
	}
	isScanned, isFound := p.found.State()
	if isFound && p.head == 0 {
		p.head = l.Head()
	}
	wasCopied := p.isCopied
	if isFound && !wasCopied {
		p.isCopied = !p.awaitsAny(l.Records())
	}
	hasEndedPauses = isScanned != p.state.IsScanned || p.isCopied != wasCopied // a flush does not wait for the second case
	if hasEndedPauses {
		p.unpaused = l.Head()
	}
	return isScanned, hasEndedPauses
}

func (p *Checkpoint) skipFailed() {
	names := p.found.SkipFailed()
	p.failed = make(map[ledger.Sum]bool, len(names))
	for _, name := range names {
		p.failed[ledger.SumOf(name)] = true
	}
}

// awaits reports whether a version must be queued before the checkpoint is reached.
func (p *Checkpoint) awaits(r ledger.Record) bool {
	if !r.IsUnqueued() || !r.State().IsPresent() || p.failed[r.Key] {
		return false
	}
	return p.head == 0 || r.Version < p.head || p.changed[r.Key] == r.Version
}

// asksFor reports whether the checkpoint needs the next version of a file even if it has not settled. r may be zero.
func (p *Checkpoint) asksFor(name string, r ledger.Record) bool {
	if !p.takesUnsettled || p.isCopied {
		return false
	}
	awaitsCopy := r.IsOwed() && p.head != 0 && p.awaits(r)
	return awaitsCopy || p.found.Awaits(name)
}

// awaitsAny reports whether a version has yet to be queued. It searches the records only when the last such version is done.
func (p *Checkpoint) awaitsAny(records *ledger.Records) bool {
	if p.awaits(records.Get(p.last)) {
		return true
	}
	var newest ledger.Record
	for r := range records.All {
		if r.Version > newest.Version && p.awaits(r) {
			newest = r
		}
	}
	p.last = newest.Key
	return newest.Exists()
}

// awaitsWithheld is awaitsAny for the copies that are not queued yet.
func (p *Checkpoint) awaitsWithheld(all []ledger.WithheldCopy, isMarker func(name string) bool) bool {
	return slices.ContainsFunc(all, func(w ledger.WithheldCopy) bool {
		if !isMarker(w.Name) {
			return w.Version < p.unpaused
		}
		if w.Lacks != "" && p.lostMarkers[w.Name] {
			return false
		}
		return w.Version < p.head || p.changed[ledger.SumOf(w.Name)] == w.Version
	})
}

// checkpoints has the open checkpoints of a copier, and passes them the events that concern them.
type checkpoints struct {
	outbox       *outbox.Outbox
	isMarker     func(name string) bool
	onUnpause    func() // lets the present step queue withheld copies
	beforeChange func() // the reader of a state needs a status that is at least as new

	open []*Checkpoint
}

// follow stops the checkpoints that are no longer open, and starts the others in the present finder.
func (c *checkpoints) follow(open []*Checkpoint, finder *intake.Finder) {
	for _, p := range c.open {
		if !slices.Contains(open, p) {
			p.stop()
		}
	}
	c.open = open
	for _, p := range open {
		if p.finder != finder {
			p.start(finder)
		}
	}
}

// restart is called after follow, when recorded files become due again.
func (c *checkpoints) restart() {
	for _, p := range c.open {
		p.start(p.finder)
	}
}

// takeBack is called before a queued version leaves its queue without a receipt. The checkpoints that have passed it must
// await its file again, or count its loss.
func (c *checkpoints) takeBack(key ledger.Sum, version uint64, isDeleted bool) {
	for _, p := range c.open {
		isAwaited := p.head == 0 || version < p.head || p.changed[key] == version
		if !isAwaited {
			continue
		}
		if isDeleted {
			next := p.state
			next.Lost++
			p.setState(next)
		}
		p.start(p.finder)
	}
}

// advance runs before each batch and after the last, so that no later file is queued ahead of a barrier.
func (c *checkpoints) advance(l *ledger.Ledger) {
	for _, p := range c.open {
		isScanned, hasEndedPauses := p.update(l)
		if hasEndedPauses {
			c.onUnpause()
		}
		next := p.state
		next.IsScanned = isScanned
		if p.isCopied && next.Barrier == nil && !p.awaitsWithheld(l.AllWithheld(), c.isMarker) {
			next.Barrier = c.outbox.NewBarrier()
			next.Found = p.found
		}
		if next != p.state {
			c.beforeChange()
			p.setState(next)
		}
	}
}

// hasEndedPause reports whether a checkpoint has ended the pause of a version.
func (c *checkpoints) hasEndedPause(version uint64) bool {
	return slices.ContainsFunc(c.open, func(p *Checkpoint) bool { return version < p.unpaused })
}

// askFor reports whether [Checkpoint.asksFor] holds for any checkpoint.
func (c *checkpoints) askFor(name string, r ledger.Record) bool {
	return slices.ContainsFunc(c.open, func(p *Checkpoint) bool { return p.asksFor(name, r) })
}

// endsAt reports whether an entry is the last that a checkpoint awaits.
func (c *checkpoints) endsAt(e ledger.Entry) bool {
	return slices.ContainsFunc(c.open, func(p *Checkpoint) bool { return p.head == e.Seq+1 })
}

// followVersion lets the checkpoints await the version that follows a version that was never queued.
func (c *checkpoints) followVersion(old ledger.Record, next uint64) {
	for _, p := range c.open {
		if p.head != 0 && p.awaits(old) {
			p.changed[old.Key] = next
		}
	}
}

// countLostMarker is called for an incomplete marker. Unless that is final, the checkpoint's own files may complete it.
func (c *checkpoints) countLostMarker(name string, isFinal bool) {
	for _, p := range c.open {
		isFollowing := p.state.IsScanned && p.state.Barrier == nil
		isCertain := isFinal || p.isCopied
		if !isFollowing || !isCertain || p.lostMarkers[name] {
			continue
		}
		if p.lostMarkers == nil {
			p.lostMarkers = map[string]bool{}
		}
		p.lostMarkers[name] = true
		p.setState(CheckpointState{IsScanned: true, Lost: p.state.Lost + 1})
	}
}

// countLoss is called for a file that is no longer in the directory.
func (c *checkpoints) countLoss(r ledger.Record) {
	for _, p := range c.open {
		isFollowing := p.state.IsScanned && p.state.Barrier == nil
		if isFollowing && p.awaits(r) && !r.IsDirectory() {
			p.setState(CheckpointState{IsScanned: true, Lost: p.state.Lost + 1})
		}
	}
}
