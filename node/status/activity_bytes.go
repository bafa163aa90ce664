package status

import (
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/receiving"
	"github.com/bucket-relay/bucket-relay/node/sending"
)

// speedReadings is the number of readings that a speed averages.
const speedReadings = 2

// byteCounters holds the traffic of each outbox and inbox since it was opened, by path. Unlike the counters of
// deliveries, these grow inside a large file.
type byteCounters struct{ out, in map[string]int64 }

func readByteCounters(outboxes []sending.Status, inboxes []receiving.Status) byteCounters {
	c := byteCounters{out: map[string]int64{}, in: map[string]int64{}}
	for _, s := range outboxes {
		if s.Account != nil {
			c.out[s.Path] = s.Account.TrafficBytes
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
