package link

import (
	"context"
	"io"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/bucket-relay/bucket-relay/spool"
)

const (
	// rateBurst is the burst size, in seconds at the configured rate.
	rateBurst = 0.1
	// ratePerRequest is the share of the rate that each request should get, in bytes per second.
	// Collectors abort requests that are too slow, and thirty requests may share the rate.
	ratePerRequest = 512 << 10
)

// RateLimit limits the total bytes per second of all the links that it wraps. Bytes that are sent
// again count toward the limit. Headers, probes and watermarks do not. It is safe for concurrent use.
type RateLimit struct{ limiter *rate.Limiter }

// NewRateLimit returns a limit of bytesPerSecond, which must be positive.
func NewRateLimit(bytesPerSecond int64) *RateLimit {
	burst := max(1, int(float64(bytesPerSecond)*rateBurst))
	return &RateLimit{rate.NewLimiter(rate.Limit(bytesPerSecond), burst)}
}

// Wrap returns an Opener whose links share the limit.
func (r *RateLimit) Wrap(open Opener) Opener {
	return func(to Endpoint) Link { return limitedLink{open(to), r.limiter} }
}

// MaxRequests returns how many concurrent requests to one collector the rate supports, from 1 to most.
func (r *RateLimit) MaxRequests(most int) int {
	return int(min(int64(most), max(1, int64(r.limiter.Limit())/ratePerRequest)))
}

// Delaying reports whether the limit is currently delaying files.
func (r *RateLimit) Delaying() bool { return r.limiter.TokensAt(time.Now()) < 0 }

// limitedLink is a Link that reads the bodies of its offers at a limited rate.
type limitedLink struct {
	Link
	limiter *rate.Limiter
}

// Send implements Link.
func (l limitedLink) Send(ctx context.Context, offers []Offer) []spool.Result {
	offers = slices.Clone(offers)
	for i := range offers {
		if body := offers[i].Body; body != nil {
			offers[i].Body = limitedBody{body, ctx, l.limiter}
		}
	}
	return l.Link.Send(ctx, offers)
}

// limitedBody waits for the limiter before each read. A link does not count the time spent in reading
// a body toward its timeouts.
type limitedBody struct {
	io.ReaderAt
	ctx     context.Context // of the call to Send
	limiter *rate.Limiter
}

// ReadAt implements io.ReaderAt.
func (b limitedBody) ReadAt(p []byte, offset int64) (int, error) {
	for left := len(p); left > 0; {
		n := min(left, b.limiter.Burst())
		if err := b.limiter.WaitN(b.ctx, n); err != nil {
			return 0, err
		}
		left -= n
	}
	return b.ReaderAt.ReadAt(p, offset)
}
