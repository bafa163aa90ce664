package link

import (
	"bytes"
	"context"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

// readingLink reads every body at once, like an infinitely fast collector.
type readingLink struct{ Link }

func (readingLink) Send(_ context.Context, offers []Offer) []spool.Result {
	results := make([]spool.Result, len(offers))
	for i, o := range offers {
		results[i].Receipt.Size, results[i].Err = io.Copy(io.Discard, io.NewSectionReader(o.Body, 0, o.Size))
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
	for perSecond, want := range map[int64]int{1e3: 3, 10e6: 19, 1e9: 30} {
		if got := NewRateLimit(perSecond).MaxRequests(30); got != want {
			t.Errorf("%d bytes/s: %d requests, want %d", perSecond, got, want)
		}
	}
}
