package copydir

import (
	"errors"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

const (
	// minCost is the least that a file counts towards the buffer, which therefore also bounds the inodes.
	minCost = 64 << 10
	// measurePause is the time after which a buffer is measured again although only a few files have left it.
	measurePause = 10 * time.Second
	// scarceShare shrinks all buffers by this factor while less than this fraction of the disk is free.
	scarceShare = 16
)

var errNoSpace = errors.New("cannot be copied: the outbox's disk has too little free space")

// usage is an upper bound of the space that the outbox holds for a target.
type usage struct {
	bytes    int64
	files    int
	measured time.Time // zero before the first measurement
}

func (u *usage) add(size int64) { u.bytes, u.files = u.bytes+max(size, minCost), u.files+1 }

func (u *usage) remove(size int64) {
	u.bytes, u.files = max(0, u.bytes-max(size, minCost)), max(0, u.files-1)
}

// isOutdated reports whether enough files have left to pay for a measurement.
func (u *usage) isOutdated(held int) bool {
	left := u.files - held
	return left > 0 && (left >= u.files/4 || time.Since(u.measured) >= measurePause)
}

// updateUsage measures the targets that are new or may have space again, and releases their feeds. Otherwise a usage
// only grows, unless withEmptied is set.
func (c *Copier) updateUsage(withEmptied bool) error {
	held, space := c.cfg.Outbox.CountHeld(), c.space()
	paused := c.pausedSizes()
	for _, f := range c.ledger.feeds {
		u := c.usage[f.Target]
		isEmptied := withEmptied && held[f.Target] == 0
		if matters := f.isFull || f.isUnlisted || isEmptied; u == nil || (matters && u.isOutdated(held[f.Target]+len(paused[f.Target]))) {
			u = &usage{measured: time.Now()}
			if err := c.cfg.Outbox.EachHeld(f.Target, u.add); err != nil {
				return err
			}
			for _, size := range paused[f.Target] {
				u.add(size)
			}
			c.usage[f.Target] = u
		}
	}
	for _, f := range c.ledger.feeds {
		f.isFull = f.isFull && !c.accepts(f, space, f.nextSize)
	}
	return nil
}

// pausedSizes returns the sizes of the withheld copies by target. Markers do not count, or they could shut out their data.
func (c *Copier) pausedSizes() map[string][]int64 {
	sizes := map[string][]int64{}
	for name, copies := range c.ledger.withheld {
		if c.cfg.isMarker(name) {
			continue
		}
		for _, w := range copies {
			for _, target := range w.To.list() {
				sizes[target] = append(sizes[target], w.Size)
			}
		}
	}
	return sizes
}

// accepts reports whether a feed may take a file. Urgent files have a second buffer. A file that does not fit on the disk waits
// for the target's other files to leave.
func (c *Copier) accepts(f *feed, space disk.Space, size int64) bool {
	limit, used := c.cfg.BufferBytes, c.usage[f.Target].bytes
	if space.FreeBytes < space.TotalBytes/scarceShare {
		limit /= scarceShare
	}
	if f.Lane.base() == laneUrgent {
		used /= 2
	}
	mayFitLater := !fits(space, size) && size < space.FreeBytes+used
	return used == 0 || (used < limit && !mayFitLater)
}

func (c *Copier) mayHaveSpace() bool {
	held, paused := c.cfg.Outbox.CountHeld(), c.pausedSizes()
	return slices.ContainsFunc(c.fullTargets(), func(target string) bool { return c.usage[target].isOutdated(held[target] + len(paused[target])) })
}

// isFull reports whether new files wait for the buffer of a target.
func (c *Copier) isFull(target string) bool {
	return slices.ContainsFunc(permanentLanes(), func(l lane) bool {
		f := c.ledger.feeds[feedID{target, l}]
		return f != nil && f.isFull
	})
}

func (c *Copier) fullTargets() (targets []string) {
	for _, f := range c.ledger.feeds {
		if f.isFull {
			targets = append(targets, f.Target)
		}
	}
	return targets
}

func (c *Copier) space() disk.Space {
	space, _ := c.store.Stage.Space() // if it is unknown, only the buffers limit the copies
	for _, l := range c.reads {
		space.FreeBytes -= l.unwritten
	}
	return space
}

// fits leaves twice the reserve, so that an inbox on the same disk keeps working.
func fits(space disk.Space, size int64) bool { return space.Shortage(2*space.Reserve(), size) == "" }
