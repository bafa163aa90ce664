package copydir

import (
	"slices"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// spareBuffers limits the dead letters of unwritable directories that do not count towards a target's buffer, in
// buffers. The files for one directory can fill a whole buffer before the first of them is rejected.
const spareBuffers = 4

// unwritableDirs keeps a directory that an inbox cannot write to from filling the buffer of that inbox. Its dead
// letters get space of their own. Once they take half a buffer, further files for the directory are not copied but
// become owed. They are found again when the dead letters are retried or removed.
//
// The dead letters are the only record, so a restart changes nothing.
type unwritableDirs struct {
	bytes  map[string]int64    // of the dead letters, by target; without excess
	excess map[string]int64    // by how much the largest file of each directory exceeds a buffer, by target
	closed map[targetPath]bool // the directories below which no file is copied
}

// update applies the outbox's counts. It reports whether files that were passed over may be copied now.
func (u *unwritableDirs) update(all []outbox.Obstacle, bufferBytes int64) (hasOpened bool) {
	if len(all) == 0 && len(u.bytes) == 0 {
		return false
	}
	wasClosed := u.closed
	u.bytes = map[string]int64{}
	u.excess = map[string]int64{}
	u.closed = map[targetPath]bool{}
	for _, one := range all {
		excess := max(0, one.Largest-bufferBytes) // a buffer accepts one file of any size
		for _, target := range targetsOfQueue(one.Queue) {
			u.bytes[target] += max(one.Bytes-excess, int64(one.Files)*minCost)
			u.excess[target] += excess
		}
	}
	for _, one := range all {
		for _, target := range targetsOfQueue(one.Queue) {
			if u.bytes[target] >= bufferBytes/2 {
				u.closed[targetPath{target, one.Path}] = true
			}
		}
	}
	for key := range wasClosed {
		hasOpened = hasOpened || !u.closed[key]
	}
	return hasOpened
}

// targetsOfQueue returns the targets whose files may reach a queue.
func targetsOfQueue(queue string) []string {
	return slices.Compact([]string{queue, unassignedQueueOf(queue)})
}

// blocks reports whether a file is not copied for a target.
func (u *unwritableDirs) blocks(target, name string) bool {
	if len(u.closed) == 0 {
		return false
	}
	for parent := range parentsOf(name) {
		if u.closed[targetPath{target, parent}] {
			return true
		}
	}
	return u.closed[targetPath{target, spool.WholeInbox}]
}

// blocksAll reports whether a file is copied for none of the targets. That holds for an empty set.
func (u *unwritableDirs) blocksAll(targets ledger.TargetSet, name string) bool {
	return !slices.ContainsFunc(targets.List(), func(target string) bool { return !u.blocks(target, name) })
}

// spareBytes returns how much of a target's usage does not count towards a buffer of the given size.
func (u *unwritableDirs) spareBytes(target string, bufferBytes int64) int64 {
	return u.excess[target] + min(u.bytes[target]/spareBuffers, bufferBytes)*spareBuffers
}
