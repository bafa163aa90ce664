package each

import (
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// fullDiskBytes is the free space below which a command may have failed to write.
const fullDiskBytes = 1 << 20

func isDiskFull(dir disk.Dir) bool {
	space, err := dir.Space()
	if err != nil {
		return false // the next step reports a disk that has failed
	}
	lacksBytes := space.FreeBytes < min(fullDiskBytes, space.TotalBytes/100)
	lacksInodes := space.TotalInodes > 0 && space.FreeInodes == 0
	return lacksBytes || lacksInodes
}

// fullDiskEvents counts the periods in which an attempt knew that the disk of the results was full. Discarding one
// attempt's results frees space, so a parallel attempt cannot see at its end that its writes may have failed. It is
// safe for concurrent use.
type fullDiskEvents struct {
	begun atomic.Int64
	ended atomic.Int64
}

func (e *fullDiskEvents) begin() { e.begun.Add(1) }

func (e *fullDiskEvents) end() { e.ended.Add(1) }

// mark returns a value that stands for the present moment.
func (e *fullDiskEvents) mark() int64 { return e.ended.Load() }

// hasOccurredSince reports whether a period was in progress at the mark, or has begun after it.
func (e *fullDiskEvents) hasOccurredSince(mark int64) bool { return e.begun.Load() > mark }
