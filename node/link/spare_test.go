package link

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

// slowLink takes a fixed time for each call of Send, and counts probes.
type slowLink struct {
	Link
	takes  time.Duration
	legacy bool
	probes int
}

func (l *slowLink) Send(_ context.Context, offers []Offer) []spool.Result {
	<-time.After(l.takes)
	return make([]spool.Result, len(offers))
}

func (l *slowLink) Probe(context.Context) error { l.probes++; return nil }

func (l *slowLink) Capabilities() Capabilities { return Capabilities{Legacy: l.legacy} }

func TestSpareConnectionIsKeptOnlyWhereItSavesTime(t *testing.T) {
	for name, c := range map[string]struct {
		link      slowLink
		size      int64
		roundTrip time.Duration
		probes    int
	}{
		"slow file":   {slowLink{takes: time.Minute}, 1 << 20, time.Second, 1},
		"long upload": {slowLink{takes: 12 * time.Minute}, 1 << 20, time.Second, 3},
		"quick file":  {slowLink{takes: time.Second}, 100 << 10, time.Second, 0},
		"large file":  {slowLink{takes: time.Second}, 1 << 20, time.Second, 1},
		"small file":  {slowLink{takes: time.Minute}, 100, time.Second, 0},
		"near":        {slowLink{takes: time.Minute}, 1 << 20, 60 * time.Millisecond, 0},
		"Node.js":     {slowLink{takes: time.Minute, legacy: true}, 1 << 20, time.Second, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			open := WithSpare(func(Endpoint) Link { return &c.link }, func(string) time.Duration { return c.roundTrip })
			open(Endpoint{}).Send(t.Context(), []Offer{{Arrival: spool.Arrival{Size: c.size}}})
			<-time.After(time.Hour)
			if c.link.probes != c.probes {
				t.Errorf("%s: %d probes, want %d", name, c.link.probes, c.probes)
			}
		})
	}
}

// The first connection to a distant collector takes longer to open than spareSoon.
func TestSpareConnectionFollowsTheFirstMeasurement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow, connected := &slowLink{takes: 3 * time.Second}, time.Now().Add(2*time.Second)
		open := WithSpare(func(Endpoint) Link { return slow }, func(string) time.Duration {
			if time.Now().Before(connected) {
				return 0
			}
			return time.Second
		})
		open(Endpoint{}).Send(t.Context(), []Offer{{Arrival: spool.Arrival{Size: 1 << 20}}})
		if slow.probes != 1 {
			t.Errorf("%d probes, want 1", slow.probes)
		}
	})
}
