package outbox

import (
	"errors"
	"time"
)

// A queue that drains at full speed is limited by this machine, and sealing its backlog would slow it
// down. Its files are therefore only synced. They are sealed when it slows down.
const (
	// drainingRate is the lowest rate, in files per second, at which a queue counts as draining.
	drainingRate = 200
	// drainingWithin is the time in which a draining queue must become empty at its current rate.
	drainingWithin = 10 * time.Minute
	// drainingPause is the longest time without progress in a draining queue.
	drainingPause = 2 * time.Second
)

// drainMeter measures the rate at which files leave a queue.
type drainMeter struct {
	start time.Time // when the current interval began
	files int       // files that left in the current interval
	rate  float64   // files per second in the previous interval
}

func (m *drainMeter) add(files int, now time.Time) {
	m.files += files
	if elapsed := now.Sub(m.start); elapsed >= time.Second {
		*m = drainMeter{start: now, rate: float64(m.files) / elapsed.Seconds()}
	}
}

// isDraining reports whether the queue is moving fast and will soon be empty.
func (q *Queue) isDraining(now time.Time) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	rate := q.unsealed.drain.rate
	return rate >= drainingRate && now.Sub(q.unsealed.progress) < drainingPause &&
		float64(q.lenLocked()) <= rate*drainingWithin.Seconds()
}

// syncDraining syncs the waiting files of a draining queue, at most once per sealDelayMoving. It reports
// whether that replaces sealing, which is false for other queues and where a file system cannot be synced.
func (s *sealer) syncDraining(q *Queue, now time.Time) bool {
	if s.noSyncAll || !q.isDraining(now) {
		return false
	}
	due := now.Add(-sealDelayMoving)
	if s.syncedAt.After(due) {
		return true
	}
	if hasDueFiles := s.isScanning(q) || q.unsealed.hasWaitedSince(due); !hasDueFiles {
		return true
	}
	err := q.dir.SyncAll()
	s.syncedAt = now
	s.noSyncAll = errors.Is(err, errors.ErrUnsupported)
	if err != nil && !s.noSyncAll {
		s.fail(q, err)
	}
	return err == nil
}

func (s *sealer) isScanning(q *Queue) bool { return s.scan != nil && s.scan.queue == q }
