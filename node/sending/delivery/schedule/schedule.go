package schedule

import (
	"iter"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// File is the schedule's view of a queued file. The results of its methods must not change while
// the schedule holds the file.
type File interface {
	// Size returns the size in bytes.
	Size() int64
	// Position returns the file's place in the order of claims.
	Position() Position
	// Suspect reports whether the file has repeatedly caused failures. A suspect file is the last
	// choice for a trial request.
	Suspect() bool
	// Urgent reports whether the file has high priority.
	Urgent() bool
}

// Position orders files by the time of their claims.
type Position struct {
	Earlier bool // an earlier run claimed the file
	Seq     uint64
}

func (p Position) before(other Position) bool {
	if p.Earlier != other.Earlier {
		return p.Earlier
	}
	return p.Seq < other.Seq
}

// Batching says whether a collector accepts several files in one request.
type Batching uint8

// The kinds of batching.
const (
	BatchingUnknown     Batching = iota // only overtaking files start before the first response
	BatchingUnsupported                 // single files, with the maximum number of requests
	BatchingSupported
)

// Path describes the network path to the collector. The zero value means that nothing is known, and
// the path then counts as distant.
type Path struct {
	RoundTrip time.Duration // excluding queueing delay
	Near      bool          // the collector is on this machine or on the local network
}

// Config configures a Schedule.
type Config struct {
	// MaxRequests is the maximum number of requests in flight. It must be at least 1.
	MaxRequests int
	// Rate is the most bytes per second that the owner sends, or 0 if it has no limit.
	Rate int64
	// Ordered sends the files in the order in which they were added. MaxRequests is then ignored.
	Ordered bool
	// Rand supplies the jitter of backoffs. The Schedule must be its only user.
	Rand *rand.Rand
}

// Schedule holds the waiting files of one queue and counts its requests in flight. It is not safe
// for concurrent use.
type Schedule[F File] struct {
	maxRequests int
	ordered     bool
	maxLoaded   int // files that the owner may keep in memory
	batching    Batching
	path        Path
	rand        *rand.Rand

	inLargeCluster bool // see SetClusterSize
	otherRequests  int  // in flight in the other queues of the outbox

	urgent, normal class[F]
	maxSmall       int64        // size of the largest file in a small lane
	delayed        []delayed[F] // soonest first

	inFlight    inFlight
	urgentOnly  bool // no request starts for normal files
	room        int  // see SetRoom
	overtakes   int  // urgent requests since the last normal one, while normal files waited
	breaker     breaker
	budget      budget
	concurrency concurrency
	pace        int // files that the collector accepts in about a second
}

// delayed is a file in its own backoff.
type delayed[F File] struct {
	file  F
	until time.Time
}

// New returns an empty schedule for a healthy collector whose batching is unknown.
func New[F File](cfg Config) *Schedule[F] {
	if cfg.Ordered {
		cfg.MaxRequests = 1
	}
	s := &Schedule[F]{
		ordered:     cfg.Ordered,
		breaker:     breaker{backoff: retry.Backoff{Rand: cfg.Rand}},
		maxRequests: cfg.MaxRequests,
		maxLoaded:   minLoaded,
		rand:        cfg.Rand,
		concurrency: concurrency{most: cfg.MaxRequests},
		pace:        minPace,
		budget:      newBudget(cfg.Rate),
		maxSmall:    MaxSmallSize,
	}
	s.applyBudget()
	return s
}

// SetBatching records what the collector supports.
func (s *Schedule[F]) SetBatching(b Batching) { s.batching = b }

// SetPath records what is known about the path to the collector.
func (s *Schedule[F]) SetPath(p Path) { s.path = p }

// SetUrgentOnly holds the files without high priority back, or releases them. They keep their positions.
func (s *Schedule[F]) SetUrgentOnly(only bool) { s.urgentOnly = only }

// SetRoom limits the files in flight to what the collector would accept. 0 is no limit.
func (s *Schedule[F]) SetRoom(files int) { s.room = files }

// Add appends a file to its lane.
func (s *Schedule[F]) Add(f F) { s.laneOf(f).push(f) }

// Requeue returns files to their original positions.
func (s *Schedule[F]) Requeue(files []F) {
	if s.ordered {
		s.prepend(files...)
		return
	}
	for len(files) > 0 {
		l := s.laneOf(files[0])
		n := 1
		for n < len(files) && s.laneOf(files[n]) == l {
			n++
		}
		l.requeue(files[:n])
		files = files[n:]
	}
}

// Delay holds a file back until the given time. It then goes to the end of its lane. In an ordered
// schedule it holds all files back, and then goes first.
func (s *Schedule[F]) Delay(f F, until time.Time) {
	i, _ := slices.BinarySearchFunc(s.delayed, until, func(d delayed[F], until time.Time) int {
		if d.until.After(until) {
			return 1
		}
		return -1 // insert after files with the same deadline
	})
	s.delayed = slices.Insert(s.delayed, i, delayed[F]{f, until})
}

// Backoff returns the delay after the n-th consecutive failure of a file. retryAfter is the delay that the
// collector has requested, or 0.
func (s *Schedule[F]) Backoff(n int, retryAfter time.Duration) time.Duration {
	return atLeastRequested(retry.Work.Delay(n, s.rand), retryAfter)
}

// Advance moves the files whose delay has ended to their lanes.
func (s *Schedule[F]) Advance(now time.Time) {
	n := 0
	for n < len(s.delayed) && !s.delayed[n].until.After(now) {
		if s.ordered {
			s.prepend(s.delayed[n].file)
		} else {
			s.Add(s.delayed[n].file)
		}
		n++
	}
	s.delayed = slices.Delete(s.delayed, 0, n)
}

// Remove removes and returns the waiting files that match. It calls match once for each file, in
// the order of [Schedule.Waiting]. match may modify the file, but not the schedule's lists.
func (s *Schedule[F]) Remove(match func(f F, isDelayed bool) bool) []F {
	inLane := func(f F) bool { return match(f, false) }
	var removed []F
	for _, l := range s.lanes() {
		removed = append(removed, l.remove(inLane)...)
	}
	s.delayed = slices.DeleteFunc(s.delayed, func(d delayed[F]) bool {
		matches := match(d.file, true)
		if matches {
			removed = append(removed, d.file)
		}
		return matches
	})
	return removed
}

// Waiting yields the urgent files, the normal files and then the delayed files. Within each priority,
// small files come first.
func (s *Schedule[F]) Waiting() iter.Seq[F] {
	return func(yield func(F) bool) {
		for _, l := range s.lanes() {
			for _, f := range l.files {
				if !yield(f) {
					return
				}
			}
		}
		for _, d := range s.delayed {
			if !yield(d.file) {
				return
			}
		}
	}
}

// Delayed yields each delayed file and the end of its delay, soonest first.
func (s *Schedule[F]) Delayed() iter.Seq2[F, time.Time] {
	return func(yield func(F, time.Time) bool) {
		for _, d := range s.delayed {
			if !yield(d.file, d.until) {
				return
			}
		}
	}
}

// NumDelayed returns the number of delayed files.
func (s *Schedule[F]) NumDelayed() int { return len(s.delayed) }

// FirstDelayed returns the file whose delay ends first, and that time. ok is false if no file is
// delayed.
func (s *Schedule[F]) FirstDelayed() (f F, until time.Time, ok bool) {
	if len(s.delayed) == 0 {
		return f, until, false
	}
	return s.delayed[0].file, s.delayed[0].until, true
}
