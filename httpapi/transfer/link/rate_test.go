package link

import (
	"bytes"
	"context"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

// readingLink reads every body as fast as the limit permits, like an infinitely fast collector.
type readingLink struct{ Link }

func (readingLink) Send(_ context.Context, offers []Offer) []spool.Result {
	results := make([]spool.Result, len(offers))
	for i, o := range offers {
		piece := make([]byte, o.Body.(PacedBody).MaxRead())
		results[i].Receipt.Size, results[i].Err = io.CopyBuffer(struct{ io.Writer }{io.Discard}, io.NewSectionReader(o.Body, 0, o.Size), piece)
	}
	return results
}

func TestRateLimitIsSharedByAllLinks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const perSecond, size = 1e6, 1e6
		limit := NewRateLimit(perSecond)
		open := limit.Wrap(func(Endpoint) Link { return readingLink{} })
		offer := Offer{Arrival: spool.Arrival{Size: size}, Body: bytes.NewReader(make([]byte, size))}
		began := time.Now()
		var wg sync.WaitGroup
		for range 5 {
			wg.Go(func() {
				for _, r := range open(Endpoint{}).Send(t.Context(), []Offer{offer, offer}) {
					if r.Err != nil || r.Receipt.Size != size {
						t.Errorf("sent %d bytes, %v", r.Receipt.Size, r.Err)
					}
				}
			})
		}
		time.Sleep(time.Second)
		if !limit.Delaying() {
			t.Error("Delaying is false while files wait")
		}
		wg.Wait()
		if took := time.Since(began); took < 9*time.Second || took > 11*time.Second {
			t.Errorf("10 MB at 1 MB/s took %s", took)
		}
		if time.Sleep(time.Second); limit.Delaying() {
			t.Error("Delaying is true while nothing is sent")
		}
	})
}

func TestLowRateAllowsFewRequests(t *testing.T) {
	for perSecond, want := range map[int64]int{1e3: 4, 10e6: 19, 1e9: 30} {
		if got := NewRateLimit(perSecond).MaxRequests(30); got != want {
			t.Errorf("%d bytes/s: %d requests, want %d", perSecond, got, want)
		}
	}
}

// strictLink aborts a body that delivers less than 160 KiB in 10 s, and keeps the part of a file of 1 MiB or more. A real
// collector needs less, but a request may get nothing for 10 s while many others take their turns.
type strictLink struct {
	Link
	have int64
}

func (l *strictLink) Send(_ context.Context, offers []Offer) []spool.Result {
	o, buf := offers[0], make([]byte, 1<<10)
	if !o.Resume || o.Size < 1<<20 {
		l.have = 0
	}
	for began, start := time.Now(), l.have; l.have < o.Size; {
		n, _ := o.Body.ReadAt(buf, l.have)
		if time.Since(began) > 10*time.Second {
			return []spool.Result{{Err: &Error{Outcome: Transient, Code: codeTooSlow}}}
		}
		if l.have += int64(n); l.have-start >= 160<<10 {
			began, start = time.Now(), l.have
		}
	}
	return make([]spool.Result, 1)
}

func TestLowRateDeliversToACollectorThatRequiresMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const perSecond = 2000
		l := NewRateLimit(perSecond).Wrap(func(Endpoint) Link { return new(strictLink) })(Endpoint{})
		for _, size := range []int64{300 << 10, 100 << 10, 5 << 20} {
			began := time.Now()
			r := l.Send(t.Context(), []Offer{{Arrival: spool.Arrival{Size: size}, Body: bytes.NewReader(make([]byte, size))}})
			if got := float64(size) / time.Since(began).Seconds(); r[0].Err != nil || got > 1.02*perSecond || got < 0.9*perSecond {
				t.Errorf("%d bytes: %.0f bytes/s, %v", size, got, r[0].Err)
			}
		}
	})
}

// patientLink aborts a body as a collector does: if no byte arrives for 10 s.
type patientLink struct{ Link }

func (patientLink) Send(_ context.Context, offers []Offer) []spool.Result {
	o := offers[0]
	buf := make([]byte, 1<<10)
	for have := int64(0); have < o.Size; have += int64(len(buf)) {
		began := time.Now()
		_, _ = o.Body.ReadAt(buf, have)
		if time.Since(began) > 10*time.Second {
			return []spool.Result{{Err: &Error{Outcome: Transient, Code: codeTooSlow}}}
		}
	}
	return make([]spool.Result, 1)
}

// Each of the 40 requests gets its turn only every 20 s.
func TestLowRateDeliversToManyCollectors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 16 << 10
		open := NewRateLimit(2000).Wrap(func(Endpoint) Link { return patientLink{} })
		var wg sync.WaitGroup
		for range 40 {
			wg.Go(func() {
				offer := Offer{Arrival: spool.Arrival{Size: size}, Body: bytes.NewReader(make([]byte, size))}
				if err := open(Endpoint{}).Send(t.Context(), []Offer{offer})[0].Err; err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
	})
}

