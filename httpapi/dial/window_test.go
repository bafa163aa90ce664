package dial

import (
	"testing"
	"time"
)

func TestWindowIsWhatTheLinkDeliversSoon(t *testing.T) {
	t.Parallel()
	const ms, segment = time.Millisecond, 1000
	for name, c := range map[string]struct {
		least, smoothed time.Duration
		rate            int64
		want            int
	}{
		"new connection":         {600 * ms, 605 * ms, 2000, initialSegments * segment},
		"packets wait":           {2000 * ms, 2300 * ms, 700, minSegments * segment},
		"16 kbit/s":              {2000 * ms, 3500 * ms, 2000, 6000},
		"64 kbit/s":              {500 * ms, 1500 * ms, 8000, 12000},
		"a queue adds no window": {500 * ms, 4500 * ms, 8000, 12000},
		"1 Mbit/s":               {600 * ms, 900 * ms, 120_000, 0},
	} {
		if got := (socketState{least: c.least, smoothed: c.smoothed, rate: c.rate, segment: segment}).window(); got != c.want {
			t.Errorf("%s: %d bytes, want %d", name, got, c.want)
		}
	}
}
