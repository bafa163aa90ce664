package link

import (
	"context"
	"io"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/bucket-relay/bucket-relay/spool"
)

const (
	// rateBurst is the burst size, in seconds at the configured rate.
	rateBurst = 0.1
	// minBurst keeps a low rate from being sent in packets that are mostly headers.
	minBurst = 1 << 10
	// ratePerRequest is the share of the rate that each request should get, in bytes per second.
	// Collectors abort requests that are too slow, so MaxRequests uses this value to keep a low
	// rate from being divided among too many requests (max_conn allows 30 by default).
	ratePerRequest = 512 << 10
	// minRequests lets a batch, a file of medium size and an urgent file overtake a large file at any rate.
	minRequests = 4

	// codeTooSlow is the code with which a collector aborts a body that arrives too slowly.
	// That happens if so many requests to different collectors share the rate that each waits long for its turn.
	codeTooSlow = "too-slow"
	// savedBytes is the most that a request saves up after such an abort. To save up means to wait,
	// before the request starts, for the time that the bytes take at the limit, and then to send
	// them at full speed. A collector keeps an aborted upload of this size, so the next request can
	// resume it.
	savedBytes = 1 << 20
	// savingTime is how long after an abort the requests of a link keep saving up. The link then
	// sends at a steady rate again, because fewer requests may share the rate by then.
	savingTime = time.Hour
)

// RateLimit limits the total bytes per second of all the links that it wraps. It counts the bytes of
// files before compression. Bytes that are sent again count toward the limit. Headers, probes and
// watermarks do not. It is safe for concurrent use.
//
// If a collector rejects the rate as too slow, its link keeps to the limit on average: it waits for
// the time that up to 1 MiB would take, and then sends that much at full speed.
type RateLimit struct {
	limiter *rate.Limiter
}

// NewRateLimit returns a limit of bytesPerSecond, which must be positive.
func NewRateLimit(bytesPerSecond int64) *RateLimit {
	burst := int(min(max(float64(bytesPerSecond)*rateBurst, minBurst), math.MaxInt32))
	return &RateLimit{limiter: rate.NewLimiter(rate.Limit(bytesPerSecond), burst)}
}

// Wrap returns an Opener whose links share the limit.
func (r *RateLimit) Wrap(open Opener) Opener {
	return func(to Endpoint) Link { return &limitedLink{Link: open(to), limit: r} }
}

// MaxRequests returns how many concurrent requests to one collector the rate supports. The result
// is at least 1, and the argument is its upper bound.
func (r *RateLimit) MaxRequests(most int) int {
	return int(min(int64(most), max(minRequests, int64(r.limiter.Limit())/ratePerRequest)))
}

// Delaying reports whether the limit is currently delaying files.
func (r *RateLimit) Delaying() bool { return r.limiter.TokensAt(time.Now()) < 0 }

// wait returns when n bytes may be sent. It waits for one burst at a time, so that concurrent
// requests take turns.
func (r *RateLimit) wait(ctx context.Context, n int64) error {
	for n > 0 {
		piece := min(n, int64(r.limiter.Burst()))
		if err := r.limiter.WaitN(ctx, int(piece)); err != nil {
			return err
		}
		n -= piece
	}
	return nil
}

// limitedLink is a Link that reads the bodies of its offers at a limited rate.
type limitedLink struct {
	Link
	limit     *RateLimit
	abortedAt atomic.Pointer[time.Time] // when the collector last rejected the rate; nil if never

	mu     sync.Mutex
	credit int64 // bytes that requests waited for but did not send, because they got no connection
}

// takeCredit removes up to n bytes from the link's credit and returns their number.
func (l *limitedLink) takeCredit(n int64) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	n = min(n, l.credit)
	l.credit -= n
	return n
}

func (l *limitedLink) addCredit(n int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.credit += n
}

