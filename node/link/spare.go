package link

import (
	"context"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

const (
	// spareAfter is how long a file is in flight before a spare connection is worth its handshake.
	spareAfter = 5 * time.Second
	// spareSoon replaces it for a file of spareSoonFrom bytes or more. The handshakes then finish before the
	// upload has filled the link's queue. The delay leaves an idle connection to the upload.
	spareSoon     = 500 * time.Millisecond
	spareSoonFrom = 1 << 20
	// spareEvery is shorter than the time after which an idle connection is closed.
	spareEvery = 5 * time.Minute
	// spareRoundTrip is the round trip from which opening a connection delays a file noticeably.
	spareRoundTrip = 200 * time.Millisecond
	// spareAbove is the size in bytes above which a slow file is slow because of its size.
	spareAbove = 16 << 10
)

// WithSpare returns an opener whose links keep a second connection open while a large file is on its
// way to a distant collector. A small file can then overtake it without waiting for three round trips
// of handshakes. roundTrip returns the round trip to an address, or 0 if it is unknown.
func WithSpare(open Opener, roundTrip func(address string) time.Duration) Opener {
	return func(to Endpoint) Link {
		return &spareLink{Link: open(to), roundTrip: func() time.Duration { return roundTrip(to.Address) }}
	}
}

type spareLink struct {
	Link
	roundTrip func() time.Duration
	keeping   sync.Mutex // held during a probe, so that concurrent files do not open a connection each
}

// Send implements Link.
func (l *spareLink) Send(ctx context.Context, offers []Offer) []spool.Result {
	if len(offers) != 1 || offers[0].Size <= spareAbove {
		return l.Link.Send(ctx, offers)
	}
	sending, done := context.WithCancel(ctx)
	var keeper sync.WaitGroup
	defer keeper.Wait()
	defer done()
	first := spareAfter
	if offers[0].Size >= spareSoonFrom {
		first = spareSoon
	}
	keeper.Go(func() { l.keepSpareLoop(sending, first) })
	return l.Link.Send(ctx, offers)
}

// keepSpareLoop probes the collector until ctx ends, starting after the delay first. A probe opens a
// connection if none is idle, and leaves it open.
func (l *spareLink) keepSpareLoop(ctx context.Context, first time.Duration) {
	for pause := first; ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		roundTrip := l.roundTrip()
		if pause = spareEvery; roundTrip == 0 {
			pause = spareSoon // the first connection is still opening
		}
		if roundTrip >= spareRoundTrip && !l.Capabilities().Legacy && l.keeping.TryLock() {
			_ = l.Probe(ctx) // the file in flight shows whether the collector is healthy
			l.keeping.Unlock()
		}
	}
}
