package inbox

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// spaceBudget admits uploads to the free space above the reserve. It is safe for concurrent use.
//
// The file system still reports space as free while an admitted upload waits for its content. Each upload therefore
// books its size, and releases the bytes as it allocates them.
type spaceBudget struct {
	released atomic.Int64 // in total

	mu     sync.Mutex
	booked int64 // in total; guarded by mu
}

// book books n bytes on the file system of d, or returns ErrFull. It books nothing if the free space is unknown. A full
// disk then shows up as a failed write.
func (b *spaceBudget) book(d disk.Dir, reserve, n int64) (booked int64, err error) {
	released := b.released.Load() // before Space, whose result may lack the bytes that are allocated later
	sp, err := d.Space()
	if err != nil {
		return 0, nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	inFlight := b.booked - released
	sp.FreeBytes = max(sp.FreeBytes-inFlight, 0)
	shortage := sp.Shortage(reserveOf(sp, reserve), n)
	if shortage == "" {
		b.booked += n
		return n, nil
	}
	if inFlight > 0 {
		shortage = "after the uploads in flight, " + shortage
	}
	return 0, fmt.Errorf("%w: %s", spool.ErrFull, shortage)
}

// release ends the booking of n bytes.
func (b *spaceBudget) release(n int64) { b.released.Add(n) }

// reserveOf returns the number of bytes to keep free; see Config.ReserveBytes.
func reserveOf(sp disk.Space, reserve int64) int64 {
	if reserve == 0 {
		reserve = sp.Reserve()
	}
	return max(reserve, 0)
}

// bookSpace books n bytes for a staging that has no booking. It returns ErrFull if they do not fit, even after abandoned
// and small parts and idle runs are removed. A settled part normally goes when its watermark is committed with the next file, but a
// full disk may have no space for that file.
func (s *staging) bookSpace(n int64) (err error) {
	in := s.in
	n = max(n, 0) // an unknown size is negative
	s.booked, err = in.space.book(in.dirs.stage, in.cfg.ReserveBytes, n)
	if err == nil {
		return nil
	}
	if removed := in.parts.dropIdle(true) + in.parts.dropSmall(); removed > 0 {
		s.booked, err = in.space.book(in.dirs.stage, in.cfg.ReserveBytes, n)
	}
	for err != nil && in.runs.evict() {
		s.booked, err = in.space.book(in.dirs.stage, in.cfg.ReserveBytes, n)
	}
	if err != nil {
		in.health.shortages.add(uploadFailure{err: err, size: n})
	}
	return err
}

// releaseSpace releases up to n bytes of the staging's booking.
func (s *staging) releaseSpace(n int64) {
	if s.booked == 0 {
		return
	}
	n = min(n, s.booked)
	s.booked -= n
	s.in.space.release(n)
}

// shortageTime is how long an inbox rejects all files to keep its reserve before it reports that. Shorter rejections
// only slow the senders down to the consumer's pace.
const shortageTime = 5 * time.Minute
