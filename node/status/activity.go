package status

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/receiving"
	"github.com/bucket-relay/bucket-relay/node/sending"
)

const (
	step         = 30 * time.Second
	span         = time.Hour
	rateReadings = int(time.Minute / Interval) // number of readings that a rate averages
)

// Recorder records a node's traffic. Safe for concurrent use.
type Recorder struct {
	mu       sync.Mutex // guards the fields below
	last     time.Time  // time of the last reading
	counters map[route]counter
	bytes    byteCounters
	readings []reading // at most rateReadings, oldest first
	samples  []httpapi.ActivitySample
	arrived  map[source]amount // since the last reading
}

// route identifies the deliveries from an outbox to one collector, or into an inbox.
type route struct {
	kind                      httpapi.Kind
	spool, cluster, collector string
}

// amount is a number of files and their total size.
type amount struct{ files, bytes uint64 }

// counter is a route's total since the node started.
type counter struct {
	amount
	seen time.Time
}

// reading holds the traffic between two readings of the counters.
type reading struct {
	seconds float64
	traffic map[route]amount // without idle routes
	arrived map[source]amount

	outBytes, inBytes uint64
}

// NewRecorder returns a Recorder for a node whose counters are zero.
func NewRecorder() *Recorder {
	return &Recorder{last: time.Now(), counters: map[route]counter{}, arrived: map[source]amount{}}
}

// Observe reads the counters in a snapshot.
func (r *Recorder) Observe(s *Snapshot) {
	sitesQueued := 0
	for _, site := range s.Sites {
		sitesQueued += site.Backlog
	}
	r.record(s.Time, s.Spools, sitesQueued, s.bytes)
}

// Activity returns the response to GET /v1/activity.
func (r *Recorder) Activity() httpapi.Activity {
	r.mu.Lock()
	defer r.mu.Unlock()
	return httpapi.Activity{
		Time:    time.Now().UTC(),
		StepS:   int(step.Seconds()),
		Samples: append([]httpapi.ActivitySample{}, r.samples...),
		Rates:   r.ratesLocked(),
		Senders: r.senderRatesLocked(),
		Speed:   r.speedLocked(),
	}
}

func (r *Recorder) record(now time.Time, spools []httpapi.Spool, sitesQueued int, bytes byteCounters) {
	r.mu.Lock()
	defer r.mu.Unlock()
	latest := reading{seconds: now.Sub(r.last).Seconds(), traffic: r.trafficLocked(now, spools), arrived: r.arrived}
	latest.outBytes = increase(r.bytes.out, bytes.out)
	latest.inBytes = increase(r.bytes.in, bytes.in)
	r.bytes = bytes
	r.last = now
	r.arrived = map[source]amount{}
	r.readings = append(r.readings[max(0, len(r.readings)-rateReadings+1):], latest)

	s := r.sampleLocked(now)
	s.Seconds += latest.seconds
	s.OutBytes += latest.outBytes
	s.InBytes += latest.inBytes
	for route, a := range latest.traffic {
		if route.kind == httpapi.KindInbox {
			s.Received += a.files
			continue
		}
		s.Sent += a.files
		s.SentBytes += a.bytes
	}
	s.Queued = httpapi.TotalsOf(spools...).Files
	s.SitesQueued = sitesQueued
}

// trafficLocked stores the counters and returns their increase since the last reading.
func (r *Recorder) trafficLocked(now time.Time, spools []httpapi.Spool) map[route]amount {
	traffic := map[route]amount{}
	add := func(key route, total amount) {
		before := r.counters[key].amount
		if total.files < before.files || total.bytes < before.bytes {
			before = amount{} // a reload has reopened the spool
		}
		if total.files > before.files {
			traffic[key] = amount{total.files - before.files, total.bytes - before.bytes}
		}
		r.counters[key] = counter{total, now}
	}
	for _, sp := range spools {
		if in := sp.Inbox; in != nil {
			add(route{kind: sp.Kind, spool: sp.Name, cluster: in.Cluster, collector: in.Collector}, amount{files: in.Published})
		}
		for _, t := range sp.Targets {
			add(route{kind: sp.Kind, spool: sp.Name, cluster: t.Cluster, collector: t.Collector}, amount{t.Delivered, t.DeliveredBytes})
		}
	}
	// A collector that leaves the table may return with its old total, so its counter is kept for a while.
	maps.DeleteFunc(r.counters, func(_ route, c counter) bool { return now.Sub(c.seen) > span })
	return traffic
}

// sampleLocked returns the sample of the interval that contains now. It drops samples that are older
// than span, and samples that lie in the future because the clock was set back.
func (r *Recorder) sampleLocked(now time.Time) *httpapi.ActivitySample {
	start := now.UTC().Truncate(step)
	r.samples = slices.DeleteFunc(r.samples, func(s httpapi.ActivitySample) bool {
		return s.Start.After(start) || start.Sub(s.Start) >= span
	})
	if n := len(r.samples); n == 0 || !r.samples[n-1].Start.Equal(start) {
		r.samples = append(r.samples, httpapi.ActivitySample{Start: start})
	}
	return &r.samples[len(r.samples)-1]
}

