package delivery

import (
	"context"
	"io"
	"time"

	"golang.org/x/time/rate"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/spool"
)

const (
	// rateBurst is the burst size, in seconds at the configured rate.
	rateBurst = 0.1
	// ratePerRequest is the share of the rate that each request should get, in bytes per second.
	// Collectors abort requests that are too slow, and thirty requests may share the rate.
	ratePerRequest = 512 << 10
)

// Rated is a Sender that limits the total bytes per second of all its requests. Retransmitted bytes
// count toward the limit, and headers do not.
type Rated struct {
	Sender
	limit *rate.Limiter
}

// NewRated wraps a Sender with a limit in bytes per second.
func NewRated(to Sender, perSecond int64) *Rated {
	return &Rated{to, rate.NewLimiter(rate.Limit(perSecond), max(1, int(float64(perSecond)*rateBurst)))}
}

// RatedConns returns how many concurrent requests to one collector a rate supports, from 1 to most.
func RatedConns(perSecond int64, most int) int {
	return int(min(int64(most), max(1, perSecond/ratePerRequest)))
}

// Holds reports whether the rate limit is currently delaying files.
func (r *Rated) Holds() bool { return r.limit.TokensAt(time.Now()) < 0 }

// Put implements Sender.
func (r *Rated) Put(ctx context.Context, to transfer.Peer, o transfer.Offer) (transfer.Receipt, error) {
	return r.Sender.Put(ctx, to, r.slow(ctx, o))
}

// PutBatch implements Sender.
func (r *Rated) PutBatch(ctx context.Context, to transfer.Peer, os []transfer.Offer) ([]transfer.Result, error) {
	slowed := make([]transfer.Offer, len(os))
	for i, o := range os {
		slowed[i] = r.slow(ctx, o)
	}
	return r.Sender.PutBatch(ctx, to, slowed)
}

// Settle forwards watermarks, which do not count toward the limit.
func (r *Rated) Settle(ctx context.Context, to transfer.Peer, outbox spool.SpoolID, marks []spool.Mark) error {
	if s, ok := r.Sender.(settler); ok {
		return s.Settle(ctx, to, outbox, marks)
	}
	return nil
}

func (r *Rated) slow(ctx context.Context, o transfer.Offer) transfer.Offer {
	if o.Body != nil {
		o.Body = slowBody{o.Body, ctx, r.limit}
	}
	return o
}

// slowBody waits for the rate limiter before each read. The transport does not mistake that wait for
// a hung collector.
type slowBody struct {
	io.ReaderAt
	ctx   context.Context // of the request
	limit *rate.Limiter
}

// ReadAt implements io.ReaderAt.
func (b slowBody) ReadAt(p []byte, at int64) (int, error) {
	for left := len(p); left > 0; {
		n := min(left, b.limit.Burst())
		if err := b.limit.WaitN(b.ctx, n); err != nil {
			return 0, err
		}
		left -= n
	}
	return b.ReaderAt.ReadAt(p, at)
}
