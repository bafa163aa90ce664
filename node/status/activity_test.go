package status

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/receiving"
)

// spoolsWith returns an outbox that has delivered n files of 100 bytes, and an inbox that has
// published twice as many.
func spoolsWith(n uint64) []httpapi.Spool {
	return []httpapi.Spool{
		{Name: "out", Kind: httpapi.KindOutbox, Queued: 5, InFlight: 2, Targets: []httpapi.Target{{Cluster: "c", Collector: "a", Delivered: n, DeliveredBytes: 100 * n}}},
		{Name: "b", Kind: httpapi.KindInbox, Queued: 1, Inbox: &httpapi.InboxCounts{Cluster: "d", Collector: "b", Published: 2 * n}},
	}
}

func sent(r *Recorder) (files uint64) {
	for _, s := range r.Activity().Samples {
		files += s.Sent
	}
	return files
}

func TestRecorderKeepsOneHour(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		r := NewRecorder()
		sampler := NewSampler(func() Snapshot { // one file a second, for two hours
			return Snapshot{Spools: spoolsWith(uint64(min(time.Since(began), 2*time.Hour).Seconds())), Sites: []httpapi.Site{{Backlog: 1}, {Backlog: 2}}}
		})
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { sampler.Loop(ctx) })
		wg.Go(func() { sampler.Follow(ctx, r.Observe) })
		defer wg.Wait()
		defer cancel()

		<-time.After(2*time.Hour - time.Second)
		got := r.Activity()
		want := httpapi.ActivitySample{Start: began.Add(time.Hour).UTC(), Seconds: 30, Sent: 30, SentBytes: 3000, Received: 60, Queued: 7, SitesQueued: 3}
		if len(got.Samples) != 120 || got.Samples[0] != want {
			t.Errorf("got %d samples starting with %+v, want 120 starting with %+v", len(got.Samples), got.Samples[0], want)
		}
		wantRates := []httpapi.ActivityRate{
			{Kind: httpapi.KindInbox, Spool: "b", Cluster: "d", Collector: "b", FilesPerS: 2},
			{Kind: httpapi.KindOutbox, Spool: "out", Cluster: "c", Collector: "a", FilesPerS: 1, BytesPerS: 100},
		}
		if !slices.Equal(got.Rates, wantRates) {
			t.Errorf("rates: got %+v, want %+v", got.Rates, wantRates)
		}
		<-time.After(time.Minute + 2*time.Second)
		if rates := r.Activity().Rates; len(rates) != 0 {
			t.Errorf("rates after an idle minute: %+v", rates)
		}
	})
}

func TestFilesAreCountedOnce(t *testing.T) {
	t.Parallel()
	r, now := NewRecorder(), time.Now()
	for _, step := range []struct {
		what   string
		spools []httpapi.Spool
		want   uint64
	}{
		{"the first reading", spoolsWith(10), 10},
		{"the collector has left the table", nil, 10},
		{"the collector has returned", spoolsWith(12), 12},
		{"the counter has restarted", spoolsWith(3), 15},
	} {
		now = now.Add(Interval)
		if r.record(now, step.spools, 0, byteCounters{}); sent(r) != step.want {
			t.Errorf("%s: %d files, want %d", step.what, sent(r), step.want)
		}
	}
	if r.record(now.Add(2*span), nil, 0, byteCounters{}); len(r.counters) != 0 {
		t.Errorf("counters of removed routes are kept: %v", r.counters)
	}
}

func TestSamplesStaySortedWhenTheClockIsSetBack(t *testing.T) {
	t.Parallel()
	r, now := NewRecorder(), time.Now()
	for _, minutes := range []time.Duration{1, 10, 20, 5} {
		r.record(now.Add(minutes*time.Minute), nil, 0, byteCounters{})
	}
	if s := r.Activity().Samples; len(s) != 2 || !s[0].Start.Before(s[1].Start) {
		t.Errorf("samples: %+v", s)
	}
}

func TestBytesOfAReopenedSpoolCountOnce(t *testing.T) {
	t.Parallel()
	before := map[string]int64{"running": 10, "reopened": 500, "closed": 7}
	if got := increase(before, map[string]int64{"running": 11, "reopened": 20, "new": 300}); got != 321 {
		t.Errorf("got %d bytes", got)
	}
}

func TestRatesBySenderCoverTheLastMinute(t *testing.T) {
	t.Parallel()
	r := NewRecorder()
	for range rateReadings {
		for range int(Interval.Seconds()) {
			r.CountArrival(receiving.Arrival{Collector: "sales", Node: "id1", Site: "shop-1", Bytes: 100})
		}
		r.record(r.last.Add(Interval), nil, 0, byteCounters{})
	}
	want := []httpapi.SenderRate{{Collector: "sales", Node: "id1", Site: "shop-1", FilesPerS: 1, BytesPerS: 100}}
	if got := r.Activity().Senders; !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	for range rateReadings {
		r.record(r.last.Add(Interval), nil, 0, byteCounters{})
	}
	if got := r.Activity().Senders; got == nil || len(got) > 0 {
		t.Errorf("after an idle minute: %#v", got)
	}
}

func TestCountedSendersAreLimited(t *testing.T) {
	t.Parallel()
	r := NewRecorder()
	for i := range maxSources + 1 {
		r.CountArrival(receiving.Arrival{Node: strconv.Itoa(i)})
	}
	if len(r.arrived) != maxSources {
		t.Errorf("%d senders are counted", len(r.arrived))
	}
}