func (r *Recorder) ratesLocked() []httpapi.ActivityRate {
	seconds := 0.0
	sums := map[route]amount{}
	for _, one := range r.readings {
		seconds += one.seconds
		for key, a := range one.traffic {
			sums[key] = amount{sums[key].files + a.files, sums[key].bytes + a.bytes}
		}
	}
	rates := make([]httpapi.ActivityRate, 0, len(sums))
	for key, a := range sums {
		rates = append(rates, httpapi.ActivityRate{
			Kind:      key.kind,
			Spool:     key.spool,
			Cluster:   key.cluster,
			Collector: key.collector,
			FilesPerS: float64(a.files) / seconds,
			BytesPerS: float64(a.bytes) / seconds,
		})
	}
	slices.SortFunc(rates, func(a, b httpapi.ActivityRate) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Spool, b.Spool),
			cmp.Compare(a.Cluster, b.Cluster), cmp.Compare(a.Collector, b.Collector))
	})
	return rates
}

// speedReadings is the number of readings that a speed averages.
const speedReadings = 2

// byteCounters holds the traffic of each outbox and inbox since it was opened, by path. Unlike the counters of
// deliveries, these grow inside a large file.
type byteCounters struct{ out, in map[string]int64 }

func readByteCounters(outboxes []sending.Status, inboxes []receiving.Status) byteCounters {
	c := byteCounters{out: map[string]int64{}, in: map[string]int64{}}
	for _, s := range outboxes {
		if s.Account != nil {
			c.out[s.Path] = s.TrafficBytes
		}
	}
	for _, s := range inboxes {
		c.in[s.Collector.Spool] = s.Stats.StagedBytes
	}
	return c
}

// increase sums the growth of counters. A counter that has decreased belongs to a reopened spool.
func increase(before, after map[string]int64) (sum uint64) {
	for path, total := range after {
		if total >= before[path] {
			total -= before[path]
		}
		sum += uint64(total)
	}
	return sum
}

func (r *Recorder) speedLocked() *httpapi.Speed {
	var sum reading
	for _, one := range r.readings[max(0, len(r.readings)-speedReadings):] {
		sum.seconds += one.seconds
		sum.outBytes += one.outBytes
		sum.inBytes += one.inBytes
	}
	if sum.seconds <= 0 {
		return &httpapi.Speed{}
	}
	return &httpapi.Speed{OutBytesPerS: float64(sum.outBytes) / sum.seconds, InBytesPerS: float64(sum.inBytes) / sum.seconds}
}

// maxSources limits the senders that one reading counts. Without a network key, a sender can state any
// node id. Files of further senders count only in the rate of their inbox.
const maxSources = 1 << 14

// source identifies the files from one sender into one inbox.
type source struct{ collector, node, site string }

// CountArrival counts a published file for the rate of its sender.
func (r *Recorder) CountArrival(a receiving.Arrival) {
	key := source{a.Collector, a.Node, a.Site}
	r.mu.Lock()
	defer r.mu.Unlock()
	if sum, known := r.arrived[key]; known || len(r.arrived) < maxSources {
		r.arrived[key] = amount{sum.files + 1, sum.bytes + uint64(max(0, a.Bytes))}
	}
}

// senderRatesLocked never returns nil, which would mean that the node does not measure these rates.
func (r *Recorder) senderRatesLocked() []httpapi.SenderRate {
	seconds := 0.0
	sums := map[source]amount{}
	for _, one := range r.readings {
		seconds += one.seconds
		for key, a := range one.arrived {
			sums[key] = amount{sums[key].files + a.files, sums[key].bytes + a.bytes}
		}
	}
	rates := make([]httpapi.SenderRate, 0, len(sums))
	for key, a := range sums {
		rates = append(rates, httpapi.SenderRate{
			Collector: key.collector,
			Node:      key.node,
			Site:      key.site,
			FilesPerS: float64(a.files) / seconds,
			BytesPerS: float64(a.bytes) / seconds,
		})
	}
	slices.SortFunc(rates, func(a, b httpapi.SenderRate) int {
		return cmp.Or(cmp.Compare(a.Collector, b.Collector), cmp.Compare(a.Site, b.Site), cmp.Compare(a.Node, b.Node))
	})
	return rates
}

// Handlers returns the handler of the admin API for the node's traffic.
func (r *Recorder) Handlers() admin.Handlers {
	return admin.Handlers{"GET /v1/activity": func(w http.ResponseWriter, _ *admin.Request) error {
		return admin.WriteJSON(w, r.Activity())
	}}
}
