package intake

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
)

// Checkpoint follows the entries that a directory has at one moment, until each is taken or left out. It learns them from
// a pass. If one of them vanishes, it may have a new name, so the checkpoint starts again. Its methods are safe for
// concurrent use, and never wait for the disk.
type Checkpoint struct {
	set     *checkpoints
	records *reasonRecords

	// set.mu guards the remaining fields.
	phase       checkpointPhase
	names       map[string]bool // the awaited entries; true if the current pass has listed the entry
	guessed     map[Reason]Count
	isScanned   bool
	repeats     int
	needsRepeat bool // an entry has vanished, or did not fit into names
}

type checkpointPhase uint8

const (
	awaitingPass checkpointPhase = iota
	collecting
	following
)

// checkpoints holds the open checkpoints of a Finder.
type checkpoints struct {
	maxNames int
	scan     func()      // requests a pass
	hasBegun atomic.Bool // the Finder has not seen the newest checkpoint yet

	mu   sync.Mutex
	open []*Checkpoint
}

// NewCheckpoint requests a pass, which also takes files from a Scheduled directory. The caller must close the result.
func (f *Finder) NewCheckpoint() *Checkpoint {
	s := &f.checkpoints
	c := &Checkpoint{set: s, records: &f.records, names: map[string]bool{}}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open = append(s.open, c)
	s.hasBegun.Store(true)
	s.scan()
	return c
}

// State reports whether a pass has listed the entries, and whether all of them are taken or left out.
func (c *Checkpoint) State() (isScanned, isReached bool) {
	c.set.mu.Lock()
	defer c.set.mu.Unlock()
	return c.isScanned, c.isIdleLocked()
}

// Guessed counts the entries that are left out only by a guess of the relay, such as hidden files. It omits the entries
// that a pattern leaves out, system entries and drafts. The result is complete when the checkpoint is reached.
func (c *Checkpoint) Guessed() map[Reason]Count {
	c.set.mu.Lock()
	defer c.set.mu.Unlock()
	return maps.Clone(c.guessed)
}

// Awaits reports whether the checkpoint waits for an entry.
func (c *Checkpoint) Awaits(name string) bool {
	c.set.mu.Lock()
	defer c.set.mu.Unlock()
	_, isAwaited := c.names[name]
	return isAwaited
}

// SkipFailed stops waiting for the entries whose outcome is now [Failed], and returns the names of all such entries.
func (c *Checkpoint) SkipFailed() []string {
	names := c.records.failedNames()
	c.set.update(func(other *Checkpoint) {
		if other != c {
			return
		}
		for _, name := range names {
			delete(c.names, name)
		}
	})
	return names
}

// Close ends the checkpoint.
func (c *Checkpoint) Close() {
	c.set.mu.Lock()
	defer c.set.mu.Unlock()
	c.set.open = slices.DeleteFunc(c.set.open, func(other *Checkpoint) bool { return other == c })
}

func (c *Checkpoint) isIdleLocked() bool { return c.phase == following && len(c.names) == 0 }

// isActive reports whether a checkpoint has not been reached.
func (s *checkpoints) isActive() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.open, func(c *Checkpoint) bool { return !c.isIdleLocked() })
}

func (s *checkpoints) isAnyOpen() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.open) > 0
}

// awaits reports whether a checkpoint waits for an entry.
func (s *checkpoints) awaits(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.open, func(c *Checkpoint) bool {
		_, isAwaited := c.names[name]
		return isAwaited
	})
}

// mayAwait is like awaits, but includes every entry while a checkpoint is still learning the entries.
func (s *checkpoints) mayAwait(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.open, func(c *Checkpoint) bool {
		_, isAwaited := c.names[name]
		return isAwaited || c.phase != following
	})
}

func (s *checkpoints) update(change func(*Checkpoint)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.open {
		change(c)
		if c.needsRepeat && c.isIdleLocked() {
			c.needsRepeat = false
			c.phase = awaitingPass
			s.scan()
		}
	}
}

func (s *checkpoints) beginPass() {
	s.update(func(c *Checkpoint) {
		if c.phase == awaitingPass {
			c.phase = collecting
			c.guessed = map[Reason]Count{}
		}
		for name := range c.names {
			c.names[name] = false
		}
	})
}

// markListed records that the current pass has listed an entry.
func (s *checkpoints) markListed(name string) {
	s.update(func(c *Checkpoint) {
		switch _, isAwaited := c.names[name]; {
		case !isAwaited && c.phase != collecting:
		case !isAwaited && len(c.names) >= s.maxNames:
			c.needsRepeat = true
		default:
			c.names[name] = true
		}
	})
}

func (s *checkpoints) endPass() {
	s.update(func(c *Checkpoint) {
		if c.phase == collecting {
			c.phase = following
			c.isScanned = true
		}
		for name, isListed := range c.names {
			if !isListed {
				c.markVanishedLocked(name)
			}
		}
	})
}

// markDone records that an entry is taken or left out.
func (s *checkpoints) markDone(name string) {
	s.update(func(c *Checkpoint) { delete(c.names, name) })
}

// markGuessed is markDone for an entry that a guess leaves out.
func (s *checkpoints) markGuessed(name string, why Reason) {
	s.update(func(c *Checkpoint) {
		if _, isAwaited := c.names[name]; isAwaited {
			c.guessed[why] = c.guessed[why].Plus(Count{N: 1, Sample: name})
			delete(c.names, name)
		}
	})
}

func (s *checkpoints) markVanished(name string) {
	s.update(func(c *Checkpoint) { c.markVanishedLocked(name) })
}

// maxRenames is how often a checkpoint looks for new names. Beside a busy producer, some entry vanishes in every pass.
const maxRenames = 2

func (c *Checkpoint) markVanishedLocked(name string) {
	if _, isAwaited := c.names[name]; isAwaited && !c.needsRepeat && c.repeats < maxRenames {
		c.repeats++
		c.needsRepeat = true
	}
	delete(c.names, name)
}