// Send implements Link. If the collector aborts a file because of the limit, Send resumes the file
// in a new request, for as long as each request reaches a later offset than the previous one. Such
// an abort is not a failure of the collector.
func (l *limitedLink) Send(ctx context.Context, offers []Offer) []spool.Result {
	var total, reached int64 // reached is the end of the last request that the collector can resume
	for _, o := range offers {
		total += o.BodySize()
	}
	offers = slices.Clone(offers)
	for {
		a := &allowance{ctx: ctx, limit: l.limit, total: total}
		a.saved.Store(l.takeCredit(total))
		at := l.abortedAt.Load()
		saves := at != nil && time.Since(*at) < savingTime
		if saves {
			a.save(min(total, total-reached+savedBytes/16)) // the last bytes of that request may not have arrived
		}
		results := l.Link.Send(ctx, a.apply(offers))
		if !slices.ContainsFunc(results, wasConnected) { // a small file is read before the link connects
			l.addCredit(min(total, a.read.Load()+max(a.saved.Load(), 0)))
		}
		if !a.exceeded.Load() || !slices.ContainsFunc(results, isTooSlow) {
			return results
		}
		l.abortedAt.Store(new(time.Now()))
		mayRepeat := len(offers) == 1 && offers[0].LateDigest == nil && ErrorOf(results[0].Err).Outcome != Unknown
		hasStalled := saves && a.end.Load() < reached+savedBytes/2
		if !mayRepeat || hasStalled {
			return results
		}
		if total >= savedBytes {
			reached = a.end.Load()
			offers[0].Resume = true
		}
	}
}

func wasConnected(r spool.Result) bool { return r.Err == nil || ErrorOf(r.Err).Code != CodeUnreachable }

func isTooSlow(r spool.Result) bool { return r.Err != nil && ErrorOf(r.Err).Code == codeTooSlow }

// allowance is the share of a RateLimit for one request.
type allowance struct {
	ctx      context.Context // of the call to Send
	limit    *RateLimit
	total    int64        // bytes of all offers
	saved    atomic.Int64 // bytes that may be read without waiting; may be negative
	exceeded atomic.Bool  // more was read than was saved
	read     atomic.Int64 // bytes that were read
	end      atomic.Int64 // offset after the last read
}

// save waits until the limit allows n bytes, at most savedBytes, and credits them to the request.
// It returns no error if the context ends, because the request that follows then fails with the
// context's error.
func (a *allowance) save(n int64) {
	if n = min(n, savedBytes); a.limit.wait(a.ctx, n) == nil {
		a.saved.Add(n)
	}
}

// apply returns copies of the offers whose bodies use the allowance.
func (a *allowance) apply(offers []Offer) []Offer {
	offers = slices.Clone(offers)
	for i := range offers {
		if body := offers[i].Body; body != nil {
			offers[i].Body = limitedBody{body, a}
		}
	}
	return offers
}

// PacedBody is implemented by an [Offer.Body] whose reads take time in proportion to their size. A
// link should send each read at once and keep it short, or the collector sees a stalled sender.
type PacedBody interface {
	// MaxRead returns the most bytes that a link should read at a time.
	MaxRead() int
}

// limitedBody waits for the limit before each read. A link does not count the time spent in reading
// a body toward its timeouts.
type limitedBody struct {
	io.ReaderAt
	*allowance
}

// MaxRead implements PacedBody.
func (b limitedBody) MaxRead() int { return b.limit.limiter.Burst() }

// ReadAt implements io.ReaderAt.
func (b limitedBody) ReadAt(p []byte, offset int64) (int, error) {
	n := int64(len(p))
	if missing := min(n, -b.saved.Add(-n)); missing > 0 {
		b.exceeded.Store(true)
		// Wait for whole bursts. Otherwise each tiny file of a batch would wait behind a burst of a large file.
		burst := int64(b.MaxRead())
		ahead := max(0, min((burst-missing%burst)%burst, b.total-b.read.Load()-n))
		if err := b.limit.wait(b.ctx, missing+ahead); err != nil {
			return 0, err
		}
		b.saved.Add(missing + ahead)
	}
	b.read.Add(n)
	b.end.Store(offset + n)
	return b.ReaderAt.ReadAt(p, offset)
}
