package status

import (
	"slices"
	"strconv"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/receiving"
)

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
