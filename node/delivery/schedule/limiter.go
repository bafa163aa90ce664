package schedule

import (
	"cmp"
	"time"
)

// Parameters of the limiter. Goodput is noisy because disk speed is: with a collector on the same
// machine, it varies by 10 to 20 % between rounds.
const (
	baseRequests = 4       // the default initial limit, also used when requests are fast
	slowRequest  = 8 << 20 // on a LAN, many requests are tried if each does less work per second
	manyGain     = 1.1     // factor by which many requests must beat few
	maxRest      = 64      // maximum number of rounds between two trials

	// fileWork is the fixed cost of a file, in bytes. The syncs and renames of a small file take as
	// long as about 8 KiB of content.
	fileWork = 8 << 10

	minRound = 50 * time.Millisecond

	// distantBacklog is the size of a backlog, in bytes, from which many requests are tried beyond the
	// LAN. A smaller backlog would not repay their handshakes.
	distantBacklog = 16 << 20

	noEra = -1 // marks a request that the limiter ignores
)

// limiter chooses how many requests to one collector may be in flight: a few, or the configured
// maximum. Many small requests cost the disk more syncs, while few requests underuse a long or lossy
// link. The sender sees slow requests in both cases, so the limiter periodically tries the other
// limit and keeps the one with more goodput.
//
// Only rounds with a backlog are compared.
type limiter struct {
	few, many int
	limit     int // either few or many
	ceiling   int // the most requests that the budget justifies; 0 for no such bound
	era       int // counts the changes of limit

	rate      float64 // goodput at the established limit; 0 if unknown
	trying    bool    // the other limit is on trial
	warmingUp bool    // first round at this limit, while connections are in slow start
	rest      int     // rounds until the next trial
	nextRest  int     // value of rest after the next unsuccessful trial
	round     round

	distant bool  // the collector may be beyond the LAN
	sent    int64 // bytes delivered since there was little to send
	waiting int64 // bytes in the lanes at the last sample
}

// round sums up requests that began under the same limit.
type round struct {
	begun    time.Time
	requests int
	full     int           // requests that carried a full batch
	inFlight int           // sum of the samples' inFlight
	work     float64       // acknowledged bytes, plus fileWork per file
	took     time.Duration // sum of the requests' durations
}

// sample describes a completed request.
type sample struct {
	era      int // the limiter's era when the request began
	took     time.Duration
	files    int // acknowledged
	bytes    int64
	waiting  int64 // bytes in the lanes
	full     bool  // the request carried a full batch
	inFlight int   // requests in flight when it ended, including itself
}

func newLimiter(few, many int) limiter {
	few = min(few, many)
	return limiter{few: few, many: many, limit: few, nextRest: 1}
}

// current returns how many requests may be in flight.
func (l *limiter) current() int { return min(l.limit, cmp.Or(l.ceiling, l.limit)) }

// record adds a completed request to the current round.
func (l *limiter) record(now time.Time, s sample) {
	if s.era != l.era || l.few == l.many {
		return
	}
	l.sent, l.waiting = l.sent+s.bytes, s.waiting
	r := &l.round
	if r.requests == 0 {
		r.begun = now.Add(-s.took)
	}
	r.requests++
	r.inFlight += s.inFlight
	r.work += float64(s.bytes) + fileWork*float64(s.files)
	r.took += s.took
	if s.full {
		r.full++
	}
	if r.requests >= l.current() && now.Sub(r.begun) >= minRound {
		ended := *r
		l.round = round{}
		l.evaluate(ended)
	}
}

// fallBack returns to few requests, unless the limit has changed since era.
func (l *limiter) fallBack(era int) {
	if era == l.era && l.limit == l.many {
		l.rate, l.trying = 0, false
		l.change(l.few)
	}
}

// evaluate starts or ends a trial after a finished round.
func (l *limiter) evaluate(r round) {
	switch {
	case r.full*4 < r.requests: // there is little to send
		l.sent = 0
		l.fallBack(l.era)
	case r.full*4 < r.requests*3 || r.inFlight*4 < r.requests*l.current()*3:
		// Without a backlog, goodput only reflects the supply of files.
	case l.warmingUp:
		l.warmingUp = false
	case l.trying:
		l.compare(r.goodput())
	default:
		l.rate = r.goodput()
		if l.rest--; l.rest < 0 && (l.limit == l.many || l.manyMayHelp(r)) {
			l.trying = true
			l.change(l.other())
		}
	}
}

// manyMayHelp reports whether many requests are worth a trial after a round with few.
func (l *limiter) manyMayHelp(r round) bool {
	switch {
	case l.ceiling != 0 && l.ceiling <= l.few:
		return false
	case l.distant:
		return l.sent+l.waiting >= distantBacklog
	}
	return r.work < slowRequest*r.took.Seconds()
}

// goodput returns work per second: the rate of one request times the mean number in flight.
func (r round) goodput() float64 {
	each := r.work / max(r.took.Seconds(), 1e-9)
	return each * float64(r.inFlight) / float64(r.requests)
}

// compare ends a trial. It prefers few requests unless many are better by manyGain.
func (l *limiter) compare(goodput float64) {
	l.trying = false
	gain := manyGain
	if l.limit == l.few {
		gain = 1 / gain
	}
	if goodput >= l.rate*gain {
		l.rate, l.rest, l.nextRest = goodput, maxRest, 1
		return
	}
	l.rest, l.nextRest = l.nextRest, min(2*l.nextRest, maxRest)
	l.change(l.other())
}

func (l *limiter) other() int { return l.few + l.many - l.limit }

// change sets the limit and begins a round.
func (l *limiter) change(limit int) {
	l.limit, l.warmingUp, l.round = limit, limit == l.many, round{}
	l.era++
}
