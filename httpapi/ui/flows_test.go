package ui

import (
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// resultWithCounter returns a poll result with one delivery counter.
func resultWithCounter(at time.Time, id string, uptime time.Duration, delivered uint64) pollResult {
	return pollResult{
		started: at.Add(-time.Second), // a slow response
		at:      at,
		status:  httpapi.Status{NodeID: id, Name: "n", UptimeS: uptime.Seconds()},
		spools: httpapi.Spools{Spools: []httpapi.Spool{{
			Name: "out", Kind: httpapi.KindOutbox,
			Targets: []httpapi.Target{{Collector: "c", Cluster: "cl", Delivered: delivered}},
		}}},
	}
}

func TestCounters(t *testing.T) {
	t.Parallel()
	base := time.Now()
	for _, c := range []struct {
		what        string
		first, next pollResult
		want        uint64
	}{
		{"rises", resultWithCounter(base, "a", time.Hour, 10), resultWithCounter(base.Add(time.Second), "a", time.Hour+time.Second, 13), 3},
		{"stays", resultWithCounter(base, "a", time.Hour, 10), resultWithCounter(base.Add(time.Second), "a", time.Hour+time.Second, 10), 0},
		{"restarted, lower", resultWithCounter(base, "a", time.Hour, 10), resultWithCounter(base.Add(time.Second), "a", time.Second/2, 4), 4},
		{"restarted, higher", resultWithCounter(base, "a", time.Hour, 10), resultWithCounter(base.Add(time.Minute), "a", 50*time.Second, 14), 14},
		{"restarted, higher uptime than before", resultWithCounter(base, "a", time.Second, 10), resultWithCounter(base.Add(time.Minute), "a", 50*time.Second, 14), 14},
		{"a collector that came back", resultWithCounter(base, "a", time.Hour, 10), resultWithCounter(base.Add(time.Second), "a", time.Hour+time.Second, 2), 2},
		{"another node at the address", resultWithCounter(base, "a", time.Hour, 10), resultWithCounter(base.Add(time.Second), "b", time.Hour+time.Second, 12), 12},
		{"a late response", resultWithCounter(base, "a", time.Hour, 10), resultWithCounter(base.Add(1900*time.Millisecond), "a", time.Hour+time.Second, 11), 1},
		{"an hour later, by another clock", resultWithCounter(base, "a", time.Hour, 10), resultWithCounter(base.Add(time.Hour+time.Second), "a", 2*time.Hour, 11), 1},
	} {
		t.Run(c.what, func(t *testing.T) {
			t.Parallel()
			flows := map[flowKey]uint64{}
			var counted counts
			counted.add("n", c.first, flows)
			if len(flows) != 0 {
				t.Fatalf("the first response counted deliveries: %v", flows)
			}
			counted.add("n", c.next, flows)
			if got := flows[flowKey{"n", "out", "c", "cl"}]; got != c.want {
				t.Errorf("%d files passed, want %d", got, c.want)
			}
		})
	}
}
