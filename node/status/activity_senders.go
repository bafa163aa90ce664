package status

import (
	"cmp"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/receiving"
)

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