func TestSlowLinkIsNotRetriedForever(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewRateLimit(2000).Wrap(func(Endpoint) Link { return new(strictLink) })(Endpoint{})
		r := l.Send(t.Context(), []Offer{{Arrival: spool.Arrival{Size: 2 << 20}, Body: slowReader{}}})
		if !isTooSlow(r[0]) {
			t.Errorf("got %v, want the collector's rejection", r[0].Err)
		}
	})
}

// slowReader takes a second for each read.
type slowReader struct{}

func (slowReader) ReadAt(p []byte, _ int64) (int, error) {
	time.Sleep(time.Second)
	return len(p), nil
}

// downLink reads every body and then, while down is set, fails to connect.
type downLink struct {
	readingLink
	down bool
}

func (l *downLink) Send(ctx context.Context, offers []Offer) []spool.Result {
	results := l.readingLink.Send(ctx, offers)
	if l.down {
		results[0].Err = &Error{Outcome: Refused, Code: CodeUnreachable}
	}
	return results
}

func TestAttemptWithoutAConnectionDoesNotUseUpTheRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 30_000
		inner := new(downLink)
		l := NewRateLimit(1000).Wrap(func(Endpoint) Link { return inner })(Endpoint{})
		for i, step := range []struct{ down, waits bool }{{true, true}, {true, false}, {false, false}, {false, true}} {
			inner.down = step.down
			began := time.Now()
			l.Send(t.Context(), []Offer{{Arrival: spool.Arrival{Size: size}, Body: bytes.NewReader(make([]byte, size))}})
			if took := time.Since(began); step.waits && took < 28*time.Second || !step.waits && took > 0 {
				t.Errorf("attempt %d took %s; want a wait: %t", i+1, took, step.waits)
			}
		}
	})
}

// The batch needs one burst. It waits behind one burst of each large file once, and not once for each of its files.
func TestBatchOfTinyFilesWaitsForOneTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewRateLimit(1000).Wrap(func(Endpoint) Link { return readingLink{} })(Endpoint{})
		offerOf := func(size int64) Offer {
			return Offer{Arrival: spool.Arrival{Size: size}, Body: bytes.NewReader(make([]byte, size))}
		}
		var wg sync.WaitGroup
		for range 3 {
			wg.Go(func() { l.Send(t.Context(), []Offer{offerOf(20_000)}) })
		}
		time.Sleep(5 * time.Second)
		began := time.Now()
		l.Send(t.Context(), slices.Repeat([]Offer{offerOf(100)}, 10))
		if took := time.Since(began); took < time.Second || took > 4100*time.Millisecond {
			t.Errorf("1000 bytes took %s, want between 1 and 4 s", took)
		}
		wg.Wait()
	})
}

// timedBody records the longest pause between two reads.
type timedBody struct {
	last    time.Time
	longest time.Duration
}

func (b *timedBody) ReadAt(p []byte, _ int64) (int, error) {
	if !b.last.IsZero() {
		b.longest = max(b.longest, time.Since(b.last))
	}
	b.last = time.Now()
	return len(p), nil
}

// A collector aborts a body after 10 s without progress.
func TestStreamOfSmallFilesDoesNotStallLargeOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewRateLimit(1000).Wrap(func(Endpoint) Link { return readingLink{} })(Endpoint{})
		ctx, cancel := context.WithCancel(t.Context())
		var small, large sync.WaitGroup
		for range 3 {
			small.Go(func() {
				for ctx.Err() == nil {
					l.Send(ctx, []Offer{{Arrival: spool.Arrival{Size: 2048}, Body: bytes.NewReader(make([]byte, 2048))}})
				}
			})
		}
		for range 4 {
			large.Go(func() {
				body := new(timedBody)
				l.Send(ctx, []Offer{{Arrival: spool.Arrival{Size: 100_000}, Body: body}})
				if body.longest >= 10*time.Second || body.longest == 0 {
					t.Errorf("the longest pause of a large file was %v", body.longest)
				}
			})
		}
		large.Wait()
		cancel()
		small.Wait()
	})
}

// A small file waits behind one burst of each upload, which takes a second at the lowest rate.
func TestSmallFileWaitsLongerBesideManyUploads(t *testing.T) {
	for _, uploads := range []int{1, 3, 8} {
		limit := time.Duration(uploads+1) * time.Second
		synctest.Test(t, func(t *testing.T) {
			l := NewRateLimit(1000).Wrap(func(Endpoint) Link { return readingLink{} })(Endpoint{})
			send := func(size int64) {
				l.Send(t.Context(), []Offer{{Arrival: spool.Arrival{Size: size}, Body: bytes.NewReader(make([]byte, size))}})
			}
			var wg sync.WaitGroup
			for range uploads {
				wg.Go(func() { send(1 << 20) })
			}
			var longest time.Duration
			for range 20 {
				time.Sleep(10300 * time.Millisecond)
				began := time.Now()
				send(200)
				longest = max(longest, time.Since(began))
			}
			if t.Logf("beside %d uploads: %v", uploads, longest); longest > limit {
				t.Errorf("want at most %v", limit)
			}
			wg.Wait()
		})
	}
}
