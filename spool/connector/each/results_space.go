package each

import (
	"io/fs"
	"sync/atomic"
	"syscall"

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

// fullDiskEvents counts the periods in which an attempt knew that a disk of its command was full. Discarding one
// attempt's files frees space, so a parallel attempt cannot see at its end that its writes may have failed. It is
// safe for concurrent use.
type fullDiskEvents struct {
	begun atomic.Int64
	ended atomic.Int64
}

// beginIfFull begins a period if the disk of a directory is full. The caller must call the result.
func (e *fullDiskEvents) beginIfFull(dir disk.Dir) (end func()) {
	if !isDiskFull(dir) {
		return func() {}
	}
	e.begun.Add(1)
	return func() { e.ended.Add(1) }
}

// mark returns a value that stands for the present moment.
func (e *fullDiskEvents) mark() int64 { return e.ended.Load() }

// check returns an error if the disk of a directory is full, or if a period was in progress at the mark or has begun after it.
func (e *fullDiskEvents) check(dir disk.Dir, mark int64) error {
	e.beginIfFull(dir)()
	if e.begun.Load() > mark {
		return &fs.PathError{Op: "write", Path: dir.Path(), Err: syscall.ENOSPC}
	}
	return nil
}
