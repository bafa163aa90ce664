package dial

import (
	"testing"
	"time"
)

func TestInFlightLimitIsWhatTheLinkDeliversSoon(t *testing.T) {
	t.Parallel()
	const ms, segment = time.Millisecond, 1000
	for name, c := range map[string]struct {
		roundTrip time.Duration
		rate      int64
		queued    bool
		want      int
	}{
		"new connection": {600 * ms, 2000, false, initialSegments * segment},
		"starting":       {500 * ms, 20_000, false, 90_000},
		"packets wait":   {2000 * ms, 700, true, minSegments * segment},
		"16 kbit/s":      {2000 * ms, 2000, true, 6000},
		"64 kbit/s":      {500 * ms, 8000, true, 12_000},
		"1 Mbit/s":       {600 * ms, 120_000, true, 0},
	} {
		if got := (socketState{least: c.roundTrip, rate: c.rate, segment: segment}).inFlightLimit(c.queued); got != c.want {
			t.Errorf("%s: %d bytes, want %d", name, got, c.want)
		}
	}
}

// Each layer of TLS adds 22 bytes to a write. A few bytes beyond a full packet would cost another packet.
func TestWritesThroughATunnelFillWholePackets(t *testing.T) {
	t.Parallel()
	const segment, tlsOverhead = 1448, 22
	state := socketState{least: 500 * time.Millisecond, rate: 8000, segment: segment}
	c := &Conn{observed: true, stall: testStall, queued: true, state: state, relay: &Relay{}}
	admitted, _ := c.admit(1 << 20)
	for name, size := range map[string]int{"admitted": admitted, "longest write": relayedWrite} {
		if last := (size + tlsOverhead) % segment; last != 0 && last < segment*3/4 {
			t.Errorf("%s: the last packet has %d bytes", name, last)
		}
	}
}
